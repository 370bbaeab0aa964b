#include "undelete/plan.h"

#include "base/testing.h"
#include "undelete/rules.h"

namespace undelete {
namespace {

using testing::ElementsAre;

kube::ObjectKey KeyAt(const std::string& path) {
  return kube::ParseKey("/registry/" + path).value_or(kube::ObjectKey());
}

absl::StatusOr<kube::Object> ReadPlain(const kube::ObjectKey&, const Version& version,
                                       const kube::DecodeOptions& options) {
  return kube::Decode(version.value, options);
}

// The UID of an object is its path.
std::string Stored(const std::string& path, const char* fields = "{}",
                   const std::string& owner = "") {
  Json object = Json::parse(fields);
  object.emplace("apiVersion", "v1");
  object.emplace("kind", "Any");
  object["metadata"]["uid"] = path;
  if (!owner.empty()) {
    const char* kind = owner.starts_with("deployments") ? "Deployment" : "Any";
    object["metadata"]["ownerReferences"].push_back(
        {{"uid", owner}, {"kind", kind}, {"controller", true}});
  }
  return object.dump();
}

class Planning : public testing::Test {
 protected:
  void Add(const std::string& path, const char* fields = "{}", const std::string& owner = "") {
    versions_[KeyAt(path)] = {.value = Stored(path, fields, owner)};
  }
  Plan PlanFor(const std::string& root, bool by_name = true) const {
    return MakePlan(versions_, {.roots = {KeyAt(root)}, .by_name = by_name}, ReadPlain);
  }
  static std::vector<std::string> Order(const Plan& plan) {
    std::vector<std::string> paths;
    paths.reserve(plan.steps.size());
    for (const Step& step : plan.steps) paths.push_back(step.uid);
    return paths;
  }

  Versions versions_;
};

TEST_F(Planning, OrdersByKindThenOwnerButDataBeforeItsOwner) {
  Add("namespaces/a");
  Add("apiextensions.k8s.io/customresourcedefinitions/dbs.x.io");
  Add("x.io/dbs/a/db");
  Add("resourcequotas/a/q");
  Add("statefulsets/a/s", "{}", "x.io/dbs/a/db");
  Add("persistentvolumeclaims/a/c", R"({"spec":{"volumeName":"v"}})", "statefulsets/a/s");
  Add("persistentvolumes/v");
  Add("secrets/a/1", "{}", "secrets/a/2");
  Add("secrets/a/2", "{}", "x.io/dbs/a/db");
  Add("secrets/b/other");
  EXPECT_THAT(
      Order(PlanFor("namespaces/a")),
      ElementsAre("apiextensions.k8s.io/customresourcedefinitions/dbs.x.io", "namespaces/a",
                  "persistentvolumes/v", "persistentvolumeclaims/a/c", "secrets/a/2", "secrets/a/1",
                  "x.io/dbs/a/db", "statefulsets/a/s", "resourcequotas/a/q"));
}

TEST_F(Planning, OwnerCyclesAndLongChainsEnd) {
  for (int i = 0; i < 300; ++i) {
    Add("configmaps/a/" + std::to_string(i), "{}", "configmaps/a/" + std::to_string((i + 1) % 300));
  }
  EXPECT_EQ(PlanFor("configmaps/a/0").steps.size(), 300U);
}

TEST_F(Planning, KeepsRolloutHistoryAndSkipsWhatControllersMake) {
  Add("deployments/a/d");
  Add("replicasets/a/old", R"({"spec":{"replicas":0}})", "deployments/a/d");
  Add("replicasets/a/new", R"({"spec":{"replicas":2}})", "deployments/a/d");
  Add("pods/a/p", "{}", "replicasets/a/new");
  const Plan plan = PlanFor("deployments/a/d");
  EXPECT_THAT(Order(plan), ElementsAre("deployments/a/d", "replicasets/a/old"));
  EXPECT_EQ(plan.left_out.items.size(), 2U);
  // Trimmed by its controller.
  EXPECT_THAT(Order(PlanFor("replicasets/a/old", /*by_name=*/false)), ElementsAre());
}

TEST_F(Planning, RestoresEndpointsOnlyOfServicesWithoutSelector) {
  Add("namespaces/a");
  Add("services/specs/a/auto", R"({"spec":{"selector":{"a":"b"}}})");
  Add("services/specs/a/manual");
  Add("services/endpoints/a/auto");
  Add("services/endpoints/a/manual");
  EXPECT_THAT(Order(PlanFor("namespaces/a")),
              ElementsAre("namespaces/a", "services/specs/a/auto", "services/specs/a/manual",
                          "services/endpoints/a/manual"));
}

TEST_F(Planning, DropsATokenOnlyIfItsAccountWasDeletedToo) {
  Add("namespaces/a");
  Add("serviceaccounts/a/s");
  Add("secrets/a/t", R"({"type":"kubernetes.io/service-account-token","data":{"token":"eA=="},
      "metadata":{"annotations":{"kubernetes.io/service-account.uid":"serviceaccounts/a/s"}}})");
  EXPECT_EQ(kube::TextAt(PlanFor("secrets/a/t").steps.back().object, "data.token"), "eA==");
  EXPECT_EQ(kube::TextAt(PlanFor("namespaces/a").steps.back().object, "data.token"), "");
}

TEST_F(Planning, SendsUnknownFieldsAsProtobuf) {
  using namespace std::string_literals;
  const std::string field900 = "\xa2\x38\x03new";
  versions_[KeyAt("pods/a/p")].value =
      "k8s\0\x0a\x09\x0a\x02v1\x12\x03Pod\x12\x08\x12\x06"s + field900;
  const Plan plan = PlanFor("pods/a/p");
  ASSERT_EQ(plan.steps.size(), 1U);
  EXPECT_TRUE(plan.steps[0].protobuf);
  EXPECT_THAT(kube::EncodeProtobuf(plan.steps[0].object),
              base::IsOkAndHolds(testing::HasSubstr(field900)));
}

TEST(PrepareForCreation, DropsWhatWasAssignedToAJob) {
  Json job =
      Json::parse(R"({"metadata":{"uid":"u","labels":{"controller-uid":"u","a":"b"}},"status":{},
      "spec":{"selector":{},"template":{"metadata":{"labels":{"batch.kubernetes.io/controller-uid":"u"}}}}})");
  PrepareForCreation(KeyAt("jobs/a/j"), job);
  EXPECT_EQ(
      job,
      Json::parse(
          R"({"metadata":{"labels":{"a":"b"}},"spec":{"template":{"metadata":{"labels":{}}}}})"));
}

TEST(DeletionTracker, KeepsTheVersionFromBeforeTheNamespaceBeganToGo) {
  const kube::ObjectKey space = KeyAt("namespaces/a");
  const kube::ObjectKey secret = KeyAt("secrets/a/s");
  DeletionTracker tracker({{space, {Stored("n"), 1}}, {secret, {Stored("s"), 2}}}, ReadPlain);
  tracker.Put(secret, Stored("s"), 3);
  tracker.Put(space, Stored("n", R"({"metadata":{"deletionTimestamp":"now"}})"), 4);
  tracker.Put(secret, Stored("s"), 5);
  tracker.Remove(secret, 6);
  tracker.Put(secret, Stored("namesake"), 7);
  tracker.Remove(secret, 8);
  tracker.Remove(space, 9);
  tracker.Put(space, Stored("namesake"), 10);

  const Versions versions = std::move(tracker).Finish();
  EXPECT_EQ(versions.at(secret).revision, 3);
  EXPECT_EQ(versions.at(space).revision, 1);
  EXPECT_EQ(versions.at(space).deletion_began, 4);
  EXPECT_EQ(versions.at(space).removed, 9);
}

}  // namespace
}  // namespace undelete

#include "undelete/plan.h"

#include "base/testing.h"
#include "undelete/catch_up.h"
#include "undelete/describe.h"
#include "undelete/relocate.h"
#include "undelete/revert.h"
#include "undelete/rules.h"
#include "undelete/surplus.h"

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
                  "resourcequotas/a/q", "x.io/dbs/a/db", "statefulsets/a/s"));
}

TEST_F(Planning, SaysWhereOtherVersionsCannotComeBack) {
  Add("statefulsets/a/s", R"({"status":{"currentRevision":"old","updateRevision":"new"},"spec":{
      "replicas":2,"updateStrategy":{"type":"RollingUpdate","rollingUpdate":{"partition":2}}}})");
  Add("pods/a/s-0", R"({"metadata":{"name":"s-0","labels":{"controller-revision-hash":"old"}}})",
      "statefulsets/a/s");
  Selection selection{.roots = {KeyAt("statefulsets/a/s")}, .by_name = true};
  const auto warnings = [&] { return Preview(MakePlan(versions_, selection, ReadPlain)).warnings; };
  EXPECT_THAT(warnings(), ElementsAre(testing::HasSubstr("lacked a pod below its partition")));
  selection.excluded = {{.resource = "pods"}};
  EXPECT_THAT(warnings(), ElementsAre(testing::HasSubstr("they are excluded")));
}

TEST_F(Planning, PrunesNothingThatTakesStorageAlong) {
  Add("configmaps/a/old");
  const Versions then = versions_;
  Add("configmaps/a/new");
  Add("x.io/dbs/a/db");
  Add("statefulsets/a/s", "{}", "x.io/dbs/a/db");
  Add("persistentvolumeclaims/a/c", "{}", "statefulsets/a/s");
  Comparison states{.then = then, .now = versions_};
  for (const auto& [key, version] : versions_) states.in_scope.push_back(key);
  Plan plan;
  AddSurplus(states, {.revert = true, .prune = true}, ReadPlain, &plan);
  std::map<std::string, bool> pruned;
  for (const Surplus& surplus : plan.surplus) pruned[surplus.uid] = surplus.prune;
  EXPECT_THAT(pruned, ElementsAre(testing::Pair("configmaps/a/new", true),
                                  testing::Pair("x.io/dbs/a/db", false)));
}

TEST(Reverting, KeepsTheReplicasOfAnAutoscalerButNotOfAPerson) {
  Json live = Json::parse(R"({"spec":{"replicas":6,"image":"bad"},"metadata":{"managedFields":[
      {"subresource":"scale","fieldsV1":{"f:spec":{"f:replicas":{}}}}]}})");
  const Json backup = Json::parse(R"({"spec":{"replicas":2,"image":"good"}})");
  for (const auto& [manager, replicas] : {std::pair("keda", 6), std::pair("kubectl", 2)}) {
    live["metadata"]["managedFields"][0]["manager"] = manager;
    EXPECT_EQ(RevertedObject(KeyAt("deployments/a/d"), backup, live)["spec"],
              Json({{"replicas", replicas}, {"image", "good"}}));
  }
}

TEST(RevertedObject, ANodeThatRegisteredAgainKeepsItsNetwork) {
  const Json backup = Json::parse(
      R"({"spec":{"podCIDR":"a","podCIDRs":["a"],"providerID":"old","taints":[{"key":"k"}]}})");
  Json live = Json::parse(R"({"spec":{"podCIDR":"b","podCIDRs":["b"]}})");
  const Json reverted = RevertedObject(KeyAt("minions/n"), backup, live);
  live["spec"]["taints"] = backup["spec"]["taints"];
  EXPECT_EQ(reverted["spec"], live["spec"]);
}

// The JSON library throws where a value has another type than is assumed.
TEST_F(Planning, NoShapeOfAnObjectBreaksIt) {
  const Json whole =
      Json::parse(R"({"apiVersion":"v1","kind":"Any","type":"kubernetes.io/service-account-token",
    "metadata":{"uid":"self","generation":2,"finalizers":["f"],"labels":{"status":"deployed"},
      "annotations":{"kubernetes.io/service-account.uid":"owner","meta.helm.sh/release-namespace":"a"},
      "ownerReferences":[{"uid":"owner","controller":true}],
      "managedFields":[{"manager":"kubelet","fieldsV1":{"f:spec":{"f:ports":{"k:{\"nodePort\":1}":{".":{}}}}}}]},
    "subjects":[{"namespace":"a"}],
    "spec":{"replicas":1,"completions":2,"volumeName":"v","ports":[{"nodePort":1}],"hard":{"pods":"1"},
      "template":{"spec":{"containers":[{"image":"i"}]}}},
    "status":{"succeeded":1,"used":{"pods":"2"},"active":[{"name":"x"}],"currentRevision":"r"}})");
  std::set<std::string> places;
  const Json leaves = whole.flatten();
  for (const auto& leaf : leaves.items()) {
    for (Json::json_pointer at(leaf.key()); !at.empty(); at.pop_back())
      places.insert(at.to_string());
  }
  const std::vector<std::string> paths = {"pods/a/x",
                                          "jobs/a/x",
                                          "cronjobs/a/x",
                                          "statefulsets/a/x",
                                          "replicasets/a/x",
                                          "services/specs/a/x",
                                          "secrets/a/sh.helm.release.v1.x.v1",
                                          "rolebindings/a/x",
                                          "resourcequotas/a/x",
                                          "persistentvolumeclaims/a/x",
                                          "persistentvolumes/v",
                                          "x.io/dbs/a/x"};
  Selection selection{.revert = true};
  for (const std::string& path : paths) selection.roots.push_back(KeyAt(path));
  versions_[KeyAt("daemonsets/a/owner")].value = Stored("owner");
  selection.roots.push_back(KeyAt("daemonsets/a/owner"));

  for (const std::string& place : places) {
    for (const Json& other : {Json("text"), Json::array({-1}), Json({{"a", nullptr}})}) {
      SCOPED_TRACE(place + " = " + other.dump());
      Json odd = whole;
      odd[Json::json_pointer(place)] = other;
      Histories later;
      for (const std::string& path : paths) {
        versions_[KeyAt(path)].value = odd.dump();
        later[KeyAt(path)] = {{odd.dump(), 1}};
      }
      Plan plan = MakePlan(versions_, selection, ReadPlain);
      CatchUp(later, ReadPlain, &plan);
      AddSurplus({{}, versions_, selection.roots}, selection, ReadPlain, &plan);
      for (const Step& step : plan.steps) {
        RevertedObject(step.key, whole, odd);
        RevertedObject(step.key, odd, whole);
      }
      MoveIntoNamespace("copy", &plan).IgnoreError();
      EXPECT_NE(Describe(Preview(plan), {}), "");
    }
  }
}

TEST_F(Planning, OwnerCyclesAndLongChainsEnd) {
  for (int i = 0; i < 300; ++i) {
    Add("configmaps/a/" + std::to_string(i), "{}", "configmaps/a/" + std::to_string((i + 1) % 300));
  }
  EXPECT_EQ(PlanFor("configmaps/a/0").steps.size(), 300U);
}

TEST_F(Planning, RestoresReplicaSetsFirstAndSkipsWhatControllersMake) {
  Add("deployments/a/d");
  Add("replicasets/a/old", R"({"spec":{"replicas":0}})", "deployments/a/d");
  Add("replicasets/a/new", R"({"spec":{"replicas":2}})", "deployments/a/d");
  Add("pods/a/p", "{}", "replicasets/a/new");
  const Plan plan = PlanFor("deployments/a/d");
  EXPECT_THAT(Order(plan),
              ElementsAre("replicasets/a/new", "replicasets/a/old", "deployments/a/d"));
  EXPECT_EQ(plan.left_out.items.size(), 1U);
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

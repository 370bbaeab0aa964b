#include "changes/fold.h"

#include "base/testing.h"
#include "changes/describe.h"
#include "changes/test_objects.h"
#include "kube/decrypter.h"

namespace changes {
namespace {

using samples::kOwned;
using samples::kTerminating;
using samples::Stored;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;

constexpr const char* kApi = "/registry/deployments/pay/api";
constexpr const char* kShop = "/registry/namespaces/shop";

std::string Deployment(const std::string& image, int ready) {
  return Stored("apps/v1", "Deployment",
                fmt::format(R"({{"spec": {{"template": {{"spec": {{"containers": [{{"name": "api",
                   "image": "{}"}}]}}}}}}, "status": {{"readyReplicas": {}}},
                   "metadata": {{"managedFields": [{{"manager": "m{}"}}]}}}})",
                            image, ready, ready));
}

class FoldTest : public ::testing::Test {
 protected:
  // What happened so far is before the range.
  void BeginRange() { earlier_ = history_.Take(); }

  // "deleted WHAT | DETAIL | UNDO", newest first.
  std::vector<std::string> Lines(const FoldOptions& options = {}) {
    const kube::Decrypter decrypter;
    Folder folder(options,
                  [&](const mvcc::KeyValue& kv) { return decrypter.Decrypt(kv.key, kv.value); });
    for (const auto& step : earlier_) {
      EXPECT_OK(ForEachEvent(step.View(), [&](const Event& event) { folder.Prime(event.kv); }));
    }
    for (const auto& step : history_.Take()) {
      EXPECT_OK(ForEachEvent(step.View(), [&](const Event& event) { folder.Add(event); }));
    }
    folded_ = folder.Finish();
    std::vector<std::string> lines;
    lines.reserve(folded_.entries.size());
    for (const Entry& entry : folded_.entries) {
      lines.push_back(fmt::format("{} {} | {} | {}", ActionName(entry.action), WhatOf(entry),
                                  entry.detail, UndoCommand({"prod"}, entry)));
    }
    return lines;
  }

  void FillShop() {
    history_.Put(kShop, Stored("v1", "Namespace"));
    for (int i = 0; i < 3; ++i) {
      history_.Put(fmt::format("/registry/secrets/shop/s{}", i), Stored("v1", "Secret"));
    }
    history_.Put("/registry/pods/shop/p", Stored("v1", "Pod", kOwned));
  }
  void EmptyShop() {
    for (int i = 0; i < 3; ++i) history_.Delete(fmt::format("/registry/secrets/shop/s{}", i));
  }

  samples::History history_;
  std::vector<samples::History::Step> earlier_;
  Folded folded_;
};

TEST_F(FoldTest, ANamespaceDeletionIsOneEntryThatUndoesFromBeforeItBegan) {
  FillShop();
  BeginRange();
  const int64_t began = history_.Put(kShop, Stored("v1", "Namespace", kTerminating));
  history_.Wait(std::chrono::minutes(5));
  history_.Put("/registry/configmaps/pay/c", Stored("v1", "ConfigMap"));
  EmptyShop();
  history_.Put("/registry/pods/shop/p", Stored("v1", "Pod", kTerminating));
  history_.Put(kShop, Stored("v1", "Namespace", kTerminating));
  history_.Wait(std::chrono::minutes(5));
  history_.Delete("/registry/pods/shop/p");
  history_.Delete(kShop);
  EXPECT_THAT(
      Lines(),
      ElementsAre("created configmap/c -n pay |  | ",
                  fmt::format("deleted namespace/shop and 4 objects in it (3 Secrets, 1 Pod) "
                              "|  | engram-keeper undelete prod namespace/shop --at {}",
                              began - 1)));
}

TEST_F(FoldTest, ADeletionThatBeganBeforeTheRangeNamesNoRevision) {
  FillShop();
  history_.Put(kShop, Stored("v1", "Namespace", kTerminating));
  BeginRange();
  EmptyShop();
  history_.Delete(kShop);
  EXPECT_THAT(Lines(), ElementsAre("deleted namespace/shop and 3 objects in it (3 Secrets) |  | "
                                   "engram-keeper undelete prod namespace/shop"));
}

TEST_F(FoldTest, WhatWasDeletedBeforeTheNamespaceStaysApart) {
  FillShop();
  BeginRange();
  history_.Delete("/registry/secrets/shop/s0");
  history_.Put(kShop, Stored("v1", "Namespace", kTerminating));
  EXPECT_THAT(Lines(), ElementsAre(HasSubstr("namespace/shop, still terminating"),
                                   HasSubstr("deleted secret/s0 -n shop")));
}

TEST_F(FoldTest, ACrdTakesItsResourcesFromAllNamespaces) {
  const std::string crd = "/registry/apiextensions.k8s.io/customresourcedefinitions/cats.pets.io";
  history_.Put(crd, Stored("apiextensions.k8s.io/v1", "CustomResourceDefinition"));
  BeginRange();
  history_.Put(crd, Stored("apiextensions.k8s.io/v1", "CustomResourceDefinition", kTerminating));
  history_.Delete("/registry/pets.io/cats/a/tom");
  history_.Delete("/registry/pets.io/cats/b/kit");
  history_.Delete(crd);
  EXPECT_THAT(Lines(), ElementsAre(HasSubstr("/cats.pets.io and 2 objects of it")));
}

TEST_F(FoldTest, ABurstIsOneEntryAndAFewDeletionsAreEachOne) {
  for (int i = 0; i < 5; ++i) history_.Delete(fmt::format("/registry/secrets/a/s{}", i));
  history_.Wait(std::chrono::minutes(1));
  history_.Delete("/registry/secrets/a/it's");
  EXPECT_THAT(Lines(), ElementsAre(HasSubstr(R"(undelete prod 'secret/it'\''s' -n a --at 6)"),
                                   "deleted 5 objects in namespace a (5 Secrets) |  | "
                                   "engram-keeper undelete prod --since 2 --until 6 -n a"));
}

TEST_F(FoldTest, PlainKeysAreUndoneFromARevisionThatHasThemAll) {
  const int64_t first = history_.Delete("/shop/price");
  for (int i = 0; i < 5; ++i) history_.Put(fmt::format("/shop/{}", i), "v");
  const int64_t second = history_.Delete("/shop/0");
  history_.Put("/shop/other", "v");
  for (int i = 1; i < 5; ++i) history_.Delete(fmt::format("/shop/{}", i));
  const auto undone_at = [](int64_t revision) {
    return HasSubstr(fmt::format("--at {}", revision));
  };
  EXPECT_THAT(Lines({.deletions_only = true}),
              ElementsAre(::testing::AllOf(HasSubstr("5 keys"), undone_at(second - 1)),
                          ::testing::AllOf(HasSubstr("/shop/price"), undone_at(first - 1))));
}

TEST_F(FoldTest, RoutineActivityIsCountedNotListed) {
  history_.Put(kApi, Deployment("api:1", 1));
  history_.Put("/registry/pets.io/cats/a/tom", Stored("pets.io/v1", "Cat"));
  BeginRange();
  history_.Put(kApi, Deployment("api:1", 2));
  history_.Put("/registry/pets.io/cats/a/tom", Stored("pets.io/v1", "Cat", R"({"status": 1})"));
  history_.Put("/registry/leases/kube-node-lease/n", "x");
  history_.Delete("/registry/events/a/e");
  history_.Put("/registry/pods/a/p", Stored("v1", "Pod", kOwned));
  history_.Delete("/registry/pods/a/p");
  EXPECT_THAT(Lines(), IsEmpty());
  EXPECT_EQ(folded_.hidden.status, 2);
  EXPECT_EQ(folded_.hidden.heartbeats, 2);
  EXPECT_EQ(folded_.hidden.controlled, 2);
}

TEST_F(FoldTest, APodWithoutAControllerIsListed) {
  history_.Put("/registry/pods/a/p", Stored("v1", "Pod"));
  BeginRange();
  history_.Delete("/registry/pods/a/p");
  EXPECT_THAT(Lines(), ElementsAre(HasSubstr("deleted pod/p -n a")));
}

TEST_F(FoldTest, ASeriesOfChangesSaysWhatDiffersInTheEnd) {
  history_.Put(kApi, Deployment("api:1.40", 1));
  BeginRange();
  history_.Put(kApi, Deployment("api:1.41", 1));
  history_.Put(kApi, Deployment("api:1.42", 1));
  EXPECT_THAT(Lines(), ElementsAre("changed deployment/api -n pay, 2 times | image api:1.40 -> "
                                   "api:1.42 | engram-keeper undelete prod deployment/api -n pay "
                                   "--revert --at 2"));
}

// Field 3 is the status of most kinds, but a ConfigMap's binary data.
TEST_F(FoldTest, DataIsNeverTakenForStatus) {
  history_.Put("/registry/configmaps/a/c",
               Stored("v1", "ConfigMap", R"({"binaryData": {"k": "YQ=="}})"));
  BeginRange();
  history_.Put("/registry/configmaps/a/c",
               Stored("v1", "ConfigMap", R"({"binaryData": {"k": "Yg=="}})"));
  EXPECT_THAT(Lines(), ElementsAre(HasSubstr("changed configmap/c")));
}

TEST_F(FoldTest, AnUpdateWhosePreviousVersionIsUnknownIsListed) {
  history_.Put(kApi, Deployment("api:1", 1));
  BeginRange();
  history_.Put(kApi, Deployment("api:2", 1));
  history_.Take();  // lost in a gap
  history_.Put(kApi, Deployment("api:1", 2));
  EXPECT_THAT(Lines(), ElementsAre(HasSubstr("changed deployment/api -n pay |  |")));
}

TEST_F(FoldTest, SecretDataIsNotInTheDetail) {
  history_.Put("/registry/secrets/a/s", Stored("v1", "Secret", R"({"data": {"k": "b2xk"}})"));
  BeginRange();
  history_.Put("/registry/secrets/a/s", Stored("v1", "Secret", R"({"data": {"k": "bmV3"}})"));
  EXPECT_THAT(Lines(), ElementsAre(::testing::AllOf(HasSubstr("data.k"), Not(HasSubstr("b2xk")),
                                                    Not(HasSubstr("bmV3")))));
}

TEST_F(FoldTest, ValuesThatCannotBeReadAreListedWithTheReason) {
  for (const char* value : {"k8s:enc:aescbc:v1:k:0123", "k8s:enc:aescbc:v1:k:4567", "{\"cut"}) {
    history_.Put("/registry/secrets/a/s", value);
    history_.Wait(std::chrono::minutes(2));
  }
  EXPECT_THAT(
      Lines(),
      ElementsAre(
          HasSubstr("changed secret/s -n a | cannot be read: the object's JSON is truncated"),
          HasSubstr("changed secret/s -n a | cannot be read: the value is encrypted"),
          HasSubstr("created")));
  EXPECT_EQ(folded_.undecrypted, 2);
  EXPECT_THAT(std::string(folded_.why_undecrypted.message()),
              HasSubstr("secret/s -n a: encrypted with aescbc key \"k\""));
}

TEST_F(FoldTest, PlainKeysAreListedAsTheyAre) {
  for (int i = 0; i < 4; ++i) history_.Delete(fmt::format("/app/k{}", i));
  EXPECT_THAT(Lines(),
              ElementsAre("deleted 4 keys under /app |  | engram-keeper export prod --at 1 "
                          "--prefix /app"));
}

TEST_F(FoldTest, AnEmptyKeyIsAKeyLikeAnyOther) {
  history_.Put("", "a");
  history_.Put("", "b");
  history_.Delete("");
  EXPECT_THAT(Lines(),
              ElementsAre("deleted  |  | engram-keeper export prod --at 3",
                          "changed  |  | engram-keeper export prod --at 2", "created  |  | "));
}

TEST_F(FoldTest, ACommandIsOneLineWhateverTheKey) {
  history_.Delete("/registry/secrets/a\n/b'\x1b");
  EXPECT_THAT(Lines(),
              ElementsAre(HasSubstr(R"(undelete prod $'secret/b\'\x1b' -n $'a\n' --at 1)")));
}

TEST_F(FoldTest, LimitsKeepTheNewestAndCostOnlyDetail) {
  for (int i = 0; i < 50; ++i) history_.Put(fmt::format("{}{}", kApi, i), Deployment("a", 1));
  BeginRange();
  for (int i = 0; i < 50; ++i) history_.Put(fmt::format("{}{}", kApi, i), Deployment("b", 1));
  EXPECT_THAT(Lines({.entries_max = 2, .keys_max = 5, .value_bytes_max = 10}),
              ElementsAre(HasSubstr("api49 -n pay |  |"), HasSubstr("api48 -n pay |  |")));
  EXPECT_EQ(folded_.omitted, 48);
}

TEST_F(FoldTest, AllListsEveryEventThatPassesTheFilter) {
  history_.Put("/registry/leases/a/l", "x");
  history_.Put("/registry/leases/b/l", "x");
  history_.Delete("/registry/pods/a/p");
  history_.Put("plain", "x");
  EXPECT_THAT(Lines({.filter = [](const kube::ObjectKey& object) { return object.ns == "a"; },
                     .all = true}),
              ElementsAre(HasSubstr("deleted pod/p"), HasSubstr("created lease/l -n a")));
}

}  // namespace
}  // namespace changes

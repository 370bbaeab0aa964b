#include "changes/alarm.h"

#include <optional>

#include "base/testing.h"
#include "changes/test_objects.h"
#include "support/memory_files.h"

namespace changes {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using ::testing::SizeIs;

class AlarmTest : public ::testing::Test {
 protected:
  AlarmTest() { Restart(); }
  void Restart() { watch_ = std::make_unique<DeletionWatch>(files_, path_, 20); }

  void Feed(const std::vector<samples::History::Step>& steps) {
    for (const auto& step : steps) watch_->OnRevision({1, 1}, step.View());
  }
  void DeleteMany(const std::string& prefix, int count, base::Duration apart = {}) {
    for (int i = 0; i < count; ++i) {
      history_.Delete(fmt::format("{}{}", prefix, i));
      history_.Wait(apart);
    }
  }
  std::vector<MassDeletion> Saved() {
    return LoadAlarms(files_, path_, history_.now(), kAlarmShownFor).value();
  }
  std::vector<MassDeletion> Alarms() {
    Feed(history_.Take());
    EXPECT_OK(watch_->Flush());
    return Saved();
  }

  test_support::MemoryFiles files_;
  const std::string path_ = AlarmsPath("/state", "prod");
  samples::History history_;
  std::unique_ptr<DeletionWatch> watch_;
};

TEST_F(AlarmTest, RoutineChurnRaisesNone) {
  for (const char* resource :
       {"events", "leases", "pods", "replicasets", "jobs", "endpointslices"}) {
    DeleteMany(fmt::format("/registry/{}/a/x", resource), 100);
  }
  for (int i = 0; i < 100; ++i) history_.Put(fmt::format("/sessions/{}", i), "x", /*lease=*/7);
  DeleteMany("/sessions/", 100);
  DeleteMany("/registry/secrets/a/slow", 100, std::chrono::seconds(4));
  history_.Wait(std::chrono::minutes(2));
  DeleteMany("/registry/secrets/a/few", 19);
  EXPECT_THAT(Alarms(), IsEmpty());
}

TEST_F(AlarmTest, ANamespaceCountsWithItsPodsAndStragglers) {
  history_.Put("/registry/namespaces/shop",
               samples::Stored("v1", "Namespace", samples::kTerminating));
  history_.Delete("/registry/secrets/other/meant");
  DeleteMany("/registry/pods/shop/p", 25);
  history_.Wait(std::chrono::minutes(10));
  history_.Delete("/registry/namespaces/shop");
  const std::vector<MassDeletion> alarms = Alarms();
  ASSERT_THAT(alarms, SizeIs(1));
  EXPECT_EQ(AlarmText(alarms[0]),
            "27 objects were deleted at 2026-08-10 02:14:05Z, with namespace/shop");
  EXPECT_THAT(UndoCommands({"prod", {"--config", "/a b"}}, alarms[0]),
              ElementsAre("engram-keeper undelete prod namespace/shop --config '/a b'"));
}

TEST_F(AlarmTest, IsUndoneOnceEveryObjectIsBack) {
  const auto create = [&](int number) {
    history_.Put(fmt::format("/registry/secrets/shop/s{}", number),
                 samples::Stored("v1", "Secret"));
  };
  DeleteMany("/registry/secrets/shop/s", 30);
  for (int i = 1; i < 30; ++i) create(i);
  EXPECT_FALSE(Alarms().at(0).IsUndone());
  Restart();
  create(0);
  EXPECT_TRUE(Alarms().at(0).IsUndone());
}

TEST_F(AlarmTest, WhatWasDeletedBeforeItsNamespaceOrCrdIsUndoneToo) {
  for (const auto& [contents, head] :
       {std::pair("/registry/secrets/shop/s", "/registry/namespaces/shop"),
        std::pair("/registry/a.io/widgets/shop/w",
                  "/registry/apiextensions.k8s.io/customresourcedefinitions/widgets.a.io")}) {
    DeleteMany(contents, 30);
    history_.Put(head, samples::Stored("v1", "Namespace", samples::kTerminating));
    history_.Delete(head);
    history_.Wait(std::chrono::minutes(5));
  }
  const std::vector<MassDeletion> alarms = Alarms();
  ASSERT_THAT(alarms, SizeIs(2));
  EXPECT_THAT(UndoCommands({"prod"}, alarms[0]),
              ElementsAre("engram-keeper undelete prod --since 2 --until 33 -n shop"));
  EXPECT_EQ(UndoCommands({"prod"}, alarms[1]).front(),
            "engram-keeper undelete prod widgets.a.io --since 34 --until 65");
}

TEST_F(AlarmTest, ABurstIsUndoneByItsRevisions) {
  DeleteMany("/registry/secrets/a/s", 30);
  history_.Wait(std::chrono::minutes(5));
  DeleteMany("/app/k", 20);
  const std::vector<MassDeletion> alarms = Alarms();
  ASSERT_THAT(alarms, SizeIs(2));
  EXPECT_THAT(UndoCommands({"prod"}, alarms[0]),
              ElementsAre("engram-keeper undelete prod --since 2 --until 31 -n a"));
  EXPECT_THAT(UndoCommands({"prod"}, alarms[1]), ElementsAre("engram-keeper export prod --at 31"));
  history_.Wait(kAlarmShownFor);
  EXPECT_THAT(Saved(), IsEmpty());
}

TEST_F(AlarmTest, ItSurvivesAKillAndAReplayCountsNothingTwice) {
  DeleteMany("/registry/secrets/a/s", 50);
  const auto steps = history_.Take();
  Feed(steps);
  Restart();  // without Flush
  ASSERT_THAT(Saved(), SizeIs(1));
  Feed(steps);
  const std::vector<MassDeletion> alarms = Alarms();
  ASSERT_THAT(alarms, SizeIs(1));
  EXPECT_EQ(alarms[0].objects, 50);
}

TEST_F(AlarmTest, AReplayOfTheLastFewDeletionsCompletesIt) {
  DeleteMany("/registry/secrets/a/s", 25);
  const auto steps = history_.Take();
  Feed(steps);
  Restart();
  Feed(steps);
  EXPECT_EQ(Alarms().at(0).revisions.last, 26);
}

TEST_F(AlarmTest, ADeletionLongAfterARestartDoesNotReviveIt) {
  DeleteMany("/registry/secrets/a/s", 20);
  ASSERT_THAT(Alarms(), SizeIs(1));
  history_.Wait(2 * kAlarmShownFor);
  Restart();
  history_.Delete("/registry/secrets/a/meant");
  EXPECT_THAT(Alarms(), IsEmpty());
}

TEST_F(AlarmTest, ADamagedFileIsAnErrorUntilTheWatchReplacesIt) {
  ASSERT_OK(base::MakeDirectories(files_, base::DirName(path_), 0700));
  for (const char* text : {"", "[1]", R"([{"timeline": "t"}])"}) {
    ASSERT_OK(base::WriteFileAtomically(files_, path_, text, 0600));
    EXPECT_TRUE(absl::IsDataLoss(LoadAlarms(files_, path_, {}, kAlarmShownFor).status())) << text;
  }
  Restart();
  EXPECT_THAT(Alarms(), IsEmpty());
}

}  // namespace
}  // namespace changes

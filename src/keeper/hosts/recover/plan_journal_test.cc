// The journal that Decide() writes, and how it continues that of an earlier run.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>

#include "recover/observations_for_test.h"
#include "recover/plan.h"

namespace recover {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;

using DecideJournalTest = DecideTest;

TEST_F(DecideJournalTest, ARepairRecordsTheClusterAndWhoLeavesAndJoins) {
  Reset(5);
  Wipe(4);
  Wipe(5);
  request_.placement.gone = {"m5"};
  const Journal& journal = Planned().journal;
  EXPECT_EQ(journal.action, Action::kRepair);
  EXPECT_EQ(journal.phase, Phase::kBegun);
  EXPECT_EQ(journal.token, "new");
  EXPECT_EQ(journal.began, kNow);
  EXPECT_EQ(journal.written, kNow);
  EXPECT_EQ(journal.replaces, "t");
  EXPECT_EQ(journal.cluster_id, 7u);
  EXPECT_THAT(journal.member_ids, ElementsAre(1, 2, 3, 4, 5));
  EXPECT_EQ(SeatNames(journal.seats), "m1 m2 m3 m4");
  EXPECT_EQ(SeatNames(journal.retired), "m5");
  EXPECT_EQ(SeatNames(journal.vacant), "m5");
  EXPECT_THAT(journal.joining, ElementsAre("m4"));
  EXPECT_FALSE(plan_.resumed);
  EXPECT_FALSE(plan_.ends_others);
}

TEST_F(DecideJournalTest, TheGenerationRisesEvenIfTheClockIsBehind) {
  Attempt(Action::kRepair, Phase::kDone).generation = 1'000'000'000;
  EXPECT_EQ(Planned().journal.generation, 1'000'000'001);
}

TEST_F(DecideJournalTest, AnOpenAttemptIsClosedEvenIfAllMembersAreHealthy) {
  Attempt(Action::kRepair);
  EXPECT_EQ(Planned().journal.action, Action::kRepair);
  Attempt(Action::kRepair, Phase::kDone);
  EXPECT_EQ(Planned().journal.action, Action::kNothing);
  EXPECT_FALSE(plan_.resumed);
}

TEST_F(DecideJournalTest, TheSameActionIsResumedWithinAnHour) {
  const struct {
    Action action;
    const char* to;
  } cases[] = {{Action::kRepair, ""}, {Action::kRestore, "latest"}, {Action::kRollBack, "10m ago"}};
  for (uint64_t i = 1; i <= 3; ++i) Stop(i);
  for (const auto& one : cases) {
    SCOPED_TRACE(ActionName(one.action));
    Journal& earlier = Attempt(one.action);
    earlier.to = request_.to = one.to;
    earlier.point = "80";
    earlier.timeline = "s";
    earlier.set_aside = {"some writes"};
    request_.now = kNow + kSameRequestWithin - kInstant;
    EXPECT_TRUE(Planned().resumed);
    EXPECT_EQ(plan_.ends_others, one.action != Action::kRepair);
    EXPECT_EQ(plan_.journal.action, one.action);
    EXPECT_EQ(plan_.journal.to, one.to);
    EXPECT_EQ(plan_.journal.began, earlier.began);
    EXPECT_EQ(plan_.journal.set_aside, earlier.set_aside);
    // A restore that has set writes aside keeps its point, as a rollback does.
    EXPECT_EQ(plan_.journal.point, one.action == Action::kRepair ? "" : "80");
    EXPECT_EQ(plan_.journal.timeline, one.action == Action::kRepair ? "" : "s");

    request_.now += kInstant;
    EXPECT_FALSE(Planned().resumed);
    EXPECT_EQ(plan_.journal.began, request_.now);
    EXPECT_THAT(plan_.journal.set_aside, IsEmpty());
    EXPECT_EQ(plan_.journal.point, "");

    request_.now = kNow;
    Attempt(Action::kRollBack).to = "20m ago";
    EXPECT_FALSE(Planned().resumed);
  }
}

TEST_F(DecideJournalTest, ACommittedRollbackIsRepeatedOnlyAfterAnHourAndIfItsClusterServes) {
  NewCluster(Action::kRollBack, Phase::kCommitted).to = request_.to = "10m ago";
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kKeep));
  request_.now += kSameRequestWithin;
  EXPECT_THAT(Treatments(), ElementsAre(kRestore, kRestore, kRestore));
  for (uint64_t i = 1; i <= 3; ++i) Stop(i);
  EXPECT_THAT(Treatments(), ElementsAre(kStart, kStart, kStart));
  request_.to = "20m ago";
  EXPECT_THAT(Treatments(), ElementsAre(kRestore, kRestore, kRestore));
}

TEST_F(DecideJournalTest, ACommittedRestoreIsFinishedWhileAMajorityHasItsData) {
  NewCluster(Action::kRestore, Phase::kCommitted).joining = {"m3"};
  request_.to = "latest";
  CutOff(1);
  Stop(2);
  host(2).staged = "old";
  Wipe(3);
  host(3).staged = "older";
  ASSERT_THAT(Treatments(), ElementsAre(kKeep, kSwap, kReplace));
  EXPECT_TRUE(plan_.resumed);
  EXPECT_FALSE(plan_.doubts);
  EXPECT_EQ(plan_.journal.phase, Phase::kCommitted);
  EXPECT_EQ(SeatNames(plan_.journal.seats), "m1 m2 m3");
  EXPECT_THAT(plan_.journal.joining, ElementsAre("m3"));
  Wipe(1);
  ASSERT_THAT(Treatments(), ElementsAre(kRestore, kRestore, kRestore));
  EXPECT_TRUE(plan_.members[1].may_be_newest);
  EXPECT_EQ(plan_.members[1].committed, "old");
  EXPECT_EQ(plan_.members[2].committed, "");
}

TEST_F(DecideJournalTest, StagedDataIsIgnoredBeforeTheCommitPoint) {
  host(3).staged = Attempt(Action::kRollBack).token;
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kKeep));
}

TEST_F(DecideJournalTest, ARestoredMemberIsReplacedOnlyIfItFailsBesideAQuorum) {
  NewCluster(Action::kRestore, Phase::kCommitted);
  Silence(3);
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kStart));
  Crash(3);
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kReplace));
  Crash(2);
  CutOff(1);
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kStart, kStart));
}

TEST_F(DecideJournalTest, AReplacementContinuesFromWhereItWasInterrupted) {
  Attempt(Action::kRepair).joining = {"m3"};
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kKeep));
  EXPECT_THAT(plan_.journal.joining, IsEmpty());
  CutOff(3);
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kReplace));
  List({Voter(1), Voter(2), Learner(3)});
  host(3).response = Response{.cluster_id = 7, .member_id = 3, .learner = true};
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kPromote));
  EXPECT_THAT(plan_.journal.joining, ElementsAre("m3"));
  EXPECT_THAT(plan_.warnings, IsEmpty());
}

TEST_F(DecideJournalTest, AReplacedMemberCountsTowardsAQuorumOnceItIsHealthy) {
  Attempt(Action::kRepair).joining = {"m3"};
  Wipe(1);
  Stop(2);
  EXPECT_THAT(Treatments(), ElementsAre(kReplace, kStart, kKeep));
}

TEST_F(DecideJournalTest, OnlyAgreementWithinAQuorumClearsAnOutvotedMember) {
  Attempt(Action::kRepair).outvoted = {1, 2, 3};
  request_.to = "80";
  host(2).response->agreement = Agreement::kUnknown;
  CutOff(3);
  EXPECT_THAT(Planned().journal.outvoted, ElementsAre(2, 3));
  Stop(2);
  EXPECT_THAT(Planned().journal.outvoted, ElementsAre(1, 2, 3));
}

TEST_F(DecideJournalTest, TheNodesAreThoseOfHealthyMembersAndOfAnUncommittedAttempt) {
  request_.to = "80";
  host(1).response->nodes = {"current"};
  host(3).response->nodes = {"stale"};
  CutOff(3);
  EXPECT_THAT(Planned().journal.nodes, ElementsAre("current"));
  Attempt(Action::kRestore).nodes = {"current", "noted"};
  EXPECT_THAT(Planned().journal.nodes, ElementsAre("current", "noted"));
  NewCluster(Action::kRestore, Phase::kCommitted).nodes = {"noted"};
  EXPECT_THAT(Planned().journal.nodes, ElementsAre("current"));
}

TEST_F(DecideJournalTest, TheNodesAreForgottenOnceTheChecksHaveBegun) {
  Journal& earlier = NewCluster(Action::kRestore, Phase::kCommitted);
  earlier.nodes = {"noted"};
  EXPECT_THAT(Planned().journal.nodes, ElementsAre("noted"));
  earlier.closes = kNow + std::chrono::hours(1);
  EXPECT_THAT(Planned().journal.nodes, IsEmpty());
  EXPECT_EQ(plan_.journal.closes, catalog::Time(0));
}

TEST_F(DecideJournalTest, OnlyARestoreFromBackupsOlderThanARollbackWarnsOfUndoingIt) {
  Journal& last = NewCluster(Action::kRollBack, Phase::kDone);
  last.revision = 80;
  last.timeline = "s";
  for (uint64_t i = 1; i <= 3; ++i) Stop(i);
  EXPECT_THAT(Planned().warnings, IsEmpty());
  request_.to = "70";
  EXPECT_THAT(Planned().warnings, IsEmpty());
  request_.to = "latest";
  EXPECT_THAT(Planned().warnings, ElementsAre(HasSubstr("--to 80 --timeline s")));
  last.action = Action::kRestore;
  EXPECT_THAT(Planned().warnings, IsEmpty());
  last.action = Action::kRollBack;
  seen_.known.cluster_id = 9;
  EXPECT_THAT(Planned().warnings, IsEmpty());
}

TEST_F(DecideJournalTest, AnOldClusterThatRanAgainIsEndedOnlyOnRequest) {
  Journal& last = NewCluster(Action::kRestore, Phase::kDone);
  seen_.known.contested = true;
  EXPECT_EQ(Planned().journal.action, Action::kNothing);
  EXPECT_THAT(plan_.warnings, ElementsAre(HasSubstr("stop them and add --to latest")));
  request_.to = "latest";
  EXPECT_EQ(Planned().journal.action, Action::kRepair);
  EXPECT_TRUE(plan_.ends_others);
  EXPECT_THAT(plan_.warnings, IsEmpty());
  EXPECT_THAT(plan_.journal.set_aside, ElementsAre(HasSubstr("what the old cluster wrote")));
  last.vacant = Seats({4, 5});
  EXPECT_EQ(SeatNames(Planned().journal.retired), "m4 m5");
}

}  // namespace
}  // namespace recover

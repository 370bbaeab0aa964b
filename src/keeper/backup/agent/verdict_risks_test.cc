// Which risks Judge finds in the evidence, and what it advises.
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "agent/verdict_for_test.h"
#include "base/testing.h"

namespace agent {
namespace {

using catalog::At;
using catalog::Remedy;
using catalog::RiskKind;
using testing::HasSubstr;

// The tests change the summary of a healthy cluster directly.
class RisksTest : public VerdictTest {
 protected:
  RisksTest() { Reset(); }
  void Reset() { evidence_.stores = Summary(); }
  StoreSummary& Stored() { return *evidence_.stores; }
  Verdict Found() const { return Judge(cluster_, evidence_, now_); }

  testing::AssertionResult OnlyRiskIs(RiskKind kind, const std::string& text,
                                      const std::vector<Remedy>& remedies) const {
    const Verdict verdict = Found();
    if (verdict.risks.size() == 1 && verdict.risks[0].kind == kind &&
        verdict.risks[0].Text().find(text) != std::string::npos &&
        verdict.risks[0].remedies == remedies) {
      return testing::AssertionSuccess();
    }
    return testing::AssertionFailure() << testing::PrintToString(verdict.Sentences());
  }
};

TEST_F(RisksTest, AHealthyClusterRaisesNoFlag) {
  const Verdict verdict = Found();
  EXPECT_TRUE(verdict.Protected());
  EXPECT_TRUE(verdict.quorum);
  EXPECT_FALSE(verdict.suspect || verdict.restore_point_overdue || verdict.drill_overdue ||
               verdict.verification_overdue);
}

TEST_F(RisksTest, TheRemediesOfAnAlarmDependOnItsCause) {
  Stored().alarm = "why";
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kAlarm, "why: restore", {Remedy::kAccept}));
  Stored().alarm_awaits_snapshot = true;
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kAlarm, "why: restore", {Remedy::kBackup, Remedy::kAccept}));
  Stored().alarm_awaits_snapshot = false;
  Stored().alarm_is_dispute = true;
  EXPECT_TRUE(
      OnlyRiskIs(RiskKind::kMembersDisagree, "why: replace", {Remedy::kAccept, Remedy::kBackup}));
  EXPECT_TRUE(Found().suspect);
}

TEST_F(RisksTest, ASplitClusterIsSuspect) {
  evidence_.cluster->split = "two clusters";
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kClusterSplit, "two clusters; only the first", {}));
  EXPECT_TRUE(Found().suspect);
}

TEST_F(RisksTest, ALaggingSurvivorIsNoDivergedHistory) {
  evidence_.cluster->revision = 199;
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kHistoryDiverged, "from 200 to 199", {Remedy::kBackup}));
  evidence_.cluster->quorum = false;
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kQuorumLost, "no quorum", {Remedy::kRecover}));
  EXPECT_FALSE(Found().suspect);
  EXPECT_FALSE(Found().quorum);
}

TEST_F(RisksTest, WhatIsNotKnownIsARisk) {
  evidence_.stores = absl::UnavailableError("down");
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kStoreUnreadable, "unknown: down", {Remedy::kCheck}));
  EXPECT_FALSE(Found().rpo.has_value());
  Reset();
  evidence_.cluster = absl::UnavailableError("refused");
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kClusterSilent, "refused", {Remedy::kRecover}));
  EXPECT_FALSE(Found().quorum);
  cluster_.endpoints.clear();
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kClusterUnknown, "--endpoints", {}));
}

TEST_F(RisksTest, OnlyAQuorumConfirmsThatNothingIsUnsaved) {
  Stored().complete_until = At(900);
  EXPECT_EQ(Found().rpo, At(10));
  evidence_.cluster->quorum = false;
  EXPECT_EQ(Found().rpo, At(110));
  EXPECT_TRUE(Found().restore_point_overdue);
}

TEST_F(RisksTest, AnUnknownAgeIsARiskUnlessTheDaemonKnowsIt) {
  evidence_.cluster->revision = 201;
  Stored().complete_until.reset();
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kRestorePointOverdue, "is unknown", {Remedy::kBackup}));
  evidence_.daemon_rpo = At(2);
  EXPECT_TRUE(Found().Protected());
  EXPECT_EQ(Found().rpo, At(2));
}

TEST_F(RisksTest, TheNewestRecordMayBeAMinuteAheadOfTheClock) {
  now_ = At(940);
  EXPECT_TRUE(Found().Protected());
  EXPECT_EQ(Found().rpo, At(0));
  now_ = At(939);
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kRecordInFuture, "synchronize the clocks", {}));
  EXPECT_FALSE(Found().rpo.has_value());
  evidence_.daemon_rpo = At(2);
  EXPECT_TRUE(Found().Protected());
}

TEST_F(RisksTest, TheRpoMayReachItsLimitPlusTheTimeToReadTheStores) {
  evidence_.stores_read_in = At(5);
  evidence_.daemon_rpo = At(17);
  EXPECT_TRUE(Found().Protected());
  evidence_.daemon_rpo = At(18);
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kRestorePointOverdue, "18s old", {Remedy::kBackup}));
  EXPECT_TRUE(Found().restore_point_overdue);
}

TEST_F(RisksTest, WithoutAnArchiveNoHeartbeatIsWaitedFor) {
  cluster_.policy = {.full_every = At(10)};
  now_ = At(1031);
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kRestorePointOverdue, "allows 30s", {Remedy::kBackup}));
}

TEST_F(RisksTest, TheDaemonIsAskedAboutOnlyIfNothingElseExplainsAnOldRestorePoint) {
  now_ = At(2000);
  EXPECT_THAT(Found().risks.at(0).advice, HasSubstr("is the daemon running?"));
  evidence_.daemon_problems = {"disk full"};
  EXPECT_THAT(Found().risks.at(0).advice, HasSubstr("end the other risks"));
  evidence_.daemon_problems.clear();
  evidence_.cluster->quorum = false;
  EXPECT_THAT(Found().risks.at(1).advice, HasSubstr("end the other risks"));
}

TEST_F(RisksTest, TheNewestSnapshotMustBeTrustedAndIntactEverywhere) {
  Stored().newest_snapshot->damaged = {"far"};
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kSnapshotDamaged, "full-200", {Remedy::kBackup}));
  Reset();
  Stored().newest_snapshot->stores.clear();
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kSnapshotDamaged, "full-200", {Remedy::kBackup}));
  Reset();
  Stored().newest_snapshot->suspect = catalog::kDistrusted;
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kSnapshotDistrusted, "wrong value", {Remedy::kBackup}));
}

TEST_F(RisksTest, EachProblemOfTheStoresOrTheDaemonIsARisk) {
  Stored().objects_lost = 1;
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kObjectsLost, "1 object has", {Remedy::kAcknowledge}));
  Reset();
  Stored().findings = 1;
  EXPECT_TRUE(
      OnlyRiskIs(RiskKind::kLogFindings, "1 finding", {Remedy::kRepair, Remedy::kAcknowledge}));
  Reset();
  Stored().bundle_risks = {{.kind = RiskKind::kBundleExpires, .what = "soon"}};
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kBundleExpires, "soon", {}));
  Reset();
  evidence_.daemon_problems = {"disk full"};
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kDaemonProblem, "disk full", {Remedy::kCheck}));
}

TEST_F(RisksTest, LagIsReportedOnlyWhereNoOtherRiskExplainsIt) {
  Stored().sufficiency.lagging_stores = {"far"};
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kStoreLags, "store far", {Remedy::kBackup}));
  Stored().copies_missing = 1;
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kCopiesMissing, "1 copy", {Remedy::kCopy}));
  Stored().copies_missing = 0;
  Stored().unreadable = {"far"};
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kStoreUnreadable, "store far", {Remedy::kCheck}));
}

TEST_F(RisksTest, AClockThatWasSetIsARiskAndAnOutageIsNot) {
  evidence_.clock.ahead = At(7200);
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kClockChanged, "correct the clock", {}));
  evidence_.clock.while_away = true;
  EXPECT_TRUE(Found().Protected());
}

TEST_F(RisksTest, TheLaterDrillCountsAndAFutureOneOnlyIfItFailed) {
  const auto report_counts = [&](int64_t began, bool passed) {
    evidence_.scheduled_drill = DrillResult{.began = At(1005), .passed = !passed};
    Stored().drill = DrillResult{.began = At(began), .passed = passed};
    return Found().drill.value().passed == passed;
  };
  EXPECT_FALSE(report_counts(1004, false));
  EXPECT_TRUE(report_counts(1005, false));
  EXPECT_TRUE(report_counts(1070, true));
  EXPECT_FALSE(report_counts(1071, true));
  EXPECT_TRUE(report_counts(1071, false));
  Stored().drill.reset();
  EXPECT_EQ(JudgeDrill(evidence_, now_).value().began, At(1005));
  evidence_.stores = absl::UnavailableError("down");
  EXPECT_EQ(JudgeDrill(evidence_, now_).value().began, At(1005));
}

TEST_F(RisksTest, AVerificationThatNeverRanIsDueSinceTheOldestSnapshot) {
  evidence_.daemon_rpo = At(1);
  now_ = At(8201);
  cluster_.verify = config::Verify{.every = At(3601)};
  EXPECT_FALSE(Found().verification_overdue);

  now_ = At(8203);
  cluster_.stores = {"disk", "far"};
  evidence_.schedules = {.verify = {{"disk", now_}}};
  EXPECT_TRUE(OnlyRiskIs(RiskKind::kVerificationOverdue, "store far", {Remedy::kVerify}));
  EXPECT_TRUE(Found().verification_overdue);
  Stored().oldest_snapshot_at.reset();
  EXPECT_TRUE(Found().Protected());
}

TEST_F(RisksTest, ACheckDatedInTheFutureCountsAsNeverRun) {
  cluster_.verify = config::Verify{.every = At(3600)};
  evidence_.schedules = {.verify = {{"disk", At(9000)}}};
  EXPECT_TRUE(Found().Protected());
}

TEST(IsOverdue, AllowsOneMoreIntervalOfAnHourToADay) {
  const std::pair<int64_t, int64_t> cases[] = {{60, 3600}, {7200, 7200}, {700'000, 86'400}};
  for (const auto& [every, grace] : cases) {
    EXPECT_FALSE(IsOverdue(At(0), At(every), At(every + grace))) << every;
    EXPECT_TRUE(IsOverdue(At(0), At(every), At(every + grace + 1))) << every;
  }
}

TEST(IsOverdue, DistrustsADateInTheFutureAndIgnoresWhatIsNotScheduled) {
  EXPECT_FALSE(IsOverdue(At(60), At(1), At(0)));
  EXPECT_TRUE(IsOverdue(At(61), At(1), At(0)));
  EXPECT_FALSE(IsOverdue(At(61), At(0), At(0)));
  EXPECT_FALSE(IsOverdue(At(0), At(0), At(1'000'000)));
}

}  // namespace
}  // namespace agent

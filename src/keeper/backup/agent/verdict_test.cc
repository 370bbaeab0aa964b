#include "agent/verdict.h"

#include "agent/verdict_for_test.h"
#include "base/testing.h"
#include "catalog/test_inventory.h"
#include "config/flags.h"

namespace agent {
namespace {

using catalog::At;
using testing::Contains;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;

TEST_F(VerdictTest, OneFreshSnapshotProtects) {
  EXPECT_THAT(Judged().Sentences(), IsEmpty());
  EXPECT_EQ(Judged().rpo, At(10));
}

TEST_F(VerdictTest, KnowingNothingIsNotProtected) {
  EXPECT_FALSE(Judge(cluster_, {}, now_).Protected());
  known_.inventory = {};
  EXPECT_THAT(Judged().Sentences(), ElementsAre(HasSubstr("no backup that can be restored")));
}

TEST_F(VerdictTest, AnOldRestorePointIsARiskUnlessTheDaemonKnowsANewerOne) {
  now_ = At(1181);
  EXPECT_THAT(Judged().Sentences(), ElementsAre(HasSubstr("the policy allows 3m")));
  evidence_.daemon_rpo = At(2);
  EXPECT_THAT(Judged().Sentences(), IsEmpty());
}

TEST_F(VerdictTest, WritesThatNoStoreHasMustBeYoungerThanThePolicyAllows) {
  now_ = At(1012);
  EXPECT_THAT(Judged().Sentences(), IsEmpty());
  evidence_.cluster->revision = 201;
  EXPECT_THAT(Judged().Sentences(), ElementsAre(HasSubstr("13s old, and the policy allows 12s")));
  cluster_.policy.segment_every = At(10);
  EXPECT_THAT(Judged().Sentences(), IsEmpty());
  evidence_.daemon_rpo = At(31);
  EXPECT_THAT(Judged().Sentences(), ElementsAre(HasSubstr("the policy allows 30s")));
}

TEST_F(VerdictTest, ASegmentThatCaughtUpOnlyPartlyIsAsOldAsItsRevisions) {
  catalog::Object& segment =
      known_.inventory.objects.emplace_back(catalog::Segment(201, 300, 4999, 5000));
  segment.first_seen.from = segment.last_seen.from = At(1000);
  now_ = At(5001);
  evidence_.cluster->revision = 900;
  EXPECT_EQ(Judged().rpo, At(4001));
  EXPECT_FALSE(Judged().Protected());
}

TEST_F(VerdictTest, WithoutAnArchiveTheLimitFollowsTheSnapshotInterval) {
  cluster_.policy = {.full_every = At(600)};
  now_ = At(2200);
  EXPECT_THAT(Judged().Sentences(), IsEmpty());
  now_ = At(2220);
  EXPECT_FALSE(Judged().Protected());
}

TEST_F(VerdictTest, AClusterThatIsDownOrHasNoQuorumIsNotProtected) {
  evidence_.cluster->quorum = false;
  EXPECT_THAT(
      Judged().Sentences(),
      ElementsAre("the cluster has no quorum: start its members, or run `engram-keeper recover`"));
  evidence_.cluster = absl::UnavailableError("refused");
  EXPECT_THAT(Judged().Sentences(), ElementsAre("the cluster does not respond: refused: start its "
                                                "members, or run `engram-keeper recover`"));
}

TEST_F(VerdictTest, AWipeIsSeenBeforeAnyKeeperHasRecordedIt) {
  evidence_.cluster->revision = 2;
  EXPECT_TRUE(Judged().suspect);
  EXPECT_THAT(Judged().Sentences(), ElementsAre(HasSubstr("from 200 to 2")));
}

TEST_F(VerdictTest, ASuspectSnapshotOutlastsTheNextOne) {
  known_.inventory.objects.push_back(catalog::Full(1, 150, 900));
  known_.inventory.objects.back().suspect = "keys are gone";
  EXPECT_TRUE(Judged().suspect);
  EXPECT_THAT(Judged().Sentences(),
              ElementsAre("the snapshot at revision 150 is suspect: keys are gone: restore the "
                          "last good point, or if this was intended, run `engram-keeper accept`"));
}

TEST_F(VerdictTest, ADamagedNewestSnapshotOrASilentStoreIsARisk) {
  known_.inventory.objects.push_back(catalog::Full(1, 150, 990));
  known_.inventory.objects[0].stores.clear();
  known_.inventory.objects[0].damaged = {"disk"};
  known_.unreadable.emplace_back("offsite", absl::UnavailableError("down"));
  EXPECT_THAT(Judged().Sentences(), Contains(HasSubstr("the newest snapshot is damaged")));
  EXPECT_THAT(Judged().Sentences(), Contains("store offsite cannot be read: make it reachable; to "
                                             "see why it is not, run `engram-keeper check`"));
}

TEST_F(VerdictTest, ALostSegmentIsARiskUntilItOrItsRollUpIsAcknowledged) {
  catalog::Object& lost = known_.inventory.objects.emplace_back(catalog::Segment(5, 9, 100, 110));
  lost.stores.clear();
  lost.damaged = {"disk"};
  lost.held["disk"] = {.name = std::string("roll-up")};
  EXPECT_THAT(Judged().Sentences(), ElementsAre(HasSubstr("no intact copy")));
  for (const ledger::Fact& fact :
       ledger::Acknowledgement(known_, ledger::Finding::LostCopy("disk", "roll-up"))) {
    known_.acknowledgements.insert(std::get<ledger::Annotated>(fact).name);
  }
  EXPECT_THAT(Judged().Sentences(), IsEmpty());
}

TEST_F(VerdictTest, ASurvivorsSnapshotIsARisk) {
  known_.inventory.objects[0].strain = catalog::kNoQuorum;
  EXPECT_THAT(Judged().Sentences(), ElementsAre(HasSubstr("without a quorum")));
}

TEST_F(VerdictTest, TheLastDrillCountsWhereverItIsRecorded) {
  AddDrill(1005, "failed");
  AddDrill(1003, "passed");
  EXPECT_THAT(Judged().Sentences(), ElementsAre(HasSubstr("the last drill failed")));
  AddDrill(1007, "passed");
  EXPECT_THAT(Judged().Sentences(), IsEmpty());
  evidence_.scheduled_drill = DrillResult{.began = At(1008), .passed = false};
  EXPECT_FALSE(Judged().Protected());
}

TEST_F(VerdictTest, ADrillDatedInTheFutureHidesNoFailure) {
  AddDrill(9000, "passed");
  AddDrill(1005, "failed");
  EXPECT_THAT(Judged().Sentences(), ElementsAre(HasSubstr("the last drill failed")));
  known_.inventory.objects.back().writer = "another";
  EXPECT_THAT(Judged().Sentences(), ElementsAre(HasSubstr("the last drill failed")));
  known_.inventory.objects.pop_back();
  evidence_.scheduled_drill = DrillResult{.began = At(1008), .passed = false};
  EXPECT_THAT(Judged().Sentences(), ElementsAre(HasSubstr("the last drill failed")));
}

TEST_F(VerdictTest, AFailedDrillDatedInTheFutureIsSupersededByItsWritersNextOne) {
  AddDrill(9000, "failed");
  EXPECT_FALSE(Judged().Protected());
  AddDrill(1005, "passed");
  EXPECT_THAT(Judged().Sentences(), IsEmpty());
}

class SchedulesTest : public VerdictTest {
 protected:
  static constexpr int64_t kDay = 86400;
  SchedulesTest() {
    cluster_.drill.every = At(7 * kDay);
    now_ = At(1000 + 9 * kDay);
    known_.inventory.objects.push_back(catalog::Full(1, 200, 990 + 9 * kDay));
  }
};

TEST_F(SchedulesTest, AnOverdueDrillIsARiskWhateverIsDatedInTheFuture) {
  AddDrill(1005, "passed");
  EXPECT_THAT(Judged().Sentences(), ElementsAre(HasSubstr("drill that is scheduled every")));
  AddDrill(100 * kDay, "passed");
  EXPECT_FALSE(Judged().Protected());
  AddDrill(2 * kDay, "passed");
  EXPECT_THAT(Judged().Sentences(), IsEmpty());
}

TEST_F(SchedulesTest, AnOverdueVerificationIsARisk) {
  AddDrill(9 * kDay, "passed");
  cluster_.verify.every = At(7 * kDay);
  evidence_.schedules = {.verify = {{"disk", At(kDay / 2)}}};
  EXPECT_THAT(Judged().Sentences(), ElementsAre(HasSubstr("verification of store disk")));
  evidence_.schedules.verify["disk"] = At(100 * kDay);
  EXPECT_FALSE(Judged().Protected());
  evidence_.schedules.verify["disk"] = At(2 * kDay);
  EXPECT_THAT(Judged().Sentences(), IsEmpty());
}

class TestedTest : public VerdictTest {
 protected:
  TestedTest() { cluster_.drill.every = At(86400); }
  catalog::Object& Snapshot() { return known_.inventory.objects.front(); }
  catalog::Object& LastDrill() { return known_.inventory.objects.back(); }
};

TEST_F(TestedTest, NoDrillNoProtection) {
  EXPECT_THAT(Judged().Sentences(), ElementsAre(HasSubstr("no drill has passed yet")));
  EXPECT_TRUE(Judged().BacksUp());
  AddDrill(1005, "passed");
  EXPECT_THAT(Judged().Sentences(), IsEmpty());
  EXPECT_THAT(Judged().proof, HasSubstr("restored, no server started"));
  LastDrill().tested.insert(kServerStarted);
  EXPECT_THAT(Judged().proof, HasSubstr("restored and served"));
  LastDrill().tested.clear();  // as release 0.3 wrote it
  EXPECT_FALSE(Judged().Protected());
}

TEST_F(TestedTest, TheKitEndsAFailureOnlyIfItMadeTheCheckThatFailed) {
  AddDrill(1003, "passed");
  catalog::Object& of_kit = known_.kit_drills.emplace_back(LastDrill());
  of_kit.writer = "the kit";
  of_kit.last_seen = catalog::SeenAt(1007);
  AddDrill(1005, "failed");
  LastDrill().tested = agent::SetUp{kKnownKeysChecked};
  EXPECT_THAT(Judged().Sentences(), ElementsAre(HasSubstr("the last drill failed")));
  of_kit.tested.insert(kKnownKeysChecked);
  EXPECT_THAT(Judged().Sentences(), IsEmpty());
}

TEST_F(TestedTest, WithDrillsOffTheVerdictSaysThatItIsUntested) {
  cluster_.drill.every = At(0);
  EXPECT_TRUE(Judged().Protected());
  EXPECT_FALSE(Judged().tested);
  EXPECT_EQ(Judged().proof, "untested: drills are off");
}

TEST_F(TestedTest, EachChangeOfTheSetUpNeedsAnotherDrill) {
  cluster_.encryption_key_elsewhere = true;
  int64_t at = 1001;
  AddDrill(at, "passed");
  const auto needs_a_drill_with = [&](const char* what) {
    EXPECT_THAT(Judged().Sentences(), ElementsAre(HasSubstr(what)));
    AddDrill(++at, "passed");
    EXPECT_THAT(Judged().Sentences(), IsEmpty());
  };
  Snapshot().recipients = {"one", "two"};
  needs_a_drill_with("with these recipients");
  Snapshot().storage_version = "3.8.0";
  needs_a_drill_with("with storage version 3.8.0");
  Snapshot().encryptions = {"k8s:enc:aescbc:v1:a:", "k8s:enc:aescbc:v1:b:"};
  needs_a_drill_with("with key k8s:enc:aescbc:v1:a:");
  known_.store_ids["disk"] = "00000000000000aa";
  needs_a_drill_with("with store disk");

  Snapshot().recipients = {"two", "one"};
  Snapshot().encryptions = {"k8s:enc:aescbc:v1:b:"};
  EXPECT_THAT(Judged().Sentences(), IsEmpty());
}

TEST_F(TestedTest, EachStoreMayHaveItsOwnDrillAndTheOlderOneDatesTheProof) {
  cluster_.stores = {"disk", "far"};
  Snapshot().stores = {"disk", "far"};
  AddDrill(1003, "passed");
  EXPECT_EQ(Summary().tested.lacking, "store far");
  AddDrill(1007, "passed");
  LastDrill().tested.erase(FactOfStore(known_, "disk"));
  LastDrill().tested.insert(FactOfStore(known_, "far"));
  EXPECT_EQ(Summary().tested.at, catalog::SeenAt(1003).from);
}

TEST_F(TestedTest, TheLastVerdictHoldsForAnHourUnlessADrillFails) {
  evidence_.daemon_rpo = At(1);
  evidence_.last_tested = At(1000);
  now_ = At(4599);
  EXPECT_TRUE(Judged().Protected());
  EXPECT_FALSE(Judged().tested);
  now_ = At(4600);
  EXPECT_FALSE(Judged().Protected());
  evidence_.last_tested = At(9000);
  EXPECT_FALSE(Judged().Protected());
  evidence_.last_tested = now_;
  AddDrill(4500, "failed");
  EXPECT_THAT(Judged().Sentences(), ElementsAre(HasSubstr("the last drill failed")));
}

// A second keeper has archived revisions 201 to 210.
class TwoKeepersTest : public VerdictTest {
 protected:
  TwoKeepersTest() {
    Snapshot().recipients = {"one", "recovery"};
    recipients_ = {"one", "recovery"};
    known_.inventory.objects.push_back(catalog::Segment(201, 210, 1004, 1005));
    Theirs().writer = "w2";
    evidence_.cluster->revision = 210;
  }
  catalog::Object& Snapshot() { return known_.inventory.objects[0]; }
  catalog::Object& Theirs() { return known_.inventory.objects[1]; }
  // Time passes, and the cluster is idle.
  void WaitUntil(int64_t time) {
    now_ = At(time);
    known_.inventory.watched[catalog::kFirst] = {210, now_};
  }
};

TEST_F(TwoKeepersTest, OneRecipientMustOpenAllThatTheNewestPointNeeds) {
  Theirs().recipients = {"two", "another recovery"};
  EXPECT_THAT(Judged().Sentences(), ElementsAre(HasSubstr("no single identity")));
  Theirs().recipients = {"two", "recovery"};
  EXPECT_THAT(Judged().Sentences(), IsEmpty());
}

TEST_F(TwoKeepersTest, AnotherKeepersRecipientsDoNotProtectForLong) {
  Theirs().recipients = {"two"};
  known_.inventory.objects.push_back(catalog::Full(1, 200, 1001));
  known_.inventory.objects.back().recipients = {"two"};
  EXPECT_THAT(Judged().Sentences(), IsEmpty());
  WaitUntil(1100);
  EXPECT_THAT(Judged().Sentences(), ElementsAre(HasSubstr("no recipient of this keeper")));
}

TEST_F(TwoKeepersTest, AStoreLagsByTheAgeOfItsRevisionsNotOfTheObjectsThatHaveThem) {
  cluster_.stores = {"disk", "shared"};
  Snapshot().stores = {"disk", "shared"};
  Theirs().stores = {"shared"};
  known_.own_writer = "w1";
  WaitUntil(1200);
  Theirs().first_seen = Theirs().last_seen = catalog::SeenAt(1199);  // idle until then
  EXPECT_THAT(Judged().Sentences(), IsEmpty());
  Theirs().first_seen.from = Theirs().last_seen.from = At(1000);  // that keeper was away
  EXPECT_THAT(Judged().Sentences(), ElementsAre(HasSubstr("missing in store disk")));
}

}  // namespace
}  // namespace agent

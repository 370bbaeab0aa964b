// What Summarize makes of a catalog.
#include <optional>
#include <string>
#include <variant>

#include "agent/verdict_for_test.h"
#include "base/testing.h"
#include "ledger/findings.h"

namespace agent {
namespace {

using catalog::At;
using catalog::Full;
using catalog::Segment;
using testing::ElementsAre;
using testing::HasSubstr;

class SummaryTest : public VerdictTest {
 protected:
  SummaryTest() { known_.own_writer = "w1"; }
  catalog::Object& Add(const catalog::Object& o) {
    return known_.inventory.objects.emplace_back(o);
  }
  catalog::Object& Last() { return known_.inventory.objects.back(); }
  int64_t ProvenRevision() const {
    return Summary().newest_proven.value_or(catalog::Object()).last_revision;
  }
  std::string BundleRisks() const {
    std::string all;
    for (const catalog::Risk& risk : Summary().bundle_risks) all += risk.what;
    return all;
  }

  catalog::Object& snapshot_ = known_.inventory.objects[0];
};

TEST_F(SummaryTest, DescribesTheNewestWindowOfTheCurrentTimeline) {
  Add(Full(1, 900, 100)).timeline = catalog::kSecond;
  Add(Segment(201, 210, 1002, 1004));
  Add(Segment(300, 310, 1006, 1008));
  const StoreSummary summary = Summary();
  EXPECT_EQ(summary.timeline, catalog::kFirst);
  EXPECT_EQ(summary.mark.revision, 310);
  EXPECT_EQ(summary.delivered_revision, 310);
  EXPECT_EQ(summary.restorable_revision, 210);
  EXPECT_EQ(summary.restorable_until, At(1004));
  EXPECT_EQ(summary.complete_until, At(1003));
  EXPECT_EQ(summary.window, At(4));
  EXPECT_EQ(summary.holes, 1u);
  EXPECT_EQ(summary.newest_snapshot.value().name, snapshot_.name);
  EXPECT_EQ(summary.oldest_snapshot_at, At(100));
}

TEST_F(SummaryTest, ANewTimelineInheritsNoBackupAndAwaitsASnapshot) {
  known_.inventory.timelines.push_back(catalog::kSecond);
  const StoreSummary summary = Summary();
  EXPECT_EQ(summary.timeline, catalog::kSecond);
  EXPECT_FALSE(summary.restorable_until.has_value());
  EXPECT_FALSE(summary.newest_snapshot.has_value());
  EXPECT_THAT(summary.alarm, HasSubstr("no snapshot yet"));
  EXPECT_TRUE(summary.alarm_awaits_snapshot);
  EXPECT_FALSE(summary.alarm_is_dispute);
  EXPECT_EQ(summary.last_good.value().revision, 200);
}

TEST_F(SummaryTest, AnAlarmIsADisputeOnlyIfEverySuspectIsDisputed) {
  Add(Full(1, 210, 1002)).suspect = catalog::kCorruptAlarm;
  EXPECT_TRUE(Summary().alarm_is_dispute);
  EXPECT_FALSE(Summary().alarm_awaits_snapshot);
  Add(Full(1, 220, 1004)).suspect = catalog::kSalvaged;
  EXPECT_FALSE(Summary().alarm_is_dispute);
}

TEST_F(SummaryTest, ListsSilentStoresAndCountsFindings) {
  known_.unreadable.emplace_back("down", absl::UnavailableError("refused"));
  known_.findings.resize(2);
  const StoreSummary summary = Summarize(cluster_, known_, {"unopened"}, now_);
  EXPECT_THAT(summary.unreadable, ElementsAre("unopened", "down"));
  EXPECT_EQ(summary.findings, 2u);
}

TEST_F(SummaryTest, OnlyAQuorumOfThisTimelineTellsThatNothingCameLater) {
  AddDrill(1008, "passed");
  Add(Full(1, 100, 1008)).timeline = catalog::kSecond;
  Add(Full(1, 200, 1003)).strain = catalog::kNoQuorum;
  EXPECT_EQ(Summary().complete_until, At(999));
  snapshot_.strain = catalog::kNoQuorum;
  EXPECT_FALSE(Summary().complete_until.has_value());
}

TEST_F(SummaryTest, AHeartbeatCountsOnlyAtARestorableRevision) {
  known_.inventory.watched[catalog::kFirst] = {200, At(1005)};
  EXPECT_EQ(Summary().complete_until, At(1005));
  known_.inventory.watched[catalog::kFirst].first = 201;
  EXPECT_EQ(Summary().complete_until, At(999));
}

TEST_F(SummaryTest, TheNewestProvenSnapshotIsIntactAndFollowsNoSuspectOne) {
  Add(catalog::Proven(Segment(201, 210, 1002, 1004)));
  EXPECT_EQ(ProvenRevision(), 0);
  Add(catalog::Proven(Full(1, 110, 510)));
  Add(catalog::Proven(Full(1, 100, 500)));
  EXPECT_EQ(ProvenRevision(), 110);
  Add(catalog::Proven(Full(1, 120, 520))).stores.clear();
  EXPECT_EQ(ProvenRevision(), 110);
  Add(catalog::Proven(Full(1, 140, 540)));
  Add(catalog::Proven(Full(1, 140, 550)));
  EXPECT_EQ(Summary().newest_proven.value().name, Last().name);
  Add(Full(1, 130, 530)).suspect = catalog::kSalvaged;
  EXPECT_EQ(ProvenRevision(), 110);

  known_.inventory.timelines.push_back(catalog::kSecond);
  Add(catalog::Proven(Full(1, 5, 1005))).timeline = catalog::kSecond;
  EXPECT_EQ(ProvenRevision(), 5);
}

TEST_F(SummaryTest, PrunedAndUndeliveredObjectsAndRollUpsAreNotMissed) {
  Add(Segment(5, 9, 10, 10));
  Add(Full(1, 100, 500)).stores.clear();
  Last().pruned = true;
  Add({.kind = catalog::Kind::kRollUp, .timeline = catalog::kFirst, .writer = "w1"});
  Add(Full(1, 300, 1005)).stores.clear();
  EXPECT_EQ(Summary().copies_missing, 1u);
  known_.undelivered = {Last().name};
  const StoreSummary summary = Summary();
  EXPECT_EQ(summary.copies_missing, 0u);
  EXPECT_EQ(summary.delivered_revision, 200);
  EXPECT_EQ(summary.newest_snapshot.value().name, snapshot_.name);
  EXPECT_EQ(summary.oldest_snapshot_at, At(1000));
}

TEST_F(SummaryTest, OnlyCopiesThatBelongInAStoreAreMissed) {
  cluster_.stores = {"disk", "far"};
  Add(Full(1, 100, 500)).writer = "w2";
  Add(Full(1, 110, 510)).damaged = {"far"};
  const StoreSummary summary = Summary();
  EXPECT_EQ(summary.copies_missing, 2u);
  EXPECT_EQ(summary.copies_damaged, 1u);
  EXPECT_EQ(summary.objects_lost, 0u);
  EXPECT_THAT(summary.lacking, ElementsAre("far"));
}

TEST_F(SummaryTest, ASegmentHasAMinuteToReachAStoreUnlessItWasThere) {
  Add(Segment(201, 210, 1000, 1000)).stores = {"far"};
  for (const int64_t at : {940, 1060, 941, 1059}) {
    now_ = At(at);
    EXPECT_EQ(Summary().copies_missing, at == 940 || at == 1060 ? 1u : 0u) << at;
  }
  Last().damaged = {"disk"};
  EXPECT_EQ(Summary().copies_missing, 1u);
}

TEST_F(SummaryTest, ALossIsAcknowledgedByTheNameOfTheObjectOrOfItsRollUp) {
  Add(Segment(5, 9, 10, 10)).stores.clear();
  Last().damaged = {"disk"};
  Last().container = "roll-up";
  for (const char* name : {"segment-5-9", "roll-up", "another"}) {
    known_.acknowledgements.clear();
    for (const ledger::Fact& fact :
         ledger::Acknowledgement(known_, ledger::Finding::LostCopy("disk", name))) {
      known_.acknowledgements.insert(std::get<ledger::Annotated>(fact).name);
    }
    EXPECT_EQ(Summary().objects_lost, std::string(name) == "another" ? 1u : 0u) << name;
    EXPECT_EQ(Summary().copies_missing, 0u);
  }
}

TEST_F(SummaryTest, TheLastDrillIsTheLatestOfAnyWriterThatWasNotPruned) {
  EXPECT_FALSE(Summary().drill.has_value());
  AddDrill(1005, "passed");
  AddDrill(1005, "failed");
  AddDrill(1003, "passed");
  Last().writer = "w2";
  AddDrill(1007, "passed");
  Last().pruned = true;
  const DrillResult drill = Summary().drill.value();
  EXPECT_EQ(drill.began, At(1004));
  EXPECT_EQ(drill.took, At(1));
  EXPECT_FALSE(drill.passed);
}

TEST_F(SummaryTest, WithoutBundlePathsOnlyAMissingKeyIsARisk) {
  EXPECT_EQ(BundleRisks(), "");
  snapshot_.encryptions = {"k8s:enc:aescbc:v1:key1:"};
  EXPECT_THAT(BundleRisks(), HasSubstr("no bundle has the key"));
  cluster_.encryption_key_elsewhere = true;
  EXPECT_EQ(BundleRisks(), "");
  cluster_.encryption_key_elsewhere = false;
  cluster_.bundle = {.paths = {"/etc/kubernetes"}, .every = At(3600)};
  EXPECT_THAT(BundleRisks(), HasSubstr("no bundle has the key"));
  snapshot_.pruned = true;
  EXPECT_EQ(BundleRisks(), "there is no bundle");
}

TEST_F(SummaryTest, AnIntactBundleIsDueByItsIntervalOrWithoutAnArchiveByThatOfSnapshots) {
  cluster_.bundle = {.paths = {"/etc/kubernetes"}, .every = At(3600)};
  cluster_.policy.full_every = At(7200);
  Add({.kind = catalog::Kind::kBundle,
       .timeline = catalog::kFirst,
       .last_seen = catalog::SeenAt(1000)});
  EXPECT_EQ(BundleRisks(), "there is no bundle");
  Last().stores = {"disk"};
  now_ = At(8200);
  EXPECT_EQ(BundleRisks(), "");
  now_ = At(8201);
  EXPECT_EQ(BundleRisks(), "the next bundle is overdue");
  cluster_.policy.segment_every = At(0);
  EXPECT_EQ(BundleRisks(), "");
}

// Store "far" lacks the newest snapshot, and restores the revision after it from an older one.
class UploadSummaryTest : public SummaryTest {
 protected:
  UploadSummaryTest() {
    cluster_.stores = {"disk", "far"};
    cluster_.policy.full_every = At(600);
    Add(Full(1, 100, 500)).stores.insert("far");
    Add(Segment(101, 201, 600, 1005)).stores.insert("far");
  }
};

TEST_F(UploadSummaryTest, TheUploadMayTakeOneInterval) {
  for (const int64_t at : {400, 401, 1599, 1600}) {
    now_ = At(at);
    EXPECT_EQ(Summary().copies_missing, at == 400 || at == 1600 ? 1u : 0u) << at;
  }
}

TEST_F(UploadSummaryTest, TheCopyIsMissedIfTheStoreHasNothingLater) {
  Last().last_revision = 200;
  EXPECT_EQ(Summary().copies_missing, 1u);
}

TEST_F(UploadSummaryTest, TheCopyIsMissedIfItWasThere) {
  snapshot_.damaged = {"far"};
  EXPECT_EQ(Summary().copies_missing, 1u);
}

TEST_F(UploadSummaryTest, TheCopyIsMissedAfterTheNextSnapshot) {
  Add(Full(1, 201, 1006)).stores.insert("far");
  EXPECT_EQ(Summary().copies_missing, 1u);
}

TEST_F(UploadSummaryTest, TheCopyIsMissedOnceItsTimelineHasEnded) {
  known_.inventory.timelines.push_back(catalog::kSecond);
  EXPECT_EQ(Summary().copies_missing, 1u);
}

TEST_F(UploadSummaryTest, TheCopyIsMissedIfThisKeeperCannotOpenTheOlderSnapshot) {
  known_.inventory.objects[1].recipients = {"theirs"};
  recipients_ = {"ours"};
  EXPECT_EQ(Summary().copies_missing, 1u);
}

}  // namespace
}  // namespace agent

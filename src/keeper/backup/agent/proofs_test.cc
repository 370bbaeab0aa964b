#include "agent/proofs.h"

#include <optional>
#include <tuple>

#include "base/testing.h"
#include "catalog/test_inventory.h"

namespace agent {
namespace {

// A snapshot of member 1 with revisions 2 and 3.
capture::Full FromMemberOne(size_t voters) {
  capture::Full full{.member = {.member_id = 1}, .origin = {.voters = voters}};
  full.examination.rows.Append(2, {2});
  full.examination.rows.Append(3, {3});
  return full;
}

catalog::Object JudgedBy(const capture::Full& full, const SnapshotEvidence& evidence) {
  catalog::Object object = catalog::Full(0, 3, 100);
  JudgeSnapshot(full, evidence, &object);
  return object;
}

TEST(JudgeSnapshot, LetsAMemberProveItselfOnlyWhenItIsAlone) {
  const capture::RowDigests rows = FromMemberOne(1).examination.rows;
  EXPECT_TRUE(JudgedBy(FromMemberOne(1), {.witnesses = {{"f", 1, &rows}}}).Proven());
  EXPECT_FALSE(JudgedBy(FromMemberOne(3), {.witnesses = {{"f", 1, &rows}}}).Proven());
  EXPECT_FALSE(JudgedBy(FromMemberOne(3), {.witnesses = {{"f", 0, &rows}}}).Proven());
  EXPECT_TRUE(JudgedBy(FromMemberOne(3), {.witnesses = {{"f", 2, &rows}}}).Proven());
}

TEST(JudgeSnapshot, NamesTheMembersThatDisagree) {
  capture::RowDigests rows;
  rows.Append(3, {4});
  EXPECT_THAT(JudgedBy(FromMemberOne(3), {.witnesses = {{"archive", 2, &rows}}}).suspect,
              testing::HasSubstr("revision 3 is not what the archive has (members 1 and 2"));
}

TEST(JudgeSnapshot, TheLastVoterThatDiffersFromAnotherMemberIsNoNewHistory) {
  capture::RowDigests rows;
  rows.Append(3, {4});
  for (const uint64_t sender : {1u, 2u}) {
    catalog::Object object = catalog::Full(0, 3, 100);
    EXPECT_EQ(JudgeSnapshot(FromMemberOne(1), {.witnesses = {{"f", sender, &rows}}}, &object),
              sender == 1);
    EXPECT_TRUE(catalog::IsDisputed(object));
  }
}

// Compacted at 10, with a live row of revision 2 and one of 9; revision 11 is whole.
capture::Full Compacted(uint32_t old_crc) {
  capture::Full full{.member = {.member_id = 1}, .origin = {.voters = 3}};
  full.examination.bounds.revision = 11;
  full.examination.bounds.compact_revision = 10;
  full.examination.rows.Append(11, {11});
  full.examination.rows.checksums() = {.rows = {{2, old_crc}, {9, 90}, {11, 110}}, .through = 11};
  return full;
}

TEST(JudgeSnapshot, ComparesTheRowsThatACompactionLeaves) {
  capture::RowDigests previous;
  previous.checksums() = {.rows = {{2, 20}, {3, 30}}, .through = 5};
  capture::RowDigests archive;
  for (uint8_t revision = 6; revision <= 11; ++revision) {
    archive.Append(revision, {revision});
    archive.checksums().Append(revision, {10U * revision});
  }
  const Witness of_previous{"f", 2, &previous};
  const Witness of_archive{"archive", 3, &archive};
  EXPECT_TRUE(JudgedBy(Compacted(20), {.witnesses = {of_archive, of_previous}}).Proven());
  EXPECT_THAT(JudgedBy(Compacted(21), {.witnesses = {of_archive, of_previous}}).suspect,
              testing::HasSubstr("revision 2 is not what f has"));

  // Nobody else vouches for revision 2, and then for revision 9.
  EXPECT_FALSE(JudgedBy(Compacted(21), {.witnesses = {of_archive}}).Proven());
  EXPECT_FALSE(JudgedBy(Compacted(20), {.witnesses = {of_archive, {"f", 1, &previous}}}).Proven());
  archive.Clear();
  archive.Append(11, {11});
  EXPECT_FALSE(JudgedBy(Compacted(20), {.witnesses = {of_archive, of_previous}}).Proven());

  // A later snapshot need not have the row any more.
  previous.checksums().through = 12;
  EXPECT_EQ(JudgedBy(Compacted(20), {.witnesses = {of_previous}}).suspect, "");
}

TEST(JudgeSnapshot, DistrustsAMemberWithACorruptAlarm) {
  capture::Full full = FromMemberOne(3);
  full.member.corrupt = true;
  EXPECT_TRUE(catalog::IsDisputed(JudgedBy(full, {})));
}

TEST(JudgeSnapshot, ComparesTheHashOfThePreviousSnapshot) {
  catalog::Object previous = catalog::Full(0, 2, 50);
  previous.proofs = {{.method = catalog::Proof::Method::kHashOfFile, .to = 2, .hash = 5}};
  capture::Full full = FromMemberOne(3);
  full.earlier_hash = 5;
  EXPECT_EQ(JudgedBy(full, {.previous = previous}).suspect, "");
  full.earlier_hash = 6;
  EXPECT_THAT(JudgedBy(full, {.previous = previous}).suspect, testing::HasSubstr("HashKV"));
}

bool DiffersFromItself(const capture::Full& full, const SnapshotEvidence& evidence) {
  catalog::Object object = catalog::Full(0, 3, 100);
  return JudgeSnapshot(full, evidence, &object);
}

catalog::Object PreviousWithHash(uint64_t member, uint32_t hash) {
  catalog::Object previous = catalog::Full(0, 2, 50);
  previous.member_id = member;
  previous.proofs = {{.method = catalog::Proof::Method::kRows, .to = 2},
                     {.method = catalog::Proof::Method::kHashOfFile, .to = 2, .hash = hash}};
  return previous;
}

TEST(JudgeSnapshot, RecordsItsHashAndTheRangeThatEachWitnessShares) {
  capture::Full full = FromMemberOne(3);
  full.examination.hash.hash = 77;
  full.examination.hash.hash_revision = 3;
  full.examination.hash.compact_revision = -1;
  capture::RowDigests later;
  later.Append(4, {4});
  const SnapshotEvidence evidence{
      .witnesses = {{"later", 2, &later}, {"archive", 2, &full.examination.rows}},
      .now = catalog::At(9)};
  using Method = catalog::Proof::Method;
  EXPECT_THAT(JudgedBy(full, evidence).proofs,
              testing::ElementsAre(
                  testing::FieldsAre(Method::kHashOfFile, 0, 3, 0, 77u, 0u, "", evidence.now),
                  testing::FieldsAre(Method::kRows, 1, 3, 0, 0u, 2u, "archive", evidence.now)));
  EXPECT_FALSE(DiffersFromItself(full, evidence));
}

TEST(JudgeSnapshot, ARangeIsNoProofWhileAnOlderLiveRowIsUncompared) {
  capture::Full full = FromMemberOne(3);
  full.examination.rows.Append(4, {4});
  capture::RowDigests only_three;
  only_three.Append(3, {3});
  for (const int64_t live : {2, 3, 4}) {
    full.examination.rows.checksums() = {.rows = {{live, 1}}, .through = 4};
    EXPECT_EQ(JudgedBy(full, {.witnesses = {{"f", 2, &only_three}}}).Proven(), live > 2) << live;
  }
}

TEST(JudgeSnapshot, OnlyALaterSnapshotMayLackALiveRow) {
  const auto is_suspect = [](const char* witness, int64_t through) {
    capture::RowDigests rows;
    rows.checksums() = {.rows = {{2, 20}, {11, 110}}, .through = through};
    return !JudgedBy(Compacted(20), {.witnesses = {{witness, 2, &rows}}}).suspect.empty();
  };
  EXPECT_TRUE(is_suspect("f", 11));
  EXPECT_FALSE(is_suspect("f", 12));
  EXPECT_TRUE(is_suspect("archive", 12));
}

TEST(JudgeSnapshot, OnlyTheFirstSnapshotAfterASalvageIsSuspect) {
  capture::Full full = FromMemberOne(1);
  const SnapshotEvidence evidence{.previous = catalog::Full(0, 2, 50)};
  for (const int64_t at : {0, 2, 3, 4}) {
    SCOPED_TRACE(at);
    full.origin.salvaged_at = at;
    EXPECT_EQ(JudgedBy(full, evidence).suspect, at == 3 ? catalog::kSalvaged : "");
    EXPECT_FALSE(DiffersFromItself(full, evidence));
    EXPECT_EQ(JudgedBy(full, {}).suspect, "");
  }
}

TEST(JudgeSnapshot, AnotherHashIsADisputeOnlyWithAnotherKnownMember) {
  capture::Full full = FromMemberOne(3);
  full.earlier_hash = 6;
  for (const uint64_t sender : {0u, 1u, 2u}) {
    const SnapshotEvidence evidence{.previous = PreviousWithHash(sender, 5)};
    EXPECT_EQ(DiffersFromItself(full, evidence), sender != 2);
    const std::string why = JudgedBy(full, evidence).suspect;
    EXPECT_THAT(why, testing::HasSubstr("revision 2 is 00000006, and 00000005 in full-2-50"));
    EXPECT_EQ(why.find("disagree") != std::string::npos, sender == 2);
  }
}

TEST(JudgeSnapshot, AnEqualIncomparableOrDistrustedHashIsNoDispute) {
  capture::RowDigests different;
  different.Append(3, {4});
  const std::tuple<std::optional<uint32_t>, std::string_view> cases[] = {
      {5u, ""}, {std::nullopt, ""}, {6u, catalog::kDistrusted}};
  for (const auto& [hash, suspect] : cases) {
    capture::Full full = FromMemberOne(3);
    full.earlier_hash = hash;
    SnapshotEvidence evidence{.previous = PreviousWithHash(2, 5)};
    evidence.previous->suspect = suspect;
    EXPECT_EQ(JudgedBy(full, evidence).suspect, "");
    evidence.witnesses = {{"archive", 1, &different}};
    EXPECT_TRUE(DiffersFromItself(full, evidence));
  }
}

TEST(JudgeSnapshot, ADisputeOrACorruptAlarmExplainsWhyAMemberDiffersFromItself) {
  capture::Full full = FromMemberOne(3);
  capture::RowDigests different;
  different.Append(3, {4});
  const Witness own{"archive", 1, &different};
  EXPECT_TRUE(DiffersFromItself(full, {.witnesses = {{"f", 2, &full.examination.rows}, own}}));
  EXPECT_FALSE(DiffersFromItself(full, {.witnesses = {{"f", 2, &different}, own}}));
  full.member.corrupt = true;
  EXPECT_FALSE(DiffersFromItself(full, {.witnesses = {own}}));
}

TEST(JudgeSnapshot, ASplitIsSuspectUnlessTheRightClusterIsKnown) {
  capture::Full full = FromMemberOne(3);
  for (const bool twins : {false, true}) {
    full.member.split = capture::Ambiguous{.why = "two clusters", .twins = twins};
    EXPECT_EQ(JudgedBy(full, {}).suspect, twins ? "two clusters" : "");
    EXPECT_FALSE(DiffersFromItself(full, {}));
  }
}

TEST(JudgeSnapshot, ABreakIsSuspectUnlessOurRestoreMadeIt) {
  capture::Full full = FromMemberOne(3);
  full.member.cluster_id = 7;
  const SnapshotEvidence evidence{.previous = catalog::Full(0, 2, 50),
                                  .history_break = catalog::Break{"wiped", {catalog::kFirst}}};
  EXPECT_EQ(JudgedBy(full, evidence).suspect, std::string(catalog::kHistoryBroke) + "wiped");
  full.origin.restore_mark = catalog::RestoreMark(7, catalog::kFirst);
  EXPECT_EQ(JudgedBy(full, evidence).suspect, "");
}

TEST(JudgeSnapshot, LosingMoreThanTheConfiguredShareOfKeysIsSuspect) {
  SnapshotEvidence evidence{.previous = catalog::Full(0, 2, 50)};
  evidence.previous->key_count = 100;
  EXPECT_THAT(JudgedBy(FromMemberOne(3), evidence).suspect, testing::HasSubstr("100 are gone"));
  evidence.suspect_share = 1;
  EXPECT_EQ(JudgedBy(FromMemberOne(3), evidence).suspect, "");
}

}  // namespace
}  // namespace agent

#include "agent/proofs.h"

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

}  // namespace
}  // namespace agent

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

#include "agent/proofs.h"

#include <string>
#include <variant>

#include "base/testing.h"
#include "catalog/test_inventory.h"

namespace agent {
namespace {

// A snapshot of member 1 with revisions 2 and 3.
capture::Full FromMemberOne(size_t voters) {
  capture::Full full{.member = {.member_id = 1}, .origin = {.voters = voters}};
  full.examination.states = {2, {20, 30}};
  return full;
}

Delivery Same(const char* name, uint64_t member) { return {name, member, {2, {20, 30}}}; }
Delivery Other(const char* name, uint64_t member) { return {name, member, {2, {20, 31}}}; }

catalog::Object JudgedBy(const capture::Full& full, const SnapshotEvidence& evidence) {
  catalog::Object object = catalog::Full(0, 3, 100);
  JudgeSnapshot(full, evidence, &object);
  return object;
}

bool DiffersFromItself(const capture::Full& full, const SnapshotEvidence& evidence) {
  catalog::Object object = catalog::Full(0, 3, 100);
  return JudgeSnapshot(full, evidence, &object);
}

TEST(JudgeSnapshot, LetsAMemberProveItselfOnlyWhenItIsAlone) {
  EXPECT_TRUE(JudgedBy(FromMemberOne(1), {.deliveries = {Same("f", 1)}}).Proven());
  EXPECT_FALSE(JudgedBy(FromMemberOne(3), {.deliveries = {Same("f", 1)}}).Proven());
  EXPECT_FALSE(JudgedBy(FromMemberOne(3), {.deliveries = {Same("f", 0)}}).Proven());
  EXPECT_TRUE(JudgedBy(FromMemberOne(3), {.deliveries = {Same("f", 2)}}).Proven());
}

TEST(JudgeSnapshot, NamesTheMembersThatDisagree) {
  EXPECT_THAT(JudgedBy(FromMemberOne(3), {.deliveries = {Other("archive", 2)}}).suspect,
              testing::StartsWith("revision 3 is not what the archive has (members 1 and 2"));
}

TEST(JudgeSnapshot, ADifferenceInTheFirstSharedRevisionMayBeOfAnyAge) {
  const auto disputed_revision = [](const Delivery& other) {
    const std::string why = JudgedBy(FromMemberOne(3), {.deliveries = {other}}).suspect;
    const auto dispute = std::get<catalog::cause::Dispute>(catalog::ParseSuspicion(why));
    EXPECT_EQ(dispute.with_snapshot, "f");
    EXPECT_EQ(dispute.with_member, 2u);
    return dispute.revision;
  };
  EXPECT_EQ(disputed_revision(Other("f", 2)), 3);
  EXPECT_EQ(disputed_revision({"f", 2, {3, {31}}}), 0);
}

TEST(JudgeSnapshot, TheLastVoterThatDiffersFromAnotherMemberIsNoNewHistory) {
  for (const uint64_t sender : {0u, 1u, 2u}) {
    catalog::Object object = catalog::Full(0, 3, 100);
    EXPECT_EQ(JudgeSnapshot(FromMemberOne(1), {.deliveries = {Other("f", sender)}}, &object),
              sender != 2);
    EXPECT_TRUE(catalog::IsDisputed(object));
  }
}

TEST(JudgeSnapshot, DistrustsAMemberWithACorruptAlarm) {
  capture::Full full = FromMemberOne(3);
  full.member.corrupt = true;
  EXPECT_TRUE(catalog::IsDisputed(JudgedBy(full, {})));
}

TEST(JudgeSnapshot, RecordsItsHashAndTheRangeThatEachDeliveryShares) {
  capture::Full full = FromMemberOne(3);
  full.examination.hash.hash = 77;
  full.examination.hash.hash_revision = 3;
  full.examination.hash.compact_revision = -1;
  const SnapshotEvidence evidence{.deliveries = {{"later", 2, {4, {40}}},
                                                 {"empty", 2, {}},
                                                 Same("archive", 2),
                                                 Same("archive", 3)},
                                  .now = catalog::At(9)};
  using Method = catalog::Proof::Method;
  EXPECT_THAT(JudgedBy(full, evidence).proofs,
              testing::ElementsAre(
                  testing::FieldsAre(Method::kHashOfFile, 0, 3, 0, 77u, 0u, "", evidence.now),
                  testing::FieldsAre(Method::kRows, 2, 3, 0, 0u, 1u, "archive", evidence.now)));
  EXPECT_FALSE(DiffersFromItself(full, evidence));
}

TEST(JudgeSnapshot, ASnapshotWithoutADigestOrADistrustedOneSaysNothing) {
  catalog::Object previous = catalog::Full(0, 2, 50);
  const auto judged = [&] {
    return JudgedBy(FromMemberOne(1), {.deliveries = {DeliveryOf(previous)}});
  };
  EXPECT_EQ(judged().suspect, "");
  EXPECT_FALSE(judged().Proven());
  previous.state = 21;
  EXPECT_THAT(judged().suspect, testing::HasSubstr("revision 2 is not what full-2-50 has"));
  previous.suspect = catalog::kDistrusted;
  EXPECT_EQ(judged().suspect, "");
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

TEST(JudgeSnapshot, ADisputeOrACorruptAlarmExplainsWhyAMemberDiffersFromItself) {
  capture::Full full = FromMemberOne(3);
  const Delivery own = Other("archive", 1);
  EXPECT_TRUE(DiffersFromItself(full, {.deliveries = {Same("f", 2), own}}));
  EXPECT_FALSE(DiffersFromItself(full, {.deliveries = {Other("f", 2), own}}));
  full.member.corrupt = true;
  EXPECT_FALSE(DiffersFromItself(full, {.deliveries = {own}}));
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

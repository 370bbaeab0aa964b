#include "catalog/histories.h"

#include <gmock/gmock.h>

#include <set>
#include <string>

#include "catalog/objects_for_test.h"
#include "catalog/retention.h"
#include "catalog/test_inventory.h"

namespace catalog {
namespace {

// Histories 1 and 2 share the revisions up to 10.
uint64_t DigestIn(uint64_t history, int64_t revision) {
  return static_cast<uint64_t>(revision) + 1000 * (revision <= 10 ? 1 : history);
}

// Each revision comes at the second of its number. The member's id tells the test the history.
Object SnapshotIn(uint64_t history, int64_t compact, int64_t revision) {
  Object snapshot = Full(compact, revision, revision);
  snapshot.name += "/" + std::to_string(history);
  snapshot.writer = "elsewhere";
  snapshot.member_id = history;
  snapshot.state = DigestIn(history, revision);
  return snapshot;
}

Object SegmentIn(uint64_t history, uint64_t run, int64_t first, int64_t last) {
  Object segment = Segment(first, last, first, last);
  segment.name += "/" + std::to_string(run);
  segment.member_id = history;
  segment.run = run;
  segment.state_before = DigestIn(history, first - 1);
  segment.state = DigestIn(history, last);
  segment.reread = At(last);
  return segment;
}

// The names of the objects that had to be read.
std::set<std::string> CompareAll(Histories* histories) {
  std::set<std::string> read;
  histories->Compare([&](const Recording& one, int64_t revision) {
    read.insert(one.ObjectOf(revision).name);
    return DigestIn(one.front().member_id, revision);
  });
  return read;
}

TEST(Histories, RunsThatContinueEachOtherNeedNoRequest) {
  const Inventory inventory =
      Of({SnapshotIn(1, 1, 5), SegmentIn(1, 7, 6, 20), SegmentIn(1, 8, 21, 30)});
  Histories histories(inventory, kFirst);
  EXPECT_THAT(CompareAll(&histories), testing::IsEmpty());
  EXPECT_THAT(histories.forks(), testing::IsEmpty());
  EXPECT_EQ(histories.EndOf(histories.recordings().front()).last, 30);
}

TEST(Histories, TheEndOfTheShorterOneShowsAFork) {
  for (const uint64_t other : {1U, 2U}) {
    const Inventory inventory =
        Of({SnapshotIn(1, 1, 5), SegmentIn(1, 7, 6, 20), SegmentIn(other, 8, 6, 30)});
    Histories histories(inventory, kFirst);
    EXPECT_THAT(CompareAll(&histories), testing::ElementsAre("segment-6-30/8"));
    EXPECT_EQ(histories.UnexplainedFork() != nullptr, other == 2);
  }
}

TEST(Histories, OfSnapshotsThatContinueEachOtherOnlyTheFirstIsRead) {
  Inventory inventory = Of({SnapshotIn(1, 1, 20), SnapshotIn(2, 1, 30), SnapshotIn(2, 1, 40)});
  inventory.objects[2].passed = {{30, DigestIn(2, 30)}};
  Histories histories(inventory, kFirst);
  EXPECT_THAT(CompareAll(&histories), testing::ElementsAre(inventory.objects[1].name));
  ASSERT_EQ(histories.forks().size(), 1U);
  EXPECT_EQ(histories.forks()[0].revision(), 20);
  EXPECT_EQ(histories.EndOf(*histories.forks()[0].other).last, 40);
}

TEST(Histories, ADisputeExplainsAFork) {
  Inventory inventory = Of({SegmentIn(1, 7, 6, 20), SegmentIn(2, 8, 6, 20), SnapshotIn(2, 1, 15)});
  EXPECT_NE(Histories(inventory, kFirst).UnexplainedFork(), nullptr);
  inventory.objects[2].SetSuspect(cause::Distrusted{}, "in any words");
  EXPECT_EQ(Histories(inventory, kFirst).UnexplainedFork(), nullptr);
}

TEST(Histories, ADisputeExplainsNoForkOfARunThatWasProvenSince) {
  for (const bool proven : {true, false}) {
    Object later = SnapshotIn(1, 9, 9);
    later.writer = "w1";
    Object reverted = SegmentIn(2, 8, 11, 30);
    reverted.first_seen = reverted.last_seen = SeenAt(40);
    const Inventory inventory = Of({SegmentIn(1, 7, 6, 20), Distrusted(SnapshotIn(1, 1, 7)),
                                    proven ? Proven(later) : later, reverted});
    Histories histories(inventory, kFirst);
    CompareAll(&histories);
    EXPECT_EQ(histories.UnexplainedFork() != nullptr, proven);
  }
}

// As for a keeper without an identity, which cannot read whether the runs agree at revision 20.
TEST(Histories, RetentionKeepsWhatASecondHistoryWouldNeedUntilTheFirstHasLeftTheWindow) {
  const auto later = [](Object object, int64_t first_seconds, int64_t last_seconds) {
    object.first_seen = SeenAt(first_seconds);
    object.last_seen = SeenAt(last_seconds);
    return object;
  };
  Inventory inventory = Of(
      {SnapshotIn(1, 5, 5), SegmentIn(1, 7, 6, 10), SegmentIn(1, 7, 11, 20), SnapshotIn(1, 18, 18),
       later(SegmentIn(2, 8, 11, 15), 30, 31), later(SegmentIn(2, 8, 16, 25), 32, 33),
       later(SegmentIn(2, 8, 26, 40), 34, 60), later(SnapshotIn(2, 40, 40), 60, 60)});
  inventory.objects[3].writer = "w1";
  const RetentionPolicy policy{.window = At(20), .clock_is_right = true};
  EXPECT_THAT(Deleted(Retain(At(61), inventory, policy)), testing::IsEmpty());

  inventory.objects.push_back(later(SegmentIn(2, 8, 41, 50), 70, 90));
  EXPECT_EQ(Retain(At(91), inventory, policy).deletions.size(), 7U);
}

TEST(Histories, RetentionKeepsAnEndedTimelineWholeUnlessItHasOneHistory) {
  for (const uint64_t other : {1U, 2U}) {
    Inventory inventory =
        Of({SnapshotIn(1, 1, 5), SegmentIn(1, 7, 6, 20), SegmentIn(1, 7, 21, 50),
            SnapshotIn(other, 40, 50), SegmentIn(other, 8, 51, 90), SnapshotIn(2, 100, 100)});
    inventory.objects.back().timeline = kSecond;
    inventory.timelines.push_back(kSecond);
    const RetentionPolicy policy{.window = At(30), .clock_is_right = true};
    EXPECT_EQ(Retain(At(101), inventory, policy).deletions.size(), other == 1 ? 3U : 0U);
    inventory.objects.back().first_seen = inventory.objects.back().last_seen = SeenAt(200);
    EXPECT_EQ(Retain(At(201), inventory, policy).deletions.size(), 5U) << "it expires as a whole";
  }
}

TEST(Histories, TheSnapshotThatProvesSegmentsIsNotThinned) {
  for (const bool proven : {true, false}) {
    Inventory inventory =
        Of({SnapshotIn(1, 1, 5), SegmentIn(1, 7, 6, 20), SnapshotIn(1, 5, 20),
            SegmentIn(1, 8, 21, 90), SnapshotIn(1, 25, 30), SnapshotIn(1, 80, 90)});
    if (!proven) inventory.objects[1].state = inventory.objects[1].state_before = 0;
    const RetentionPlan plan = Retain(
        At(91), inventory, {.window = At(1000), .thin_every = At(40), .clock_is_right = true});
    EXPECT_EQ(plan.deletions.size(), proven ? 1U : 0U);
  }
}

}  // namespace
}  // namespace catalog

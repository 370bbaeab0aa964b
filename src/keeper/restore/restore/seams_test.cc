#include "restore/seams.h"

#include <fmt/format.h>

#include <string>
#include <variant>
#include <vector>

#include "base/testing.h"
#include "restore/backup_for_test.h"
#include "restore/build.h"

namespace restore {
namespace {

using testing::AllOf;
using testing::Contains;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;

// Keepers A and B each have the first snapshot. Revisions count from its own.
class SeamTest : public StoredBackupTest {
 protected:
  using Rows = std::vector<events::EventView>;

  SeamTest() {
    inventory_.objects.resize(1);
    catalog::Object copy = inventory_.objects[0];
    copy.name = "prod/B-first";
    copy.last_seen = {};
    inventory_.objects.push_back(Put(copy, golden_));
    inventory_.objects[0].writer = "A";
    inventory_.objects[1].writer = "B";
  }

  // A revision of `history` puts that letter under a key of its own; "-" and "_" delete keys.
  catalog::Object& Add(const std::string& keeper, int64_t first, std::string_view history) {
    std::vector<std::string> values;
    std::vector<Rows> revisions;
    values.reserve(history.size());
    for (const char letter : history) {
      const bool deletes = letter == '-' || letter == '_';
      const std::string value(1, letter);
      const std::string key = fmt::format("new/{}{}", first + std::ssize(revisions), value);
      mvcc::AppendKeyValue({.key = key, .value = deletes ? "" : value}, &values.emplace_back());
      revisions.push_back({{deletes, values.back()}});
    }
    return AddRows(keeper, first, revisions);
  }
  catalog::Object& AddRows(const std::string& keeper, int64_t first,
                           const std::vector<Rows>& revisions) {
    first += bounds_.revision;
    events::SegmentWriter writer({.cluster = "prod",
                                  .cluster_id = kTimeline.cluster_id,
                                  .timeline_revision = kTimeline.number,
                                  .first_revision = first});
    for (const Rows& rows : revisions)
      writer.Add({.revision = writer.next_revision(), .events = rows});
    const catalog::Object segment{
        .kind = catalog::Kind::kSegment,
        .name = fmt::format("prod/{}-{}.{}", keeper, first - bounds_.revision, ++added_),
        .first_revision = first,
        .last_revision = writer.next_revision() - 1};
    inventory_.objects.push_back(Put(segment, writer.Finish({})));
    inventory_.objects.back().writer = keeper;
    return inventory_.objects.back();
  }

  Materials MaterialsFor(int64_t revision) const {
    const auto found = catalog::Find(inventory_, bounds_.revision + revision, kTimeline);
    return MaterialsOf(inventory_, std::get<catalog::RestorePoint>(found.value()));
  }
  // The letters of the rows after the snapshot, or why the restore failed.
  std::string Restored(int64_t revision) {
    warnings_.clear();
    repository::Fetcher fetcher(
        base::SystemClock(), {{"a", a_}}, {identity_},
        [&] { return ledger::Catalog{.inventory = inventory_}; },
        [&](const std::string& line) { warnings_.push_back(line); });
    const auto built =
        BuildDb(files_, base::SystemClock(), fetcher, MaterialsFor(revision), "/db", {});
    if (!built.ok()) return built.status().ToString();
    std::string letters;
    const auto db = snapshot::OpenChecked(files_, base::SystemClock(), "/db", {});
    EXPECT_OK(snapshot::ForEachRecord(*db->tx, [&](const snapshot::KeyRecord& row) {
      if (row.user_key.starts_with("new/")) letters += row.user_key.back();
      return absl::OkStatus();
    }));
    return letters;
  }

  // A snapshot that `keeper` took at this revision. A compaction there drops its deletions.
  void AddSnapshot(const std::string& keeper, int64_t revision, bool compacted = false) {
    Restored(revision);
    revision += bounds_.revision;
    if (compacted) {
      const auto db = *bolt::DB::Open(files_, "/db", {}, base::SystemClock());
      const auto tx = *db->BeginWrite();
      const mvcc::RevisionKeyBytes at({revision, 0}), deletion({revision, 0}, true);
      EXPECT_OK((*tx->CreateBucketIfMissing("key"))->Delete(deletion.view()));
      EXPECT_OK(
          (*tx->CreateBucketIfMissing("meta"))->Put(snapshot::kFinishedCompactKey, at.view()));
      EXPECT_OK(tx->Commit());
    }
    inventory_.objects.push_back(Put({.name = fmt::format("prod/{}-snapshot", keeper),
                                      .last_revision = revision,
                                      .compact_revision = compacted ? revision : 0},
                                     *files_.Contents("/db")));
    inventory_.objects.back().writer = keeper;
  }
  void DropSegments() {
    std::erase_if(inventory_.objects, [](const auto& o) { return o.kind != catalog::Kind::kFull; });
  }

  std::vector<std::string> warnings_;
  int added_ = 0;
};

const auto kContradiction = ElementsAre(AllOf(HasSubstr("differs"), HasSubstr("instead")));

TEST_F(SeamTest, JoinsKeepersThatAgree) {
  Add("A", 1, "ab-");
  Add("B", 2, "b-d");
  Add("C", 4, "d");
  Add("C", 5, "ef");
  EXPECT_EQ(Restored(6), "ab-def");
  EXPECT_THAT(warnings_, IsEmpty());
}

TEST_F(SeamTest, RestoresOneHistoryWhereSegmentsOverlap) {
  Add("A", 1, "aaa");
  Add("B", 1, "b");
  Add("B", 2, "bbb");
  EXPECT_EQ(Restored(4), "bbbb");
  EXPECT_THAT(warnings_, kContradiction);
  EXPECT_EQ(Restored(3), "aaa");
}

TEST_F(SeamTest, ComparesDeletions) {
  Add("A", 1, "a-");
  Add("B", 1, "b");
  Add("B", 2, "_b");
  EXPECT_EQ(Restored(3), "b_b");
}

TEST_F(SeamTest, ComparesMoreThanTheRevisionAtTheSeam) {
  Add("A", 1, "a-------");
  Add("B", 1, "b");
  for (int revision = 2; revision <= 8; ++revision) Add("B", revision, "-");
  Add("B", 9, "b");
  EXPECT_EQ(Restored(9), "b-------b");
}

TEST_F(SeamTest, ComparesWhatIsLeftBeforeACompaction) {
  Add("A", 1, "a-");
  AddSnapshot("A", 2, /*compacted=*/true);
  DropSegments();
  Add("B", 1, "b_b");
  EXPECT_EQ(Restored(3), "b_b");
}

TEST_F(SeamTest, FindsARevisionWithMoreOrFewerRows) {
  std::string one, two;
  mvcc::AppendKeyValue({.key = "new/x"}, &one);
  mvcc::AppendKeyValue({.key = "new/y"}, &two);
  const Rows single = {{false, one}}, both = {{false, one}, {false, two}};
  AddRows("A", 1, {single, single});
  AddRows("B", 1, {both});
  AddRows("B", 2, {single, single});
  EXPECT_EQ(Restored(3), "xyxx");
  DropSegments();
  AddRows("A", 1, {both, single});
  AddRows("B", 1, {single});
  AddRows("B", 2, {single, single});
  EXPECT_EQ(Restored(3), "xxx");
}

TEST_F(SeamTest, ReadsTheLaterKeepersPreviousSegmentWhereNoneOverlaps) {
  Add("A", 1, "aa");
  Add("B", 1, "bb");
  Add("B", 3, "b");
  EXPECT_EQ(Restored(3), "bbb");
  EXPECT_THAT(warnings_, kContradiction);
}

TEST_F(SeamTest, ReadsTheEarlierKeepersNextSegmentWhereTheLaterHasJustJoined) {
  Add("A", 1, "aa");
  Add("A", 3, "a");
  Add("B", 3, "bb");
  EXPECT_THAT(Restored(4), AllOf(HasSubstr("DATA_LOSS"), HasSubstr("B-3"), HasSubstr("A-3")));
  EXPECT_FALSE(base::Exists(files_, "/db"));
  EXPECT_EQ(Restored(3), "aaa");
}

TEST_F(SeamTest, ComparesAKeeperThatReturnsAfterAGapAtBothSeams) {
  Add("A", 1, "aa");
  Add("B", 1, "b");
  Add("B", 2, "b");
  Add("B", 3, std::string(10, 'b'));
  Add("A", 13, "b");
  EXPECT_THAT(Restored(13), AllOf(HasSubstr("DATA_LOSS"), HasSubstr("two histories")));
  Add("B", 13, "b");
  EXPECT_EQ(Restored(13), std::string(13, 'b'));
  EXPECT_THAT(warnings_, kContradiction);
}

TEST_F(SeamTest, DoesNotHoldAKeepersEarlierRunAgainstItsLaterOne) {
  Add("B", 1, "bbb");
  AddSnapshot("B", 3);
  DropSegments();
  Add("A", 1, "aa");
  Add("A", 4, "b");
  EXPECT_EQ(Restored(4), "bbbb");
  EXPECT_THAT(warnings_, IsEmpty());
}

TEST_F(SeamTest, KeepsTheEarlierKeeperWhereTheLaterHasNoSnapshot) {
  Add("A", 1, "aa");
  Add("A", 3, "a");
  Add("C", 1, "c");
  Add("C", 2, "ccc");
  EXPECT_EQ(Restored(3), "aaa");
  EXPECT_THAT(warnings_, kContradiction);
}

TEST_F(SeamTest, ComparesASnapshotWithAnotherKeepersArchive) {
  Add("A", 1, "aa");
  AddSnapshot("A", 2);
  DropSegments();
  Add("B", 1, "bb");
  Add("B", 3, "b");
  EXPECT_EQ(Restored(3), "bbb");
  EXPECT_THAT(warnings_, kContradiction);
}

TEST_F(SeamTest, KeepsTheSnapshotsKeeperWhereTheOtherHasNoSnapshotLeft) {
  Add("A", 1, "aa");
  AddSnapshot("A", 2);
  DropSegments();
  Add("C", 2, "ccc");
  Add("A", 3, "a");
  EXPECT_EQ(Restored(3), "aaa");
  EXPECT_THAT(warnings_, kContradiction);
  EXPECT_THAT(Restored(4), AllOf(HasSubstr("DATA_LOSS"), HasSubstr("two histories")));
}

TEST_F(SeamTest, StartsFromAnotherKeepersSnapshotThatTheArchiveAgreesWith) {
  Add("A", 1, "c");
  AddSnapshot("A", 1);
  Add("A", 2, "aa");
  Add("C", 1, "c");
  Add("C", 2, "c");
  Add("C", 3, "cc");
  EXPECT_EQ(Restored(4), "cccc");
  EXPECT_THAT(warnings_, kContradiction);
}

TEST_F(SeamTest, FindsASnapshotsDeletionInTheArchive) {
  Add("B", 1, "b-");
  Add("B", 3, "b");
  AddSnapshot("A", 2);
  EXPECT_EQ(Restored(3), "b-b");
  EXPECT_THAT(warnings_, IsEmpty());
}

TEST_F(SeamTest, AllowsForTheDeletionsThatACompactionDrops) {
  Add("B", 1, "b-");
  Add("B", 3, "b");
  AddSnapshot("A", 2, /*compacted=*/true);
  EXPECT_EQ(Restored(3), "bb");
  EXPECT_THAT(warnings_, IsEmpty());
}

TEST_F(SeamTest, LeavesAKeepersOwnDifferenceToItsProofs) {
  Add("A", 1, "aa");
  Add("A", 2, "xa");
  EXPECT_EQ(Restored(3), "aaa");
}

TEST_F(SeamTest, WarnsAndGoesOnIfTheSegmentToCompareIsLost) {
  Add("A", 1, "aa");
  ASSERT_OK(a_->Delete(Add("B", 1, "aa").name, Soon()));
  Add("B", 3, "a");
  EXPECT_EQ(Restored(3), "aaa");
  EXPECT_THAT(warnings_, Contains(HasSubstr("without comparing")));
}

TEST_F(SeamTest, SkipsWhatFollowsALostSegmentOfTheEarlierKeeper) {
  Add("A", 1, "aa");
  ASSERT_OK(a_->Delete(Add("A", 3, "a").name, Soon()));
  Add("A", 4, "a");
  Add("B", 3, "aaa");
  EXPECT_EQ(Restored(5), "aaaaa");
}

TEST_F(SeamTest, ReadsNoSegmentForOtherRecipientsToCompare) {
  Add("A", 1, "aa");
  Add("B", 1, "aa").recipients = {"an earlier key"};
  Add("B", 3, "a");
  EXPECT_THAT(MaterialsFor(3).overlaps, IsEmpty());
}

TEST_F(SeamTest, ReadsMoreOnlyWhereItLeavesAKeeperForTheLastTime) {
  for (int first = 1; first < 40; first += 4) {
    Add("A", first, "aa");
    Add("B", first + 2, "aa");
    for (const int i : {0, 1}) Add("B", first + i, "a");
    for (const int i : {2, 3}) Add("A", first + i, "a");
  }
  const Materials materials = MaterialsFor(40);
  EXPECT_EQ(materials.segments.size(), 20U);
  EXPECT_THAT(materials.overlaps, AllOf(testing::Not(IsEmpty()), testing::Each(testing::Key(19))));
}

}  // namespace
}  // namespace restore

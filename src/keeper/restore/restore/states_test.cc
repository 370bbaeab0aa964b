#include "restore/states.h"

#include <fmt/format.h>

#include <string>
#include <variant>
#include <vector>

#include "base/testing.h"
#include "events/state.h"
#include "restore/backup_for_test.h"
#include "restore/build.h"
#include "restore/past.h"
#include "restore/restore.h"

namespace restore {
namespace {

using testing::HasSubstr;

// Histories after one snapshot, from which revisions count. Each letter of a history is a revision
// that puts a key.
class HistoriesTest : public StoredBackupTest {
 protected:
  HistoriesTest() {
    inventory_.objects.resize(1);
    inventory_.objects[0].state = StateOf("");
  }

  std::string RowOf(size_t index, char letter, std::string* key) const {
    const int64_t revision = bounds_.revision + 1 + static_cast<int64_t>(index);
    *key = fmt::format("new/{}{}", index, letter);
    std::string row;
    mvcc::AppendKeyValue(
        {.key = *key, .create_revision = revision, .mod_revision = revision, .version = 1}, &row);
    return row;
  }
  uint64_t StateOf(std::string_view history) {
    events::LiveRows rows;
    const auto db = snapshot::OpenChecked(files_, base::SystemClock(), "/golden.db", {});
    EXPECT_OK(snapshot::ForEachRecord(*db->tx, [&](const snapshot::KeyRecord& row) {
      row.revision.tombstone ? rows.Erase(row.user_key) : rows.Put(row.user_key, row.value);
      return absl::OkStatus();
    }));
    for (size_t i = 0; i < history.size(); ++i) {
      std::string key;
      const std::string row = RowOf(i, history[i], &key);
      rows.Put(key, row);
    }
    return rows.DigestAt(bounds_.revision + std::ssize(history));
  }

  // A segment with `history` after its first `skipped` revisions.
  catalog::Object& Add(uint64_t run, std::string_view history, size_t skipped, bool proven = true) {
    const int64_t first = bounds_.revision + 1 + static_cast<int64_t>(skipped);
    events::SegmentWriter writer({.cluster = "prod",
                                  .cluster_id = kTimeline.cluster_id,
                                  .timeline_revision = kTimeline.number,
                                  .first_revision = first,
                                  .run = run});
    for (size_t i = skipped; i < history.size(); ++i) {
      std::string key;
      const std::string row = RowOf(i, history[i], &key);
      writer.Add({.revision = writer.next_revision(),
                  .events = {{false, row}},
                  .state = proven ? StateOf(history.substr(0, i + 1)) : 0});
    }
    const catalog::Object segment{.kind = catalog::Kind::kSegment,
                                  .name = fmt::format("prod/{}-{}", run, history),
                                  .first_revision = first,
                                  .last_revision = writer.next_revision() - 1,
                                  .run = run,
                                  .state_before = proven ? StateOf(history.substr(0, skipped)) : 0,
                                  .state = proven ? StateOf(history) : 0};
    return inventory_.objects.emplace_back(Put(segment, writer.Finish({})));
  }

  repository::Fetcher NewFetcher() {
    return repository::Fetcher(base::SystemClock(), {{"a", a_}}, {identity_},
                               [this] { return ledger::Catalog{.inventory = inventory_}; });
  }
  // By revision numbers alone.
  catalog::RestorePoint Planned(int64_t revision, uint64_t state = 0) const {
    auto point = std::get<catalog::RestorePoint>(
        catalog::Find(inventory_, bounds_.revision + revision).value());
    point.expected.state = state;
    return point;
  }
  // The letters of the state, or why it is refused.
  std::string Read(const catalog::RestorePoint& point) {
    repository::Fetcher fetcher = NewFetcher();
    const auto moment =
        Moment::Open(files_, base::SystemClock(), random_, fetcher, inventory_, point, "/past");
    if (!moment.ok()) return moment.status().ToString();
    std::string letters;
    const auto state = moment->State([](std::string_view key) { return key.starts_with("new/"); });
    for (const auto& [key, entry] : *state) letters += key.back();
    return letters;
  }
  absl::StatusOr<Report> Restore(const catalog::RestorePoint& point, const Options& options) {
    repository::Fetcher fetcher = NewFetcher();
    const Plan plan = MakePlan(inventory_, point, std::chrono::minutes(1), base::Duration(0));
    return restore::Run(files_, base::SystemClock(), random_, fetcher, plan, options, {});
  }
};

TEST_F(HistoriesTest, EachRevisionOfASegmentIsProven) {
  Add(1, "abc", 0);
  for (const std::string_view history : {"", "a", "ab", "abc"}) {
    ASSERT_OK_AND_ASSIGN(
        const Report report,
        Restore(Planned(std::ssize(history)), {.data_dir = fmt::format("/out{}", history)}));
    EXPECT_TRUE(report.built.IsExact());
    EXPECT_THAT(report.built.ProofText(), HasSubstr(fmt::format("{:016x}", StateOf(history))));
  }
}

TEST_F(HistoriesTest, APlanThatJoinsTwoHistoriesReturnsNothing) {
  Add(1, "ab", 0);
  Add(2, "axyz", 2);
  for (const int64_t revision : {3, 4}) {
    EXPECT_THAT(Read(Planned(revision)), HasSubstr("proof failed"));
    EXPECT_TRUE(IsUnproven(Restore(Planned(revision), {.data_dir = "/out"}).status()));
    EXPECT_FALSE(base::Exists(files_, "/out"));
  }
  ASSERT_OK_AND_ASSIGN(const Report report,
                       Restore(Planned(4), {.data_dir = "/out", .unproven = true}));
  EXPECT_FALSE(report.built.IsExact());
  EXPECT_THAT(report.built.ProofText(), HasSubstr("NONE"));
}

TEST_F(HistoriesTest, AfterAMismatchTheDigestsLeadToOtherSegments) {
  Add(1, "abc", 0);
  Add(2, "ax", 1);
  Add(3, "axyz", 2);
  EXPECT_EQ(Read(Planned(4)), "axyz");
  EXPECT_EQ(Read(Planned(3, StateOf("axy"))), "axy");
  EXPECT_EQ(Read(Planned(3, StateOf("abc"))), "abc");
  EXPECT_THAT(Read(Planned(3, StateOf("qqq"))), HasSubstr("proof failed"));
}

TEST_F(HistoriesTest, ALostSegmentIsNotReplacedByOneOfAnotherHistory) {
  const catalog::Object& lost = Add(1, "abc", 0);
  Add(2, "axy", 0);
  ASSERT_OK(a_->LoseObject(lost.name, Soon()));
  EXPECT_THAT(Read(Planned(3)), HasSubstr(lost.name));
}

TEST_F(HistoriesTest, ARunWithoutDigestsNeedsAWitness) {
  Add(1, "abc", 0, /*proven=*/false);
  EXPECT_THAT(Read(Planned(2)), HasSubstr("no proof"));
  EXPECT_OK(Restore(Planned(2), {.data_dir = "/out", .unproven = true}));
  inventory_.witnesses[1] = {
      kTimeline, 1, bounds_.revision, {StateOf(""), StateOf("a"), StateOf("ab")}};
  EXPECT_EQ(Read(Planned(2)), "ab");
}

TEST_F(HistoriesTest, OldSegmentsRestoreAndOnlyTheirSnapshotIsChecked) {
  Add(0, "abc", 0, /*proven=*/false);
  ASSERT_OK_AND_ASSIGN(const Report report, Restore(Planned(3), {.data_dir = "/out"}));
  EXPECT_FALSE(report.built.IsExact());
  EXPECT_THAT(report.built.ProofText(), HasSubstr("only the snapshot was checked"));
}

TEST_F(HistoriesTest, OldSegmentsOfTwoKeepersAreComparedWhereTheyJoin) {
  Add(0, "ab", 0, /*proven=*/false).writer = "one";
  catalog::Object& other = Add(0, "axyz", 1, /*proven=*/false);
  other.writer = "other";
  EXPECT_THAT(Read(Planned(4)), testing::AnyOf("axyz", HasSubstr("proof failed")));
  other.pruned = true;
  Add(0, "abcd", 1, /*proven=*/false).writer = "other";
  EXPECT_EQ(Read(Planned(4)), "abcd");
}

TEST_F(HistoriesTest, ASnapshotIsCheckedAlsoForRevisionsBelowItsOwn) {
  EXPECT_EQ(Read(Planned(-1)), "");
  ++inventory_.objects[0].state;
  EXPECT_THAT(Read(Planned(-1)), HasSubstr("proof failed"));
  EXPECT_THAT(Read(Planned(0)), HasSubstr("proof failed"));
}

TEST_F(HistoriesTest, ARestoreAsksIfUsersOrRolesHadChanged) {
  inventory_.objects[0].rights = Add(1, "a", 0).rights = 4;
  Add(1, "ab", 1).rights = 5;
  EXPECT_OK(Restore(Planned(1), {.data_dir = "/before"}));
  EXPECT_THAT(Restore(Planned(2), {.data_dir = "/out"}).status().ToString(),
              HasSubstr("users or roles changed"));
  EXPECT_EQ(Read(Planned(2)), "ab");
  EXPECT_OK(Restore(Planned(2), {.data_dir = "/out", .unproven = true}));
}

TEST_F(HistoriesTest, ARestoreAsksIfARevertHasUndoneAChangeOfUsers) {
  inventory_.objects[0].rights = Add(1, "a", 0).rights = 6;
  Add(1, "ab", 1).rights = 4;
  EXPECT_OK(Restore(Planned(1), {.data_dir = "/before"}));
  EXPECT_TRUE(IsUnproven(Restore(Planned(2), {.data_dir = "/out"}).status()));

  // A head with the lower number counts only if it came after the snapshot.
  const catalog::Time taken = inventory_.objects[0].last_seen.to;
  inventory_.rights[kTimeline] = {bounds_.revision + 1, 4, taken};
  EXPECT_OK(Restore(Planned(1), {.data_dir = "/stale"}));
  inventory_.rights[kTimeline].since = taken + std::chrono::hours(1'000'000);
  EXPECT_TRUE(IsUnproven(Restore(Planned(1), {.data_dir = "/out"}).status()));
}

TEST_F(HistoriesTest, ARestoreAsksAlsoIfNoKeyWasWrittenAfterUsersOrRolesChanged) {
  inventory_.objects[0].rights = Add(1, "ab", 0).rights = 4;
  const catalog::Time changed = std::chrono::hours(1'000'000);
  inventory_.rights[kTimeline] = {bounds_.revision + 2, 5, changed};
  EXPECT_OK(Restore(Planned(1), {.data_dir = "/before"}));
  EXPECT_THAT(Restore(Planned(2), {.data_dir = "/out"}).status().ToString(),
              HasSubstr("users or roles changed"));
  const auto as_of = [&](catalog::Time time) {
    return std::get<catalog::RestorePoint>(
        catalog::Find(inventory_, bounds_.revision + 2, kTimeline, time).value());
  };
  EXPECT_TRUE(IsUnproven(Restore(as_of(changed), {.data_dir = "/out"}).status()));

  // The change came at some time after the keeper's look before.
  const catalog::Time looked = changed - std::chrono::seconds(10);
  EXPECT_TRUE(IsUnproven(Restore(as_of(looked), {.data_dir = "/out"}).status()));
  catalog::Object next = inventory_.objects[0];
  next.name += "-next";
  next.last_revision = bounds_.revision + 2;
  next.first_seen = next.last_seen = {changed, changed};
  next.rights = 5;
  next.former_rights = 4;
  next.former_rights_until = looked;
  inventory_.objects.push_back(next);
  EXPECT_TRUE(
      IsUnproven(Restore(as_of(looked + base::Duration(1)), {.data_dir = "/out"}).status()));
  EXPECT_OK(Restore(as_of(looked), {.data_dir = "/out"}));
}

}  // namespace
}  // namespace restore

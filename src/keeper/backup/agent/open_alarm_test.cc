#include "agent/open_alarm.h"

#include "base/testing.h"
#include "catalog/breaks.h"
#include "catalog/test_inventory.h"
#include "ledger/log.h"
#include "support/memory_files.h"

namespace agent {
namespace {

catalog::Object MarkedSnapshot(int64_t revision, std::string why) {
  catalog::Object snapshot = catalog::Full(1, revision, revision);
  const ledger::Place place{"c", catalog::kFirst, "00000000000000aa"};
  snapshot.name = place.Folder() + "/fulls/" + snapshot.name;
  snapshot.suspect = std::move(why);
  return snapshot;
}

// Of the alarm that is remembered after a reading; 0: none.
int64_t AlarmRevision(const catalog::Inventory& stored, const std::optional<OpenAlarm>& before) {
  return AlarmAfterReading(stored, catalog::kFirst, before).value_or(OpenAlarm()).revision;
}

TEST(OpenAlarm, OutlastsItsRecordAndEndsOnlyWithEvidence) {
  catalog::Object snapshot = MarkedSnapshot(20, "all keys are gone");
  const std::optional<OpenAlarm> alarm = AlarmOf(snapshot);
  EXPECT_EQ(AlarmRevision(catalog::Of({snapshot}), std::nullopt), 20) << "another keeper's";
  EXPECT_EQ(AlarmRevision({}, alarm), 20);
  EXPECT_EQ(AlarmRevision(catalog::Of({MarkedSnapshot(30, "")}), alarm), 20);
  EXPECT_EQ(AlarmRevision(catalog::Of({MarkedSnapshot(30, "it follows")}), alarm), 30);

  snapshot.suspect.clear();
  EXPECT_EQ(AlarmRevision(catalog::Of({snapshot}), alarm), 0) << "accepted";
  catalog::Inventory pruned;
  pruned.pruned_up_to[catalog::kFirst] = 19;
  EXPECT_EQ(AlarmRevision(pruned, alarm), 20);
  pruned.pruned_up_to[catalog::kFirst] = 20;
  EXPECT_EQ(AlarmRevision(pruned, alarm), 0) << "accepted and pruned while this keeper was away";
}

TEST(OpenAlarm, IsNotRaisedByADispute) {
  const std::string dispute(catalog::kCorruptAlarm);
  EXPECT_FALSE(AlarmOf(MarkedSnapshot(20, dispute)).has_value());
  EXPECT_FALSE(AlarmOf(MarkedSnapshot(20, std::string(catalog::kDistrusted) + dispute)));
}

TEST(OpenAlarm, IsKeptInTheStateFile) {
  test_support::MemoryFiles files;
  StateFile state{.timeline = catalog::kSecond};
  ASSERT_TRUE(SaveState(files, "/state.json", state).ok());
  EXPECT_FALSE(LoadState(files, "/state.json")->alarm.has_value());

  state.alarm = {.snapshot = "name", .revision = 20, .why = "why"};
  state.left = {.timeline = catalog::kFirst,
                .mark = {.revision = 200, .raft_index = 300, .members = {{.id = 1}, {.id = 2}}}};
  ASSERT_TRUE(SaveState(files, "/state.json", state).ok());
  const StateFile loaded = LoadState(files, "/state.json").value();
  const OpenAlarm alarm = loaded.alarm.value_or(OpenAlarm());
  EXPECT_EQ(std::tie(alarm.snapshot, alarm.revision, alarm.why), std::tuple("name", 20, "why"));
  const LeftTimeline left = loaded.left.value_or(LeftTimeline());
  EXPECT_EQ(left.timeline, catalog::kFirst);
  EXPECT_EQ(left.mark.cluster_id, catalog::kFirst.cluster_id);
  EXPECT_EQ(left.mark.revision, 200);
  EXPECT_EQ(left.mark.raft_index, 300);
  EXPECT_EQ(left.mark.members.size(), 2);
}

}  // namespace
}  // namespace agent

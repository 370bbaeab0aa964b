// Loss, revision bump, members, bundles and directories of a recovery.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <string>
#include <vector>

#include "base/random.h"
#include "base/testing.h"
#include "restore/destination.h"
#include "restore/host_bundles.h"
#include "restore/loss.h"
#include "restore/members.h"
#include "support/memory_files.h"

namespace restore {
namespace {

constexpr catalog::Timeline kOldTimeline{.cluster_id = 1, .number = 1};
constexpr catalog::Timeline kNewTimeline{.cluster_id = 2, .number = 2'000'000};

catalog::Object& AddSnapshot(catalog::Inventory& inventory, catalog::Timeline timeline,
                             int64_t revision, int64_t second) {
  if (inventory.timelines.empty() || inventory.timelines.back() != timeline) {
    inventory.timelines.push_back(timeline);
  }
  catalog::Object& object = inventory.objects.emplace_back();
  object.name = std::to_string(inventory.objects.size());
  object.timeline = timeline;
  object.last_revision = object.compact_revision = revision;
  object.first_seen =
      object.last_seen = {std::chrono::seconds(second), std::chrono::seconds(second)};
  object.stores = {"a"};
  return object;
}

TEST(CountLoss, CountsSurvivorsAndLaterTimelinesAndOnlyAQuorumIsExact) {
  catalog::Inventory inventory;
  AddSnapshot(inventory, kOldTimeline, 3, 10);
  const catalog::RestorePoint point{.timeline = kOldTimeline, .revision = 3};
  using Mark = capture::HistoryMark;
  const auto lost = [&](const std::optional<capture::HistoryMark>& live) {
    return CountLoss(inventory, point, {.cluster = live}).Text();
  };
  EXPECT_THAT(lost({}), testing::StartsWith("unknown"));
  EXPECT_THAT(lost(Mark{1, 103, 0, false}), testing::StartsWith("at least 100 revisions"));
  EXPECT_EQ(lost(Mark{1, 103, 0, true}), "100 revisions");
  EXPECT_EQ(lost(Mark{1, 3, 0, true}), "0 revisions");
  EXPECT_THAT(lost(Mark{1, 2, 0, true}), testing::StartsWith("unknown")) << "wiped";
  EXPECT_THAT(lost(Mark{9, 3, 0, true}), testing::StartsWith("unknown")) << "another cluster";
  inventory.objects.back().raft_index = 50;
  EXPECT_EQ(lost(Mark{1, 3, 50, true}), "0 revisions");
  EXPECT_THAT(lost(Mark{1, 5, 9, true}), testing::StartsWith("unknown")) << "wiped, and written to";
  AddSnapshot(inventory, kNewTimeline, 2'000'040, 20);
  EXPECT_EQ(lost(Mark{2, 2'000'042, 0, true}), "at least 42 revisions");

  const catalog::Timeline hashed{.cluster_id = 3, .number = int64_t{1} << 62};
  AddSnapshot(inventory, hashed, 30, 30);
  EXPECT_THAT(lost(Mark{3, 32, 0, true}), testing::StartsWith("at least 42 revisions"));
  inventory.starts[hashed].revision = 25;
  EXPECT_THAT(lost(Mark{3, 32, 0, true}), testing::StartsWith("at least 47 revisions"));
}

TEST(SafeRevision, StaysAheadOfAClusterThatHasOnlySnapshots) {
  constexpr int64_t kRate = 2800;
  catalog::Inventory inventory;
  AddSnapshot(inventory, kOldTimeline, 1, 1000);
  // The rate is unknown, and then known from a live member or from a second snapshot.
  EXPECT_GT(SafeRevision(inventory, std::chrono::seconds(4600)), kRate * 3600);
  EXPECT_GT(SafeRevision(inventory, std::chrono::seconds(1010),
                         {capture::HistoryMark{1, kRate * 10}, kRate * 10}),
            kRate * 3610);
  AddSnapshot(inventory, kOldTimeline, kRate * 10, 1010);
  EXPECT_GT(SafeRevision(inventory, std::chrono::seconds(1010)), kRate * 3610);
  EXPECT_EQ(CommonRevision(SafeRevision(inventory, std::chrono::seconds(1010))),
            CommonRevision(SafeRevision(inventory, std::chrono::seconds(90'000))));
}

TEST(CompleteMember, TakesThisHostsMemberElseTheSnapshotsSource) {
  const std::vector<cluster::Member> recorded = {
      {.id = 1, .peer_urls = {"https://a:2380"}, .name = "cp1"},
      {.id = 2, .peer_urls = {"https://b:2380", "https://c:2380"}, .name = "cp2"}};
  EXPECT_EQ(CompleteMember({}, recorded, "cp1.example.org", 2).initial_cluster,
            "cp1=https://a:2380");
  EXPECT_EQ(CompleteMember({}, recorded, "cp10", 2).initial_cluster,
            "cp2=https://b:2380,cp2=https://c:2380");
  EXPECT_EQ(CompleteMember({.name = "x"}, recorded, "cp1", 2).initial_cluster,
            "x=http://localhost:2380");
  EXPECT_EQ(CompleteMember({}, {}, "cp1", 2).name, "default");
}

TEST(PickBundle, NeverTakesAnotherHostsUnasked) {
  catalog::Inventory inventory;
  const auto add = [&](const char* writer, const char* host, int64_t second) {
    catalog::Object& bundle = AddSnapshot(inventory, kOldTimeline, 0, second);
    bundle.kind = catalog::Kind::kBundle;
    bundle.writer = writer;
    bundle.host = host;
    bundle.plain_sha256 = writer;
  };
  add("wa", "a", 1);
  EXPECT_FALSE(PickBundle(inventory, {"wb", "b"})->own);
  add("wa", "a", 2);
  add("wb", "b", 3);
  EXPECT_EQ(PickBundle(inventory, {"wa", "b"})->object->name, "2");
  EXPECT_EQ(PickBundle(inventory, {"", "a"})->object->name, "2");
  EXPECT_THAT(PickBundle(inventory, {"", "c"}),
              base::StatusIs(absl::StatusCode::kFailedPrecondition, testing::HasSubstr("host b")));

  add("later", "a", 4);
  EXPECT_EQ(PickBundle(inventory, {"wa", "a"})->object->name, "2") << "it has no control plane";
  inventory.objects.back().programs = {"etcd"};
  EXPECT_EQ(PickBundle(inventory, {"later", "a"})->object->name, "4");
  EXPECT_THAT(
      PickBundle(inventory, {"wa", "a"}),
      base::StatusIs(absl::StatusCode::kFailedPrecondition, testing::HasSubstr("--point 4")));
}

// The disk fails at each change in turn, and then loses what was not synced.
TEST(Destination, ACrashNeverLosesTheOldMemberNorPairsAMemberWithTheOthersWal) {
  const Directories to{.data_dir = "/data", .wal_dir = "/wal", .move_old_to = "before-t"};
  base::SeededRandom random(1);
  for (uint64_t at = 1;; ++at) {
    SCOPED_TRACE(at);
    test_support::MemoryFiles files;
    const auto write = [&](const std::string& path, const char* content) -> absl::Status {
      RETURN_IF_ERROR(base::MakeDirectoriesDurably(files, base::DirName(path), 0700));
      return base::WriteFileAtomically(files, path, content, 0600);
    };
    const auto read = [&](const char* path) { return base::ReadFile(files, path).value_or(""); };
    const auto restore = [&]() -> absl::Status {
      ASSIGN_OR_RETURN(const auto destination, Destination::Open(files, to));
      RETURN_IF_ERROR(write(destination->built_data_dir() + "/member/snap/db", "new"));
      RETURN_IF_ERROR(write(destination->built_wal_dir() + "/0.wal", "new"));
      return destination->Publish();
    };
    ASSERT_OK(write("/data/member/snap/db", "old"));
    ASSERT_OK(write("/wal/0.wal", "old"));
    files.FailAt(at, absl::InternalError("input/output error"));
    const absl::Status status = restore();
    const bool failed = files.failure_reached();
    files.FailAt(0, absl::OkStatus());
    files.Crash(random);

    const std::string member = read("/data/member/snap/db");
    EXPECT_TRUE(member.empty() || member == read("/wal/0.wal"));
    EXPECT_TRUE(member == "old" || read("/data/before-t/member/snap/db") == "old");
    EXPECT_TRUE(read("/wal/0.wal") == "old" || read("/wal/before-t/0.wal") == "old");
    EXPECT_TRUE(!status.ok() || member == "new");
    if (member != "new") {
      ASSERT_OK(restore());
      EXPECT_EQ(read("/wal/0.wal") + read("/wal/before-t/0.wal"), "newold");
    }
    if (!failed) break;
  }
}

}  // namespace
}  // namespace restore

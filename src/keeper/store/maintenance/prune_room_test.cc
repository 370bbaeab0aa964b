// FreeRoom: deleting from a full folder while another store is unreachable.
#include <string>

#include "maintenance/prune.h"
#include "maintenance/prune_for_test.h"

namespace maintenance {
namespace {

// Store a is full.
class PruningRoomTest : public PruningWorld {
 protected:
  void SetUp() override {
    PruningWorld::SetUp();
    cluster().retention.every = std::chrono::hours(2);
    cluster().policy.full_every = std::chrono::hours(1);
    a_->description.free_bytes = 0;
  }
  FreedRoom Free() { return FreeRoom(*repository_, clock_.Wall(), {}, {}, false); }
  uint64_t Freed() {
    const FreedRoom freed = Free();
    EXPECT_OK(freed.failure);
    return freed.objects;
  }
  std::string Spool(const catalog::Object& object) {
    std::string path = fmt::format("/state/clusters/prod/spool/{}/{}", object.timeline.Name(),
                                   base::BaseName(object.name));
    EXPECT_OK(base::MakeDirectoriesDurably(*files_, base::DirName(path), 0700));
    EXPECT_OK(base::WriteFileAtomically(*files_, path, "bytes", 0600));
    return path;
  }
};

TEST_F(PruningRoomTest, DeletesTheFoldersExpiredObjectsExceptBundles) {
  Add(Kind::kBundle, 1);
  Add(Kind::kFull, 2, {"b"});
  const auto& shared = Add(Kind::kFull, 3);
  const auto& only_here = Add(Kind::kFull, 4, {"a"});
  Add(Kind::kBundle, 5);
  Add(Kind::kFull, 6);
  const std::string spooled = Spool(only_here);
  known().unreadable.emplace_back("b", absl::UnavailableError("down"));

  const FreedRoom freed = Free();
  EXPECT_OK(freed.failure);
  EXPECT_EQ(freed.objects, 2u);
  EXPECT_EQ(freed.bytes, 2 * kObjectBytes);
  EXPECT_EQ(freed.last_copies, Names{only_here.name});
  EXPECT_EQ(a_->deleted, WithManifests({shared.name, only_here.name}));
  EXPECT_EQ(b_->deleted, Names());
  EXPECT_FALSE(base::Exists(*files_, spooled));
}

TEST_F(PruningRoomTest, AFolderNeedsRoomForTheBackupsOfTwoRuns) {
  Add(Kind::kFull, 1);
  Add(Kind::kFull, 2, {"a"}, 100);
  // Four snapshots, as much for the archive, and two to spare.
  a_->description.free_bytes = kRoomForLogs + 10 * 100;
  EXPECT_EQ(Freed(), 0u);
  --*a_->description.free_bytes;
  EXPECT_EQ(Freed(), 1u);
}

TEST_F(PruningRoomTest, WithoutSnapshotsAFolderNeedsRoomOnlyForLogs) {
  Add(Kind::kDrill, 1);
  Add(Kind::kDrill, 2);
  a_->description.free_bytes = kRoomForLogs;
  EXPECT_EQ(Freed(), 0u);
  known().inventory.timelines.clear();
  EXPECT_EQ(Freed(), 0u);
  --*a_->description.free_bytes;
  EXPECT_EQ(Freed(), 1u);
}

TEST_F(PruningRoomTest, LeavesBucketsAlone) {
  Add(Kind::kFull, 1);
  Add(Kind::kFull, 2);
  a_->remote = true;
  EXPECT_EQ(Freed(), 0u);
}

TEST_F(PruningRoomTest, OtherReasonsToStopStillHold) {
  Add(Kind::kFull, 1);
  Add(Kind::kFull, 2);
  known().findings.push_back({.what = "a gap"});
  EXPECT_EQ(Freed(), 0u);
  EXPECT_EQ(a_->calls, Names{"List prod=setup/retention/"});
}

TEST_F(PruningRoomTest, FreesOneFolderInEachRun) {
  auto& old = Add(Kind::kFull, 1);
  Add(Kind::kFull, 2);
  b_->description.free_bytes = 0;
  EXPECT_EQ(Freed(), 1u);
  EXPECT_TRUE(b_->Has(old.name));
  old.stores = {"b"};
  EXPECT_EQ(Free().last_copies, Names{old.name});
  EXPECT_FALSE(b_->Has(old.name));
}

TEST_F(PruningRoomTest, SkipsWhatOnlyAnotherKeepersSnapshotReplaces) {
  Add(Kind::kSegment, 1);
  const auto& drill = Add(Kind::kDrill, 2);
  Add(Kind::kFull, 3, {"b"}).writer = "00000000000000bb";
  Add(Kind::kDrill, 4);
  EXPECT_EQ(Freed(), 1u);
  EXPECT_EQ(a_->deleted, WithManifests({drill.name}));
}

TEST_F(PruningRoomTest, ReportsWhyNothingCouldBeDeleted) {
  Add(Kind::kFull, 1);
  const auto& newest = Add(Kind::kFull, 2);
  const auto expect_failure = [&](absl::StatusCode code) {
    const FreedRoom freed = Free();
    EXPECT_EQ(freed.failure.code(), code);
    EXPECT_EQ(freed.objects, 0u);
    EXPECT_EQ(a_->deleted, Names());
  };
  a_->Deny("Delete");
  expect_failure(absl::StatusCode::kPermissionDenied);
  a_->faults.clear();
  Corrupt(*a_, newest);
  expect_failure(absl::StatusCode::kDataLoss);
  unmounted_ = "a";
  expect_failure(absl::StatusCode::kFailedPrecondition);
}

TEST_F(PruningRoomTest, StopsWhenASpooledCopyCannotBeRemoved) {
  Spool(Add(Kind::kFull, 1));
  Add(Kind::kFull, 2);
  Add(Kind::kFull, 3);
  files_->FailAt(1, absl::InternalError("I/O error"));
  const FreedRoom freed = Free();
  EXPECT_EQ(freed.failure.code(), absl::StatusCode::kInternal);
  EXPECT_EQ(freed.objects, 1u);
}

}  // namespace
}  // namespace maintenance

#include "repair/own_log.h"

#include <gtest/gtest.h>

#include "base/random.h"
#include "base/testing.h"
#include "repair/stopped_member_for_test.h"
#include "support/memory_files.h"
#include "wal/scan.h"
#include "wal/snap_file.h"

namespace repair {
namespace {

TEST(OwnLogTest, ALogThatHasTheDbsEntryIsUnchanged) {
  StoppedMember m;
  ASSERT_OK(m.Install(5, 3));
  EXPECT_EQ(m.Contents(m.paths.db), "right");
  EXPECT_EQ(m.Contents("/data/member/replaced.db"), "wrong");
  EXPECT_EQ(m.Scan().state, kOldState);
  EXPECT_EQ(OwnLog::Open(m.files, m.paths)->last_index(), kLastIndex);
}

TEST(OwnLogTest, ALogWithoutATermIsRefused) {
  test_support::MemoryFiles files;
  const member::DataPaths paths = member::PathsOf({.data_dir = "/data"});
  files.Put(paths.db, "wrong");
  const auto log = wal::Log::Create(files, paths.wal_dir, {.node_id = 1, .cluster_id = 9},
                                    {.segment_bytes = 64 << 10});
  ASSERT_OK(log.value()->Close());
  EXPECT_EQ(OwnLog::Open(files, paths).status(), absl::FailedPreconditionError("the WAL is empty"));
}

TEST(OwnLogTest, LaterRepairsKeepTheFirstTwoOldFilesAndTheLatest) {
  StoppedMember m;
  for (const char* old_db : {"first", "second", "third", "fourth"}) {
    m.files.Put(m.paths.db, old_db);
    m.files.Put(kDownload, "right");
    ASSERT_OK(m.Install(5, 3));
  }
  EXPECT_EQ(m.Contents("/data/member/replaced.db"), "first");
  EXPECT_EQ(m.Contents("/data/member/replaced-2.db"), "second");
  EXPECT_EQ(m.Contents("/data/member/replaced-3.db"), "fourth");
}

TEST(OwnLogTest, ADbPastTheLogBecomesASnapshotAndTheVoteStays) {
  StoppedMember m;
  ASSERT_OK(m.Install(10, 3));
  EXPECT_EQ(m.Scan().snapshots.back().index, 10U);
  EXPECT_EQ(m.Scan().state, (wal::HardState{.term = 3, .vote = 2, .commit = 10}));
}

TEST(OwnLogTest, AnUncommittedEntryOfAnotherTermIsReplaced) {
  StoppedMember m;
  ASSERT_OK(m.Install(5, 4));
  EXPECT_EQ(m.Scan().snapshots.back().term, 4U);
  EXPECT_EQ(m.Scan().state, (wal::HardState{.term = 4, .commit = 5}));
}

TEST(OwnLogTest, ACommittedEntryOfAnotherTermIsRefused) {
  StoppedMember m;
  for (const uint64_t index : {3U, 4U, 10U})
    EXPECT_TRUE(absl::IsFailedPrecondition(m.Install(index, 2)));
  EXPECT_EQ(m.Contents(m.paths.db), "wrong");
}

TEST(OwnLogTest, APowerCutAtAnyStepLosesNoEntryAndPairsNoSnapshotWithTheWrongDb) {
  for (uint64_t seed = 1; seed <= 8; ++seed) {
    base::SeededRandom random(seed);
    for (uint64_t step = 1;; ++step) {
      SCOPED_TRACE(testing::Message() << "seed " << seed << ", step " << step);
      StoppedMember m;
      const bool installed = m.Install(10, 4, step).ok();
      m.files.Crash(random);

      const std::string db = m.Contents(m.paths.db);
      const std::string received =
          m.Contents(base::JoinPath(m.paths.snap_dir, wal::SnapDbFileName(10)));
      EXPECT_TRUE(db == "wrong" || m.Contents("/data/member/replaced.db") == "wrong");
      if (m.Scan().snapshots.back().index == 10) {
        EXPECT_TRUE(db == "right" || (db.empty() && received == "right"));
      } else {
        EXPECT_NE(db, "right");
        EXPECT_EQ(m.Scan().state, kOldState);
        EXPECT_GE(OwnLog::Open(m.files, m.paths)->last_index(), kLastIndex);
      }
      if (installed) {
        EXPECT_EQ(db, "right");
        break;
      }
    }
  }
}

}  // namespace
}  // namespace repair

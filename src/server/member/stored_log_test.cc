#include "member/stored_log.h"

#include <string>
#include <utility>
#include <vector>

#include "member/data_dir_for_test.h"
#include "member/lost_log.h"
#include "wal/snap_file.h"

namespace member {
namespace {

class StoredLogTest : public DataDirTest {
 protected:
  void SnapshotAt(uint64_t index, uint64_t term) {
    LogSnapshot({.index = index, .term = term, .conf_state = {.voters = {1}}});
  }
  // Reads the log for a db that ends with this entry.
  absl::Status ReadFor(uint64_t index, uint64_t term) {
    DbFacts db{.path = paths_.db, .index = index, .term = term};
    db.membership.members[1].id = 1;
    stored_ = {};
    const uint64_t changes = disk_.ChangesSinceFailAt();
    absl::StatusOr<StoredLog> read = ReadStoredLog(options_, std::move(db));
    EXPECT_EQ(disk_.ChangesSinceFailAt(), changes);
    ASSIGN_OR_RETURN(stored_, std::move(read));
    return absl::OkStatus();
  }
  // "index/term" of the start and of each entry.
  std::string Positions() const {
    std::string text = fmt::format("{}/{}:", stored_.start.index, stored_.start.term);
    for (const raft::Entry& entry : stored_.entries)
      text += fmt::format(" {}/{}", entry.index, entry.term);
    return text;
  }
  testing::AssertionResult CannotComplete(uint64_t index, uint64_t term) {
    return FailsWith(ReadFor(index, term), Fault::kUnusableDb, "failed to find database snapshot");
  }
  std::string ReceivedPath(uint64_t index) const {
    return base::JoinPath(paths_.snap_dir, wal::SnapDbFileName(index));
  }

  StoredLog stored_;
};

TEST_F(StoredLogTest, TheLayoutIsEtcdsUnlessOptionsChangeIt) {
  EXPECT_EQ(paths_.member_dir, "/data/member");
  EXPECT_EQ(paths_.snap_dir, "/data/member/snap");
  EXPECT_EQ(paths_.wal_dir, "/data/member/wal");
  EXPECT_EQ(paths_.db, "/data/member/snap/db");
  EXPECT_EQ(PathsOf({.data_dir = "/data", .wal_dir = "/fast"}).wal_dir, "/fast");
  EXPECT_EQ(LogOptionsOf({}).segment_bytes, wal::kSegmentBytes);
  EXPECT_EQ(LogOptionsOf({.wal_segment_bytes = 4096}).segment_bytes, 4096U);
}

TEST_F(StoredLogTest, BeginsAtTheNewestSnapshot) {
  LogEntries(1, 6, 2);
  SnapshotAt(2, 2);
  SnapshotAt(4, 2);
  for (const uint64_t index : {4U, 6U}) {
    ASSERT_OK(ReadFor(index, 2));
    ASSERT_EQ(Positions(), "4/2: 5/2 6/2");
    EXPECT_EQ(stored_.entries[0].data.view(), "request");
    EXPECT_EQ(stored_.recovered.state.commit, 4U);
    EXPECT_TRUE(stored_.warnings.empty());
  }
  EXPECT_TRUE(FailsWith(ReadFor(7, 2), Fault::kDamagedLog, "ends at 6"));
}

TEST_F(StoredLogTest, ALogInUseIsNoFaultOfTheData) {
  LogEntries(1, 4, 2);
  SnapshotAt(4, 2);
  ASSERT_OK(ReadFor(4, 2));
  const auto held = std::exchange(stored_.log, nullptr);
  EXPECT_TRUE(FailsWith(ReadFor(4, 2), std::nullopt, "another process uses this log"));
  EXPECT_TRUE(FailsWith(ReadFor(3, 2), std::nullopt, "another process uses this log"));
}

TEST_F(StoredLogTest, AGapOrAnUnreadableSegmentIsADamagedLog) {
  LogEntries(1, 2, 2);
  LogEntries(4, 4, 2);
  EXPECT_TRUE(FailsWith(ReadFor(2, 2), Fault::kDamagedLog, "entry 4 follows entry 2"));
  disk_.Put(SegmentPath({}), garbage_);
  EXPECT_TRUE(FailsWith(ReadFor(2, 2), Fault::kDamagedLog, wal::FormatSegmentName({})));
}

TEST_F(StoredLogTest, DamageBeforeTheSnapshotIsOnlyAWarning) {
  const wal::SegmentName second{.sequence = 1, .index = 3};
  LogEntries(1, 2, 2);
  BeginSegment(second);
  LogEntries(3, 4, 2);
  SnapshotAt(4, 2);
  disk_.Put(SegmentPath({}), garbage_);
  ASSERT_OK(ReadFor(4, 2));
  ASSERT_EQ(stored_.warnings.size(), 1U);
  EXPECT_THAT(stored_.warnings[0], testing::HasSubstr("before " + wal::FormatSegmentName(second)));
}

TEST_F(StoredLogTest, EntriesThatAReceivedSnapshotReplacedAreNotUsed) {
  LogEntries(1, 6, 2);
  SnapshotAt(4, 3);
  ASSERT_OK(ReadFor(4, 3));
  EXPECT_EQ(Positions(), "4/3:");
  EXPECT_TRUE(CannotComplete(3, 2));
}

TEST_F(StoredLogTest, AReceivedDbReplacesOnlyAnOlderOne) {
  SnapshotAt(4, 2);
  Commit(DbAt(4, 2));
  ASSERT_OK(disk_.Rename(paths_.db, ReceivedPath(4)));
  ASSERT_OK(ReadFor(3, 2));
  EXPECT_EQ(stored_.db.path, ReceivedPath(4));
  ASSERT_OK(ReadFor(4, 2));
  EXPECT_EQ(stored_.db.path, paths_.db);

  disk_.Put(ReceivedPath(4), garbage_);
  EXPECT_TRUE(FailsWith(ReadFor(3, 2), Fault::kUnusableDb, ReceivedPath(4)));
}

TEST_F(StoredLogTest, AnOlderDbOfTheSameHistoryIsCompletedFromTheLog) {
  LogEntries(1, 1, 1);
  LogEntries(2, 3, 2);
  LogEntries(4, 4, 3);
  SnapshotAt(4, 3);
  ASSERT_OK(ReadFor(2, 2));
  EXPECT_EQ(Positions(), "2/2: 3/2 4/3");
  ASSERT_EQ(stored_.warnings.size(), 1U);
  EXPECT_THAT(stored_.warnings[0], testing::HasSubstr("(2 < 4); completing it"));

  EXPECT_TRUE(FailsWith(ReadFor(2, 3), Fault::kUnusableDb, "different histories"));
  EXPECT_TRUE(CannotComplete(1, 1));  // it does not show whether the cluster began with a restore
}

TEST_F(StoredLogTest, AnOlderDbIsNotCompletedAcrossAReceivedSnapshot) {
  LogEntries(1, 4, 2);
  SnapshotAt(5, 2);
  EXPECT_TRUE(CannotComplete(4, 2));
  LogEntries(6, 8, 2);
  SnapshotAt(7, 2);
  EXPECT_TRUE(CannotComplete(4, 2));
  ASSERT_OK(ReadFor(5, 2));
  EXPECT_EQ(Positions(), "5/2: 6/2 7/2 8/2");
}

TEST_F(StoredLogTest, AnOlderDbMustEndAfterTheFirstEntryThatWasNotPurged) {
  LogEntries(1, 4, 2);
  BeginSegment({.sequence = 1, .index = 5});
  LogEntries(5, 8, 2);
  SnapshotAt(8, 2);
  ASSERT_OK(disk_.Remove(SegmentPath({})));
  EXPECT_TRUE(CannotComplete(3, 2));
  EXPECT_TRUE(CannotComplete(5, 2));
  ASSERT_OK(ReadFor(6, 2));
  EXPECT_EQ(Positions(), "6/2: 7/2 8/2");
}

TEST_F(StoredLogTest, TheMembersOfAnEtcd34SnapshotComeFromItsSnapFile) {
  LogSnapshot({.index = 4, .term = 2});
  disk_.Put(base::JoinPath(paths_.snap_dir, wal::SnapFileName(2, 4)), "broken");
  ASSERT_OK(ReadFor(4, 2));
  EXPECT_TRUE(stored_.start.conf_state.empty());

  const wal::SnapshotRecord record{.index = 4, .term = 2, .conf_state = {.voters = {1}}};
  ASSERT_OK(wal::WriteSnapFile(disk_, paths_.snap_dir, {.record = record, .data = "{}"}));
  ASSERT_OK(ReadFor(4, 2));
  EXPECT_TRUE(stored_.start == record);
}

TEST_F(StoredLogTest, SnapFilesAreReadOnlyForASnapshotWithoutMembers) {
  disk_.Put(paths_.snap_dir, "no directory");
  EXPECT_OK(ReadFor(0, 0));
  SnapshotAt(2, 2);
  EXPECT_OK(ReadFor(2, 2));
  LogSnapshot({.index = 4, .term = 2});
  EXPECT_TRUE(FailsWith(ReadFor(4, 2), std::nullopt, "not a directory"));
}

TEST_F(StoredLogTest, InspectTellsWhichFileIsAtFault) {
  LogEntries(1, 2, 2);
  Commit(DbAt(2, 2));
  EXPECT_OK(Inspect(options_));
  Commit(DbAt(3, 2));
  EXPECT_TRUE(FailsWith(Inspect(options_), Fault::kDamagedLog, "ends at 2"));
  disk_.Put(paths_.db, garbage_);
  EXPECT_TRUE(FailsWith(Inspect(options_), Fault::kUnusableDb, paths_.db));
  ASSERT_OK(RememberLostLog(options_, LostLogError("behind")));
  EXPECT_TRUE(FailsWith(Inspect(options_), Fault::kLostLog, "has lost part of its log"));
}

}  // namespace
}  // namespace member

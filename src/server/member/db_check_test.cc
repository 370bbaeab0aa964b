#include "member/db_check.h"

#include <string>
#include <utility>
#include <vector>

#include "base/testing.h"
#include "member/data_dir_for_test.h"
#include "member/request.h"
#include "mvcc/entry_mark.h"
#include "raft/codec.h"

namespace member {
namespace {

// The files of member 1.
class DbCheckTest : public testing::Test {
 protected:
  using Change = raft::ConfChangeType;

  DbCheckTest() { StartAt({}); }

  void StartAt(const wal::SnapshotRecord& start) {
    stored_ = StoredLog{.dir = "/wal", .start = start};
    stored_.recovered.metadata.node_id = 1;
    stored_.db = {.path = "/db", .index = start.index, .term = start.term};
  }
  void Append(uint64_t term, std::string data, raft::EntryType type = raft::EntryType::kNormal) {
    stored_.entries.push_back({.term = term,
                               .index = stored_.last_index() + 1,
                               .type = type,
                               .data = raft::Buffer::Own(std::move(data))});
  }
  void AppendChange(uint64_t term, Change type, uint64_t id) {
    std::string data;
    raft::EncodeConfChange({.type = type, .node_id = id}, &data);
    Append(term, data, raft::EntryType::kConfChange);
  }
  void ListInDb(const std::vector<uint64_t>& ids) {
    for (const uint64_t id : ids) stored_.db.membership.members[id].id = id;
  }
  absl::Status CheckAt(uint64_t index, uint64_t term) {
    stored_.db.index = index;
    stored_.db.term = term;
    return CheckDbMatchesLog(stored_);
  }

  StoredLog stored_;
};

TEST_F(DbCheckTest, OnlyDataLossGetsAdvice) {
  EXPECT_EQ(WithAdvice(absl::DataLossError("torn"), "Restore"),
            absl::DataLossError("torn. Restore"));
  EXPECT_EQ(WithAdvice(absl::InternalError("busy"), "Restore"), absl::InternalError("busy"));
}

TEST_F(DbCheckTest, TheDbHasTheTermOfItsLastEntry) {
  StartAt({.index = 5, .term = 2});
  Append(3, "put");
  Append(4, "put");
  EXPECT_OK(CheckAt(5, 2));
  EXPECT_OK(CheckAt(6, 3));
  EXPECT_OK(CheckAt(7, 4));
  EXPECT_TRUE(FailsWith(CheckAt(5, 3), Fault::kUnusableDb, "has term 2: they have different"));
  EXPECT_TRUE(FailsWith(CheckAt(6, 2), Fault::kUnusableDb, "has term 3: they have different"));
}

TEST_F(DbCheckTest, TheDbHasTheRequestOfItsLastEntry) {
  StartAt({.index = 5, .term = 2});
  Append(2, EncodeRequest(RequestKind::kPut, "", /*id=*/77));
  stored_.db.txid = 9;
  const auto check = [&](uint64_t mark) {
    stored_.db.entry_mark = mark;
    return CheckAt(6, 2);
  };
  EXPECT_OK(check(0));
  EXPECT_OK(check(mvcc::EntryMark({9, 6, 2}, 77)));
  EXPECT_OK(check(mvcc::CarriedEntryMark(mvcc::EntryMark({8, 6, 2}, 77))));
  for (const uint64_t mark :
       {mvcc::EntryMark({9, 6, 2}, 78), mvcc::CarriedEntryMark(mvcc::EntryMark({8, 6, 2}, 78))})
    EXPECT_TRUE(FailsWith(check(mark), Fault::kUnusableDb, "is another request"));

  // Another program has committed since, perhaps after a restore.
  EXPECT_OK(check(mvcc::EntryMark({8, 6, 2}, 78)));
  EXPECT_OK(check(mvcc::EntryMark({9, 7, 2}, 78)));
  EXPECT_OK(check(mvcc::EntryMark({9, 6, 3}, 78)));
}

TEST_F(DbCheckTest, AnUnrecordedTermMatchesAny) {
  StartAt({.index = 5, .term = 2});
  EXPECT_OK(CheckAt(5, 0));
  StartAt({.index = 5});
  EXPECT_OK(CheckAt(5, 2));
}

TEST_F(DbCheckTest, ADbAheadOfTheLogNamesTheLastSegment) {
  Append(2, "put");
  stored_.recovered.last_segment = "7.wal";
  EXPECT_TRUE(FailsWith(CheckAt(2, 2), Fault::kDamagedLog, "has lost the end of 7.wal"));
  stored_.recovered.torn_tail = wal::TornTail{.path = "7.wal", .offset = 64};
  EXPECT_TRUE(FailsWith(CheckAt(2, 2), Fault::kDamagedLog, "7.wal is damaged at position 64"));
  EXPECT_OK(CheckAt(1, 2));
}

TEST_F(DbCheckTest, TheDbListsEachMemberOfTheSnapshotAsPresentOrRemoved) {
  StartAt({.index = 5, .term = 2, .conf_state = {.voters = {1, 2}, .learners = {3}}});
  EXPECT_TRUE(FailsWith(CheckAt(5, 2), Fault::kUnusableDb, "they are of two members"));
  ListInDb({1});
  EXPECT_TRUE(FailsWith(CheckAt(5, 2), Fault::kUnusableDb, "they are of two clusters"));
  stored_.db.membership.removed = {2};
  EXPECT_TRUE(FailsWith(CheckAt(5, 2), Fault::kUnusableDb, "does not know member 3"));
  ListInDb({3});
  EXPECT_OK(CheckAt(5, 2));
}

TEST_F(DbCheckTest, OnlyTheAdditionsOfFoundersAndOfTheMemberItselfAreCertain) {
  const struct {
    uint64_t term;
    Change type;
    uint64_t id;
    bool certain;
  } cases[] = {{1, Change::kAddNode, 2, true},        {2, Change::kAddNode, 1, true},
               {2, Change::kAddLearnerNode, 1, true}, {2, Change::kAddNode, 2, false},
               {1, Change::kRemoveNode, 2, false},    {2, Change::kRemoveNode, 1, false}};
  for (const auto& c : cases) {
    SCOPED_TRACE(&c - cases);
    StartAt({});
    AppendChange(c.term, c.type, c.id);
    EXPECT_OK(CheckAt(0, 0));
    EXPECT_EQ(CheckAt(1, c.term).ok(), !c.certain);
    ListInDb({c.id});
    EXPECT_OK(CheckAt(1, c.term));
  }
}

TEST_F(DbCheckTest, ARestoredDbWithoutItsMembersIsNotRepairedBeforeItHasRun) {
  StartAt({.index = 1, .term = 1, .conf_state = {.voters = {1}}});
  EXPECT_TRUE(FailsWith(CheckAt(1, 1), std::nullopt, "Restore the snapshot again"));
  Append(2, "");
  EXPECT_TRUE(FailsWith(CheckAt(1, 1), Fault::kUnusableDb, "they are of two members"));
}

TEST_F(DbCheckTest, DataBeforeTheFirstRequestShowsARestoredDb) {
  AppendChange(1, Change::kAddNode, 1);
  Append(2, "");
  Append(2, "put");
  ListInDb({1});
  EXPECT_OK(CheckAt(2, 2));
  stored_.db.has_data = true;
  EXPECT_TRUE(FailsWith(CheckAt(2, 2), Fault::kUnusableDb, "it is a restored snapshot"));
  EXPECT_OK(CheckAt(3, 2));

  StartAt({.index = 1, .term = 1});
  stored_.db.has_data = true;
  EXPECT_OK(CheckAt(1, 1));
}

TEST_F(DbCheckTest, OnlyMembershipChangesAreDecoded) {
  Append(2, "\xff");
  EXPECT_OK(CheckAt(1, 2));
  EXPECT_OK(StaleMembers(stored_));
  Append(2, "\xff", raft::EntryType::kConfChange);
  EXPECT_TRUE(absl::IsInvalidArgument(CheckAt(2, 2)));
  EXPECT_TRUE(absl::IsInvalidArgument(StaleMembers(stored_).status()));
}

TEST_F(DbCheckTest, AMemberIsStaleOnlyIfTheLogCertainlyNeverHadIt) {
  const std::pair<wal::SnapshotRecord, std::vector<uint64_t>> cases[] = {
      {{}, {1, 2, 4}},
      {{.index = 5, .term = 2, .conf_state = {.voters = {1}, .learners = {2}}}, {4}},
      {{.index = 5, .term = 2}, {}}};
  for (const auto& [start, stale] : cases) {
    StartAt(start);
    AppendChange(2, Change::kAddNode, 3);
    ListInDb({1, 2, 3, 4});
    EXPECT_EQ(StaleMembers(stored_).value(), stale);
  }
}

}  // namespace
}  // namespace member

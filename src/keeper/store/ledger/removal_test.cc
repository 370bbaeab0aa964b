#include "ledger/removal.h"

#include <string>
#include <vector>

#include "base/testing.h"
#include "ledger/names.h"
#include "ledger/spy_store_for_test.h"
#include "stores/testing/manual_time.h"

namespace ledger {
namespace {

class RemovalTest : public testing::Test {
 protected:
  stores::Deadline Soon() const { return stores::Deadline::In(clock_, std::chrono::hours(1)); }
  bool Removes(const std::string& name, const Evidence& why) {
    store_.Set(name);
    const absl::Status status = Remove(store_, name, why, Soon());
    EXPECT_TRUE(status.ok() || absl::IsInternal(status)) << status;
    EXPECT_NE(store_.Has(name), status.ok()) << name;
    return status.ok();
  }

  stores::ManualClock clock_;
  SpyStore store_{clock_};
  const Place place_{"prod", {.cluster_id = 1, .number = 1}, "00000000000000aa"};
  const std::string former_ = place_.Folder() + "/fulls/former";
  catalog::Object old_{
      .name = place_.Folder() + "/fulls/old", .former_names = {former_}, .stores = {"a"}};
  catalog::Object new_{.name = place_.Folder() + "/fulls/new", .stores = {"a"}};
  std::vector<const catalog::Object*> read_back_{&new_};
  const evidence::Expired expired_{old_, read_back_};
  Catalog known_;
};

TEST_F(RemovalTest, AnObjectGoesUnderAllItsNamesWithItsSidecars) {
  for (const Evidence& why : {Evidence(expired_), Evidence(evidence::Moved{old_, "roll-up"})}) {
    for (const std::string& name : {old_.name, former_, new_.name}) {
      for (const std::string& one : {name, ManifestName(name), IndexName(name)}) {
        EXPECT_EQ(Removes(one, why), name != new_.name) << one;
      }
    }
  }
}

TEST_F(RemovalTest, APinHoldsUnlessTheCatalogCallsTheObjectPruned) {
  old_.pinned = true;
  EXPECT_FALSE(Removes(old_.name, expired_));
  old_.pruned = true;
  EXPECT_TRUE(Removes(old_.name, expired_));
}

TEST_F(RemovalTest, EveryReplacementMustStay) {
  read_back_ = {&new_, &old_};
  EXPECT_FALSE(Removes(old_.name, expired_));
  read_back_ = {&new_};
  new_.pruned = true;
  EXPECT_FALSE(Removes(old_.name, expired_));
}

TEST_F(RemovalTest, OnlyDrillsAndLostObjectsNeedNoReplacement) {
  read_back_.clear();
  EXPECT_FALSE(Removes(old_.name, expired_));
  old_.kind = catalog::Kind::kDrill;
  EXPECT_TRUE(Removes(old_.name, expired_));
  old_.kind = catalog::Kind::kFull;
  old_.stores.clear();
  EXPECT_TRUE(Removes(old_.name, expired_));
}

TEST_F(RemovalTest, AMovedObjectMustLieUnderAnotherName) {
  EXPECT_FALSE(Removes(old_.name, evidence::Moved{old_, ""}));
  EXPECT_FALSE(Removes(old_.name, evidence::Moved{old_, old_.name}));
  EXPECT_FALSE(Removes(ManifestName(old_.name), evidence::Moved{old_, old_.name}));
  EXPECT_TRUE(Removes(former_, evidence::Moved{old_, old_.name}));
}

TEST_F(RemovalTest, OtherChunksMustHoldEveryRecordAboveTheFloor) {
  const std::vector<SeqRange> others = {{3, 4}, {5, 6}};
  EXPECT_TRUE(Removes(ChunkName(place_, {3, 6}), evidence::InOtherChunks{others}));
  EXPECT_FALSE(Removes(ChunkName(place_, {3, 7}), evidence::InOtherChunks{others}));
  EXPECT_FALSE(Removes(ChunkName(place_, {1, 6}), evidence::InOtherChunks{others, 1}));
  EXPECT_TRUE(Removes(ChunkName(place_, {1, 6}), evidence::InOtherChunks{others, 2}));
  EXPECT_FALSE(Removes(HeadName(place_), evidence::InOtherChunks{others}));
}

TEST_F(RemovalTest, OnlyCheckpointsBeforeTheParentGo) {
  const auto name = [&](uint64_t generation) {
    return CheckpointName("prod", generation, place_.writer, clock_.Wall());
  };
  known_.checkpoint.name = name(3);
  EXPECT_FALSE(Removes(name(1), evidence::Checkpointed{known_}));
  known_.checkpoint.parent = name(2);
  for (uint64_t generation = 1; generation <= 4; ++generation) {
    EXPECT_EQ(Removes(name(generation), evidence::Checkpointed{known_}), generation == 1);
  }
}

TEST_F(RemovalTest, CheckpointsReplaceOnlyCoveredChunksAndRetiredLogs) {
  const evidence::Checkpointed why{known_};
  known_.checkpoint.logs[place_.Folder()] = {.end = {.seq = 9}, .parent_seq = 5};
  EXPECT_TRUE(Removes(ChunkName(place_, {1, 4}), why));
  EXPECT_FALSE(Removes(ChunkName(place_, {1, 5}), why));
  EXPECT_FALSE(Removes(DecisionsName(place_, {1, 4}), why));
  EXPECT_FALSE(Removes(HeadName(place_), why));
  EXPECT_FALSE(Removes(StoreIdName("prod"), why));

  known_.retired_objects["a"] = {HeadName(place_), old_.name};
  EXPECT_TRUE(Removes(HeadName(place_), why));
  EXPECT_FALSE(Removes(old_.name, why));
}

TEST_F(RemovalTest, WhatTheCatalogListsWasRecorded) {
  known_.inventory.objects.push_back(old_);
  EXPECT_FALSE(Removes(old_.name, evidence::NeverRecorded{known_}));
  EXPECT_FALSE(Removes(IndexName(old_.name), evidence::NeverRecorded{known_}));
  EXPECT_TRUE(Removes(new_.name, evidence::NeverRecorded{known_}));
}

TEST_F(RemovalTest, AnAuditCopyGoesForAnotherOfItsWriterOrByAge) {
  const std::string name = "prod=audit/a/2026";
  EXPECT_TRUE(Removes(name, evidence::DatedRecord{.read_back = "prod=audit/a/2027"}));
  EXPECT_FALSE(Removes(name, evidence::DatedRecord{.read_back = "prod=audit/ab/2027"}));
  EXPECT_FALSE(Removes(name, evidence::DatedRecord{.read_back = name}));
  EXPECT_TRUE(Removes(name, evidence::DatedRecord{.kept_from = "2027"}));
  EXPECT_FALSE(Removes(name, evidence::DatedRecord{.kept_from = "2026"}));
  EXPECT_FALSE(Removes("prod/a/2026", evidence::DatedRecord{"prod/a/2027", "2027"}));
}

TEST_F(RemovalTest, RewritingPutsTheRightBytesWithTheCredentialsThatWrite) {
  const stores::BytesContent content("right");
  store_.Set(old_.name, "wrong");
  ASSERT_OK(Remove(store_, old_.name, evidence::Rewritten{content}, Soon()));
  EXPECT_EQ(stores::GetBytes(store_, old_.name, 5, Soon()).value_or(""), "right");

  SpyStore writing(clock_);
  EXPECT_TRUE(Removes(old_.name, evidence::Rewritten{content, &writing}));
  EXPECT_TRUE(writing.Has(old_.name));
}

TEST_F(RemovalTest, ReturnsTheErrorsOfTheStore) {
  const stores::BytesContent content("right");
  for (const char* call : {"Delete", "Put"}) {
    store_.faults.clear();
    store_.Deny(call);
    EXPECT_TRUE(
        absl::IsPermissionDenied(Remove(store_, old_.name, evidence::Rewritten{content}, Soon())))
        << call;
  }
}

TEST_F(RemovalTest, OnlyRollUpsHaveAnIndexAndBlocksHaveNoSidecars) {
  EXPECT_EQ(SidecarsOf(old_), std::vector{ManifestName(old_.name)});
  old_.kind = catalog::Kind::kRollUp;
  EXPECT_EQ(SidecarsOf(old_), (std::vector{ManifestName(old_.name), IndexName(old_.name)}));
  EXPECT_TRUE(SidecarsOf({.kind = catalog::Kind::kSegment, .segments = 1}).empty());
}

}  // namespace
}  // namespace ledger

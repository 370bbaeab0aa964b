// Checkpoints make the catalog and the logs follow what is kept, and change nothing else.
#include <algorithm>
#include <functional>

#include "ledger/names.h"
#include "maintenance/test_world.h"

namespace maintenance {
namespace {

class CheckpointTest : public World {
 protected:
  // All that is known of each segment and snapshot.
  std::set<std::string> Listed() {
    std::set<std::string> lines;
    auto repository = Open();
    EXPECT_OK(repository->OpenBlocks([](const catalog::Object&) { return true; }));
    for (const catalog::Object& o : repository->inventory().objects) {
      lines.insert(fmt::format("{} {} {} {}+{} {}+{} {} {} {}", ledger::EncodeObject(o), o.pinned,
                               o.pruned, *o.container, o.container_offset, *o.In("a").name,
                               o.In("a").offset, o.damaged.size(), o.rolls.size(), *o.writer));
    }
    return lines;
  }
  size_t Blocks() {
    const auto repository = Open();
    return static_cast<size_t>(std::ranges::count_if(repository->inventory().objects,
                                                     [](const auto& o) { return o.IsBlock(); }));
  }
  std::string SegmentName(int64_t revision) {
    auto repository = Open();
    EXPECT_OK(repository->OpenBlocks([](const catalog::Object&) { return true; }));
    for (const catalog::Object& o : repository->inventory().objects) {
      if (o.kind == catalog::Kind::kSegment && o.first_revision == revision) return o.name;
    }
    return "";
  }
  void FillAndFold(int changes = 12) {
    ASSERT_OK(Snapshot());
    ASSERT_OK(Change(changes));
    ASSERT_OK(Settle());
    ASSERT_OK(Checkpoint());
    ASSERT_GT(Blocks(), 0u);
  }

  // `work` is killed at each change of a store, and then at each change of the disk. Every store
  // alone still restores `revisions`, and the work can be finished.
  void KillAnywhere(const std::function<absl::Status()>& work, const std::set<int64_t>& revisions) {
    const Saved saved = Save();
    const std::vector<std::string> all = cluster().stores;
    for (const bool disk : {false, true}) {
      uint64_t at = 0;
      for (;; ++at) {
        SCOPED_TRACE(fmt::format("killed at change {} of {}", at, disk ? "the disk" : "a store"));
        Load(saved);
        if (disk) files_->FailAt(at + 1, absl::InternalError("killed"));
        if (!disk) changes_left_ = static_cast<int64_t>(at);
        const absl::Status status = work();
        if (!files_->failure_reached() && changes_left_ >= 0) {
          ASSERT_OK(status);
          break;
        }
        Kill();
        files_->FailAt(0, absl::OkStatus());
        files_->Crash(random_);
        changes_left_ = INT64_MAX;

        for (const std::string& store : all) {
          cluster().stores = {store};
          EXPECT_THAT(Restorable(), testing::IsSupersetOf(revisions)) << store;
        }
        cluster().stores = all;
        EXPECT_THAT(Open()->catalog().findings, testing::IsEmpty());
        ASSERT_OK(work());
        ASSERT_OK(Housekeep());
        EXPECT_THAT(Complaints(), testing::IsEmpty());
        if (HasFailure()) return;
      }
      EXPECT_GT(at, 3u);
    }
  }
};

TEST_F(CheckpointTest, ChangesNothingThatIsKnown) {
  AddStore("b");
  ASSERT_OK(Snapshot());
  ASSERT_OK(Change(12));
  ASSERT_OK(Settle());
  ASSERT_OK(Change(2));
  ASSERT_OK(Note(ledger::Pinned{SegmentName(3)}));
  ASSERT_OK(Note(ledger::Damaged{SegmentName(7), "b", "seen"}));
  const std::set<std::string> before = Listed();
  for (int i = 0; i < 3; ++i) {
    ASSERT_OK(Checkpoint());
    EXPECT_GT(Blocks(), 0u);
    EXPECT_EQ(Listed(), before);
    EXPECT_EQ(Restorable(), Revisions(1, 15));
  }
  EXPECT_EQ(Objects("a", "/checkpoints/").size(), 2u);
}

TEST_F(CheckpointTest, BlocksOpenWithoutEncryptionToo) {
  config_.encryption.recipients.clear();
  ASSERT_NO_FATAL_FAILURE(FillAndFold());
  EXPECT_EQ(Restorable(), Revisions(1, 13));
}

TEST_F(CheckpointTest, ASegmentInABlockCanBePinned) {
  ASSERT_NO_FATAL_FAILURE(FillAndFold());
  ASSERT_OK(Note(ledger::Pinned{SegmentName(3)}));
  ASSERT_OK(Change(1));
  ASSERT_OK(Snapshot());

  // Without the index the pin cannot be placed, so nothing may go.
  const Saved saved = Save();
  for (const auto& [name, bytes] : Objects("a", ".index")) Remove(name);
  EXPECT_THAT(PruneTo({}),
              base::StatusIs(absl::StatusCode::kFailedPrecondition, testing::HasSubstr("repair")));
  Load(saved);

  ASSERT_OK(Checkpoint());
  ASSERT_OK(PruneTo({}));
  EXPECT_THAT(Restorable(), testing::IsSupersetOf({1, 2, 3, 14}));
  EXPECT_THAT(Restorable(), testing::Not(testing::Contains(13)));
}

TEST_F(CheckpointTest, APinThatCameAfterThePlanHoldsAnySegment) {
  ASSERT_OK(Snapshot());
  for (int roll_ups = 0; roll_ups < 2; ++roll_ups) {
    ASSERT_OK(Change(6));
    ASSERT_OK(Settle());
  }
  ASSERT_OK(Change(1));
  ASSERT_OK(Snapshot());
  const Saved saved = Save();

  for (const bool folded : {false, true}) {
    for (int64_t revision = 2; revision <= 13; ++revision) {
      SCOPED_TRACE(fmt::format("revision {}, folded: {}", revision, folded));
      Load(saved);
      if (folded) {
        ASSERT_OK(Checkpoint());
      }
      ASSERT_OK_AND_ASSIGN(const auto old, Open());
      const auto plan = PlanPruning(clock_.Wall(), {}, {}, {}, old.stores(), old.catalog());
      ASSERT_FALSE(plan.deletions.empty());
      ASSERT_OK(Note(ledger::Pinned{SegmentName(revision)}));
      ASSERT_OK(Prune(old, plan, [&](const auto& timeline, const auto& facts) {
        return old.Note(timeline, facts);
      }));

      for (int round = 0; round < 2; ++round) {
        ASSERT_OK(PruneTo({}));
        ASSERT_THAT(Restorable({.mark_missing = true}), testing::Contains(revision));
        ASSERT_OK(Checkpoint());
      }
      EXPECT_THAT(Complaints(), testing::IsEmpty());
    }
  }
}

TEST_F(CheckpointTest, APinThatCameAfterThePlanHoldsWithoutTheIndex) {
  ASSERT_NO_FATAL_FAILURE(FillAndFold());
  ASSERT_OK(Change(1));
  ASSERT_OK(Snapshot());
  ASSERT_OK_AND_ASSIGN(const auto old, Open());
  const auto plan = PlanPruning(clock_.Wall(), {}, {}, {}, old.stores(), old.catalog());
  ASSERT_FALSE(plan.deletions.empty());
  ASSERT_OK(Note(ledger::Pinned{SegmentName(3)}));
  for (const auto& [name, bytes] : Objects("a", ".index")) Remove(name);
  ASSERT_OK(Prune(old, plan, [&](const auto& timeline, const auto& facts) {
    return old.Note(timeline, facts);
  }));
  EXPECT_THAT(PruneTo({}),
              base::StatusIs(absl::StatusCode::kFailedPrecondition, testing::HasSubstr("repair")));

  ASSERT_OK_AND_ASSIGN(const auto damaged, Open());
  std::vector<repository::BadCopy> failed;
  ASSERT_OK(RestoreSidecars(damaged, /*check=*/false, &failed));
  EXPECT_THAT(failed, testing::IsEmpty());
  ASSERT_OK(Checkpoint());
  ASSERT_OK(PruneTo({}));
  EXPECT_THAT(Restorable({.mark_missing = true}), testing::Contains(3));
}

TEST_F(CheckpointTest, CostFollowsWhatIsKeptNotTheAge) {
  const auto bytes_of = [](const Bytes& objects) {
    size_t sum = 0;
    for (const auto& [name, bytes] : objects) sum += bytes.size();
    return sum;
  };
  std::vector<std::vector<size_t>> costs;
  for (int round = 0; round < 10; ++round) {
    clock_.Advance(4 * kSpan - clock_.Wall() % (4 * kSpan));
    ASSERT_OK(Change(18, std::chrono::seconds(1)));
    ASSERT_OK(Snapshot());
    ASSERT_OK(Settle());
    ASSERT_OK(PruneTo(std::chrono::minutes(2)));
    ASSERT_OK(Checkpoint());
    costs.push_back({Open()->inventory().objects.size(), Objects().size(), bytes_of(Objects()),
                     bytes_of(Save().state)});
  }
  for (size_t i = 0; i < costs[0].size(); ++i) EXPECT_LE(costs[9][i], costs[4][i] * 11 / 10) << i;
  EXPECT_LT(costs[9][0], 18u) << "fewer entries than one round has segments";
  EXPECT_THAT(Restorable(), testing::IsSupersetOf(Revisions(revision_ - 18, revision_)));
  EXPECT_THAT(Complaints(), testing::IsEmpty());
}

TEST_F(CheckpointTest, TheHousekeeperWritesOneWhenTheLogHasGrown) {
  ASSERT_OK(Snapshot());
  ASSERT_OK(Housekeep());
  EXPECT_THAT(Objects("a", "/checkpoints/"), testing::IsEmpty());
  ASSERT_OK_AND_ASSIGN(const repository::Repository repository, Open());
  const ledger::Fact reread = ledger::Reread{repository.inventory().objects[0].name, "a"};
  ASSERT_OK(repository.Note(place_.timeline, std::vector(1024, reread)));
  ASSERT_OK(Housekeep(2));
  EXPECT_EQ(Objects("a", "/checkpoints/").size(), 1u);
}

TEST_F(CheckpointTest, ALogGoesOnAfterItWasShortened) {
  ASSERT_NO_FATAL_FAILURE(FillAndFold());
  const Saved old = Save();
  ASSERT_OK(Change(40, std::chrono::milliseconds(10)));
  ASSERT_OK(Checkpoint());
  ASSERT_OK(Checkpoint());
  EXPECT_FALSE(Objects().contains(ledger::ChunkName(place_, {1, 1})));
  for (const bool restart : {false, true}) {
    if (restart) Kill();
    ASSERT_OK(Change(2));
    ASSERT_OK(Housekeep());
    EXPECT_THAT(Complaints(), testing::IsEmpty());
  }

  // A store that is new gets a checkpoint in the place of the old records.
  Kill();
  AddStore("b");
  ASSERT_OK(Snapshot());
  ASSERT_OK(Housekeep());
  cluster().stores = {"b"};
  EXPECT_THAT(Open()->catalog().findings, testing::IsEmpty());
  cluster().stores = {"a"};

  NewDisk(old.state);
  EXPECT_TRUE(ledger::IsDiverged(Housekeep())) << "an old copy of the state directory is noticed";
}

TEST_F(CheckpointTest, TheLogOfAWriterThatIsGoneIsShortenedToo) {
  ASSERT_NO_FATAL_FAILURE(FillAndFold());
  const std::string folder = ledger::LogFolder(place_);
  NewDisk({});
  place_.writer = "00000000000000bb";
  ASSERT_OK(Change(1));
  ASSERT_OK(Checkpoint());
  ASSERT_OK(Checkpoint());
  EXPECT_GT(Objects("a", folder).size(), 2u) << "it may still be running";
  clock_.Advance(std::chrono::hours(25));
  ASSERT_OK(Housekeep());
  EXPECT_EQ(Objects("a", folder).size(), 2u) << "its head and its last chunk";
  EXPECT_EQ(Restorable(), Revisions(1, 14));
  EXPECT_THAT(Complaints(), testing::IsEmpty());
}

TEST_F(CheckpointTest, KilledWhileItStoresASnapshot) {
  ASSERT_OK(Snapshot());
  const auto work = [&] {
    ++revision_;
    return Snapshot();
  };
  KillAnywhere(work, {1});
}

TEST_F(CheckpointTest, KilledWhileItRollsUp) {
  ASSERT_OK(Snapshot());
  clock_.Advance(kSpan - clock_.Wall() % kSpan);
  ASSERT_OK(Change(2));
  clock_.Advance(3 * kSpan);
  KillAnywhere([&] { return Housekeep(2); }, Revisions(1, 3));
}

TEST_F(CheckpointTest, KilledWhileItWritesACheckpointAndShortensTheLog) {
  AddStore("b");
  ASSERT_NO_FATAL_FAILURE(FillAndFold(4));
  KillAnywhere([&] { return Checkpoint(); }, Revisions(1, 5));
}

TEST_F(CheckpointTest, KilledWhileItPrunes) {
  ASSERT_NO_FATAL_FAILURE(FillAndFold(4));
  ASSERT_OK(Change(1));
  ASSERT_OK(Snapshot());
  KillAnywhere([&] { return PruneTo({}); }, {6});
}

}  // namespace
}  // namespace maintenance

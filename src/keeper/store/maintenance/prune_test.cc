// Pruning beside pins and on full stores.
#include "ledger/removal.h"
#include "maintenance/test_world.h"

namespace maintenance {
namespace {

// Takes nothing new while it holds `limit` snapshots or more.
class LimitedStore final : public stores::Decorator {
 public:
  explicit LimitedStore(const base::Clock& clock)
      : Decorator(std::make_unique<stores::MemoryStore>(clock)) {}
  absl::Status Put(std::string_view name, const stores::Content& content,
                   const stores::Deadline& deadline) override {
    RETURN_IF_ERROR(Room(deadline));
    return Decorator::Put(name, content, deadline);
  }
  absl::Status Replace(std::string_view name, std::string_view bytes,
                       const stores::Deadline& deadline) override {
    RETURN_IF_ERROR(Room(deadline));
    return Decorator::Replace(name, bytes, deadline);
  }
  absl::StatusOr<stores::Description> Describe(const stores::Deadline& deadline) override {
    RETURN_IF_ERROR(Room(deadline));
    return Decorator::Describe(deadline);
  }

  size_t limit = SIZE_MAX;

 private:
  absl::Status Room(const stores::Deadline& deadline) {
    size_t snapshots = 0;
    RETURN_IF_ERROR(stores::ForEachObject(*this, "", deadline, [&](const stores::ObjectInfo& one) {
      snapshots += one.name.find("/fulls/") != std::string::npos;
      return absl::OkStatus();
    }));
    return snapshots < limit ? absl::OkStatus() : absl::ResourceExhaustedError("full");
  }
};

class PruneTest : public World {
 protected:
  void TakeSnapshots(int count) {
    for (int i = 0; i < count; ++i) {
      clock_.Advance(std::chrono::seconds(1));
      ++revision_;
      ASSERT_OK(Snapshot());
    }
  }
  std::string NameOfSnapshot(int64_t revision) const {
    return fmt::format("{}/fulls/{:016x}.db.zst.age", place_.Folder(), revision);
  }
  std::shared_ptr<LimitedStore> Limit(const std::string& name) {
    auto store = std::make_shared<LimitedStore>(clock_);
    stores_[name] = store;
    return store;
  }
  // From another state directory.
  void PinAsAnotherKeeper(int64_t revision) {
    config::Config other = config_;
    other.state_dir = "/other";
    ASSERT_OK_AND_ASSIGN(const auto repository,
                         repository::Repository::Open(env(), other, other.clusters[0]));
    ASSERT_OK(repository.Note(place_.timeline, {ledger::Pinned{NameOfSnapshot(revision)}}));
  }
};

TEST_F(PruneTest, APinWinsOverAPruneWhoseRecordsWereNotShipped) {
  ASSERT_NO_FATAL_FAILURE(TakeSnapshots(3));
  ASSERT_OK_AND_ASSIGN(const auto repository, Open());
  const auto plan =
      PlanPruning(clock_.Wall(), {}, {}, {}, repository.stores(), repository.catalog());
  const auto fail = [&](const auto& timeline, const auto& facts) {
    changes_left_ = 0;
    return repository.Note(timeline, facts);
  };
  ASSERT_FALSE(Prune(repository, plan, fail).ok());
  changes_left_ = INT64_MAX;

  ASSERT_NO_FATAL_FAILURE(PinAsAnotherKeeper(2));
  for (int round = 0; round < 3; ++round) {
    ASSERT_OK(PruneTo({}));
    EXPECT_EQ(Restorable({.mark_missing = true}), (std::set<int64_t>{2, 4}));
    ASSERT_OK(Checkpoint());
  }
  EXPECT_THAT(Complaints(), testing::IsEmpty());
}

TEST_F(PruneTest, APinThatCameAfterThePlanIsSeen) {
  ASSERT_NO_FATAL_FAILURE(TakeSnapshots(3));
  ASSERT_OK_AND_ASSIGN(const auto repository, Open());
  const auto plan =
      PlanPruning(clock_.Wall(), {}, {}, {}, repository.stores(), repository.catalog());
  ASSERT_NO_FATAL_FAILURE(PinAsAnotherKeeper(2));
  ASSERT_OK_AND_ASSIGN(const PruneResult result,
                       Prune(repository, plan, [&](const auto& timeline, const auto& facts) {
                         return repository.Note(timeline, facts);
                       }));
  EXPECT_EQ(result.objects, 1u);
  EXPECT_EQ(Restorable({.mark_missing = true}), (std::set<int64_t>{2, 4}));
}

TEST_F(PruneTest, MakesRoomInAStoreThatTakesNoRecord) {
  const auto store = Limit("a");
  ASSERT_NO_FATAL_FAILURE(TakeSnapshots(4));
  ASSERT_NO_FATAL_FAILURE(PinAsAnotherKeeper(3));
  store->limit = 4;
  ASSERT_OK(PruneTo({}));
  EXPECT_EQ(Objects("a", "/fulls/").size(), 2u);
  NewDisk({});
  EXPECT_THAT(Complaints(), testing::IsEmpty());
  EXPECT_EQ(Restorable(), (std::set<int64_t>{3, 5}));
}

TEST_F(PruneTest, AFullStoreThatLacksTheNewestSnapshotKeepsItsOwnNewest) {
  AddStore("b");
  const auto store = Limit("b");
  ASSERT_NO_FATAL_FAILURE(TakeSnapshots(4));
  store->limit = 4;
  ++revision_;
  ASSERT_FALSE(Snapshot().ok());
  EXPECT_THAT(PruneTo({}), base::StatusIs(absl::StatusCode::kDataLoss));
  EXPECT_THAT(Objects("b", "/fulls/"), testing::ElementsAre(testing::Key(NameOfSnapshot(5))));

  ASSERT_NO_FATAL_FAILURE(TakeSnapshots(1));
  ASSERT_OK(PruneTo({}));
  EXPECT_THAT(Objects("b", "/fulls/"), testing::ElementsAre(testing::Key(NameOfSnapshot(7))));
}

TEST_F(PruneTest, TheLogsOfWritersThatAreGoneAreRetiredAndMayComeBack) {
  ASSERT_NO_FATAL_FAILURE(TakeSnapshots(1));
  const std::string first_writer = place_.writer;
  const Bytes first_state = Save().state;
  for (int run = 1; run < 8; ++run) {
    NewDisk({});
    place_.writer = fmt::format("{:016x}", run);
    ASSERT_NO_FATAL_FAILURE(TakeSnapshots(1));
  }
  ASSERT_OK(PruneTo({}));
  clock_.Advance(std::chrono::hours(2));
  const Saved saved = Save();

  // Killed at each change of the store in turn.
  for (int64_t changes = 0;; ++changes) {
    SCOPED_TRACE(changes);
    Load(saved);
    changes_left_ = changes;
    ASSERT_OK_AND_ASSIGN(auto repository, Open());
    const bool whole = CheckpointIfDue(repository).ok();
    changes_left_ = INT64_MAX;
    EXPECT_THAT(Open()->catalog().findings, testing::IsEmpty());
    EXPECT_EQ(Restorable(), std::set<int64_t>{9});
    if (whole || HasFailure()) break;
  }
  EXPECT_EQ(Objects("a", "head.json").size(), 1u);
  EXPECT_THAT(Complaints(), testing::IsEmpty());

  NewDisk(first_state);
  place_.writer = first_writer;
  ASSERT_NO_FATAL_FAILURE(TakeSnapshots(1));
  ASSERT_OK(Checkpoint());
  EXPECT_THAT(Complaints(), testing::IsEmpty());
  EXPECT_EQ(Restorable(), (std::set<int64_t>{9, 10}));
}

TEST_F(PruneTest, NothingIsRemovedWithEvidenceThatDoesNotCoverIt) {
  ASSERT_NO_FATAL_FAILURE(TakeSnapshots(3));
  ASSERT_NO_FATAL_FAILURE(PinAsAnotherKeeper(2));
  ASSERT_OK_AND_ASSIGN(const auto repository, Open());
  const auto& objects = repository.inventory().objects;
  const std::vector<const catalog::Object*> newest = {&objects[2]}, none;
  const std::string chunk = Objects("a", "/log/").begin()->first;
  const Bytes before = Objects();
  const auto refused = [&](const std::string& name, const ledger::Evidence& evidence) {
    return absl::IsInternal(ledger::Remove(*stores_["a"], name, evidence, Soon()));
  };
  namespace evidence = ledger::evidence;
  EXPECT_TRUE(refused(objects[0].name, evidence::Expired{objects[0], newest})) << "pinned";
  EXPECT_TRUE(refused(objects[1].name, evidence::Expired{objects[1], none}));
  EXPECT_TRUE(refused(objects[2].name, evidence::Expired{objects[2], newest}));
  EXPECT_TRUE(refused(objects[2].name, evidence::Expired{objects[1], newest}));
  EXPECT_TRUE(refused(objects[1].name, evidence::Moved{objects[1], objects[1].name}));
  EXPECT_TRUE(refused(objects[1].name, evidence::NeverRecorded{repository.catalog()}));
  EXPECT_TRUE(refused(chunk, evidence::Checkpointed{repository.catalog()}));
  EXPECT_TRUE(refused(chunk, evidence::InOtherChunks{{}}));
  EXPECT_TRUE(refused(chunk, evidence::DatedRecord{.kept_from = "9"}));
  EXPECT_TRUE(refused("prod=audit/a/2026", evidence::DatedRecord{"prod=audit/b/2027", "2025"}));
  EXPECT_EQ(Objects(), before);
}

}  // namespace
}  // namespace maintenance

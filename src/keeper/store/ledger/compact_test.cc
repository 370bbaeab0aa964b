#include "ledger/compact.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/sha256.h"
#include "base/testing.h"
#include "ledger/checkpoint.h"
#include "ledger/names.h"
#include "ledger/sidecars.h"
#include "ledger/spy_store_for_test.h"
#include "stores/testing/manual_time.h"
#include "support/memory_files.h"

namespace ledger {
namespace {

// A catalog that each test fills in, and the stores "a" and "b".
class CompactionTest : public testing::Test {
 protected:
  using Names = std::vector<std::string>;

  CompactionTest() { known_.inventory = {.cluster = "prod", .timelines = {place_.timeline}}; }

  // In the catalog only. Its content is "x".
  catalog::Object& Add(catalog::Kind kind, int64_t revision) {
    return known_.inventory.objects.emplace_back(catalog::Object{
        .kind = kind,
        .name = fmt::format("{}/{}/{}", place_.Folder(), catalog::KindName(kind), revision),
        .timeline = place_.timeline,
        .writer = place_.writer,
        .stored_bytes = 1,
        .plain_sha256 = digest_,
        .stored_sha256 = digest_,
        .first_revision = revision,
        .last_revision = revision,
        .first_seen = {clock_.Wall(), clock_.Wall()},
        .last_seen = {clock_.Wall(), clock_.Wall()},
        .level = kind == catalog::Kind::kRollUp ? 1u : 0u,
        .stores = {"a", "b"}});
  }
  // A log that may be retired, and its folder.
  std::string AddSilentLog() {
    const Place place{"prod", place_.timeline, fmt::format("{:016x}", known_.stored_logs.size())};
    const Position end{.seq = 5, .sha256 = digest_};
    known_.stored_logs.push_back({.place = place, .end = end, .alone = true});
    known_.last_signed[place.writer] = clock_.Wall() - std::chrono::hours(1) - Time(1);
    known_.checkpoint.logs[place.Folder()].end = end;
    return place.Folder();
  }

  std::string Generation(uint64_t number) const {
    return CheckpointName("prod", number, place_.writer, clock_.Wall());
  }
  absl::StatusOr<std::string> Write() {
    return WriteCheckpoint(compaction_, known_, place_.writer, key_);
  }
  // What a new checkpoint holds. It is taken out of the stores again.
  Catalog Written() {
    const auto read = [&]() -> absl::StatusOr<Catalog> {
      ASSIGN_OR_RETURN(const std::string name, Write());
      ASSIGN_OR_RETURN(const std::string bytes,
                       stores::GetBytes(*b_, name, kPackedBytesMax, compaction_.deadline()));
      a_->Lose(name);
      b_->Lose(name);
      return DecodeCheckpoint(name, bytes, {key_.verifying_key()});
    }();
    EXPECT_OK(read);
    return read.value_or(Catalog());
  }

  base::SeededRandom random_{1};
  stores::ManualClock clock_;
  const vault::SigningKey key_ = vault::SigningKey::Generate(random_);
  const std::string digest_ = base::DigestToHex(base::Sha256("x"));
  const Place place_{"prod", {.cluster_id = 1, .number = 1}, "00000000000000aa"};
  const std::shared_ptr<SpyStore> a_ = std::make_shared<SpyStore>(clock_);
  const std::shared_ptr<SpyStore> b_ = std::make_shared<SpyStore>(clock_);
  const std::vector<ReadableStore> stores_{{"a", a_}, {"b", b_}};
  const Compaction compaction_{clock_, stores_, stores_, [this] {
                                 return stores::Deadline::In(clock_, std::chrono::hours(1));
                               }};
  Catalog known_;
};

TEST_F(CompactionTest, ACheckpointIsDueAfter1024RecordsAndAQuarterOfItsObjects) {
  for (const auto& [objects, records] : {std::pair(0u, 1024u), std::pair(8000u, 2000u)}) {
    known_.checkpoint.objects = objects;
    known_.since_checkpoint = records;
    EXPECT_TRUE(CheckpointIsDue(known_));
    --known_.since_checkpoint;
    EXPECT_FALSE(CheckpointIsDue(known_));
  }
}

TEST_F(CompactionTest, WritesTheNextGenerationIntoEveryStore) {
  EXPECT_EQ(Write().value_or(""), Generation(1));
  EXPECT_TRUE(a_->Has(Generation(1)) && b_->Has(Generation(1)));
  known_.checkpoint.name = Generation(7);
  const Catalog next = Written();
  EXPECT_EQ(next.checkpoint.name, Generation(8));
  EXPECT_EQ(next.checkpoint.parent, Generation(7));
  EXPECT_EQ(std::get<Annotated>(Announcement(Generation(8))).name, Generation(8));
}

TEST_F(CompactionTest, AWitnessStaysUntilRetentionHasPassedItsSegments) {
  known_.inventory.witnesses[9] = {place_.timeline, 9, 4, {40, 50}};
  EXPECT_EQ(Written().inventory.Witnessed(9, 5), 50u) << "its segment may be on its way";
  known_.inventory.pruned_up_to[place_.timeline] = 8;
  catalog::Object& segment = Add(catalog::Kind::kSegment, 5);
  segment.run = 9;
  EXPECT_EQ(Written().inventory.Witnessed(9, 5), 50u);
  segment.pruned = true;
  EXPECT_TRUE(Written().inventory.witnesses.empty());
}

TEST_F(CompactionTest, AnIncompleteCatalogTouchesNoStore) {
  known_.checkpoint.name = Generation(1);
  const auto expect_refused = [&](const std::string& text) {
    const auto refused =
        base::StatusIs(absl::StatusCode::kFailedPrecondition, testing::HasSubstr(text));
    EXPECT_THAT(Write().status(), refused);
    EXPECT_THAT(Collect(compaction_, known_, {}).status(), refused);
    EXPECT_EQ(a_->calls, Names());
  };
  known_.findings.push_back({.what = "a gap"});
  expect_refused("a gap; see `verify`");
  known_.findings.clear();
  known_.unreadable.emplace_back("b", absl::UnavailableError("down"));
  expect_refused("store b cannot be read: down");
}

TEST_F(CompactionTest, WritesNothingUnlessEveryStoreListsAndDeletes) {
  for (const char* call : {"Delete", "List"}) {
    b_->faults.clear();
    b_->Deny(call);
    EXPECT_TRUE(absl::IsPermissionDenied(Write().status())) << call;
    EXPECT_EQ(a_->Count("Put"), 0);
  }
}

TEST_F(CompactionTest, FailsUnlessEveryStoreReturnsTheCheckpoint) {
  for (const char* call : {"Put", "Get"}) {
    b_->faults.clear();
    b_->Deny(call);
    EXPECT_THAT(Write().status(),
                base::StatusIs(absl::StatusCode::kPermissionDenied, testing::HasSubstr("store b")))
        << call;
  }
}

TEST_F(CompactionTest, WritesNoCheckpointThatCannotBeDecoded) {
  Add(catalog::Kind::kFull, 1).stored_sha256 = "no digest";
  EXPECT_THAT(Write().status().ToString(), testing::HasSubstr("unreadable checkpoint"));
  EXPECT_EQ(a_->Count("Put"), 0);
}

using CompactionLimitTest = CompactionTest;

TEST_F(CompactionLimitTest, WritesNoCheckpointWithAnOversizedLine) {
  // JSON takes six bytes for a control character.
  known_.acknowledgements.emplace(kRecordBytesMax / 6 + 1, '\1');
  EXPECT_TRUE(absl::IsOutOfRange(Write().status()));
  EXPECT_EQ(a_->Count("Put"), 0);
}

TEST_F(CompactionTest, RetirementIsDueForFourLogsThatAreSilentAndAlone) {
  for (int logs = 0; logs < 4; ++logs) {
    EXPECT_FALSE(RetirementIsDue(compaction_, known_));
    AddSilentLog();
  }
  EXPECT_TRUE(RetirementIsDue(compaction_, known_));

  StoredLog& first = known_.stored_logs[0];
  first.alone = false;
  EXPECT_FALSE(RetirementIsDue(compaction_, known_));
  first.alone = true;
  known_.last_signed[first.place.writer] += Time(1);
  EXPECT_FALSE(RetirementIsDue(compaction_, known_));
  known_.last_signed.erase(first.place.writer);
  EXPECT_FALSE(RetirementIsDue(compaction_, known_));
}

TEST_F(CompactionTest, NoLogIsRetiredWhereAStoreMayKeepVersions) {
  for (int logs = 0; logs < 4; ++logs) AddSilentLog();
  b_->description.versioning = true;
  EXPECT_FALSE(RetirementIsDue(compaction_, known_));
  EXPECT_EQ(Written().checkpoint.retired, Names());
  b_->description.versioning.reset();
  EXPECT_FALSE(RetirementIsDue(compaction_, known_));
  b_->description.versioning = false;
  b_->Deny("Describe");
  EXPECT_FALSE(RetirementIsDue(compaction_, known_));
}

TEST_F(CompactionTest, RetiresOnlySilentLogsThatTheParentCoversWhole) {
  const std::string covered = AddSilentLog();
  EXPECT_EQ(Written().checkpoint.retired, Names{covered});

  known_.checkpoint.logs.erase(AddSilentLog());
  --known_.checkpoint.logs.at(AddSilentLog()).end.seq;
  known_.checkpoint.retired = {AddSilentLog()};  // its writer came back
  known_.stored_logs.back().alone = false;
  const Catalog next = Written();
  EXPECT_EQ(next.checkpoint.retired, Names{covered});
  EXPECT_EQ(next.checkpoint.logs.size(), 4u);
}

TEST_F(CompactionTest, RemembersTheLatestThousandRetiredLogsOnceAllAreDeleted) {
  Names& retired = known_.checkpoint.retired;
  for (int i = 0; i < 1001; ++i)
    known_.checkpoint.logs[retired.emplace_back(std::to_string(i))] = {};
  EXPECT_EQ(Written().checkpoint.retired, Names(retired.begin() + 1, retired.end()));
  known_.retired_objects["b"] = {HeadName(place_)};
  EXPECT_EQ(Written().checkpoint.retired, retired);
}

TEST_F(CompactionTest, KeepsAPrunedObjectWhileAStoreListsAnyOfItsNames) {
  catalog::Object& object = Add(catalog::Kind::kRollUp, 1);
  object.former_names = {object.name + "-former"};
  EXPECT_EQ(Written().checkpoint.objects, 1u) << "missing, but not pruned";
  object.pruned = true;
  for (const std::string& name :
       {object.name, ManifestName(object.name), IndexName(object.name), object.FirstName()}) {
    b_->Set(name);
    EXPECT_EQ(Written().checkpoint.objects, 1u) << name;
    b_->Lose(name);
  }
  EXPECT_EQ(Written().checkpoint.objects, 0u);
}

TEST_F(CompactionTest, GivesAnotherKeeperAWeekToDeleteItsCopy) {
  catalog::Object& object = Add(catalog::Kind::kFull, 1);
  object.pruned = true;
  object.pruned_at = clock_.Wall();
  EXPECT_EQ(Written().checkpoint.objects, 0u);

  object.stores.insert("elsewhere");
  const Time week = std::chrono::hours(24 * 7);
  object.pruned_at = clock_.Wall() - week;
  EXPECT_EQ(Written().checkpoint.objects, 0u);
  object.pruned_at += Time(1);
  EXPECT_EQ(Written().checkpoint.objects, 1u);
  object.pruned_at = clock_.Wall() + 4 * week;
  EXPECT_EQ(Written().checkpoint.objects, 1u) << "dated by a clock that was ahead";
}

TEST_F(CompactionTest, RemembersHowFarItPrunedAndThatThereWasASnapshot) {
  known_.beginnings[place_.timeline].blind = true;
  Add(catalog::Kind::kSegment, 7).pruned = true;
  EXPECT_TRUE(Written().BeginningOf(place_.timeline).blind);
  Add(catalog::Kind::kFull, 3).pruned = true;
  Catalog next = Written();
  EXPECT_FALSE(next.BeginningOf(place_.timeline).blind);
  EXPECT_EQ(next.inventory.pruned_up_to[place_.timeline], 7);
}

TEST_F(CompactionTest, APrunedObjectDoesNotDisplaceItsSuccessor) {
  catalog::Object& old = Add(catalog::Kind::kFull, 1);
  old.pruned = true;
  b_->Set(old.name);
  Add(catalog::Kind::kFull, 2).former_names = {old.name};
  const Catalog next = Written();
  ASSERT_EQ(next.checkpoint.objects, 1u);
  EXPECT_FALSE(next.inventory.objects[0].pruned);
}

TEST_F(CompactionTest, ListsEachObjectOnceAndOnlyTheDecisionsAboutThese) {
  catalog::Object& gone = Add(catalog::Kind::kFull, 1);
  gone.pruned = true;
  catalog::Object& kept = Add(catalog::Kind::kFull, 2);
  kept.former_names = {Add(catalog::Kind::kFull, 3).name};
  known_.decisions = {{.name = gone.name}, {.name = kept.FirstName()}};
  const Catalog next = Written();
  ASSERT_EQ(next.checkpoint.objects, 1u);
  EXPECT_EQ(next.inventory.objects[0].name, kept.name);
  ASSERT_EQ(next.decisions.size(), 1u);
  EXPECT_EQ(next.decisions[0].name, kept.FirstName());
}

TEST_F(CompactionTest, AManifestIsRequiredOnceEveryStoreHasIt) {
  catalog::Object& object = Add(catalog::Kind::kSegment, 1);
  a_->Set(ManifestName(object.name));
  EXPECT_FALSE(Written().inventory.objects.at(0).has_manifest);
  b_->Set(ManifestName(object.name));
  EXPECT_TRUE(Written().inventory.objects.at(0).has_manifest);
  object.segments = 2;
  EXPECT_FALSE(Written().inventory.objects.at(0).has_manifest) << "a block has none";
}

// A roll-up whose manifest has the blocks 2-3 and 5-7.
class CompactionFoldTest : public CompactionTest {
 protected:
  static constexpr std::string_view kFolded = "[2-3][5-7]", kUnfolded = "23567";

  void SetUp() override {
    for (const int64_t revision : {2, 3, 5, 6, 7}) {
      catalog::Object& segment = Add(catalog::Kind::kSegment, revision);
      segment.container = roll_up_.name;
      segment.container_offset = parts_.size();
      segment.held["a"] = segment.held["b"] = {roll_up_.name, segment.container_offset};
      parts_.push_back(segment);
    }
    roll_up_.stored_bytes = parts_.size();
    const auto read = [](uint64_t, uint64_t bytes) -> absl::StatusOr<std::string> {
      return std::string(bytes, 'x');
    };
    ASSERT_OK_AND_ASSIGN(sidecars_, DescribeRollUp({.object = roll_up_}, parts_, read, key_));
    RestoreSidecars();
  }
  void RestoreSidecars() {
    for (const auto& store : {a_, b_}) {
      store->Set(manifest_, sidecars_.manifest);
      store->Set(index_, sidecars_.index);
    }
  }
  // The revisions of the segments in a new checkpoint, with blocks in brackets.
  std::string Segments() {
    std::string text;
    const Catalog next = Written();
    for (const catalog::Object& one : next.inventory.objects) {
      if (one.kind != catalog::Kind::kSegment) continue;
      text += one.IsBlock() ? fmt::format("[{}-{}]", one.first_revision, one.last_revision)
                            : std::to_string(one.first_revision);
    }
    return text;
  }

  catalog::Object& roll_up_ = Add(catalog::Kind::kRollUp, 7);
  const std::string manifest_ = ManifestName(roll_up_.name);
  const std::string index_ = IndexName(roll_up_.name);
  std::vector<catalog::Object> parts_;
  Sidecars sidecars_;
};

TEST_F(CompactionFoldTest, BlocksReplaceSegmentsInAnyOrder) {
  EXPECT_EQ(Segments(), kFolded);
  std::ranges::reverse(known_.inventory.objects);
  EXPECT_EQ(Segments(), "[5-7][2-3]");
}

TEST_F(CompactionFoldTest, ASegmentWithADecisionOrACopyOfItsOwnKeepsItsBlockOpen) {
  known_.inventory.decided[parts_[1].name] = clock_.Wall();
  EXPECT_EQ(Segments(), "23[5-7]");
  known_.inventory.decided.clear();
  b_->Set(parts_[3].name);
  EXPECT_EQ(Segments(), "[2-3]567");
}

TEST_F(CompactionFoldTest, ReadsNoSidecarsWhereNothingCanBeFolded) {
  std::vector<catalog::Object> parts(5, parts_[0]);
  parts[0].kind = catalog::Kind::kRollUp;
  parts[0].level = 1;
  parts[1].segments = 2;
  parts[2].pruned = true;
  parts[3].held.clear();
  parts[4].container.clear();
  std::ranges::copy(parts, known_.inventory.objects.begin() + 1);
  ASSERT_OK(Write());
  EXPECT_EQ(a_->Count("Get " + manifest_), 0);
}

TEST_F(CompactionFoldTest, EveryStoreWithTheRollUpNeedsIntactSidecars) {
  for (const auto& store : {a_, b_}) {
    for (const std::string& name : {manifest_, index_}) {
      store->Set(name, "damaged");
      EXPECT_EQ(Segments(), kUnfolded) << name;
      store->Lose(name);
      EXPECT_EQ(Segments(), kUnfolded) << name;
      RestoreSidecars();
    }
  }
}

TEST_F(CompactionFoldTest, ABlockMustBeInTheIndexOfEveryStore) {
  for (const auto& store : {a_, b_}) {
    store->Set(index_, EncodeIndex(roll_up_.name, {parts_.data(), 2}, key_).value());
    EXPECT_EQ(Segments(), "[2-3]567");
    store->Set(index_, EncodeIndex(roll_up_.name, {parts_.data(), 1}, key_).value());
    EXPECT_EQ(Segments(), kUnfolded);
    RestoreSidecars();
  }
}

TEST_F(CompactionFoldTest, AStoreWithoutTheRollUpNeedsNoSidecars) {
  roll_up_.stores = {"b"};
  a_->Lose(index_);
  EXPECT_EQ(Segments(), kFolded);
  a_->Lose(manifest_);
  a_->Deny("Get " + manifest_);
  EXPECT_EQ(Segments(), kFolded);
}

TEST_F(CompactionFoldTest, ARollUpInsideAnotherNeedsSidecarsInOneStore) {
  roll_up_.stores.clear();
  a_->Lose(manifest_);
  EXPECT_EQ(Segments(), kFolded);
  b_->Lose(manifest_);
  EXPECT_EQ(Segments(), kUnfolded);
}

TEST_F(CompactionFoldTest, AStoreThatFailsIsNotTakenForDamaged) {
  for (const std::string& name : {manifest_, index_}) {
    b_->faults.clear();
    b_->Deny("Get " + name);
    EXPECT_TRUE(absl::IsPermissionDenied(Write().status())) << name;
    EXPECT_EQ(a_->Count("Put"), 0);
  }
}

// Both stores have checkpoint 3 and its parent.
class CompactionCollectTest : public CompactionTest {
 protected:
  void SetUp() override {
    known_.trusted = {key_.verifying_key()};
    for (const uint64_t parent : {1u, 2u}) {
      known_.checkpoint.name = Generation(parent);
      ASSERT_OK(Write());
    }
    known_.checkpoint = {.name = Generation(3), .parent = Generation(2)};
    b_->calls.clear();
  }
  // Four chunks of one record in store b. The parent covers three.
  void AddChunks() {
    test_support::MemoryFiles files;
    ASSERT_OK_AND_ASSIGN(const auto writer, LogWriter::Open(files, clock_, "/logs", place_, key_));
    ASSERT_OK(writer->Append({Opened{
        .cluster = "prod", .cluster_id = 1, .public_key = key_.verifying_key().ToString()}}));
    ASSERT_OK(writer->Append(std::vector(3, Announcement(Generation(1)))));
    StoredLog stored{.place = place_};
    for (uint64_t seq = 1; seq <= 4; ++seq) {
      SeqRange range{seq, seq};
      b_->Set(ChunkOf(seq), writer->ChunkFrom(&range).value());
      stored.copies["b"].skipped.push_back(range);
    }
    known_.stored_logs.push_back(stored);
    known_.checkpoint.logs[place_.Folder()] = {.end = {.seq = 4}, .parent_seq = 3};
  }
  std::string ChunkOf(uint64_t seq) const { return ChunkName(place_, {seq, seq}); }
  uint64_t Collected() {
    const absl::StatusOr<uint64_t> count = Collect(compaction_, known_, {place_.writer});
    EXPECT_OK(count);
    return count.value_or(0);
  }
};

TEST_F(CompactionCollectTest, TheLastRecordThatTheParentCoversStays) {
  EXPECT_EQ(CollectableSeq(known_, place_), 0u);
  for (const auto& [covered, last] : std::map<uint64_t, uint64_t>{{0, 0}, {1, 0}, {5, 4}}) {
    known_.checkpoint.logs[place_.Folder()] = {.end = {.seq = 9}, .parent_seq = covered};
    EXPECT_EQ(CollectableSeq(known_, place_), last);
  }
}

TEST_F(CompactionCollectTest, DeletesTheCoveredChunksOfTheGivenWriters) {
  ASSERT_NO_FATAL_FAILURE(AddChunks());
  ASSERT_OK(Collect(compaction_, known_, {"00000000000000bb"}));
  EXPECT_EQ(b_->deleted, Names());
  EXPECT_EQ(Collected(), 2u);
  EXPECT_EQ(b_->deleted, (Names{ChunkOf(1), ChunkOf(2)}));
}

TEST_F(CompactionCollectTest, SkipsChunksThatAreDamagedOrGone) {
  ASSERT_NO_FATAL_FAILURE(AddChunks());
  b_->Set(ChunkOf(1), "damaged");
  b_->Lose(ChunkOf(2));
  EXPECT_EQ(Collected(), 0u);
  EXPECT_EQ(b_->deleted, Names());
}

TEST_F(CompactionCollectTest, DeletesOnlyCheckpointsBeforeTheParent) {
  a_->Set(Generation(1));
  for (const std::string& name :
       {Generation(1), Generation(4), CheckpointsFolder("prod") + "other"})
    b_->Set(name);
  EXPECT_EQ(Collected(), 2u);
  EXPECT_EQ(a_->deleted, Names{Generation(1)});
  EXPECT_EQ(b_->deleted, Names{Generation(1)});
}

TEST_F(CompactionCollectTest, DeletesTheHeadOfARetiredLogFirst) {
  known_.retired_objects["b"] = {ChunkOf(1), HeadName(place_)};
  for (const std::string& name : known_.retired_objects["b"]) b_->Set(name);
  EXPECT_EQ(Collected(), 2u);
  EXPECT_EQ(b_->deleted, (Names{HeadName(place_), ChunkOf(1)}));
}

TEST_F(CompactionCollectTest, DownloadsNothingWhenThereIsNothingToDo) {
  EXPECT_EQ(Collected(), 0u);
  known_.checkpoint.parent.clear();
  EXPECT_EQ(Collected(), 0u);
  EXPECT_EQ(b_->Count("Get"), 0);

  known_.checkpoint.name.clear();
  b_->Deny("List");
  EXPECT_EQ(Collected(), 0u);
}

TEST_F(CompactionCollectTest, CopiesACheckpointThatAStoreLacks) {
  a_->Lose(Generation(2));
  b_->Lose(Generation(3));
  EXPECT_EQ(Collected(), 0u);
  EXPECT_TRUE(a_->Has(Generation(2)));
  EXPECT_TRUE(b_->Has(Generation(3)));
}

TEST_F(CompactionCollectTest, DeletesNothingWithoutAnIntactParent) {
  ASSERT_NO_FATAL_FAILURE(AddChunks());
  a_->Lose(Generation(2));
  b_->Set(Generation(2), "damaged");
  b_->Set(Generation(1));
  EXPECT_EQ(Collected(), 0u);
  EXPECT_EQ(b_->deleted, Names());
}

TEST_F(CompactionCollectTest, StopsAtTheFirstErrorOfAStore) {
  ASSERT_NO_FATAL_FAILURE(AddChunks());
  for (const std::string& call : Names{"List", "Get " + Generation(2), "Get " + Generation(3),
                                       "Get " + ChunkOf(2), "Delete " + ChunkOf(1)}) {
    b_->faults.clear();
    b_->Deny(call);
    EXPECT_EQ(Collect(compaction_, known_, {place_.writer}).status(),
              absl::PermissionDeniedError("store b: denied"))
        << call;
    EXPECT_EQ(b_->deleted, Names()) << call;
  }
}

}  // namespace
}  // namespace ledger

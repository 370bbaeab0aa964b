// Damage stays local: what is lost with an object of a store is what needs its data.
#include <algorithm>

#include "ledger/manifest.h"
#include "ledger/names.h"
#include "maintenance/test_world.h"

namespace maintenance {
namespace {

using base::StatusIs;
using testing::Contains;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::Not;

class DamageTest : public World {
 protected:
  // Snapshots at 1, 8 and 16; segments in blocks, in a roll-up without blocks and by themselves;
  // two checkpoints; a pin after them.
  void Fill() {
    ASSERT_OK(Snapshot());
    ASSERT_OK(Change(7));
    ASSERT_OK(Snapshot());
    ASSERT_OK(Settle());
    ASSERT_OK(Checkpoint());
    ASSERT_OK(Change(2));
    ASSERT_OK(Checkpoint());
    ASSERT_OK(Change(4));
    ASSERT_OK(Settle());
    ASSERT_OK(Change(2));
    ASSERT_OK(Snapshot());
    ASSERT_OK(Change(1));
    ASSERT_OK(Note(ledger::Pinned{SnapshotAt(8)}));
    ASSERT_THAT(Complaints(), IsEmpty());
    ASSERT_EQ(Restorable(), Revisions(1, 17));
  }

  std::string SnapshotAt(int64_t revision) const {
    return fmt::format("{}/fulls/{:016x}.db.zst.age", place_.Folder(), revision);
  }
  catalog::Object Described(const std::string& name) {
    const auto repository = Open();
    if (repository.ok()) {
      for (const catalog::Object& object : repository->inventory().objects) {
        if (object.name == name) return object;
      }
    }
    ADD_FAILURE() << name << " is not in the catalog";
    return {};
  }

  // What is left of Fill without the byte `at` of an object, or without all of it. Worked out from
  // the bytes alone: `segments` are those that were stored, by revision.
  static std::set<int64_t> LeftWithout(const std::string& name, const std::string& bytes,
                                       std::optional<size_t> at,
                                       const std::map<int64_t, std::string>& segments) {
    std::set<int64_t> left;
    for (int64_t revision : {1, 8, 16}) {
      if (name.ends_with(fmt::format("/fulls/{:016x}.db.zst.age", revision))) continue;
      left.insert(revision);
      for (auto next = segments.find(++revision); next != segments.end(); ++next) {
        const size_t begin = bytes.find(next->second);
        if (begin != std::string::npos && (!at || *at - begin < next->second.size())) break;
        left.insert(next->first);
      }
    }
    return left;
  }

  std::map<int64_t, std::string> StoredSegments() {
    std::map<int64_t, std::string> segments;
    auto repository = Open();
    EXPECT_OK(repository->OpenBlocks([](const catalog::Object&) { return true; }));
    const Bytes objects = Objects();
    for (const catalog::Object& object : repository->inventory().objects) {
      if (object.kind != catalog::Kind::kSegment) continue;
      const catalog::Extent extent = object.In("a");
      segments[object.first_revision] =
          objects.at(extent.name).substr(extent.offset, object.stored_bytes);
    }
    return segments;
  }

  void Sweep(bool flip) {
    ASSERT_NO_FATAL_FAILURE(Fill());
    const std::map<int64_t, std::string> segments = StoredSegments();
    ASSERT_EQ(segments.size(), 16u);
    const Saved saved = Save();
    for (const std::string_view kind :
         {"/fulls/", "/live/", "/archive/1/", "/archive/2/", "/log/", ".manifest", ".index",
          "/decisions/", "/checkpoints/", "store.json"}) {
      EXPECT_THAT(Objects("a", kind), Not(IsEmpty())) << kind;
    }

    for (const auto& [name, bytes] : saved.stores.at("a")) {
      const std::optional<size_t> at =
          flip ? std::optional(random_.Below(bytes.size())) : std::nullopt;
      SCOPED_TRACE(fmt::format("{} at {}", name, at.value_or(0)));
      Load(saved);
      NewDisk({});
      std::string damaged = bytes;
      if (flip) damaged[*at] = static_cast<char>(damaged[*at] ^ 1 << random_.Below(8));
      flip ? Overwrite(name, damaged) : Remove(name);

      const std::vector<std::string> complaints = Complaints();
      EXPECT_THAT(complaints, Contains(HasSubstr(name)));
      EXPECT_EQ(Restorable(), LeftWithout(name, bytes, at, segments));
      if (name != SnapshotAt(8)) {
        EXPECT_TRUE(Described(SnapshotAt(8)).pinned);
      }

      NewDisk(saved.state);
      ASSERT_OK(Change(1));
      ASSERT_OK(Snapshot());
      NewDisk({});
      EXPECT_THAT(Restorable({.mark_missing = true}), Contains(revision_));
      if (HasFailure()) return;
    }
  }

  void RemoveAll(std::string_view part) {
    for (const auto& [name, bytes] : Objects("a", part)) Remove(name);
  }
  absl::Status Acknowledge() {
    ASSIGN_OR_RETURN(const repository::Repository repository, Open({.thorough = true}));
    for (const ledger::Finding& finding : repository.catalog().findings) {
      for (const ledger::Fact& fact : ledger::Acknowledgement(repository.catalog(), finding))
        RETURN_IF_ERROR(Note(fact));
    }
    return absl::OkStatus();
  }
  absl::Status Repair() {
    ASSIGN_OR_RETURN(repository::Repository repository, Open({.thorough = true}));
    ASSIGN_OR_RETURN(const Restored restored,
                     RestoreCopies(repository, /*check=*/true, "/scratch"));
    return restored.failed.empty() ? absl::OkStatus() : restored.failed[0].why;
  }
};

TEST_F(DamageTest, EveryObjectFlipped) { Sweep(/*flip=*/true); }
TEST_F(DamageTest, EveryObjectRemoved) { Sweep(/*flip=*/false); }

TEST_F(DamageTest, WithoutTheLogNoRestorePointIsLostAndNothingIsDeleted) {
  ASSERT_NO_FATAL_FAILURE(Fill());
  const Saved saved = Save();
  for (const int how : {0, 1, 2, 3}) {
    SCOPED_TRACE(how);
    Load(saved);
    NewDisk({});
    for (const auto& [name, bytes] : Objects("a", "/log/")) {
      how % 2 == 0 ? Remove(name) : Overwrite(name, std::string(bytes.size(), 'x'));
    }
    if (how >= 2) RemoveAll("/checkpoints/");
    EXPECT_EQ(Restorable(), Revisions(1, 17));
    EXPECT_TRUE(Described(SnapshotAt(8)).pinned);
    EXPECT_THAT(PruneTo({}), StatusIs(absl::StatusCode::kFailedPrecondition, HasSubstr("log")));
    EXPECT_THAT(Checkpoint(), StatusIs(absl::StatusCode::kFailedPrecondition, HasSubstr("log")));
    ASSERT_OK(Repair());
    EXPECT_THAT(Complaints(), Contains(HasSubstr("head.json"))) << "repair clears no finding";

    ASSERT_OK(Acknowledge());
    ASSERT_OK(PruneTo({}));
    ASSERT_OK(Checkpoint());
    EXPECT_THAT(Complaints(), IsEmpty());
    EXPECT_EQ(Restorable(), (std::set<int64_t>{8, 16, 17}));
  }
}

TEST_F(DamageTest, DecisionsOutliveTheLogAndWhatWasPrunedStaysAway) {
  ASSERT_NO_FATAL_FAILURE(Fill());
  ASSERT_OK(Note(ledger::Pinned{SnapshotAt(1)}));
  ASSERT_OK(Note(ledger::Pinned{SnapshotAt(1), false}));
  ASSERT_OK(PruneTo({}));
  ASSERT_OK(Note(ledger::Suspected{SnapshotAt(16), "it looks odd"}));
  ASSERT_OK(Note(ledger::Damaged{SnapshotAt(8), "a", "seen"}));
  RemoveAll("/log/");
  RemoveAll("/checkpoints/");
  NewDisk({});
  EXPECT_EQ(Restorable(), (std::set<int64_t>{16, 17}));
  EXPECT_EQ(Described(SnapshotAt(16)).suspect, "it looks odd");
  EXPECT_TRUE(Described(SnapshotAt(8)).pinned);
  EXPECT_EQ(Described(SnapshotAt(8)).damaged, std::set<std::string>{"a"});
}

TEST_F(DamageTest, WhatOnlyTheStateDirectoryVouchesForIsNotShownAsRestorable) {
  ASSERT_OK(Snapshot());
  RemoveAll("/manifests/");
  RemoveAll(".jsonl");
  EXPECT_THAT(Restorable(), testing::Not(IsEmpty()));
  EXPECT_THAT(Restorable({.mark_missing = true}), IsEmpty());
}

TEST_F(DamageTest, TimelinesKeepTheirOrderWithoutTheirLogs) {
  place_.timeline.cluster_id = 9;
  ASSERT_OK(Snapshot());
  Kill();
  follows_ = std::exchange(place_.timeline, {.cluster_id = 2, .number = 1});
  ASSERT_OK(Snapshot());
  RemoveAll("/log/");
  NewDisk({});
  ASSERT_OK_AND_ASSIGN(const repository::Repository repository, Open());
  EXPECT_THAT(repository.inventory().timelines, testing::ElementsAre(*follows_, place_.timeline));
}

TEST_F(DamageTest, RepairRebuildsEveryManifestAndIndex) {
  ASSERT_NO_FATAL_FAILURE(Fill());
  const std::map<int64_t, std::string> segments = StoredSegments();
  RemoveAll("/manifests/");
  NewDisk({});
  EXPECT_EQ(Restorable(), Revisions(1, 17));
  ASSERT_OK(Repair());
  EXPECT_THAT(Complaints(), IsEmpty());
  RemoveAll("/log/");
  RemoveAll("/checkpoints/");
  EXPECT_EQ(Restorable(), Revisions(1, 17));
  EXPECT_EQ(StoredSegments(), segments);
}

TEST_F(DamageTest, RepairRestoresEverythingFromAnotherStore) {
  ASSERT_NO_FATAL_FAILURE(Fill());
  NewDisk({});
  AddStore("b");
  ASSERT_OK(Repair());
  EXPECT_THAT(Complaints(), IsEmpty());
  for (const auto& [name, bytes] : Objects("a")) Overwrite(name, "garbage");
  NewDisk({});
  ASSERT_OK(Repair());
  EXPECT_THAT(Complaints(), IsEmpty());
  for (const std::string store : {"a", "b"}) {
    cluster().stores = {store};
    EXPECT_EQ(Restorable(), Revisions(1, 17)) << store;
  }
}

TEST_F(DamageTest, AnObjectOfAnotherSignerIsReportedAndNeverUsed) {
  ASSERT_OK(Snapshot());
  const vault::SigningKey forger = vault::SigningKey::Generate(random_);
  catalog::Object forged = Described(SnapshotAt(1));
  forged.name = SnapshotAt(5);
  forged.last_revision = forged.compact_revision = 5;
  Overwrite(forged.name, Objects().at(SnapshotAt(1)));
  const auto newest = [&](const repository::OpenOptions& options) {
    return catalog::NewestRevision(Open(options)->inventory());
  };

  for (const std::string& manifest : {Objects().at(ledger::ManifestName(SnapshotAt(1))),
                                      ledger::EncodeManifest({.object = forged}, forger)}) {
    Overwrite(ledger::ManifestName(forged.name), manifest);
    EXPECT_EQ(newest({}), 1);
    EXPECT_THAT(Open()->catalog().warnings, Contains(HasSubstr(forged.name + " is not used")));
    EXPECT_THAT(Complaints(), Contains(HasSubstr("unknown: " + forged.name)));
    ASSERT_OK(PruneTo({}));
    EXPECT_TRUE(Objects().contains(forged.name));
  }
  EXPECT_EQ(newest({.trust_any_signer = true}), 5);
  config_.revoked_signers = {forger.verifying_key().ToString()};
  EXPECT_EQ(newest({.trust_any_signer = true}), 1);
}

TEST_F(DamageTest, AStoreIsKnownByItsIdWhenNamesAreExchanged) {
  AddStore("b");
  ASSERT_OK(Snapshot());
  Overwrite(SnapshotAt(1), "garbage", "b");
  ASSERT_THAT(Complaints(), Contains(SnapshotAt(1)));
  for (int checkpoints = 0; checkpoints < 2; ++checkpoints) {
    std::swap(config_.stores[0].path, config_.stores[1].path);
    EXPECT_EQ(Described(SnapshotAt(1)).damaged,
              std::set<std::string>{checkpoints == 0 ? "a" : "b"});
    ASSERT_OK(Checkpoint());
  }
}

TEST_F(DamageTest, WhatAnEmptiedStoreLostIsNotOfferedUnderAnotherName) {
  ASSERT_OK(Snapshot());
  ASSERT_OK(Change(2));
  RemoveAll("prod/");
  Kill();
  ASSERT_OK(Housekeep());  // ships the log again
  NewDisk({});
  config_.stores[0].name = "found";
  cluster().stores = {"found"};
  EXPECT_THAT(Restorable({.mark_missing = true}), IsEmpty());
}

TEST_F(DamageTest, ACopyInAnotherStoreDoesNotHideTheLossOfTheOwnOne) {
  AddStore("b");
  ASSERT_OK(Snapshot());
  Remove(SnapshotAt(1), "b");
  cluster().stores = {"b"};
  EXPECT_THAT(Restorable({.mark_missing = true}), IsEmpty());
}

// The window begins with a snapshot that only store "a" has.
TEST_F(DamageTest, AKeeperWithoutAStoreForgetsAndDeletesNothingThatItsObjectsNeed) {
  ASSERT_OK(Snapshot());
  Kill();
  AddStore("b");
  ASSERT_OK(Change(6));
  ASSERT_OK(Snapshot());
  const std::set<int64_t> all = Restorable();
  ASSERT_EQ(all, Revisions(1, 7));

  Kill();
  cluster().stores = {"b"};
  EXPECT_EQ(Restorable({.mark_missing = true}), std::set<int64_t>{7});
  ASSERT_OK(PruneTo(std::chrono::seconds(7)));
  Complaints();
  Repair().IgnoreError();  // it cannot copy that snapshot
  ASSERT_OK(Checkpoint());

  cluster().stores = {"a", "b"};
  EXPECT_EQ(Restorable({.mark_missing = true}), all);
  EXPECT_EQ(Described(SnapshotAt(1)).stores, std::set<std::string>{"a"});
  EXPECT_THAT(*Described(SnapshotAt(1)).damaged, IsEmpty());
}

TEST_F(DamageTest, AnOldStateDirectoryIsAFindingUntilItIsAcknowledged) {
  ASSERT_OK(Snapshot());
  const Saved old = Save();
  ASSERT_OK(Change(2));
  ASSERT_OK(Snapshot());
  NewDisk(old.state);
  ASSERT_OK(Note(ledger::Pinned{SnapshotAt(1)}));

  NewDisk({});
  const auto finding = testing::ElementsAre(
      testing::AllOf(HasSubstr("took over from " + place_.writer), HasSubstr("head was record")));
  EXPECT_THAT(Complaints(), finding);
  EXPECT_THAT(PruneTo({}), StatusIs(absl::StatusCode::kFailedPrecondition, HasSubstr("old copy")));
  EXPECT_EQ(Restorable(), Revisions(1, 3));
  ASSERT_OK(Repair());
  EXPECT_THAT(Complaints(), finding);

  ASSERT_OK(Acknowledge());
  ASSERT_OK(PruneTo({}));
  for (int checkpoints = 0; checkpoints < 2; ++checkpoints) {
    EXPECT_THAT(Complaints(), IsEmpty());
    ASSERT_OK(Checkpoint());
  }
}

TEST_F(DamageTest, AnEmptyLogThatAFullDiskLeftBeginsNoTimeline) {
  ASSERT_OK(Snapshot());
  const ledger::Place never{"prod", {.cluster_id = 1, .number = 2}, place_.writer};
  ASSERT_OK(ledger::LogWriter::Open(*files_, clock_, "/state/logs", never, key_).status());
  ASSERT_OK(Housekeep());
  EXPECT_THAT(Objects("a", never.timeline.Name()), IsEmpty());
}

TEST_F(DamageTest, AManifestIsBoundedWhateverClientsWrite) {
  ASSERT_OK(Snapshot());
  catalog::Object object = Described(SnapshotAt(1));
  for (int i = 0; i < 2000; ++i) {
    object.prefix_counts[std::to_string(i) + std::string(128, '\1')] = 1;
    object.members.push_back({.id = 1, .name = std::string(1000, 'm')});
  }
  const std::string bytes = ledger::EncodeManifest({.object = object}, key_);
  EXPECT_LE(bytes.size(), ledger::kSmallManifestBytesMax);
  EXPECT_OK(ledger::DecodeManifest(object.name, bytes, {key_.verifying_key()}).status());
}

}  // namespace
}  // namespace maintenance

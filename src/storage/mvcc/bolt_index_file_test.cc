// A start through the index file finds what a scan of the db finds, whatever came before it.
#include <zstd.h>

#include <map>

#include "base/log.h"
#include "bolt/damage.h"
#include "mvcc/fixture_for_test.h"
#include "mvcc/usage_meter.h"
#include "support/db_edits.h"
#include "support/memory_files.h"

namespace mvcc {
namespace {

class IndexFileTest : public testing::Test {
 protected:
  using Image = std::map<std::string, std::string>;
  static constexpr char kDb[] = "/db";
  static constexpr char kSums[] = "/sums";
  static constexpr char kIndex[] = "/index";

  // A store on a disk of its own.
  struct Machine {
    Machine(const Image& image, ManualClock& clock, const IndexFileOptions& index_file)
        : t({.files = &disk,
             .path = kDb,
             .clock = &clock,
             .store = {.usage = &usage, .compaction_slice = {}, .compaction_batch_records = 3},
             .defragment_step_bytes = 4096,
             .map_reserve_bytes = 0,
             .checksums_path = kSums,
             .index_file = index_file}) {
      for (const auto& [path, contents] : image) disk.Put(path, contents);
    }

    // All that a start loads.
    std::string Describe() {
      std::string text;
      for (const auto& [lease, key] : t.store->TakeAttachments())
        text += fmt::format("lease {} has {}\n", lease, key);
      for (const auto& [prefix, n] : usage.Sample().rows) {
        text += fmt::format("{}: {} {} {} {} {}\n", prefix, n.keys, n.live_bytes,
                            n.history_versions, n.history_bytes, n.uncompacted_writes);
      }
      const int64_t current = t.store->current_revision();
      for (int64_t at = std::max<int64_t>(1, t.store->compact_revision()); at <= current; ++at) {
        for (const TestKv& kv :
             t.Get({.key = " ", .range_end = kToEnd, .revision = at, .keys_only = true})) {
          text += fmt::format("at {}: {} {} {} {}\n", at, kv.key, kv.created, kv.mod, kv.version);
        }
      }
      return text + fmt::format("{} bytes", t.store->stats().index_bytes);
    }

    test_support::MemoryFiles disk;
    UsageMeter usage;
    TestStore t;
  };

  void SetUp() override {
    base::SetLogLevel(base::LogLevel::kError);
    Start({});
  }
  void TearDown() override { base::SetLogLevel(base::LogLevel::kInfo); }

  Image Files() const {
    Image image;
    for (const std::string& path : machine_->disk.AllPaths()) {
      if (auto contents = machine_->disk.Contents(path); contents.ok()) image[path] = *contents;
    }
    return image;
  }

  absl::Status Open(const Image& image) {
    machine_ = std::make_unique<Machine>(image, clock_, options_);
    return machine_->t.Open();
  }

  // Returns whether the index file was used.
  bool Start(const Image& image) {
    EXPECT_OK(Open(image));
    Machine scanned({{kDb, Files()[kDb]}}, clock_, {});
    EXPECT_OK(scanned.t.Open());
    EXPECT_EQ(machine_->Describe(), scanned.Describe());
    return backend().used_index_file();
  }
  bool KillAndStart() { return Start(Files()); }
  bool CutPowerAndStart() {
    machine_->disk.Crash(random_);
    return Start(Files());
  }

  Backend& backend() { return *machine_->t.backend; }
  bool alive() { return backend().fatal_status().ok(); }

  void Run(uint64_t steps, base::Duration pause = std::chrono::milliseconds(30)) {
    for (uint64_t i = 0; i < steps; ++i, clock_.now += pause) backend().RunOnce();
  }
  void RunUntilIdle() {
    while (backend().RunOnce() != base::Duration::max()) clock_.now += std::chrono::seconds(1);
  }

  void ChangeKeys(base::Random& random) {
    const auto key = [&] { return fmt::format("/{}/{}", random.Below(3), random.Below(6)); };
    machine_->t.Txn([&](WriteTxn& txn) {
      for (uint64_t i = random.Below(3); i < 3; ++i) {
        const std::string name = key();
        if (random.OneIn(5)) {
          EXPECT_OK(txn.DeleteRange(name, random.OneIn(4) ? key() : ""));
        } else {
          const std::string value(random.Below(random.OneIn(10) ? 6000 : 200), 'v');
          EXPECT_OK(txn.Put(name, value, static_cast<int64_t>(random.Below(4)) - 1));
        }
      }
    });
  }
  void Compact(int64_t revision) {
    if (revision > machine_->t.store->compact_revision()) {
      EXPECT_OK(machine_->t.Compact(revision));
    }
  }
  void Fill() {
    for (int i = 0; i < 30; ++i) ChangeKeys(random_);
    RunUntilIdle();
  }

  // Every kind of step that writes the file, up to the first fatal error.
  void RunScript() {
    base::SeededRandom random(1);
    for (int i = 0; i < 24 && alive(); ++i) {
      ChangeKeys(random);
      if (i == 14) Compact(machine_->t.store->current_revision());
      if (i == 16) backend().StartDefragment([](const absl::Status&) {});
      Run(i < 14 ? 1 : 5);
    }
  }

  base::SeededRandom random_{base::TestSeed()};
  ManualClock clock_;
  IndexFileOptions options_{.path = kIndex, .audit_bytes_max = 0, .step_bytes = 400};
  std::unique_ptr<Machine> machine_;
};

TEST_F(IndexFileTest, RandomHistoriesLoadAsAScanDoes) {
  int used = 0;
  int in_compaction = 0;
  Image earlier = Files();
  for (int turn = 0; turn < 3000 && !HasFailure(); ++turn) {
    const uint64_t draw = random_.Below(100);
    const int64_t revision = machine_->t.store->current_revision();
    if (draw < 55) {
      ChangeKeys(random_);
    } else if (draw < 85) {
      Run(random_.Below(8));
    } else if (draw < 91) {
      Compact(std::max<int64_t>(1, revision - static_cast<int64_t>(random_.Below(8))));
    } else if (draw < 93) {
      backend().StartDefragment([](const absl::Status&) {});
    } else if (draw < 97) {
      if (random_.OneIn(3)) machine_->t.Close();
      const Image image = Files();
      const bool fits = Start(image);
      used += fits;
      in_compaction += fits && machine_->t.store->stats().compactions_running > 0;
    } else if (draw < 98) {
      CutPowerAndStart();
    } else if (draw < 99) {
      Image mixed = Files();
      const char* const path = random_.OneIn(2) ? kDb : kIndex;
      std::swap(mixed[path], earlier[path]);
      if (!mixed[kDb].empty()) Start(mixed);
      if (random_.OneIn(2)) earlier = Files();
    } else {
      machine_->disk.Put("/received", earlier[kDb]);
      ASSERT_OK(machine_->t.store->Reload("/received"));
    }
  }
  EXPECT_GT(used, 30);
  EXPECT_GT(in_compaction, 0);
}

TEST_F(IndexFileTest, EveryStepMayFailOrBeTheLast) {
  for (uint64_t n = 1; !HasFailure(); ++n) {
    for (const bool once : {false, true}) {
      SCOPED_TRACE(fmt::format("operation {}, once: {}", n, once));
      Start({});
      machine_->disk.FailAt(n, absl::InternalError("input/output error"), once);
      RunScript();
      if (!machine_->disk.failure_reached()) {
        ASSERT_GT(n, 100U);
        return;
      }
      if (once && alive()) {
        RunUntilIdle();
        EXPECT_TRUE(KillAndStart());
        continue;
      }
      const Image killed = Files();
      CutPowerAndStart();
      Start(killed);
    }
  }
}

TEST_F(IndexFileTest, AKillBetweenAnyTwoStepsKeepsItUsable) {
  Fill();
  for (int i = 0; i < 40; ++i) {
    ChangeKeys(random_);
    if (i == 3) Compact(machine_->t.store->current_revision());
    Run(static_cast<uint64_t>(i));
    ASSERT_TRUE(KillAndStart()) << i;
  }
}

TEST_F(IndexFileTest, AFileOfAnyOtherDbIsIgnored) {
  Fill();
  const Image common = Files();
  std::vector<Image> branches;
  for (const char* key : {"/left", "/fork"}) {
    ASSERT_TRUE(Start(common));
    machine_->t.Put(key, "v");
    RunUntilIdle();
    branches.push_back(Files());
  }
  const Image own = branches[0];
  const auto with_db = [&own](const std::string& db) {
    Image image = own;
    image[kDb] = db;
    return image;
  };
  for (const size_t meta : {0U, 4096U})
    ASSERT_EQ(own.at(kDb).substr(meta, 80), branches[1][kDb].substr(meta, 80));
  EXPECT_FALSE(Start(with_db(branches[1][kDb])));
  EXPECT_FALSE(Start(with_db(common.at(kDb))));
  EXPECT_FALSE(Start(with_db(test_support::WithoutChecksums(own.at(kDb)))));

  // An earlier release, which keeps the checksums but not this file.
  options_.path.clear();
  Start(own);
  machine_->t.Put("/theirs", "v");
  RunUntilIdle();
  options_.path = kIndex;
  EXPECT_FALSE(KillAndStart());
  EXPECT_TRUE(Start(own));
}

TEST_F(IndexFileTest, ADamagedFileIsIgnoredAndWrittenAgain) {
  for (const char* key : {"a", "b", "c"}) machine_->t.Put(key, "v", 7);
  RunUntilIdle();
  const Image intact = Files();
  for (size_t at = 0; at < intact.at(kIndex).size(); ++at) {
    Image image = intact;
    image[kIndex][at] ^= 1;
    EXPECT_FALSE(Start(image)) << at;
    image[kIndex] = intact.at(kIndex).substr(0, at);
    EXPECT_FALSE(Start(image)) << at;
    EXPECT_EQ(Files(), image);
    RunUntilIdle();
    EXPECT_EQ(Files(), intact);
  }
}

TEST_F(IndexFileTest, AStopFinishesWhatAFullLoadBegan) {
  for (int i = 0; i < 10; ++i) machine_->t.Put(std::to_string(i) + std::string(100'000, 'k'), "v");
  RunUntilIdle();
  ASSERT_FALSE(Start({{kDb, Files()[kDb]}}));
  Run(1);
  ASSERT_FALSE(Files().contains(kIndex));
  machine_->t.Close();
  EXPECT_TRUE(KillAndStart());
}

TEST_F(IndexFileTest, ItStaysSmallAndForgetsDeletedKeys) {
  for (int i = 0; i < 20; ++i) machine_->t.Put(fmt::format("steady-{:02}", i), "v");
  RunUntilIdle();
  const size_t steady_bytes = Files()[kIndex].size();
  for (int i = 0; i < 100; ++i) {
    Compact(machine_->t.Put("hot", "v"));
    RunUntilIdle();
    ASSERT_LT(Files()[kIndex].size(), 3 * steady_bytes);
  }
  machine_->t.Delete("steady-00");
  Compact(machine_->t.Put("hot", "v"));
  RunUntilIdle();
  ASSERT_OK(backend().Defragment());
  RunUntilIdle();
  EXPECT_EQ(Files()[kIndex].find("steady-00"), std::string::npos);
  EXPECT_TRUE(KillAndStart());
}

TEST_F(IndexFileTest, ItLeavesTheLastOfTheDiskToTheDb) {
  Fill();
  machine_->disk.SetCapacity(machine_->disk.used_bytes() + (100 << 20));
  machine_->t.Put(std::string(1 << 20, 'k'), "v");
  Run(5, std::chrono::hours(1));
  EXPECT_TRUE(alive());
  EXPECT_EQ(Files().size(), 2U);
  machine_->disk.SetCapacity(~uint64_t{0});
  RunUntilIdle();
  EXPECT_TRUE(KillAndStart());
}

TEST_F(IndexFileTest, ALargeDbIsAuditedOnceARecordIsFoundDamaged) {
  machine_->t.Put("first", "v");
  machine_->t.Put("key", std::string(9000, 'v') + "the value");
  for (int i = 0; i < 10; ++i) machine_->t.Put("last", std::string(3000, 'v'));
  backend().Put(Bucket::kMembers, "id", std::string(3000, 'm') + "the member");
  RunUntilIdle();
  const auto damaged = [intact = Files()](std::string_view text) {
    Image image = intact;
    image[kDb][image[kDb].find(text)] ^= 1;
    return image;
  };
  EXPECT_TRUE(bolt::IsDamage(Open(damaged("the member"))));

  ASSERT_OK(Open(damaged("the value")));
  EXPECT_TRUE(backend().skipped_audit());
  EXPECT_TRUE(bolt::IsDamage(machine_->t.GetStatus({.key = "key"})));
  EXPECT_TRUE(bolt::IsDamage(Open(Files())));

  options_.audit_bytes_max = 1 << 20;
  EXPECT_TRUE(bolt::IsDamage(Open(damaged("the value"))));
}

TEST_F(IndexFileTest, OpensVersion1) {
  const std::string stem = ENGRAM_SOURCE_DIR "/tests/data/mvcc/engram-index-1";
  ASSERT_OK_AND_ASSIGN(const std::string index,
                       base::ReadFile(base::PosixFiles(), stem + ".index"));
  ASSERT_OK_AND_ASSIGN(const std::string packed,
                       base::ReadFile(base::PosixFiles(), stem + ".db.zst"));
  std::string db(32 << 20, '\0');
  const size_t db_bytes = ZSTD_decompress(db.data(), db.size(), packed.data(), packed.size());
  ASSERT_FALSE(ZSTD_isError(db_bytes));
  db.resize(db_bytes);
  EXPECT_TRUE(Start({{kDb, db}, {kIndex, index}}));
  EXPECT_THAT(machine_->t.Get({.key = "a", .range_end = "z"}),
              testing::ElementsAre(TestKv{"a", "2", 2, 3, 2, 0}, TestKv{"b", "3", 4, 4, 1, 7}));
}

}  // namespace
}  // namespace mvcc

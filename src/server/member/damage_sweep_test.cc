// Every file of a data directory zeroed, cut, flipped, removed or replaced by an older copy. The
// member starts with all that it acknowledged, or refuses, names the file and changes no byte.
#include <cstdlib>
#include <iostream>

#include "absl/functional/function_ref.h"
#include "base/files.h"
#include "member/fixture_for_test.h"
#include "member/stored_log.h"
#include "wal/scan.h"

namespace member {
namespace {

using Image = std::map<std::string, std::string>;  // path -> contents

Image ImageOf(const test_support::MemoryFiles& disk) {
  Image image;
  for (const std::string& path : disk.AllPaths()) {
    if (auto contents = disk.Contents(path); contents.ok()) image[path] = *std::move(contents);
  }
  return image;
}

void UseSmallFiles(TestMember& t) {
  t.options.wal_segment_bytes = 8192;
  t.options.snapshot_count = 25;
  t.options.snapshot_catchup_entries = 5;
  t.options.backend_batch_interval = std::chrono::hours(1);
}

// A member's files at the end of its life and at earlier times, and what it has acknowledged.
struct Life {
  Image last;
  std::vector<Image> earlier;
  std::vector<std::string> keys;
  // The keys after each write, from the last one that the db file holds on.
  std::vector<std::vector<std::string>> since_commit;
};

Life Live(bool ends_in_order) {
  TestMember t;
  UseSmallFiles(t);
  Life life;
  EXPECT_OK(t.StartReady());
  EXPECT_OK(t.Grant(7, 100000).status);
  for (int i = 0; i < 90; ++i) {
    EXPECT_OK(t.Put(fmt::format("k{}", i % 30), std::string(300, static_cast<char>('a' + i % 26)),
                    i % 3 == 0 ? 7 : 0)
                  .status);
    if (i % 12 == 0) {
      EXPECT_OK(t.member->backend().ForceCommit());
      life.earlier.push_back(ImageOf(t.disk));
      life.since_commit.clear();
    }
    life.since_commit.push_back(t.Keys());
  }
  life.keys = t.Keys();
  if (ends_in_order) {
    EXPECT_OK(t.member->Stop());
    life.since_commit = {life.keys};
  }
  life.last = ImageOf(t.disk);
  return life;
}

struct Harm {
  std::string what;
  std::optional<std::string> contents;  // nothing: the file is removed
  // Whether the damage ends with the file's last used byte or behind it. In the last segment, what
  // is left may then be a whole log, or one whose last write was torn.
  bool reaches_the_end = true;
};

// One at a time: together, the damaged copies of the db take gigabytes.
void ForEachHarmTo(const std::string& path, const Life& life, uint64_t stride, base::Random& random,
                   absl::FunctionRef<void(const Harm&)> visit) {
  constexpr uint64_t kLastSaveBytes = 1024;  // with the one before it, which its head vouches for
  const std::string& whole = life.last.at(path);
  const uint64_t used = whole.find_last_not_of('\0') + 1;
  visit({"removed", std::nullopt});
  visit({"emptied", ""});
  visit({"zeroed", std::string(whole.size(), '\0')});
  for (const Image& image : life.earlier) {
    if (image.contains(path)) visit({"an older copy", image.at(path)});
  }
  for (uint64_t step = 0; step < used; step += stride) {
    const uint64_t at = step + random.Below(std::min(stride, used - step));
    visit({fmt::format("cut at {}", at), whole.substr(0, at)});
    std::string bytes = whole;
    bytes[at] = static_cast<char>(bytes[at] ^ 1 << random.Below(8));
    visit({fmt::format("flipped at {}", at), bytes, false});
    for (const uint64_t unit : {8U, 512U, 4096U}) {
      const uint64_t from = at / unit * unit;
      const uint64_t count = std::min(std::max<uint64_t>(unit, 512), whole.size() - from);
      bytes = whole;
      bytes.replace(from, count, count, '\0');
      visit({fmt::format("{} zeros at {}", count, from), bytes,
             from + count + kLastSaveBytes >= used});
    }
  }
}

struct Verdicts {
  int started = 0;
  int refused = 0;
  int lost_ends = 0;  // a limit: nothing contradicts the shorter log
};

class DamageSweep {
 public:
  explicit DamageSweep(bool ends_in_order) : life_(Live(ends_in_order)) {
    for (const auto& [path, contents] : life_.last) {
      if (path.ends_with(".wal")) last_segment_ = path;
    }
  }

  // `stride` is the mean distance between two places of damage in a WAL segment.
  Verdicts Run(uint64_t stride) {
    base::SeededRandom random(base::TestSeed());
    for (const auto& file : life_.last) {
      const std::string& path = file.first;
      const uint64_t apart = IsDb(path) ? 4 * stride : path == last_segment_ ? stride / 4 : stride;
      ForEachHarmTo(path, life_, apart, random, [&](const Harm& harm) {
        SCOPED_TRACE(path + ": " + harm.what);
        Try(path, harm);
      });
    }
    std::cout << verdicts_.started << " started, " << verdicts_.refused << " refused, "
              << verdicts_.lost_ends << " lost ends\n";
    return verdicts_;
  }

 private:
  static bool IsDb(const std::string& path) { return path.ends_with("/db"); }

  void Try(const std::string& path, const Harm& harm) {
    TestMember t;
    UseSmallFiles(t);
    for (const auto& [name, contents] : life_.last) t.disk.Put(name, contents);
    if (harm.contents.has_value()) {
      t.disk.Put(path, *harm.contents);
    } else {
      ASSERT_OK(t.disk.Remove(path));
    }
    const Image before = ImageOf(t.disk);

    if (const absl::Status started = t.Start(); !started.ok()) {
      ++verdicts_.refused;
      // Of a segment that is gone, only the place is known.
      EXPECT_THAT(std::string(started.message()),
                  testing::HasSubstr(harm.contents || IsDb(path) ? base::BaseName(path) : "/wal"));
      EXPECT_THAT(std::string(started.message()), testing::HasSubstr("engramutl snapshot restore"));
      EXPECT_TRUE(ImageOf(t.disk) == before) << "a refusal changed a file: " << started;
      return;
    }
    ASSERT_OK(t.Until([&] { return t.member->ready() || !t.observer.fatal.ok(); }));
    ASSERT_OK(t.observer.fatal);
    if (HasAllKeys(t)) {
      ++verdicts_.started;
      return;
    }
    ++verdicts_.lost_ends;
    EXPECT_TRUE(path == last_segment_ && harm.reaches_the_end) << "acknowledged data is lost";
    EXPECT_TRUE(std::count(life_.since_commit.begin(), life_.since_commit.end(), t.Keys()) > 0)
        << "the db file contradicts this loss";
  }

  bool HasAllKeys(TestMember& t) const {
    std::string found;
    return t.observer.fatal.ok() &&
           t.member->store().Range({.key = "k", .range_end = "l"}, &found).ok() &&
           t.Keys() == life_.keys;
  }

  const Life life_;
  std::string last_segment_;
  Verdicts verdicts_;
};

void Sweep(uint64_t stride) {
  for (const bool ends_in_order : {false, true}) {
    SCOPED_TRACE(ends_in_order ? "after a stop" : "after a kill");
    const Verdicts verdicts = DamageSweep(ends_in_order).Run(stride);
    EXPECT_GT(verdicts.started, 10);
    EXPECT_GT(verdicts.refused, 10);
  }
}

TEST(DamageSweepTest, ASample) { Sweep(4096); }

// Takes minutes: --gtest_also_run_disabled_tests.
TEST(DamageSweepTest, DISABLED_ManyOffsets) { Sweep(64); }

}  // namespace
}  // namespace member

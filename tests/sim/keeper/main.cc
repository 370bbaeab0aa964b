// The keeper's simulator; README.md has the flags.
#include <fmt/format.h>
#include <malloc.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <charconv>
#include <csignal>
#include <cstdio>
#include <mutex>
#include <string_view>
#include <thread>

#include "base/log.h"
#include "reverts.h"
#include "simulation.h"

namespace keeper_sim {
namespace {

constexpr uint64_t kAllSeeds = 5000;
// Fewer may leave a fault undrawn by chance.
constexpr uint64_t kSeedsForEveryFault = 100;
constexpr uint64_t kSeedsForPlant = 50;

struct Flags {
  uint64_t first = 1;
  uint64_t seeds = kSeedsForEveryFault;
  uint64_t jobs = 1;
  std::string_view plant;  // a name, or "all"
  bool twice = false;
  RunOptions run;
};

thread_local std::array<char, 48> running_seed = {};

// A failed CHECK of the product ends the process, and must not take the seed with it.
void OnAbort(int) {
  const std::string_view line(running_seed.data());
  if (::write(STDERR_FILENO, line.data(), line.size()) < 0) ::_exit(1);
}

Outcome RunNamed(uint64_t seed, const RunOptions& options) {
  *fmt::format_to(running_seed.data(), "aborted in seed {}\n", seed) = '\0';
  return options.reverts ? RunReverts(seed, options) : RunSeed(seed, options);
}

bool ParseFlags(const std::vector<std::string_view>& words, Flags* flags) {
  for (size_t i = 0; i < words.size(); ++i) {
    const std::string_view flag = words[i];
    const auto number = [&](auto* out) {
      if (++i == words.size()) return false;
      const char* const end = words[i].data() + words[i].size();
      const auto [stop, error] = std::from_chars(words[i].data(), end, *out);
      return error == std::errc() && stop == end && *out > 0;
    };
    bool ok = true;
    if (flag == "--seed") {
      ok = number(&flags->first);
      flags->seeds = 1;
    } else if (flag == "--seeds") {
      ok = number(&flags->seeds);
    } else if (flag == "--jobs") {
      ok = number(&flags->jobs);
    } else if (flag == "--steps") {
      ok = number(&flags->run.steps);
    } else if (flag == "--all") {
      flags->seeds = kAllSeeds;
    } else if (flag == "--plant" && i + 1 < words.size()) {
      flags->plant = words[++i];
    } else if (flag == "--wide") {
      flags->run.wide = true;
    } else if (flag == "--offsite") {
      flags->run.offsite = flags->run.wide = true;
    } else if (flag == "--reverts") {
      flags->run.reverts = true;
    } else if (flag == "--thorough") {
      flags->run.thorough = true;
    } else if (flag == "--twice") {
      flags->twice = true;
    } else if (flag == "--verbose") {
      flags->run.verbose = true;
    } else {
      ok = false;
    }
    if (!ok) return false;
  }
  return true;
}

bool RunSeeds(const Flags& flags) {
  std::mutex mutex;
  Outcome total;
  uint64_t failed = 0;
  std::atomic<uint64_t> next = flags.first;
  const auto work = [&] {
    for (uint64_t seed = next++; seed < flags.first + flags.seeds; seed = next++) {
      const Outcome outcome = RunNamed(seed, flags.run);
      const bool replays = !flags.twice || RunNamed(seed, flags.run).digest == outcome.digest;
      const std::lock_guard lock(mutex);
      for (const auto& [name, count] : outcome.drawn) total.drawn[name] += count;
      for (const auto& [name, count] : outcome.probes) total.probes[name] += count;
      if (const auto& violation = outcome.violation; violation.has_value()) {
        fmt::print("--seed {}: G{}: {}\n", seed, violation->guarantee, violation->text);
        ++failed;
      }
      if (!replays) fmt::print("--seed {}: a second run ends otherwise\n", seed);
      failed += !replays;
      std::fflush(stdout);
    }
  };
  std::vector<std::thread> threads;
  for (uint64_t i = 1; i < flags.jobs; ++i) threads.emplace_back(work);
  work();
  for (std::thread& thread : threads) thread.join();

  bool all_drawn = true;
  fmt::print("drawn:\n");
  for (const std::string& name :
       flags.run.reverts ? RevertStepNames() : FaultNames(flags.run.wide)) {
    fmt::print("{:9} {}\n", total.drawn[name], name);
    all_drawn = all_drawn && total.drawn[name] > 0;
  }
  fmt::print("checked:\n");
  for (const auto& [name, count] : total.probes) fmt::print("{:9} {}\n", count, name);
  fmt::print("{} seeds from {}, {} failed\n", flags.seeds, flags.first, failed);
  if (all_drawn || flags.seeds < kSeedsForEveryFault) return failed == 0;
  fmt::print("a fault was never drawn\n");
  return false;
}

// A seed counts only if it passes without the bug.
bool Catch(const PlantInfo& plant, const Flags& flags) {
  RunOptions clean = flags.run;
  clean.looking_for = &plant;
  clean.wide = clean.wide || plant.wide;
  clean.reverts = plant.plant == Plant::kPlanByNumbers;
  RunOptions planted = clean;
  planted.plant = plant.plant;
  for (uint64_t seed = flags.first; seed < flags.first + kSeedsForPlant; ++seed) {
    const std::optional<Violation> violation = RunNamed(seed, planted).violation;
    if (!violation.has_value() || RunNamed(seed, clean).violation.has_value()) continue;
    fmt::print("{}: caught by --seed {}: G{}: {}\n", plant.name, seed, plant.guarantee,
               violation->text);
    return true;
  }
  fmt::print("{}: NOT caught in {} seeds\n", plant.name, kSeedsForPlant);
  return false;
}

int Main(const std::vector<std::string_view>& words) {
  Flags flags;
  const auto is_meant = [&](const PlantInfo& one) {
    return flags.plant == "all" || flags.plant == one.name;
  };
  if (!ParseFlags(words, &flags) ||
      (!flags.plant.empty() && std::ranges::none_of(kPlants, is_meant))) {
    fmt::print(
        stderr,
        "usage: keeper_sim [--seed FIRST] [--seeds COUNT | --all] [--jobs N] [--steps N]\n"
        "                  [--wide | --offsite | --reverts] [--thorough] [--twice] [--verbose]\n"
        "                  [--plant NAME|all]\n");
    return 2;
  }
  base::SetLogLevel(flags.run.verbose ? base::LogLevel::kDebug : base::LogLevel::kPanic);
  std::signal(SIGABRT, OnAbort);
  // Otherwise each restore faults its large buffers in again.
  ::mallopt(M_MMAP_THRESHOLD, 32 << 20);
  ::mallopt(M_TRIM_THRESHOLD, 256 << 20);
  if (flags.plant.empty()) return RunSeeds(flags) ? 0 : 1;

  bool caught = true;
  for (const PlantInfo& plant : kPlants) {
    if (is_meant(plant)) caught = Catch(plant, flags) && caught;
    std::fflush(stdout);
  }
  return caught ? 0 : 1;
}

}  // namespace
}  // namespace keeper_sim

int main(int argc, char** argv) { return keeper_sim::Main({argv + 1, argv + argc}); }

// engram_sim: clusters of production members under simulated faults, for as many seeds as wanted.
// Usage: tests/sim/README.md.
#include <fmt/format.h>
#include <malloc.h>

#include <algorithm>
#include <cstdlib>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "base/log.h"
#include "sim/pods/scenario.h"
#include "sim/runner.h"
#include "sim/scenario.h"

namespace sim {
namespace {

constexpr char kUsage[] =
    "usage: engram_sim [--seeds N | --all] [--seed S] [--jobs N] [--twice N] [--verbose]\n"
    "       engram_sim --autopilot or --pods, with the same options\n"
    "       engram_sim --every-operation [--seeds N] [--seed S] [--jobs N]\n"
    "       engram_sim --break no-fsync|meta-first|index-early|resend|db-ahead, likewise\n"
    "       engram_sim --break wrong-id|deletes-files|blind|own-key|silent|no-journal, likewise\n"
    "       engram_sim --break no-record|silent-is-empty|no-password, likewise\n"
    "The first seed is --seed, else ENGRAM_TEST_SEED, else 1.\n";

// Seeds enough for each rare event to be met many times over.
constexpr uint64_t kSeedsForCounters = 200;
constexpr uint64_t kAllSeeds = 20'000;

struct Arguments {
  uint64_t seed = 1;
  uint64_t seeds = 1;
  uint64_t twice = 50;  // each seed that is a multiple of it runs twice; 0: none
  int jobs = 1;
  bool every_operation = false;
  bool verbose = false;
  bool autopilot = false;
  bool pods = false;
  Breakage breakage = Breakage::kNone;
  std::string_view
      rule;  // of autopilot or pods, whose checker must be the one that finds the breakage
};

struct PlantedBug {
  std::string_view name;
  Breakage breakage;
  std::string_view rule;
};
constexpr PlantedBug kPlantedBugs[] = {{"no-fsync", Breakage::kNoFsync, ""},
                                       {"meta-first", Breakage::kMetaFirst, ""},
                                       {"index-early", Breakage::kIndexEarly, ""},
                                       {"resend", Breakage::kResend, ""},
                                       {"wrong-id", Breakage::kWrongId, "A1:"},
                                       {"deletes-files", Breakage::kDeletesFiles, "A1:"},
                                       {"blind", Breakage::kBlind, "A1:"},
                                       {"own-key", Breakage::kOwnKey, "A2:"},
                                       {"silent", Breakage::kSilent, "A3:"},
                                       {"no-journal", Breakage::kNoJournal, "A4:"},
                                       {"db-ahead", Breakage::kDbAhead, ""},
                                       {"no-record", Breakage::kNoRecord, "P2:"},
                                       {"silent-is-empty", Breakage::kSilentIsEmpty, "P1:"},
                                       {"no-password", Breakage::kNoPassword, "P3:"}};

std::optional<Arguments> Parse(int argc, char** argv) {
  Arguments args;
  if (const char* seed = std::getenv("ENGRAM_TEST_SEED"); seed != nullptr)
    args.seed = std::strtoull(seed, nullptr, 10);
  for (int i = 1; i < argc; ++i) {
    const std::string_view name = argv[i];
    if (name == "--all") {
      args.seeds = kAllSeeds;
    } else if (name == "--every-operation") {
      args.every_operation = true;
    } else if (name == "--autopilot") {
      args.autopilot = true;
    } else if (name == "--pods") {
      args.pods = true;
    } else if (name == "--verbose") {
      args.verbose = true;
    } else if (i + 1 == argc) {
      return std::nullopt;
    } else if (name == "--break") {
      const PlantedBug* const bug =
          std::ranges::find(kPlantedBugs, std::string_view(argv[++i]), &PlantedBug::name);
      if (bug == std::end(kPlantedBugs)) return std::nullopt;
      args.breakage = bug->breakage;
      args.rule = bug->rule;
      args.autopilot |= bug->rule.starts_with('A');
      args.pods |= bug->rule.starts_with('P');
    } else {
      const uint64_t number = std::strtoull(argv[++i], nullptr, 10);
      if (name == "--seeds") {
        args.seeds = number;
      } else if (name == "--seed") {
        args.seed = number;
      } else if (name == "--twice") {
        args.twice = number;
      } else if (name == "--jobs" && number > 0 && number <= 256) {
        args.jobs = static_cast<int>(number);
      } else {
        return std::nullopt;
      }
    }
  }
  return args;
}

Outcome RunOnce(uint64_t seed, const Arguments& args) {
  if (args.pods) return RunPods(seed, args.breakage, args.verbose);
  Scenario scenario(seed, FoundersOf(seed), args.breakage, args.verbose);
  scenario.Run(args.autopilot);
  World& world = scenario.world();
  return {.counters = world.counters(), .digest = world.digest(), .text = world.failure()};
}

Outcome RunSeed(uint64_t seed, const Arguments& args) {
  Outcome outcome;
  const int runs = args.twice > 0 && seed % args.twice == 0 ? 2 : 1;
  for (int run = 0; run < runs && outcome.text.empty(); ++run) {
    const uint64_t first = outcome.digest;
    outcome = RunOnce(seed, args);
    if (run == 1 && outcome.digest != first)
      outcome.text = fmt::format("the second run ended on {:016x}, the first on {:016x}",
                                 outcome.digest, first);
  }
  return outcome;
}

// An error at every operation that the script of a seed reaches, in three kinds.
Outcome RunEveryOperation(uint64_t seed, const Arguments& args) {
  struct Kind {
    const char* name;
    bool once;
    bool power_cut;
  };
  static constexpr Kind kKinds[] = {{"I/O errors", false, false},
                                    {"an I/O error, then a power cut", true, true},
                                    {"a power cut", false, true}};
  Outcome outcome;
  for (const Kind& kind : kKinds) {
    bool reached = true;
    for (uint64_t n = 1; reached; ++n) {
      if (args.verbose) fmt::print(stderr, "--- {} at operation {}\n", kind.name, n);
      Scenario scenario(seed, seed % 4 == 0 ? 3 : 1, args.breakage, args.verbose);
      reached = scenario.RunWithDiskFailure(n, kind.once, kind.power_cut);
      World& world = scenario.world();
      outcome.counters.Add(world.counters());
      outcome.digest = outcome.digest * 31 + world.digest();
      if (world.failed()) {
        outcome.text = fmt::format("{} at operation {}: {}", kind.name, n, world.failure());
        return outcome;
      }
    }
  }
  return outcome;
}

// Returns whether none is zero that this kind of run is meant to meet.
bool PrintCounters(const Counters& counters, const Arguments& args) {
  bool all_met = true;
  for (size_t i = 0; i < kCountNames.size(); ++i) {
    const auto count = static_cast<Count>(i);
    const bool wanted = count >= kFirstPodCount
                            ? args.pods
                            : !args.pods && (count >= kFirstAutopilotCount) == args.autopilot;
    if (!wanted && counters.values[i] == 0) continue;
    fmt::print("{:>10}  {}\n", counters.values[i], kCountNames[i]);
    all_met = all_met && counters.values[i] > 0;
  }
  return all_met;
}

// A build that is broken on purpose must be found out.
int ProveBroken(const Arguments& args) {
  bool caught = false;
  RunTasks(
      args.seed, args.seeds, 1, [&](uint64_t seed) { return RunSeed(seed, args); },
      [&](uint64_t seed, const Outcome& outcome) {
        if (outcome.text.empty()) return true;
        caught = outcome.text.find(args.rule) != std::string::npos;
        fmt::print("caught by seed {}, the {}. of this run: {}\n", seed, seed - args.seed + 1,
                   outcome.text);
        return args.pods && !caught;  // these break several rules
      });
  if (!caught) fmt::print("NOT CAUGHT in {} seeds\n", args.seeds);
  return caught ? 0 : 1;
}

int RunAll(const Arguments& args) {
  Counters total;
  uint64_t failures = 0;
  std::map<uint64_t, uint64_t> digests;
  RunTasks(
      args.seed, args.seeds, args.jobs,
      [&](uint64_t seed) {
        return args.every_operation ? RunEveryOperation(seed, args) : RunSeed(seed, args);
      },
      [&](uint64_t seed, const Outcome& outcome) {
        total.Add(outcome.counters);
        digests[seed] = outcome.digest;
        if (args.verbose) fmt::print("seed {} digest {:016x}\n", seed, outcome.digest);
        if (outcome.text.empty()) return true;
        fmt::print("FAILED seed {}: {}\n  again: engram_sim {}--seed {}\n", seed, outcome.text,
                   args.every_operation ? "--every-operation "
                   : args.pods          ? "--pods "
                   : args.autopilot     ? "--autopilot "
                                        : "",
                   seed);
        return ++failures < 20;
      });
  uint64_t digest = 0;
  for (const auto& [seed, of_seed] : digests) digest = digest * 31 + of_seed;
  const bool all_met = PrintCounters(total, args);
  fmt::print("{} seeds from {}, digest {:016x}, {} failures\n", digests.size(), args.seed, digest,
             failures);
  if (failures > 0) return 1;
  if (all_met || args.every_operation || args.seeds < kSeedsForCounters) return 0;
  fmt::print("FAILED: a fault or a rare path was never met\n");
  return 1;
}

int Main(int argc, char** argv) {
  const auto args = Parse(argc, argv);
  if (!args) {
    fmt::print(stderr, "{}", kUsage);
    return 2;
  }
  // Members are killed by the thousand here: what they say of it is no news.
  base::SetLogLevel(std::getenv("ENGRAM_SIM_LOG") == nullptr ? base::LogLevel::kFatal
                                                             : base::LogLevel::kInfo);
  fmt::print("first seed: ENGRAM_TEST_SEED={}\n", args->seed);
  return args->breakage == Breakage::kNone ? RunAll(*args) : ProveBroken(*args);
}

}  // namespace
}  // namespace sim

// Returning memory to the kernel, and faulting it in again, would take half of the time. Each start
// of a member calls this.
extern "C" int malloc_trim(size_t /*pad*/) noexcept { return 0; }

int main(int argc, char** argv) {
  mallopt(M_TRIM_THRESHOLD, 1 << 30);
  mallopt(M_MMAP_THRESHOLD, 32 << 20);
  return sim::Main(argc, argv);
}

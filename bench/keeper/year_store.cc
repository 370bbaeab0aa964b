// Fills the stores of a configuration as its daemon would have over the last days: the production
// agent, with its roll-ups and retention, backs up a small model cluster on a manual clock.
// bench/keeper/year runs it.
//
//   keeper_year_store CONFIG DAYS DENSE_MINUTES THIN_MINUTES
//
// In the last DENSE_MINUTES there is a segment at each interval of the policy. Before that, there
// is one segment, and one turn of every job that is due, each THIN_MINUTES.
#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <cstdio>
#include <memory>
#include <string_view>
#include <utility>

#include "agent/cluster_agent.h"
#include "base/log.h"
#include "base/status.h"
#include "config/load.h"
#include "model_network.h"
#include "repository/store_setup.h"

// These take the place of libc's: millions of syncs would take days, and nothing here has to
// survive a power cut.
extern "C" int fsync(int) { return 0; }
extern "C" int fdatasync(int) { return 0; }

namespace {

class PastClock final : public base::Clock {
 public:
  explicit PastClock(base::Duration ago) : began_(base::SystemClock().Wall() - ago) {}
  base::Duration Monotonic() const override { return elapsed; }
  base::Duration Wall() const override { return began_ + elapsed; }

  base::Duration elapsed{0};

 private:
  const base::Duration began_;
};

class RealStoresOfModel final : public repository::Backends {
 public:
  RealStoresOfModel(repository::Environment real, keeper_sim::ModelCluster& cluster)
      : real_(real), network_(cluster, real.clock, [] { return absl::OkStatus(); }) {}
  absl::StatusOr<std::shared_ptr<stores::Store>> OpenStore(const config::Store& store) override {
    return repository::OpenStore(real_, store, {});
  }
  capture::Network& network() override { return network_; }

 private:
  const repository::Environment real_;
  keeper_sim::ModelNetwork network_;
};

struct Span {
  base::Duration all{0};
  base::Duration dense{0};
  base::Duration thin_every{0};
};

absl::Status Fill(const std::string& config_path, const Span& span) {
  ASSIGN_OR_RETURN(config::Loaded loaded, config::Load(base::PosixFiles(), config_path));
  config::Cluster& settings = loaded.config.clusters.front();
  if (!settings.policy.archive()) return absl::InvalidArgumentError("the policy has no archive");
  settings.endpoints = keeper_sim::ModelEndpoints();
  settings.snapshot_bandwidth = 0;
  settings.pause_max = {};

  PastClock clock(span.all);
  keeper_sim::ModelCluster cluster(clock, /*seed=*/1, /*remembers=*/false);
  repository::Environment env{base::PosixFiles(), clock, base::SystemRandom()};
  RealStoresOfModel backends(env, cluster);
  env.backends = &backends;
  env.threads = false;
  ASSIGN_OR_RETURN(const auto daemon,
                   agent::ClusterAgent::Create(env, loaded.config, settings, {.monitors = false}));
  RETURN_IF_ERROR(daemon->Attach());

  // Kubernetes compacts every five minutes what is older than five minutes.
  constexpr base::Duration kCompactEvery = std::chrono::minutes(5);
  base::Duration compacted_at{0};
  int64_t compact_next = 0;
  uint64_t segments = 0;
  for (; clock.elapsed < span.all; ++segments) {
    cluster.Write();
    daemon->RunDue();
    clock.elapsed += settings.policy.segment_every;
    daemon->RunDue();
    if (clock.elapsed - compacted_at >= kCompactEvery) {
      cluster.Compact(std::exchange(compact_next, cluster.committed().revision));
      compacted_at = clock.elapsed;
    }
    if (clock.elapsed < span.all - span.dense) {
      clock.elapsed = std::min(clock.elapsed + span.thin_every - settings.policy.segment_every,
                               span.all - span.dense);
    }
  }
  daemon->Stop();
  daemon->RunDue();

  // A store that was not kept as the policy says would measure something else.
  const agent::AgentState state = daemon->report().state;
  const std::string problem = state.error + state.retention.stopped;
  if (!problem.empty() || state.holes > 0 || state.spool_bytes > 0) {
    return base::MakeStatus(absl::StatusCode::kInternal, "{} gaps, {} bytes in the spool; {}",
                            state.holes, state.spool_bytes, problem);
  }
  fmt::print("{} segments written, {} objects pruned\n", segments, state.pruned_objects);
  return absl::OkStatus();
}

// 0: it is no positive number.
int Positive(std::string_view word) {
  int number = 0;
  const auto [end, error] = std::from_chars(word.data(), word.data() + word.size(), number);
  return error == std::errc() && end == word.data() + word.size() ? std::max(number, 0) : 0;
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 5 || Positive(argv[2]) == 0 || Positive(argv[3]) == 0 || Positive(argv[4]) == 0) {
    fmt::print(stderr, "usage: keeper_year_store CONFIG DAYS DENSE_MINUTES THIN_MINUTES\n");
    return 2;
  }
  base::SetLogLevel(base::LogLevel::kWarn);
  const absl::Status filled =
      Fill(argv[1], {.all = Positive(argv[2]) * std::chrono::hours(24),
                     .dense = std::chrono::minutes(Positive(argv[3])),
                     .thin_every = std::chrono::minutes(Positive(argv[4]))});
  if (!filled.ok()) fmt::print(stderr, "{}\n", base::Message(filled));
  return filled.ok() ? 0 : 1;
}

// Fills the store of a configuration as its daemon would have over the last days: the production
// agent, with its roll-ups and retention, backs up a small model cluster on a manual clock.
// bench/keeper/year runs it.
//
//   keeper_year_store CONFIG DAYS DENSE_MINUTES THIN_MINUTES
//
// In the last DENSE_MINUTES there is a segment at each interval of the policy. Before that, there
// is one segment, and one turn of every job that is due, each THIN_MINUTES.
//
// A week's segments would cost a daemon half an hour of CPU. So until the last three hours the
// store is in memory, housekeeping and retention run seldom, and dense segments go straight into
// roll-ups (bulk_archive.h). The last three hours are all the daemon's, as configured, so they
// leave as many live segments and log records as it always has.
#include <fmt/format.h>
#include <malloc.h>

#include <algorithm>
#include <charconv>
#include <cstdio>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>

#include "absl/functional/function_ref.h"
#include "agent/cluster_agent.h"
#include "agent/connect.h"
#include "agent/state_file.h"
#include "base/log.h"
#include "base/status.h"
#include "bulk_archive.h"
#include "config/load.h"
#include "model_network.h"
#include "repository/repository.h"
#include "repository/store_setup.h"
#include "stores/testing/memory_store.h"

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

constexpr base::Duration kAsConfiguredFor = std::chrono::hours(3);
constexpr base::Duration kSeldom = std::chrono::hours(3);
constexpr uint64_t kSegmentsOfTurn = 10;  // in bulk, between two turns of the daemon
// Kubernetes compacts every five minutes what is older than five minutes.
constexpr base::Duration kCompactEvery = std::chrono::minutes(5);

struct Span {
  base::Duration all{0};
  base::Duration dense{0};
  base::Duration thin_every{0};
};

class Filler final : public repository::Backends {
 public:
  Filler(const config::Config& config, const Span& span)
      : config_(config),
        span_(span),
        clock_(span.all),
        cluster_(clock_, /*seed=*/1, /*remembers=*/false),
        network_(cluster_, clock_, [] { return absl::OkStatus(); }),
        store_(std::make_shared<stores::MemoryStore>(clock_)) {}

  absl::Status Run() {
    config::Cluster settings = config_.clusters.front();
    settings.endpoints = keeper_sim::ModelEndpoints();
    settings.snapshot_bandwidth = 0;
    settings.pause_max = {};
    config::Cluster seldom = settings;
    seldom.retention.every = 2 * kSeldom;
    const base::Duration bulk_until = span_.all - kAsConfiguredFor;
    RETURN_IF_ERROR(RunDaemon(seldom, kSeldom, std::min(span_.all - span_.dense, bulk_until)));
    if (clock_.elapsed < bulk_until) RETURN_IF_ERROR(RunInBulk(seldom, bulk_until));
    RETURN_IF_ERROR(MoveToRealStore());
    RETURN_IF_ERROR(RunDaemon(settings, base::Duration(0), span_.all));
    fmt::print("{} segments written, {} objects pruned\n", segments_, pruned_);
    return absl::OkStatus();
  }

  absl::StatusOr<std::shared_ptr<stores::Store>> OpenStore(const config::Store&) override {
    return store_;
  }
  capture::Network& network() override { return network_; }

 private:
  repository::Environment env() {
    return {.files = base::PosixFiles(),
            .clock = clock_,
            .random = base::SystemRandom(),
            .backends = this,
            .threads = false};
  }

  absl::StatusOr<std::unique_ptr<agent::ClusterAgent>> Start(
      const config::Cluster& settings, base::Duration housekeeping_pause_min) {
    ASSIGN_OR_RETURN(auto daemon,
                     agent::ClusterAgent::Create(
                         env(), config_, settings,
                         {.monitors = false, .housekeeping_pause_min = housekeeping_pause_min}));
    RETURN_IF_ERROR(daemon->Attach());
    return daemon;
  }

  absl::Status RunDaemon(const config::Cluster& settings, base::Duration housekeeping_pause_min,
                         base::Duration until) {
    ASSIGN_OR_RETURN(const auto daemon, Start(settings, housekeeping_pause_min));
    while (clock_.elapsed < until)
      WriteSegment(settings.policy.segment_every, [&] { daemon->RunDue(); });
    return Stop(*daemon);
  }

  // The daemon does all but the archive, which it takes up again afterwards.
  absl::Status RunInBulk(const config::Cluster& settings, base::Duration until) {
    const std::string state_path = agent::StatePath(config_.state_dir, settings.name);
    ASSIGN_OR_RETURN(agent::StateFile state, agent::LoadState(base::PosixFiles(), state_path));
    ASSIGN_OR_RETURN(const auto stored, repository::Repository::Open(env(), config_, settings, {}));
    ASSIGN_OR_RETURN(const repository::WriterKeys keys, repository::LoadWriterKeys(env(), config_));
    ASSIGN_OR_RETURN(const std::string writer, repository::WriterId(env(), config_.state_dir));
    ASSIGN_OR_RETURN(const auto cluster, agent::OpenCluster(env(), settings));
    keeper_bench::BulkArchive bulk(env(), *store_, keys.signing,
                                   {.scratch_path = base::JoinPath(config_.state_dir, "segment"),
                                    .span = settings.policy.roll_ups.front(),
                                    .beginning = stored.catalog().BeginningOf(state.timeline)});
    capture::Archiver archiver(
        *cluster, base::PosixFiles(), clock_, base::SystemRandom(),
        {.cluster = settings.name,
         .timeline = state.timeline,
         .writer = writer,
         .segment_every = settings.policy.segment_every,
         .seal = keys.seal,
         .keeper_version = *stored.inventory().objects.front().keeper_version,
         .position = state.archive},
        bulk);

    config::Cluster without_archive = settings;
    without_archive.policy.segment_every = base::Duration(0);
    ASSIGN_OR_RETURN(const auto daemon, Start(without_archive, kSeldom));
    std::optional<capture::ArchiveEnd> end = archiver.Step();
    while (clock_.elapsed < until && !end.has_value()) {
      WriteSegment(settings.policy.segment_every, [&] { end = archiver.Step(); });
      RETURN_IF_ERROR(archiver.stalled());
      if (segments_ % kSegmentsOfTurn == 0) daemon->RunDue();
    }
    if (end.has_value()) return absl::InternalError("the archive ended: " + end->text);
    RETURN_IF_ERROR(bulk.RollUp());
    RETURN_IF_ERROR(Stop(*daemon));

    ASSIGN_OR_RETURN(state, agent::LoadState(base::PosixFiles(), state_path));
    state.archive = bulk.position();
    return agent::SaveState(base::PosixFiles(), state_path, state);
  }

  absl::Status Stop(agent::ClusterAgent& daemon) {
    daemon.RunDue();  // else the next one takes the last pause for a step of the clock
    daemon.Stop();
    daemon.RunDue();

    // A store that was not kept as the policy says would measure something else.
    const agent::AgentState state = daemon.report().state;
    const std::string problem = state.error + state.retention.stopped;
    if (!problem.empty() || state.holes > 0 || state.spool_bytes > 0) {
      return base::MakeStatus(absl::StatusCode::kInternal, "{} gaps, {} bytes in the spool; {}",
                              state.holes, state.spool_bytes, problem);
    }
    pruned_ += state.pruned_objects;
    return absl::OkStatus();
  }

  void WriteSegment(base::Duration segment_every, absl::FunctionRef<void()> archive) {
    cluster_.Write();
    archive();
    clock_.elapsed += segment_every;
    archive();
    ++segments_;

    if (clock_.elapsed - compacted_at_ >= kCompactEvery) {
      cluster_.Compact(std::exchange(compact_next_, cluster_.committed().revision));
      compacted_at_ = clock_.elapsed;
    }
    if (const base::Duration dense_from = span_.all - span_.dense; clock_.elapsed < dense_from) {
      clock_.elapsed = std::min(clock_.elapsed + span_.thin_every - segment_every, dense_from);
    }
  }

  absl::Status MoveToRealStore() {
    ASSIGN_OR_RETURN(std::shared_ptr<stores::Store> real,
                     repository::OpenStore({base::PosixFiles(), clock_, base::SystemRandom()},
                                           config_.stores.front(), {}));
    const stores::Deadline deadline = stores::Deadline::In(clock_, std::chrono::hours(1));
    RETURN_IF_ERROR(stores::ForEachObject(
        *store_, "", deadline, [&](const stores::ObjectInfo& object) -> absl::Status {
          ASSIGN_OR_RETURN(const std::string bytes,
                           stores::GetBytes(*store_, object.name, object.bytes, deadline));
          return real->Put(object.name, stores::BytesContent(bytes), deadline);
        }));
    store_ = std::move(real);
    return absl::OkStatus();
  }

  const config::Config& config_;
  const Span span_;
  PastClock clock_;
  keeper_sim::ModelCluster cluster_;
  keeper_sim::ModelNetwork network_;
  std::shared_ptr<stores::Store> store_;
  base::Duration compacted_at_{0};
  int64_t compact_next_ = 0;
  uint64_t segments_ = 0;
  uint64_t pruned_ = 0;
};

absl::Status Fill(const std::string& config_path, const Span& span) {
  ASSIGN_OR_RETURN(const config::Loaded loaded, config::Load(base::PosixFiles(), config_path));
  const config::Policy& policy = loaded.config.clusters.front().policy;
  if (loaded.config.stores.size() != 1 || !policy.archive() || policy.roll_ups.empty()) {
    return absl::InvalidArgumentError("give one store, and a policy with an archive and roll-ups");
  }
  return Filler(loaded.config, span).Run();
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
  // Each segment has its own compression buffers, which must not cost page faults.
  mallopt(M_MMAP_THRESHOLD, 32 << 20);
  mallopt(M_TRIM_THRESHOLD, 1 << 30);
  base::SetLogLevel(base::LogLevel::kWarn);
  const absl::Status filled =
      Fill(argv[1], {.all = Positive(argv[2]) * std::chrono::hours(24),
                     .dense = std::chrono::minutes(Positive(argv[3])),
                     .thin_every = std::chrono::minutes(Positive(argv[4]))});
  if (!filled.ok()) fmt::print(stderr, "{}\n", base::Message(filled));
  return filled.ok() ? 0 : 1;
}

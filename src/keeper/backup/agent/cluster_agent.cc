#include "agent/cluster_agent.h"

#include <algorithm>
#include <mutex>
#include <optional>
#include <utility>

#include "agent/bundle_job.h"
#include "agent/heartbeat_job.h"
#include "agent/new_keys.h"
#include "agent/retention_job.h"
#include "agent/rights_job.h"
#include "agent/rollup_job.h"
#include "agent/snapshot_job.h"
#include "agent/verify_job.h"
#include "base/status.h"
#include "repository/guard_names.h"

namespace agent {
namespace {

constexpr base::Duration kAttachRetryAfter = std::chrono::seconds(1);
constexpr base::Duration kShutdownPatience = std::chrono::seconds(10);

}  // namespace

class ClusterAgent::Impl {
 public:
  Impl(repository::Environment env, const config::Config& config, const config::Cluster& cluster,
       repository::WriterKeys keys, AgentOptions options)
      : scheduler(env.clock, env.threads),
        context{env, config, cluster, std::move(keys), scheduler},
        writers(context),
        tracker(context, writers),
        sharing(context),
        snapshots(context, tracker, writers, sharing,
                  [this] { return bundles.kubernetes_version(); }),
        bundles(context, tracker, writers, [this] { return snapshots.encryptions(); }),
        archive(context, tracker, snapshots, sharing,
                [this, observer = std::move(options.on_revision)](
                    const catalog::Timeline& timeline, const capture::WholeRevision& revision) {
                  new_keys_.OnRevision(revision.view, *tracker.current());
                  if (observer) observer(timeline, revision);
                }),
        monitor(context, tracker, sharing, [this] { return State(); }),
        clock_watch_(env.clock, cluster.name, maintenance::ConfirmedAfter(cluster.retention)),
        heartbeat_(context, tracker, clock_watch_),
        retention_(context, tracker, writers, clock_watch_),
        roll_ups_(context, tracker, writers),
        housekeeping_pause_min_(options.housekeeping_pause_min),
        attach_error_(context) {
    scheduler.Add({.step = [this] { return AttachStep(); }});
    if (options.monitors) {
      scheduler.Add({.step = [this] { return monitor.Step(); },
                     .first_after = Monitor::kStepEvery,
                     .on_stop = [this] { monitor.Finish(); }});
    }
    if (options.run_drill && cluster.drill.every > base::Duration(0)) {
      DrillJob* const job = &drills_.emplace(context, monitor, std::move(options.run_drill));
      scheduler.Add({.step = [job] { return job->Step(); }});
    }
  }

  absl::StatusOr<bool> Own() {
    const std::lock_guard lock(own_mutex_);
    if (lock_ != nullptr) return true;
    ASSIGN_OR_RETURN(auto file, context.env.files.Open(context.PathOf(repository::kLockName),
                                                       {.write = true, .create = true}));
    ASSIGN_OR_RETURN(const bool locked, file->TryLock(base::LockKind::kFlockExclusive));
    if (locked) lock_ = std::move(file);
    return locked;
  }

  absl::Status Attach(bool needs_a_store) {
    const std::lock_guard lock(attach_mutex_);
    if (scheduler.stopping()) return absl::CancelledError("stopped");
    if (tracker.current() != nullptr) return absl::OkStatus();
    ASSIGN_OR_RETURN(const bool own, Own());
    if (!own) {
      return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                              "another engram-keeper is using {}", context.Dir());
    }
    RETURN_IF_ERROR(
        capture::RemoveLeftSnapshot(context.env.files, context.PathOf(repository::kScratchName)));
    // Before the cluster is called: a dead one's last segments must reach the stores.
    RETURN_IF_ERROR(writers.Open(needs_a_store));
    return tracker.Attach();
  }

  void Shutdown() {
    const std::shared_ptr<ActiveTimeline> timeline = tracker.current();
    if (timeline == nullptr) return;
    // A store that is down or slow gets the rest after the next start.
    timeline->writer()->depot->WaitIdle(kShutdownPatience);
    // Heads that cover every record: after an orderly stop, a missing tail is evident.
    timeline->writer()->depot->SignHeads();
  }

 private:
  std::mutex attach_mutex_;  // before own_mutex_
  std::mutex own_mutex_;
  std::unique_ptr<base::File> lock_;  // released last, when no upload runs any more

 public:
  Scheduler scheduler;
  const Context context;
  TimelineWriters writers;
  TimelineTracker tracker;
  WorkSharing sharing;
  SnapshotJob snapshots;
  BundleJob bundles;
  ArchiveJob archive;
  Monitor monitor;

 private:
  base::Duration AttachStep() {
    const absl::Status attached = Attach(/*needs_a_store=*/false);
    if (scheduler.stopping()) return Job::kDone;
    attach_error_.Set(std::string(base::Message(attached)));
    if (!attached.ok()) return kAttachRetryAfter;

    clock_watch_.GoOn(tracker.clock());
    tracker.SetClock(clock_watch_.state());
    tracker.Save();
    StartJobs();
    return Job::kDone;
  }

  void StartJobs() {
    // The archive keeps its priority: what it falls behind with may be lost.
    if (context.cluster.policy.archive()) {
      scheduler.Add(
          {.step = [this] { return archive.Step(); }, .on_stop = [this] { archive.Finish(); }});
      scheduler.Add(RightsJob(context, tracker));
    }
    if (context.cluster.policy.segment_every < config::StandbyInterval(context.cluster.policy)) {
      scheduler.Add({.step = [this] { return sharing.Step(*tracker.current()); }});
    }
    // The bundle comes first, because a snapshot records its Kubernetes version.
    const auto capture_step = [this] {
      writers.CloseUnused();
      bundles.Step();
      return snapshots.Step();
    };
    scheduler.Add({.step = capture_step, .first_after = kPollEvery, .low_priority = true});
    scheduler.Add({.step = [this] { return heartbeat_.Step(); }, .first_after = kPollEvery});
    scheduler.Add({.step = [this] { return std::max(roll_ups_.Step(), housekeeping_pause_min_); },
                   .first_after = roll_ups_.Resume()});
    if (context.cluster.verify.every > base::Duration(0)) {
      VerifyJob* const job = &verify_.emplace(context, monitor);
      scheduler.Add({.step = [job] { return job->Step(); },
                     .first_after = std::chrono::seconds(1),
                     .low_priority = true});
    }
    if (context.cluster.retention.every > base::Duration(0)) {
      scheduler.Add(
          {.step = [this] { return retention_.Step(); }, .first_after = std::chrono::seconds(1)});
    }
  }

  AgentState State() const {
    AgentState state{.cluster = context.cluster.name};
    attach_error_.AppendTo(&state.error);
    if (const auto timeline = tracker.current(); timeline != nullptr) timeline->Report(&state);
    archive.Report(&state);
    snapshots.Report(&state);
    state.encryptions = snapshots.encryptions();
    bundles.Report(&state);
    retention_.Report(&state);
    state.clock = clock_watch_.state();
    state.clock_steps = clock_watch_.steps();
    return state;
  }

  NewKeys new_keys_;
  maintenance::ClockWatch clock_watch_;
  HeartbeatJob heartbeat_;
  RetentionJob retention_;
  RollUpJob roll_ups_;
  const base::Duration housekeeping_pause_min_;
  std::optional<DrillJob> drills_;
  std::optional<VerifyJob> verify_;
  JobError attach_error_;
};

ClusterAgent::ClusterAgent(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
ClusterAgent::~ClusterAgent() = default;

absl::StatusOr<std::unique_ptr<ClusterAgent>> ClusterAgent::Create(repository::Environment env,
                                                                   const config::Config& config,
                                                                   const config::Cluster& cluster,
                                                                   AgentOptions options) {
  RETURN_IF_ERROR(repository::WriterId(env, config.state_dir).status());
  ASSIGN_OR_RETURN(repository::WriterKeys keys, repository::LoadWriterKeys(env, config));
  auto impl = std::make_unique<Impl>(env, config, cluster, std::move(keys), std::move(options));
  RETURN_IF_ERROR(base::MakeDirectoriesDurably(env.files, impl->context.Dir(), 0700));
  if (const absl::Status begun = BeginLastTested(env, config.state_dir, cluster.name);
      !begun.ok()) {
    LOG_WARN("cannot note whether the set-up is tested", {"cluster", cluster.name},
             {"error", begun});
  }
  return std::unique_ptr<ClusterAgent>(new ClusterAgent(std::move(impl)));
}

absl::StatusOr<bool> ClusterAgent::Own() { return impl_->Own(); }
absl::Status ClusterAgent::Attach() { return impl_->Attach(/*needs_a_store=*/true); }

absl::StatusOr<BackupResult> ClusterAgent::TakeSnapshot(const SnapshotProgress& progress) {
  RETURN_IF_ERROR(Attach());
  return impl_->snapshots.Take(progress);
}

absl::StatusOr<BundleResult> ClusterAgent::TakeBundle() {
  RETURN_IF_ERROR(Attach());
  return impl_->bundles.Take();
}

absl::Status ClusterAgent::WaitStored(const std::string& name, base::Duration timeout) {
  return impl_->writers.WaitStored(name, timeout);
}

void ClusterAgent::RequestSnapshot(const std::string& why) {
  if (const auto timeline = impl_->tracker.current(); timeline != nullptr) {
    timeline->RequestSnapshot(why);
  }
}

void ClusterAgent::AddJob(Job job) { impl_->scheduler.Add(std::move(job)); }

void ClusterAgent::Run() {
  impl_->scheduler.Run();
  impl_->Shutdown();
}

void ClusterAgent::RunDue() {
  impl_->scheduler.RunDue();
  impl_->writers.StepUploads();
  if (impl_->scheduler.stopping()) impl_->Shutdown();
}

void ClusterAgent::Stop() {
  impl_->scheduler.Stop();
  impl_->archive.Interrupt();
}

AgentReport ClusterAgent::report() { return impl_->monitor.report(); }
void ClusterAgent::RequestReading() { impl_->monitor.RequestReading(); }
void ClusterAgent::SetSetupProblem(std::string problem) {
  impl_->monitor.SetSetupProblem(std::move(problem));
}

void ClusterAgent::SetHeartbeatProblem(std::string problem) {
  impl_->monitor.SetHeartbeatProblem(std::move(problem));
}
const Context& ClusterAgent::context() const { return impl_->context; }

}  // namespace agent

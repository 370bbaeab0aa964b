#include "dashboard/jobs.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <optional>

#include "base/time_text.h"
#include "catalog/breaks.h"
#include "catalog/coverage.h"
#include "text/format.h"

namespace dashboard {
namespace {

struct JobState {
  std::string name;
  base::Duration every{0};  // 0: it is not scheduled
  std::optional<catalog::Time> last;
  std::string failure;  // of the last run; empty: it succeeded
  std::string note;
  bool continuous = false;  // it has no next run
  bool running = false;
  std::optional<bool> overdue;  // where the verdict has judged that
};

nlohmann::json JobJson(const JobState& job, catalog::Time now) {
  const bool scheduled = job.every > base::Duration(0);
  const auto result = [&] {
    if (!job.failure.empty()) return "failed";
    if (job.overdue.value_or(job.last.has_value() && agent::IsOverdue(*job.last, job.every, now))) {
      return "overdue";
    }
    if (job.running) return "running";
    if (!job.last.has_value()) return scheduled ? "never" : "off";
    return "ok";
  };
  nlohmann::json out = {{"name", job.name},
                        {"result", result()},
                        {"note", job.failure.empty() ? job.note : job.failure}};
  if (!job.last.has_value()) return out;
  out["last"] = base::Rfc3339(*job.last);
  if (scheduled && !job.continuous) out["next"] = base::Rfc3339(*job.last + job.every);
  return out;
}

// What the stores tell of a job, without its schedule.
nlohmann::json UnscheduledJobJson(JobState job, catalog::Time now) {
  job.every = base::Duration(0);
  job.overdue = false;
  nlohmann::json out = JobJson(job, now);
  if (!job.last.has_value() && job.failure.empty()) out["result"] = "unknown";
  return out;
}

JobState SnapshotState(const config::Cluster& cluster, const ops::StatusResult& status,
                       bool daemon_has_problem) {
  const agent::StoreSummary& stores = status.stores;
  JobState job{.name = "snapshot", .every = cluster.policy.full_every};
  if (!cluster.policy.archive()) job.overdue = status.verdict.restore_point_overdue;
  if (!stores.newest_snapshot.has_value()) return job;
  const catalog::Object& newest = *stores.newest_snapshot;
  job.last = newest.last_seen.to;
  job.note = fmt::format("{} at revision {}, {}", text::SizeText(newest.plain_bytes),
                         newest.last_revision, newest.Proven() ? "proven" : "not proven yet");
  if (daemon_has_problem && status.now >= newest.last_seen.from + job.every) {
    job.overdue = true;
    job.note = "the next one is due, and the daemon has a problem";
  }
  if (catalog::TakenWithoutQuorum(newest)) job.failure = "it was taken without a quorum";
  if (!stores.alarm.empty()) job.failure = stores.alarm;
  if (!newest.suspect.empty()) job.failure = "it is suspect: " + newest.suspect;
  if (!catalog::Usable(newest)) job.failure = "no store has it intact";
  return job;
}

JobState ArchiveState(const config::Cluster& cluster, const ops::StatusResult& status,
                      bool configured) {
  JobState job{.name = "archive", .every = cluster.policy.segment_every, .continuous = true};
  if (!configured || !cluster.policy.archive() || !status.verdict.rpo.has_value()) return job;
  job.last = status.now - *status.verdict.rpo;
  job.overdue = status.verdict.restore_point_overdue;
  job.note = fmt::format("stored up to revision {}", status.stores.restorable_revision);
  return job;
}

JobState BundleState(const config::Cluster& cluster, const catalog::Inventory& inventory,
                     const agent::StoreSummary& stores) {
  JobState job{.name = "bundle",
               .every = cluster.bundle.paths.empty() ? base::Duration(0) : cluster.bundle.every};
  if (const catalog::Object* newest = ops::FindBundle(inventory, "")) {
    job.last = newest->last_seen.to;
    job.note = text::Counted(newest->key_count, "file");
    for (const catalog::Risk& risk : stores.bundle_risks) {
      job.failure += (job.failure.empty() ? "" : "; ") + risk.Sentence();
    }
  }
  return job;
}

// A pass counts once it has ended in every store, the daemon's or that of `verify --all`.
JobState VerificationState(const config::Cluster& cluster, const ops::StatusResult& status,
                           const agent::VerifyRecord& verified) {
  JobState job{.name = "verification", .every = cluster.verify.every};
  job.overdue = status.verdict.verification_overdue;
  const agent::StoreSummary& stores = status.stores;
  size_t ended = 0;
  for (const std::string& store : cluster.stores) {
    const auto found = verified.find(store);
    const agent::VerifyPass pass = found == verified.end() ? agent::VerifyPass() : found->second;
    const auto counted = status.schedules.verify.find(store);
    if (counted == status.schedules.verify.end()) continue;
    const bool by_hand = counted->second > std::max(pass.counted_from, pass.began);
    if (!by_hand && !pass.began.has_value()) continue;
    if (pass.incomplete && !by_hand)
      job.failure = fmt::format("it could not read all of store {}", store);
    if (pass.after.has_value() && pass.began.has_value()) {
      job.running = true;
      job.note = fmt::format("reading store {} since {}", store, text::TimeText(*pass.began));
    }
    if (pass.after.has_value() && !by_hand) continue;
    job.last = std::min(job.last.value_or(counted->second), counted->second);
    ++ended;
  }
  if (ended < cluster.stores.size()) job.last.reset();
  if (stores.objects_lost > 0) {
    job.failure =
        text::Counted(stores.objects_lost, "object has", "objects have") + " no intact copy";
  }
  return job;
}

JobState DrillState(const config::Cluster& cluster, const agent::Verdict& verdict) {
  JobState job{.name = "drill", .every = cluster.drill.every, .overdue = verdict.drill_overdue};
  if (!verdict.drill.has_value()) return job;
  job.last = verdict.drill->began;
  if (!verdict.drill->passed) job.failure = "a real restore may fail too";
  return job;
}

JobState RetentionState(const ops::StatusResult& status) {
  JobState job{.name = "retention", .every = status.retention_every};
  const agent::RetentionRun& run = status.retention;
  if (run.at == catalog::Time(0)) return job;
  job.last = run.at;
  job.failure = run.stopped;
  job.note = fmt::format("deleted {}, {}", text::Counted(run.objects, "object"),
                         text::SizeText(run.bytes));
  return job;
}

}  // namespace

nlohmann::json JobsJson(const config::Cluster& cluster, const catalog::Inventory& inventory,
                        const ops::StatusResult& status, const agent::VerifyRecord& verified,
                        const std::vector<std::string>& daemon_problems, bool configured) {
  nlohmann::json jobs = nlohmann::json::array();
  // The stores show only what succeeded.
  if (!daemon_problems.empty()) {
    const std::string problems = fmt::format("{}", fmt::join(daemon_problems, "; "));
    jobs.push_back(JobJson({.name = "daemon", .failure = problems}, status.now));
  }
  for (const JobState& job :
       {SnapshotState(cluster, status, !daemon_problems.empty()),
        ArchiveState(cluster, status, configured), BundleState(cluster, inventory, status.stores),
        VerificationState(cluster, status, verified), DrillState(cluster, status.verdict),
        RetentionState(status)}) {
    jobs.push_back(configured ? JobJson(job, status.now) : UnscheduledJobJson(job, status.now));
  }
  return {{"now", base::Rfc3339(status.now)}, {"jobs", std::move(jobs)}};
}

}  // namespace dashboard

#include <fmt/format.h>

#include <algorithm>
#include <thread>
#include <utility>

#include "agent/guard.h"
#include "agent/requests.h"
#include "base/log.h"
#include "base/status.h"
#include "capture/quorum.h"
#include "catalog/breaks.h"
#include "catalog/schedule.h"
#include "maintenance/housekeeper.h"
#include "repository/guard_names.h"

namespace agent {
namespace {

constexpr base::Duration kAskAgainAfter = std::chrono::seconds(1);
constexpr base::Duration kRetryAfterFailure = std::chrono::seconds(10);
constexpr base::Duration kHeadEvery = std::chrono::minutes(1);
// The first after a start or a step of the clock may come before the archive has seen anything by
// the clock as it is now.
constexpr base::Duration kSecondHeadAfter = std::chrono::seconds(15);
constexpr base::Duration kStopPatience = std::chrono::seconds(10);
// AuthStatus costs the cluster a raft entry.
constexpr base::Duration kLookAtClusterEvery = std::chrono::seconds(10);
constexpr base::Duration kAuthTimeout = std::chrono::seconds(2);
constexpr base::Duration kTick = std::chrono::milliseconds(200);

}  // namespace

void Guard::Run() {
  Requests requests(env_.files, PathOf(repository::kRequestsName));
  requests.Clear();
  while (true) {
    const std::vector<Requests::Asked> asked = requests.Open();
    const absl::Status attached = Attach();
    if (attached.ok()) break;
    // Who asks is not left waiting; unless it waits for its own turn, and owns the state soon.
    if (lock_ != nullptr) {
      requests.Answer(asked, absl::StatusOr<BackupResult>(attached));
      requests.Answer(asked, absl::StatusOr<BundleResult>(attached));
    }
    SetError(std::string(base::Message(attached)));
    if (Pause(kAskAgainAfter)) return;
  }
  SetError("");
  {
    const std::lock_guard lock(mutex_);
    clock_watch_.GoOn(state_.clock);
    watches_clock_ = true;
    SaveStateLocked();
  }
  std::thread archive;
  if (cluster_config_.policy.archive()) archive = std::thread([this] { RunArchive(); });
  maintenance::Housekeeper housekeeper(
      env_, config_, cluster_config_, PathOf(repository::kContainerName),
      [this] {
        const std::shared_ptr<Books> living = books();
        return std::shared_ptr<ledger::LogWriter>(living, living->log.get());
      },
      [this](
          const catalog::Timeline& timeline) -> absl::StatusOr<std::shared_ptr<ledger::LogWriter>> {
        ASSIGN_OR_RETURN(const auto books, BegunBooks(timeline, "segments of it are rolled up"));
        return std::shared_ptr<ledger::LogWriter>(books, books->log.get());
      });
  std::thread housekeeping([&] { housekeeper.Run(); });
  // Reading the logs and deleting may take long, and no full waits for it.
  std::thread retention;
  if (cluster_config_.retention.every > base::Duration(0)) {
    retention = std::thread([this] { RunRetention(); });
  }
  // A full may take minutes, and no head waits for it.
  std::thread heads([this] { RunHeads(); });
  RunSchedule();
  heads.join();
  housekeeper.Stop();
  housekeeping.join();
  if (archive.joinable()) archive.join();
  if (retention.joinable()) retention.join();
  // What was seen is stored, unless a store is away or slow: those get it after the next start.
  books()->depot->WaitIdle(kStopPatience);
  // Heads that speak of everything: a keeper that was stopped in order leaves no doubt about tails.
  books()->depot->SignHeads();
}

void Guard::RunHeads() {
  base::Duration due{0};
  uint64_t steps = 0;  // at the last signing: another thread may be the one that notices the next
  while (!Pause(kTick)) {
    clock_watch_.Look();
    if (env_.clock.Monotonic() < due && clock_watch_.steps() == steps) continue;
    const bool anew = due == base::Duration(0) || clock_watch_.steps() != steps;
    steps = clock_watch_.steps();
    books()->depot->SignHeads();
    due = env_.clock.Monotonic() + (anew ? kSecondHeadAfter : kHeadEvery);
    const std::lock_guard lock(mutex_);
    SaveStateLocked();
  }
}

void Guard::RunSchedule() {
  // Fulls are read, examined and sealed by this thread and those it makes: members on the same
  // machine go first. The archive keeps its priority, since what it is behind would be lost.
  if (!repository::StepBack()) {
    LOG_WARN("fulls cannot be made to step back", {"cluster", cluster_config_.name});
  }
  Requests requests(env_.files, PathOf(repository::kRequestsName));
  base::Duration full_not_before{0};
  base::Duration bundle_due{0};
  base::Duration look_due{0};
  while (!Pause(kTick)) {
    const base::Duration now = env_.clock.Monotonic();
    const std::vector<Requests::Asked> asked = requests.Open();
    const auto wants = [&](Wanted wanted) {
      return std::any_of(asked.begin(), asked.end(),
                         [&](const Requests::Asked& one) { return one.wanted == wanted; });
    };
    const bool bundle_scheduled = !cluster_config_.bundle.paths.empty() && now >= bundle_due;
    if (bundle_scheduled || wants(Wanted::kBundle)) {
      const auto taken = TakeBundle();
      requests.Answer(asked, taken);
      LogBundle(taken);
      bundle_due = now + (taken.ok() ? cluster_config_.bundle.every : kRetryAfterFailure);
    }
    DropEmptyBooks();
    if (now >= look_due && !wants(Wanted::kFull) && !FullIsDue()) {
      // A cluster that does not answer is reported by the archive and by the verdict.
      if (CheckHistory().ok() && cluster_config_.policy.archive()) LookAtAuth();
      look_due = env_.clock.Monotonic() + kLookAtClusterEvery;
    }
    if (wants(Wanted::kFull) || (FullIsDue() && now >= full_not_before)) {
      const auto backup = Backup({});
      requests.Answer(asked, backup);
      if (backup.ok()) {
        LOG_INFO("a full was taken", {"cluster", cluster_config_.name},
                 {"revision", backup->object.last_revision},
                 {"bytes", backup->object.stored_bytes});
        SetError(backup->member.quorum.ok() ? "" : "the cluster has no quorum");
      } else {
        SetError(fmt::format("no full can be taken: {}", base::Message(backup.status())));
        full_not_before = env_.clock.Monotonic() + kRetryAfterFailure;
      }
    }
  }
}

bool Guard::FullIsDue() {
  if (books()->depot->SnapshotWanted()) return true;
  const std::lock_guard lock(mutex_);
  std::optional<catalog::Time> last;
  if (state_.last_full.has_value()) last = state_.last_full->first_seen.from;
  const catalog::Time wall = env_.clock.Wall();
  if (!triggers_.why().empty()) return true;
  if (catalog::NextDue(wall, last, cluster_config_.policy.full_every) <= wall) return true;
  // What only a survivor has is saved at once, and its snapshot replaced when the quorum is back.
  if (state_.mark.quorum) return catalog::TakenWithoutQuorum(*state_.last_full);
  return state_.mark.revision > std::max(state_.last_full->last_revision, state_.archive.revision);
}

// Users and roles are not in the archive: only a snapshot records a change of them.
void Guard::LookAtAuth() {
  const auto version = cluster_->AuthVersion(kAuthTimeout);
  const std::lock_guard lock(mutex_);
  if (version.ok()) {
    auth_unwatched_ = false;
    if (*version != state_.auth_version) triggers_.Want("users or roles changed");
  } else if (!capture::IsUnreachable(version.status()) && !std::exchange(auth_unwatched_, true)) {
    LOG_WARN("changes of users and roles are backed up by scheduled snapshots only",
             {"cluster", cluster_config_.name}, {"error", version.status()});
  }
}

void Guard::DropEmptyBooks() {
  const std::lock_guard lock(mutex_);
  std::erase_if(old_books_, [this](const auto& old) {
    const bool written =
        archiver_ != nullptr && archiver_->options().timeline == old->log->place().timeline;
    return !written && old->depot->spool_bytes() == 0;
  });
}

}  // namespace agent

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "agent/guard.h"
#include "base/log.h"
#include "base/status.h"
#include "catalog/schedule.h"
#include "ledger/load.h"
#include "maintenance/news.h"
#include "maintenance/prune.h"
#include "repository/audit.h"
#include "repository/heal.h"
#include "repository/notes.h"

namespace agent {
namespace {

constexpr base::Duration kLookEvery = std::chrono::seconds(1);
// After a run that failed: a store may be back, and the stores must not fill up meanwhile.
constexpr base::Duration kRetainAgainAfter = std::chrono::minutes(5);

// Why not every copy that should go went; empty: all did.
std::string RefusalsOf(const maintenance::PruneResult& result) {
  std::string refusals = result.withheld;
  for (const auto& [store, why] : result.refused) {
    refusals += fmt::format("{}store {} keeps its copies: {}", refusals.empty() ? "" : "; ", store,
                            base::Message(why));
  }
  return refusals;
}

}  // namespace

void Guard::RunRetention() {
  base::Duration not_before{0};
  maintenance::News news;
  while (!Pause(kLookEvery)) {
    std::optional<catalog::Time> last;
    {
      const std::lock_guard lock(mutex_);
      if (state_.retention.at != catalog::Time(0)) last = state_.retention.at;
    }
    const catalog::Time wall = env_.clock.Wall();
    const bool due = catalog::NextDue(wall, last, cluster_config_.retention.every) <= wall;
    if (!due || env_.clock.Monotonic() < not_before) continue;
    auto run = PruneOnce();
    if (!run.ok()) {
      not_before =
          env_.clock.Monotonic() + std::min(kRetainAgainAfter, cluster_config_.retention.every);
      run = RetentionRun{.stopped = std::string(base::Message(run.status()))};
    } else {
      run->at = env_.clock.Wall();
    }
    // Said when it changes: a store without the right to delete is no news every hour.
    if (news.Is(run->stopped)) {
      if (run->stopped.empty()) {
        LOG_INFO("retention goes on", {"cluster", cluster_config_.name});
      } else {
        LOG_WARN("retention cannot delete all that may go", {"cluster", cluster_config_.name},
                 {"why", run->stopped});
      }
    }
    const std::lock_guard lock(mutex_);
    if (run->at == catalog::Time(0)) run->at = state_.retention.at;
    state_.retention = *std::move(run);
    SaveStateLocked();
  }
}

absl::StatusOr<RetentionRun> Guard::PruneOnce() {
  // What is deleted is judged by this moment: a clock that is set later is seen by the next run.
  const catalog::Time now = clock_watch_.Look();
  const std::vector<repository::OpenedStore> stores =
      repository::OpenStores(env_, config_, cluster_config_);
  ASSIGN_OR_RETURN(const auto readable, repository::Readable(stores));
  ASSIGN_OR_RETURN(const repository::ReaderKeys keys, repository::LoadReaderKeys(env_, config_));
  ASSIGN_OR_RETURN(ledger::Catalog known,
                   ledger::LoadCatalog(env_.clock, readable, cluster_config_.name,
                                       {.trusted = keys.trusted,
                                        .mark_missing = true,
                                        .files = &env_.files,
                                        .logs_dir = repository::LogsDir(config_)}));
  repository::RecheckDamage(env_.clock, readable, &known.inventory);
  const maintenance::StoreClocks clocks = maintenance::AskClocks(env_, stores);
  if (clocks.Agree()) clock_watch_.Confirm();
  const catalog::RetentionPlan plan = maintenance::PlanPruning(
      now, clocks, clock_watch_.state(), cluster_config_.retention, stores, known);
  if (!plan.stopped.empty()) return RetentionRun{.stopped = plan.stopped};
  const std::string asked = fmt::format("(retention of {})", cluster_config_.name);
  if (!plan.deletions.empty()) RETURN_IF_ERROR(repository::Audit(env_, config_, asked, ""));
  const auto pruned = maintenance::Prune(
      env_, config_, stores, plan, known.inventory,
      [this](const catalog::Timeline& timeline,
             const std::vector<ledger::Fact>& facts) -> absl::Status {
        ASSIGN_OR_RETURN(const auto books, BegunBooks(timeline, "retention lets objects of it go"));
        return books->depot->Note(facts);
      });
  if (!plan.deletions.empty()) {
    const std::string outcome =
        pruned.ok() ? fmt::format("deleted {} objects, {} bytes", pruned->objects, pruned->bytes)
                    : std::string(base::Message(pruned.status()));
    RETURN_IF_ERROR(repository::Audit(env_, config_, asked, outcome));
  }
  RETURN_IF_ERROR(pruned.status());
  if (pruned->objects + pruned->leftovers > 0) {
    LOG_INFO("retention deleted what is no longer needed", {"cluster", cluster_config_.name},
             {"objects", pruned->objects}, {"bytes", pruned->bytes},
             {"leftovers", pruned->leftovers});
  }
  const std::lock_guard lock(mutex_);
  pruned_objects_ += pruned->objects;
  pruned_bytes_ += pruned->bytes;
  return RetentionRun{
      .objects = pruned->objects, .bytes = pruned->bytes, .stopped = RefusalsOf(*pruned)};
}

}  // namespace agent

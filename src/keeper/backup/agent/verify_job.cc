#include "agent/verify_job.h"

#include <algorithm>
#include <chrono>
#include <set>
#include <utility>

#include "base/log.h"
#include "base/sha256.h"
#include "base/status.h"
#include "catalog/schedule.h"
#include "ledger/copies.h"
#include "maintenance/repair.h"
#include "maintenance/scratch.h"
#include "maintenance/verify.h"
#include "repository/heal.h"
#include "repository/notes.h"

namespace agent {
namespace {

// The schedule is by the wall clock, which may be set.
constexpr base::Duration kVerifyPollEvery = std::chrono::seconds(1);
constexpr base::Duration kVerifyRetryAfter = std::chrono::minutes(5);
// An incomplete pass is repeated after this, and then after pauses that grow by the factor.
constexpr base::Duration kRepeatPassAfter = std::chrono::seconds(10);
constexpr int kRepeatPassFactor = 4;
constexpr base::Duration kRepairRecordedEvery = std::chrono::hours(1);
// Then the position is saved, and the catalog is loaded again.
constexpr base::Duration kVerifyBatchFor = std::chrono::minutes(10);
// A smaller object counts as this, which bounds the rate of requests.
constexpr int64_t kVerifyObjectBytesMin = 64 << 10;

config::Config WithBandwidth(config::Config config, uint64_t bytes_per_second) {
  for (config::Store& store : config.stores) {
    if (store.bandwidth == 0 || store.bandwidth > bytes_per_second) {
      store.bandwidth = bytes_per_second;
    }
  }
  return config;
}

// What lies in a roll-up is read with it.
bool IsFileOf(const catalog::Object& object, const std::string& store) {
  return !object.pruned && !object.IsBlock() && !object.held.contains(store) &&
         (object.stores.contains(store) || object.damaged.contains(store));
}

// By name, which is the order of a pass.
std::vector<const catalog::Object*> FilesAfter(const catalog::Inventory& inventory,
                                               const std::string& store, const std::string& after) {
  std::vector<const catalog::Object*> files;
  for (const catalog::Object& object : inventory.objects) {
    if (object.name > after && IsFileOf(object, store)) files.push_back(&object);
  }
  std::ranges::sort(files, {}, &catalog::Object::name);
  return files;
}

// Not ledger::CheckCopy, which cannot be interrupted.
absl::Status ReadFileBack(const Context& context, stores::Store& store,
                          const catalog::Object& object) {
  return ledger::VerifyExtent(store, object, {.name = object.name},
                              stores::Deadline::ForBytes(context.env.clock, object.stored_bytes,
                                                         &context.scheduler.stopping()));
}

// A service may also fail so for one object, as for one that it finds damaged itself. That must not
// keep the pass from the others.
bool StoreIsDown(const Context& context, stores::Store& store, const absl::Status& read) {
  const auto silent = [](const absl::Status& status) {
    return absl::IsUnavailable(status) || absl::IsDeadlineExceeded(status) ||
           absl::IsCancelled(status);
  };
  const auto soon = stores::Deadline::ForBytes(context.env.clock, 0, &context.scheduler.stopping());
  const stores::ListRequest any{.prefix = context.cluster.name + "/", .limit = 1};
  return silent(read) && (absl::IsCancelled(read) || silent(store.List(any, soon).status()));
}

absl::Status NoteAll(const repository::Repository& repository,
                     const std::map<catalog::Timeline, std::vector<ledger::Fact>>& facts) {
  for (const auto& [timeline, of_timeline] : facts) {
    RETURN_IF_ERROR(repository.Note(timeline, of_timeline));
  }
  return absl::OkStatus();
}

// Only the stores that should have the object take part: another keeper may have written it.
// Returns whether its copy in `store` is whole now.
absl::StatusOr<bool> RepairCopy(const repository::Repository& repository, const std::string& store,
                                const catalog::Object& object) {
  const repository::Environment env = repository.env();
  std::vector<ledger::ReadableStore> holders = repository.readable();
  std::erase_if(holders, [&](const ledger::ReadableStore& one) {
    return !object.stores.contains(one.name) && !object.damaged.contains(one.name);
  });
  ASSIGN_OR_RETURN(const auto scratch,
                   maintenance::ScratchFolder::Make(env, repository.config().state_dir));
  ASSIGN_OR_RETURN(const repository::HealResult healed,
                   repository::Heal(env.files, env.clock, {.objects = {object}}, holders,
                                    /*check=*/true, scratch->path()));
  RETURN_IF_ERROR(NoteAll(repository, healed.facts));
  const auto failed = std::ranges::find(healed.failed, store, &repository::BadCopy::store);
  if (failed == healed.failed.end()) {
    LOG_WARN("repaired a damaged copy", {"object", object.name}, {"store", store});
    return true;
  }
  LOG_ERROR("a damaged copy cannot be repaired", {"object", object.name}, {"store", store},
            {"error", failed->why});
  return false;
}

// Repairs the copies of these names in `store`, and records the damage that remains.
absl::Status RepairCopies(repository::Repository& repository, const ledger::ReadableStore& store,
                          const std::set<std::string>& names) {
  // What was pruned or rolled up meanwhile must not be put back.
  RETURN_IF_ERROR(repository.Reload());
  bool unrecorded = false;
  for (catalog::Object& object : repository.catalog().inventory.objects) {
    if (!names.contains(object.name) || !IsFileOf(object, store.name)) continue;
    const bool recorded = object.damaged.contains(store.name);
    object.damaged.insert(store.name);  // so that Heal and Verify read it, and state the result
    ASSIGN_OR_RETURN(const bool repaired, RepairCopy(repository, store.name, object));
    if (repaired) object.damaged.erase(store.name);
    unrecorded = unrecorded || (!repaired && !recorded);
  }
  if (!unrecorded) return absl::OkStatus();
  const repository::Environment env = repository.env();
  return NoteAll(repository,
                 maintenance::Verify(env.clock, env.random, repository.catalog(), {store}, {},
                                     {.reload = [&] { return repository.Load(); }}, nullptr)
                     .facts);
}

}  // namespace

VerifyJob::VerifyJob(const Context& context, Monitor& monitor)
    : context_(context),
      monitor_(monitor),
      throttled_(WithBandwidth(context.config, context.cluster.verify.bandwidth)),
      record_(LoadVerifyRecord(context.env, context.config.state_dir, context.cluster.name)) {}

bool VerifyJob::IsDue(const std::string& store) {
  const VerifyPass& pass = record_[store];
  if (pass.incomplete && repetitions_[store].at <= context_.env.clock.Monotonic()) return true;
  const catalog::Time now = context_.env.clock.Wall();
  return pass.after.has_value() ||
         catalog::NextDue(now, pass.began, context_.cluster.verify.every) <= now;
}

base::Duration VerifyJob::Step() {
  if (context_.env.clock.Monotonic() >= repair_at_ && monitor_.SeesDamagedCopies()) {
    const absl::Status repaired = RepairRecordedDamage();
    if (!repaired.ok() && !context_.scheduler.stopping()) {
      LOG_WARN("cannot repair damaged copies", {"cluster", context_.cluster.name},
               {"error", repaired});
    }
    repair_at_ = context_.env.clock.Monotonic() + kRepairRecordedEvery;
  }

  const auto due = [&](const std::string& store) { return IsDue(store); };
  if (std::ranges::none_of(context_.cluster.stores, due)) return kVerifyPollEvery;
  const catalog::Time now = context_.env.clock.Wall();
  for (const std::string& store : context_.cluster.stores) {
    VerifyPass& pass = record_[store];
    if (!pass.counted_from.has_value() || *pass.counted_from > now) pass.counted_from = now;
    if (pass.after.has_value() || !IsDue(store)) continue;
    pass = {.counted_from = pass.counted_from, .began = now, .after = ""};
  }
  Save();

  const absl::Status advanced = Advance();
  Save();
  if (context_.scheduler.stopping()) return Job::kDone;
  if (news_.Is(std::string(base::Message(advanced))) && !advanced.ok()) {
    LOG_WARN("verification is interrupted", {"cluster", context_.cluster.name},
             {"error", advanced});
  }
  return advanced.ok() ? kVerifyPollEvery
                       : std::min(kVerifyRetryAfter, context_.cluster.verify.every);
}

// Whoever found the damage may lack the store with the intact copy, such as this host's disk.
absl::Status VerifyJob::RepairRecordedDamage() {
  ASSIGN_OR_RETURN(auto repository,
                   repository::Repository::Open(context_.env, throttled_,
                                                *throttled_.FindCluster(context_.cluster.name),
                                                {.cancelled = &context_.scheduler.stopping()}));
  const std::vector<std::string>& own = context_.cluster.stores;
  for (const ledger::ReadableStore& store : repository.readable()) {
    std::set<std::string> names;
    for (const catalog::Object& object : repository.inventory().objects) {
      const auto has = [&](const std::string& other) { return object.stores.contains(other); };
      if (!object.pruned && object.damaged.contains(store.name) && std::ranges::any_of(own, has)) {
        names.insert(*object.In(store.name).name);
      }
    }
    if (!names.empty()) RETURN_IF_ERROR(RepairCopies(repository, store, names));
  }
  return absl::OkStatus();
}

absl::Status VerifyJob::Advance() {
  const config::Cluster& cluster = *throttled_.FindCluster(context_.cluster.name);
  ASSIGN_OR_RETURN(auto repository,
                   repository::Repository::Open(context_.env, throttled_, cluster,
                                                {.cancelled = &context_.scheduler.stopping()}));
  absl::Status failure;
  std::vector<std::string> ended;
  for (const repository::OpenedStore& store : repository.stores()) {
    VerifyPass& pass = record_[store.name];
    if (!pass.after.has_value()) continue;
    absl::Status usable = store.status;
    for (const auto& [name, why] : repository.catalog().unreadable) {
      if (name == store.name) usable.Update(why);
    }
    const absl::StatusOr<bool> done =
        usable.ok() ? ReadBack(repository, {store.name, store.store}, &pass) : usable;
    failure.Update(base::Annotate(done.status(), "store " + store.name));
    if (done.value_or(false)) ended.push_back(store.name);
  }
  if (ended.empty()) return failure;

  RETURN_IF_ERROR(RepairLedger(cluster));
  for (const std::string& store : ended) {
    VerifyPass& pass = record_[store];
    pass.after.reset();
    if (pass.incomplete) {
      Repetition& next = repetitions_[store];
      next.pause = std::min(std::max(kRepeatPassAfter, kRepeatPassFactor * next.pause),
                            cluster.verify.every);
      next.at = context_.env.clock.Monotonic() + next.pause;
      continue;
    }
    repetitions_.erase(store);
    pass.counted_from = context_.env.clock.Wall();
    LOG_INFO("read back all that a store keeps", {"cluster", cluster.name}, {"store", store});
  }
  return failure;
}

absl::StatusOr<bool> VerifyJob::ReadBack(repository::Repository& repository,
                                         const ledger::ReadableStore& store, VerifyPass* pass) {
  const base::Duration until = context_.env.clock.Monotonic() + kVerifyBatchFor;
  const base::Duration pause = base::Duration(std::chrono::seconds(kVerifyObjectBytesMin)) /
                               static_cast<int64_t>(context_.cluster.verify.bandwidth);
  std::set<std::string> damaged;
  std::string after = *pass->after;
  absl::StatusOr<bool> done = true;
  for (const catalog::Object* object : FilesAfter(repository.inventory(), store.name, after)) {
    if (context_.scheduler.Sleep(pause) || context_.env.clock.Monotonic() >= until) {
      done = false;
      break;
    }
    const absl::Status read = ReadFileBack(context_, *store.store, *object);
    if (StoreIsDown(context_, *store.store, read)) {
      done = read;
      break;
    }
    if (ledger::IsDamage(read) || object->damaged.contains(store.name)) {
      damaged.insert(object->name);
    } else if (!read.ok() && !std::exchange(pass->incomplete, true)) {
      LOG_WARN("cannot read back an object", {"object", object->name}, {"store", store.name},
               {"error", read});
    }
    after = object->name;
  }
  if (!damaged.empty()) RETURN_IF_ERROR(RepairCopies(repository, store, damaged));
  pass->after = after;
  return done;
}

// Logs, checkpoints, manifests and indexes.
absl::Status VerifyJob::RepairLedger(const config::Cluster& cluster) {
  ASSIGN_OR_RETURN(auto repository,
                   repository::Repository::Open(
                       context_.env, throttled_, cluster,
                       {.thorough = true, .cancelled = &context_.scheduler.stopping()}));
  std::vector<repository::BadCopy> failed;
  if (!repository.catalog().findings.empty()) {
    ASSIGN_OR_RETURN(const ledger::LogRepair logs,
                     repository::RepairLogs(context_.env, throttled_, repository.readable(),
                                            repository.catalog()));
    for (const auto& failure : logs.failed) {
      failed.push_back({failure.name, failure.store, failure.why});
    }
    RETURN_IF_ERROR(repository.Reload());
  }
  RETURN_IF_ERROR(maintenance::RestoreSidecars(repository, /*check=*/true, &failed).status());
  if (context_.scheduler.stopping()) return absl::CancelledError("stopped");
  if (!failed.empty()) {
    LOG_ERROR("a log or manifest cannot be repaired: run `verify` on this host",
              {"object", failed.front().name}, {"store", failed.front().store},
              {"error", failed.front().why}, {"objects", uint64_t{failed.size()}});
  }
  return absl::OkStatus();
}

void VerifyJob::Save() {
  const absl::Status saved =
      SaveVerifyRecord(context_.env, context_.config.state_dir, context_.cluster.name, record_);
  if (!saved.ok()) {
    LOG_WARN("cannot save the verify schedule", {"cluster", context_.cluster.name},
             {"error", saved});
  }
}

}  // namespace agent

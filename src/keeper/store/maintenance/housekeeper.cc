#include "maintenance/housekeeper.h"

#include <algorithm>
#include <set>
#include <utility>

#include "base/status.h"
#include "ledger/copies.h"
#include "ledger/sidecars.h"
#include "maintenance/collect.h"
#include "repository/notes.h"

namespace maintenance {
namespace {

constexpr base::Duration kPassEvery = std::chrono::minutes(10);
constexpr base::Duration kSettle = std::chrono::minutes(1);
constexpr base::Duration kStoreTimeout = std::chrono::minutes(1);
// For a request that may carry a checkpoint.
constexpr base::Duration kCompactionTimeout = std::chrono::minutes(10);
// Each container is followed by a rest of so many times what it took: the disk and the stores
// belong to the archive and the snapshots.
constexpr int kRestFactor = 3;
constexpr base::Duration kRestMax = std::chrono::seconds(30);
// The objects of other logs are looked at so many times while a writer counts as living that signs
// nothing.
constexpr int kLooksAtOthers = 4;
constexpr uint64_t kPassesBetweenManifestChecks = 6;

}  // namespace

Housekeeper::Housekeeper(repository::Repository repository, std::string scratch_path, LogOf log_of,
                         OpenLog open_log, const std::atomic<bool>* cancelled,
                         std::function<bool(base::Duration)> pause)
    : repository_(std::move(repository)),
      env_(repository_.env()),
      cluster_(repository_.cluster()),
      scratch_path_(std::move(scratch_path)),
      log_of_(std::move(log_of)),
      open_log_(std::move(open_log)),
      cancelled_(*cancelled),
      pause_(std::move(pause)) {}

base::Duration Housekeeper::every() const {
  const std::vector<base::Duration>& spans = cluster_.policy.roll_ups;
  return spans.empty() ? kPassEvery : std::min(kPassEvery, spans.front());
}

absl::Status Housekeeper::OpenStores() {
  if (!stores_.empty()) return absl::OkStatus();
  std::vector<depot::RollUpStore> stores;
  for (repository::OpenedStore& opened : repository_.Connect()) {
    RETURN_IF_ERROR(base::Annotate(opened.status, "store " + opened.name));
    auto pruning = repository_.ForDeleting(opened.name);
    if (!pruning.ok()) return base::Annotate(pruning.status(), "store " + opened.name);
    stores.push_back({opened.name, std::move(opened.store), *std::move(pruning)});
  }
  stores_ = std::move(stores);
  for (const depot::RollUpStore& store : stores_) {
    readable_.push_back({store.name, store.store});
    pruning_.push_back({store.name, store.pruning});
  }
  return absl::OkStatus();
}

stores::Deadline Housekeeper::Soon() const {
  return stores::Deadline::In(env_.clock, kStoreTimeout, &cancelled_);
}

depot::RollUpOptions Housekeeper::Options() {
  const std::vector<base::Duration>& spans = cluster_.policy.roll_ups;
  return {.policy = {.spans = spans, .taken = {}, .settle = std::min(kSettle, spans.front() / 2)},
          .parts_stay = cluster_.policy.parts_stay,
          .scratch_path = scratch_path_,
          .cancelled = &cancelled_,
          .pause = [this](base::Duration took) {
            return pause_(std::min(kRestMax, kRestFactor * took));
          }};
}

ledger::Compaction Housekeeper::Compaction() const {
  return {env_.clock, readable_, pruning_,
          [this] { return stores::Deadline::In(env_.clock, kCompactionTimeout, &cancelled_); }};
}

absl::Status Housekeeper::Pass() {
  RETURN_IF_ERROR(OpenStores());
  const std::shared_ptr<ledger::LogWriter> log = log_of_();
  const ledger::Place& own = log->place();
  // Each store has then by its own log what is about to be taken away from it. The head names the
  // chunks that it does not list yet.
  for (const depot::RollUpStore& store : stores_) {
    RETURN_IF_ERROR(log->SignHead(store.name, *store.store, {}, Soon()));
  }
  RETURN_IF_ERROR(SignOldHeads(own));
  ASSIGN_OR_RETURN(ledger::Catalog known, LoadAll());

  // One step that fails does not hold up the others.
  absl::Status status =
      CollectLogs(repository_, Compaction(), known, own.writer, log->key()).status();
  status.Update(RollUp(*log, &known));
  if (cancelled_) return status;
  // It lists every store once more, which a bucket bills.
  const auto remote = [](const ledger::ReadableStore& one) { return one.store->traits().remote; };
  if (passes_++ % kPassesBetweenManifestChecks == 0 || std::ranges::none_of(readable_, remote)) {
    status.Update(WriteMissingManifests(*log, known));
  }
  if (!ledger::CheckpointIsDue(known) && !ledger::RetirementIsDue(Compaction(), known))
    return status;
  const absl::StatusOr<std::string> checkpoint =
      ledger::WriteCheckpoint(Compaction(), std::move(known), own.writer, log->key());
  status.Update(checkpoint.ok() ? NoteIn(own.timeline, {ledger::Announcement(*checkpoint)})
                                : checkpoint.status());
  return status;
}

absl::Status Housekeeper::RollUp(ledger::LogWriter& log, ledger::Catalog* known) {
  // This fails if a store's log is damaged or it refuses deletions. No segment is moved then.
  for (const depot::RollUpStore& store : stores_) {
    RETURN_IF_ERROR(
        base::Annotate(log.MergeChunks(*store.store, *store.pruning, [this] { return Soon(); }),
                       "store " + store.name));
  }
  if (cluster_.policy.roll_ups.empty()) return absl::OkStatus();

  const ledger::Place& own = log.place();
  bool noted = false;
  const depot::Noting note = [&](const std::vector<ledger::Fact>& facts) -> absl::Status {
    noted = true;
    RETURN_IF_ERROR(log.Append(facts));
    for (const depot::RollUpStore& store : stores_) {
      RETURN_IF_ERROR(log.Ship(store.name, *store.store, Soon()));
    }
    return absl::OkStatus();
  };
  RETURN_IF_ERROR(depot::RollUpFor(env_.files, env_.clock, stores_, *known, own, own.writer,
                                   log.key(), note, Options()));

  if (std::exchange(timeline_, own.timeline) != own.timeline) others_at_.reset();
  const base::Duration now = env_.clock.Monotonic();
  const base::Duration every = cluster_.policy.adopt_after / kLooksAtOthers;
  if (others_at_.has_value() && now - *others_at_ < every) return absl::OkStatus();
  if (noted) {
    ASSIGN_OR_RETURN(*known, LoadAll());
  }
  RETURN_IF_ERROR(RollUpOthers(log, known));
  others_at_ = now;
  return absl::OkStatus();
}

absl::Status Housekeeper::WriteMissingManifests(const ledger::LogWriter& log,
                                                const ledger::Catalog& known) {
  ledger::SidecarWriter writer(known, readable_, log.key(), Compaction().deadline);
  const std::vector<ledger::BadCopy> failed = writer.EnsureAll(/*check=*/false);
  if (failed.empty()) return absl::OkStatus();
  return base::Annotate(failed[0].why, failed[0].name + " in store " + failed[0].store);
}

// A keeper that was killed when it began a log of a history that ended left that without a head,
// and nobody else may say that it is whole.
absl::Status Housekeeper::SignOldHeads(const ledger::Place& own) {
  if (old_heads_signed_) return absl::OkStatus();
  ASSIGN_OR_RETURN(
      const std::vector<catalog::Timeline> timelines,
      ledger::LogWriter::TimelinesIn(env_.files, repository::LogsDir(repository_.config()),
                                     own.cluster, own.writer));
  const std::shared_ptr<ledger::LogWriter> current = log_of_();
  for (const catalog::Timeline& timeline : timelines) {
    if (timeline == own.timeline) continue;
    // A full disk leaves empty logs of timelines that never began. Begun now, one of them would
    // pass for the current timeline.
    ASSIGN_OR_RETURN(const auto log,
                     repository_.OpenLog({own.cluster, timeline, own.writer}, current->key()));
    if (log->last_seq() > 0) RETURN_IF_ERROR(NoteIn(timeline, {}));
  }
  old_heads_signed_ = true;
  return absl::OkStatus();
}

// Who does not see every store moves nothing.
absl::StatusOr<ledger::Catalog> Housekeeper::LoadAll() {
  ASSIGN_OR_RETURN(auto read, repository_.Read({.cancelled = &cancelled_}));
  for (const repository::OpenedStore& store : read.stores()) RETURN_IF_ERROR(store.status);
  if (!read.catalog().unreadable.empty()) return read.catalog().unreadable.front().second;
  return std::move(read.catalog());
}

absl::Status Housekeeper::RollUpOthers(const ledger::LogWriter& log, ledger::Catalog* known) {
  const ledger::Place& own = log.place();
  std::set<std::string> writers = catalog::WritersToRollUpFor(
      env_.clock.Wall(), known->last_signed, own.writer, cluster_.policy.adopt_after);
  writers.insert(own.writer);
  std::set<std::pair<catalog::Timeline, std::string>> places;
  for (const catalog::Object& object : known->inventory.objects) {
    const bool rolls =
        object.kind == catalog::Kind::kSegment || object.kind == catalog::Kind::kRollUp;
    if (rolls && !object.pruned && writers.contains(object.writer)) {
      places.emplace(object.timeline, object.writer);
    }
  }
  places.erase({own.timeline, own.writer});

  bool noted = false;
  for (const auto& [timeline, writer] : places) {
    if (cancelled_) return absl::OkStatus();
    // What was made for another writer lies beside own objects: it must be known before the own
    // ones are cleared up.
    if (std::exchange(noted, false)) {
      ASSIGN_OR_RETURN(*known, LoadAll());
    }
    if (!known->findings.empty()) {
      return base::MakeStatus(absl::StatusCode::kFailedPrecondition, "a log is damaged: {}",
                              known->findings.front().Text());
    }
    const depot::Noting note = [&, of = timeline](const std::vector<ledger::Fact>& facts) {
      noted = true;
      return NoteIn(of, facts);
    };
    RETURN_IF_ERROR(
        depot::RollUpFor(env_.files, env_.clock, stores_, *known,
                         {.cluster = own.cluster, .timeline = timeline, .writer = writer},
                         own.writer, log.key(), note, Options()));
  }
  return absl::OkStatus();
}

// In every store, before anything goes from one of them; with a head, since nobody signs one for a
// history that ended.
absl::Status Housekeeper::NoteIn(const catalog::Timeline& timeline,
                                 const std::vector<ledger::Fact>& facts) {
  ASSIGN_OR_RETURN(const std::shared_ptr<ledger::LogWriter> log, open_log_(timeline));
  for (const depot::RollUpStore& store : stores_) {
    log->IdentifyIfNamed(facts, store.name, *store.store, Soon());
  }
  RETURN_IF_ERROR(log->Append(facts));
  for (const depot::RollUpStore& store : stores_) {
    RETURN_IF_ERROR(log->SignHead(store.name, *store.store, {}, Soon()));
  }
  return absl::OkStatus();
}

}  // namespace maintenance

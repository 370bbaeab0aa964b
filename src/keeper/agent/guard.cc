#include "agent/guard.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "agent/history.h"
#include "agent/requests.h"
#include "base/check.h"
#include "base/log.h"
#include "base/status.h"
#include "capture/timeline.h"
#include "catalog/breaks.h"
#include "catalog/windows.h"
#include "ledger/load.h"
#include "repository/guard_names.h"
#include "repository/notes.h"
#include "repository/writer.h"

namespace agent {
namespace {

constexpr base::Duration kCallTimeout = std::chrono::seconds(5);
constexpr base::Duration kAskEvery = std::chrono::milliseconds(50);
// A keeper that remembers its timeline goes on by that when the stores take longer.
constexpr base::Duration kStoresPatience = std::chrono::seconds(10);
// In StoredCoverage: what an earlier process left in the spool.
constexpr std::string_view kBacklog = "";

}  // namespace

Guard::Guard(repository::Environment env, const config::Config& config,
             const config::Cluster& cluster)
    : env_(env),
      config_(config),
      cluster_config_(cluster),
      dir_(base::JoinPath(base::JoinPath(config.state_dir, "clusters"), cluster.name)),
      clock_watch_(env.clock, cluster.name, maintenance::ConfirmedAfter(cluster.retention)),
      triggers_(cluster.suspect_share) {}

Guard::~Guard() = default;

absl::StatusOr<std::unique_ptr<Guard>> Guard::Create(repository::Environment env,
                                                     const config::Config& config,
                                                     const config::Cluster& cluster) {
  std::unique_ptr<Guard> guard(new Guard(env, config, cluster));
  ASSIGN_OR_RETURN(guard->writer_, repository::WriterId(env, config.state_dir));
  ASSIGN_OR_RETURN(guard->keys_, repository::LoadWriterKeys(env, config));
  RETURN_IF_ERROR(base::MakeDirectories(env.files, guard->dir_, 0700));
  return guard;
}

std::string Guard::PathOf(std::string_view name) const { return base::JoinPath(dir_, name); }

std::shared_ptr<Guard::Books> Guard::books() {
  const std::lock_guard lock(mutex_);
  return books_;
}

absl::StatusOr<bool> Guard::Own() {
  if (lock_ != nullptr) return true;
  ASSIGN_OR_RETURN(auto file,
                   env_.files.Open(PathOf(repository::kLockName), {.write = true, .create = true}));
  ASSIGN_OR_RETURN(const bool locked, file->TryLock(base::LockKind::kFlockExclusive));
  if (locked) lock_ = std::move(file);
  return locked;
}

template <typename Result>
absl::StatusOr<std::optional<Result>> Guard::OwnOrAsk(
    Wanted wanted, base::Duration timeout,
    absl::StatusOr<std::optional<Result>> (Requests::*take)(const std::string& id)) {
  Requests requests(env_.files, PathOf(repository::kRequestsName));
  const std::string id = fmt::format("{:016x}", env_.random.Next());
  const base::Duration end = env_.clock.Monotonic() + timeout;
  while (true) {
    ASSIGN_OR_RETURN(std::optional<Result> answer, (requests.*take)(id));
    if (answer.has_value()) return answer;
    ASSIGN_OR_RETURN(const bool own, Own());
    if (own || env_.clock.Monotonic() > end) {
      requests.Withdraw(id);
      if (own) return std::nullopt;
      return base::MakeStatus(absl::StatusCode::kUnavailable,
                              "another process works on {} and gave no answer", dir_);
    }
    RETURN_IF_ERROR(requests.Ask({.id = id, .wanted = wanted}));
    if (Pause(kAskEvery)) return absl::CancelledError("stopped");
  }
}

absl::StatusOr<std::optional<BackupResult>> Guard::OwnOrAskFull(base::Duration timeout) {
  return OwnOrAsk<BackupResult>(Wanted::kFull, timeout, &Requests::TakeFull);
}

absl::StatusOr<std::optional<BundleResult>> Guard::OwnOrAskBundle(base::Duration timeout) {
  return OwnOrAsk<BundleResult>(Wanted::kBundle, timeout, &Requests::TakeBundle);
}

absl::Status Guard::Attach() {
  ASSIGN_OR_RETURN(const bool own, Own());
  if (!own) {
    return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                            "another engram-keeper works on {}", dir_);
  }
  stores_ = repository::OpenStores(env_, config_, cluster_config_);
  ASSIGN_OR_RETURN(const auto opened, repository::Readable(stores_));
  if (!took_up_old_books_) {
    ASSIGN_OR_RETURN(writer_, repository::ProvenWriterId(env_, config_, cluster_config_, opened));
  }
  // Before the cluster is asked: a dead one's last segments must reach the stores.
  if (!took_up_old_books_) RETURN_IF_ERROR(TakeUpOldBooks());
  took_up_old_books_ = true;
  ASSIGN_OR_RETURN(cluster_, repository::OpenCluster(env_, cluster_config_));
  const absl::StatusOr<StateFile> remembered =
      LoadState(env_.files, StatePath(config_.state_dir, cluster_config_.name));
  if (!remembered.ok() && !absl::IsNotFound(remembered.status())) {
    LOG_WARN("what was remembered of the cluster cannot be read and is done without",
             {"cluster", cluster_config_.name}, {"error", remembered.status()});
  }
  return FindTimeline(remembered.ok() ? std::optional(*remembered) : std::nullopt, "");
}

absl::StatusOr<catalog::Inventory> Guard::LoadStored(base::Duration timeout) {
  ASSIGN_OR_RETURN(const auto readable, repository::Readable(stores_));
  ASSIGN_OR_RETURN(const repository::ReaderKeys keys, repository::LoadReaderKeys(env_, config_));
  ASSIGN_OR_RETURN(ledger::Catalog known,
                   ledger::LoadCatalog(env_.clock, readable, cluster_config_.name,
                                       {.trusted = keys.trusted, .timeout = timeout}));
  return std::move(known.inventory);
}

absl::Status Guard::FindTimeline(const std::optional<StateFile>& remembered,
                                 const std::string& diverged) {
  // A dead cluster costs no reading of the stores.
  RETURN_IF_ERROR(cluster_->Now(kCallTimeout).status());
  auto stored =
      LoadStored(remembered.has_value() ? kStoresPatience : ledger::LoadOptions().timeout);
  if (!stored.ok()) {
    if (!remembered.has_value()) return stored.status();
    LOG_WARN("the stores cannot be read; the timeline is chosen by the state directory alone",
             {"cluster", cluster_config_.name}, {"error", stored.status()});
    stored = catalog::Inventory();
  }
  ASSIGN_OR_RETURN(const capture::HistoryMark now, cluster_->Now(kCallTimeout));
  const auto taken = [this](const catalog::Timeline& timeline) {
    return base::Exists(env_.files,
                        base::JoinPath(PathOf(repository::kSpoolName), timeline.Name()));
  };
  ASSIGN_OR_RETURN(
      const TimelineChoice choice,
      ChooseTimeline(*stored, {.remembered = remembered, .now = now, .diverged = diverged}, taken));

  // A running keeper whose own history goes on may join a timeline, but begins none: two keepers
  // of different clusters under one name would take turns at that for ever.
  const bool goes_on = books() != nullptr && diverged.empty();
  if (goes_on && (choice.why.empty() || choice.follows.has_value())) return absl::OkStatus();
  if (choice.follows.has_value()) {
    LOG_WARN("the cluster's history has diverged from the backups: a new timeline begins",
             {"cluster", cluster_config_.name}, {"why", choice.why},
             {"timeline", choice.state.timeline.Name()});
  }
  // Rows of another history prove nothing of this one.
  if (!choice.why.empty() && base::Exists(env_.files, PathOf(repository::kRowsName))) {
    RETURN_IF_ERROR(env_.files.Remove(PathOf(repository::kRowsName)));
  }
  RETURN_IF_ERROR(Enter(choice.state, choice.why, choice.follows));
  Observe(*stored);
  return absl::OkStatus();
}

void Guard::Observe(const catalog::Inventory& stored) {
  const catalog::Timeline own = state().timeline;
  const catalog::Object* newest = catalog::NewestSnapshot(stored, own);
  const std::vector<catalog::Timeline> all = catalog::TimelinesOf(stored);
  const std::lock_guard lock(mutex_);
  if (state_.timeline != own) return;
  if (newest != nullptr) newest_stored_ = *newest;
  timeline_superseded_ = std::find(all.begin(), all.end(), own) != all.end() && all.back() != own;
}

absl::StatusOr<std::shared_ptr<Guard::Books>> Guard::OpenBooks(const catalog::Timeline& timeline) {
  auto books = std::make_shared<Books>();
  const ledger::Place place{
      .cluster = cluster_config_.name, .timeline = timeline, .writer = writer_};
  ASSIGN_OR_RETURN(books->log,
                   ledger::LogWriter::Open(env_.files, env_.clock, repository::LogsDir(config_),
                                           place, keys_->signing));
  std::vector<depot::NamedStore> stores;
  for (const repository::OpenedStore& store : stores_) {
    stores.push_back({store.name, store.store != nullptr
                                      ? store.store
                                      : repository::OpenStoreLate(env_, config_, store.name)});
  }
  ASSIGN_OR_RETURN(books->depot,
                   depot::Depot::Open(env_.files, env_.clock,
                                      {.spool_dir = base::JoinPath(PathOf(repository::kSpoolName),
                                                                   timeline.Name()),
                                       .spool_bytes_max = config_.spool_bytes_max},
                                      std::move(stores), *books->log));
  return books;
}

// Objects of a timeline that ended before all stores had them are still brought there.
absl::Status Guard::TakeUpOldBooks() {
  const std::string spool = PathOf(repository::kSpoolName);
  if (!base::Exists(env_.files, spool)) return absl::OkStatus();
  ASSIGN_OR_RETURN(const std::vector<std::string> names, env_.files.List(spool));
  std::vector<std::shared_ptr<Books>> old;
  for (const std::string& name : names) {
    const auto timeline = catalog::Timeline::Parse(name);
    if (!timeline.has_value()) continue;
    ASSIGN_OR_RETURN(const auto objects, env_.files.List(base::JoinPath(spool, name)));
    if (objects.empty()) continue;
    ASSIGN_OR_RETURN(auto books, OpenBooks(*timeline));
    old.push_back(std::move(books));
  }
  const std::lock_guard lock(mutex_);
  old_books_ = std::move(old);
  return absl::OkStatus();
}

absl::Status Guard::Enter(const StateFile& state, const std::string& why,
                          const std::optional<catalog::Timeline>& follows) {
  std::shared_ptr<Books> entered;
  {
    // Books of this timeline may have been taken up already.
    const std::lock_guard lock(mutex_);
    for (const auto& old : old_books_) {
      if (old->log->place().timeline == state.timeline) entered = old;
    }
    if (entered != nullptr) std::erase(old_books_, entered);
  }
  if (entered == nullptr) {
    ASSIGN_OR_RETURN(entered, OpenBooks(state.timeline));
  }
  if (state.last_full.has_value()) entered->depot->SetNewestSnapshot(state.last_full->name);
  if (entered->log->last_seq() == 0) {
    RETURN_IF_ERROR(entered->log->Append(
        {repository::OpeningOf(cluster_config_, state.timeline, keys_->signing,
                               why.empty() ? "what was remembered had no log" : why, follows)}));
  }
  const std::lock_guard lock(mutex_);
  if (books_ != nullptr && books_ != entered) old_books_.push_back(books_);
  books_ = std::move(entered);
  state_ = state;
  newest_stored_.reset();
  coverage_ = {};
  coverage_.Submitted(std::string(kBacklog));
  entered_at_ = env_.clock.Monotonic();
  CoveredLocked(state_.watched_at);
  if (state_.last_full.has_value() && !catalog::TakenWithoutQuorum(*state_.last_full)) {
    CoveredLocked(state_.last_full->last_seen.to);
  }
  if (!why.empty()) archive_rows_.Clear();
  // It goes on in the timeline that is entered.
  if (archiver_ != nullptr && archiver_->options().timeline != state.timeline) archiver_->Stop();
  if (!why.empty()) triggers_.Want(why);
  SaveStateLocked();
  return absl::OkStatus();
}

absl::Status Guard::CheckHistory(const std::string& diverged, const catalog::Timeline& of) {
  const std::lock_guard history_lock(history_mutex_);
  // Read before the cluster is asked: what the archive sees meanwhile makes its answer no fall.
  StateFile before;
  bool superseded = false;
  {
    const std::lock_guard lock(mutex_);
    before = state_;
    superseded = std::exchange(timeline_superseded_, false);
  }
  if (!diverged.empty() && of == before.timeline) return FindTimeline(before, diverged);
  ASSIGN_OR_RETURN(const capture::HistoryMark now, cluster_->Now(kCallTimeout));
  const std::string why = capture::WhyAnotherHistory(before.mark, now);
  if (!why.empty() && !now.quorum) return SurvivorIsBehind(why);
  if (!why.empty() || superseded) return FindTimeline(before, why);
  const std::lock_guard lock(mutex_);
  state_.mark.revision = std::max(state_.mark.revision, now.revision);
  state_.mark.raft_index = std::max(state_.mark.raft_index, now.raft_index);
  state_.mark.quorum = now.quorum;
  return absl::OkStatus();
}

absl::StatusOr<std::shared_ptr<Guard::Books>> Guard::BooksOf(const std::string& name) {
  const auto place = ledger::Place::OfName(name);
  CHECK(place.has_value());
  {
    const std::lock_guard lock(mutex_);
    if (books_->log->place().timeline == place->timeline) return books_;
    for (const auto& old : old_books_) {
      if (old->log->place().timeline == place->timeline) return old;
    }
  }
  ASSIGN_OR_RETURN(auto books, OpenBooks(place->timeline));
  const std::lock_guard lock(mutex_);
  for (const auto& old : old_books_) {
    if (old->log->place().timeline == place->timeline) return old;  // another thread was first
  }
  old_books_.push_back(books);
  return books;
}

void Guard::CoveredLocked(catalog::Time at) {
  if (at == catalog::Time(0)) return;
  // What is ahead of a clock that was set back was just now, as far as anybody can tell.
  const base::Instant now = base::Now(env_.clock);
  coverage_.Captured(now.steady - std::max(base::Duration(0), now.wall - at));
}

void Guard::SettleCoverageLocked() {
  if (books_ == nullptr) return;
  const base::Duration since_entered = env_.clock.Monotonic() - entered_at_;
  const std::vector<depot::StoreState> stores = books_->depot->states();
  if (std::none_of(stores.begin(), stores.end(), [](const auto& s) { return s.up; })) return;
  coverage_.Settle([&](const std::string& name) {
    if (name != kBacklog) return books_->depot->WaitStored(name, 1, base::Duration(0)).ok();
    return std::any_of(stores.begin(), stores.end(), [&](const depot::StoreState& store) {
      return store.objects_waiting == 0 || store.behind < since_entered;
    });
  });
}

absl::StatusOr<std::shared_ptr<Guard::Books>> Guard::BegunBooks(const catalog::Timeline& timeline,
                                                                const std::string& why) {
  const ledger::Place place{
      .cluster = cluster_config_.name, .timeline = timeline, .writer = writer_};
  ASSIGN_OR_RETURN(auto books, BooksOf(place.Folder() + "/log/"));
  if (books->log->last_seq() > 0) return books;
  RETURN_IF_ERROR(
      books->depot->Note({repository::OpeningOf(cluster_config_, timeline, keys_->signing, why)}));
  books->depot->SignHeads();
  return books;
}

void Guard::SaveStateLocked() {
  if (watches_clock_) state_.clock = clock_watch_.state();
  const absl::Status saved =
      SaveState(env_.files, StatePath(config_.state_dir, cluster_config_.name), state_);
  if (!saved.ok()) {
    LOG_WARN("what is remembered of the cluster cannot be saved", {"cluster", cluster_config_.name},
             {"error", saved});
  }
}

absl::Status Guard::WaitStored(const std::string& name, base::Duration timeout) {
  const std::shared_ptr<Books> books = this->books();
  const auto opened =
      std::count_if(stores_.begin(), stores_.end(),
                    [](const repository::OpenedStore& s) { return s.store != nullptr; });
  RETURN_IF_ERROR(books->depot->WaitStored(name, static_cast<size_t>(opened), timeout));
  books->depot->SignHeads();
  for (const repository::OpenedStore& store : stores_) {
    if (store.store != nullptr) continue;
    return base::MakeStatus(absl::StatusCode::kUnavailable, "store {}: {}", store.name,
                            base::Message(store.status));
  }
  return absl::OkStatus();
}

void Guard::Stop() {
  const std::lock_guard lock(mutex_);
  stopping_ = true;
  if (archiver_ != nullptr) archiver_->Stop();
  changed_.notify_all();
}

bool Guard::Stopping() {
  const std::lock_guard lock(mutex_);
  return stopping_;
}

bool Guard::Pause(base::Duration time) {
  std::unique_lock lock(mutex_);
  return changed_.wait_for(lock, time, [this] { return stopping_; });
}

void Guard::SetError(const std::string& error) {
  const std::lock_guard lock(mutex_);
  if (!error.empty() && error != error_) {
    LOG_WARN("the cluster is not guarded", {"cluster", cluster_config_.name}, {"error", error});
  }
  error_ = error;
}

GuardState Guard::state() {
  const std::lock_guard lock(mutex_);
  GuardState out{.cluster = cluster_config_.name,
                 .timeline = state_.timeline,
                 .error = error_,
                 .archived_revision = state_.archive.revision,
                 .holes = holes_,
                 .events = events_,
                 .certificate_expiry_days = certificate_expiry_days_,
                 .retention = state_.retention,
                 .pruned_objects = pruned_objects_,
                 .pruned_bytes = pruned_bytes_,
                 .paused = paused_,
                 .pauses = pauses_,
                 .paused_for = paused_for_,
                 .clock = clock_watch_.state(),
                 .clock_steps = clock_watch_.steps()};
  SettleCoverageLocked();
  if (state_.last_full.has_value()) {
    const catalog::Object& full = *state_.last_full;
    if (const auto covered = coverage_.covered()) {
      out.uncovered_for = env_.clock.Monotonic() - *covered;
    }
    out.last_full_name = full.name;
    out.last_full_at = full.last_seen.to;
    out.last_full_revision = full.last_revision;
    out.suspect = full.suspect;
    if (full.Proven()) {
      out.newest_proven_revision = full.last_revision;
      out.newest_proven_at = full.last_seen.to;
    }
  }
  if (books_ != nullptr) {
    out.fatal = books_->depot->Diverged();
    out.stores = books_->depot->states();
    out.spool_bytes = books_->depot->spool_bytes();
  }
  return out;
}

}  // namespace agent

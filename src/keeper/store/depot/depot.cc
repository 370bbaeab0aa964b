#include "depot/depot.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <condition_variable>
#include <deque>
#include <future>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <utility>

#include "absl/functional/function_ref.h"
#include "base/check.h"
#include "base/log.h"
#include "base/status.h"
#include "depot/lane.h"
#include "depot/spool_facts.h"
#include "depot/upload.h"
#include "ledger/sidecars.h"

namespace depot {
namespace {

// Snapshots and bundles are waited for right after they were submitted.
constexpr size_t kDroppedMax = 64;
// A reader fetches the manifests of the segments whose records are not shipped yet.
constexpr base::Duration kShipSegmentsEvery = std::chrono::seconds(10);
// A remote store bills each chunk, so fewer records than this wait for the next head.
constexpr uint64_t kRemoteChunkRecordsMin = 32;
// A folder may be a share, whose syncs are round trips too.
constexpr size_t kSegmentUploadsMin = 4;
constexpr size_t kIdleThreadsMax = 2;  // of one queue
constexpr uint64_t kSpoolBytesMin = uint64_t{64} << 20;
constexpr base::Duration kRoomTimeout = std::chrono::seconds(20);

// Under this name, or re-wrapped under one that begins alike.
absl::StatusOr<bool> HasSnapshot(stores::Store& store, const std::string& name,
                                 const stores::Deadline& deadline) {
  const absl::Status found = store.Stat(name, deadline).status();
  if (found.ok()) return true;
  if (!absl::IsNotFound(found)) return found;
  const std::string stem = name.substr(0, name.find('.', name.rfind('/')));
  ASSIGN_OR_RETURN(const auto listed, store.List({.prefix = stem + "-", .limit = 1}, deadline));
  return !listed.empty();
}

}  // namespace

class Depot::Impl {
 public:
  Impl(base::Files& files, base::Clock& clock, Options options, ledger::LogWriter& log)
      : files_(files), clock_(clock), options_(std::move(options)), log_(log) {}

  ~Impl() {
    {
      const std::lock_guard lock(mutex_);
      stopping_ = true;
      cancelled_ = true;
      changed_.notify_all();
    }
    for (const std::future<void>& thread : threads_) thread.wait();
  }

  absl::Status Start(std::vector<NamedStore> stores) {
    RETURN_IF_ERROR(base::MakeDirectoriesDurably(files_, options_.spool_dir, 0700));
    for (NamedStore& store : stores) {
      workers_.push_back(std::make_unique<Worker>(std::move(store), options_));
    }
    RETURN_IF_ERROR(TakeUpSpool());
    if (!options_.threads) return absl::OkStatus();
    const std::lock_guard lock(mutex_);
    for (const auto& worker : workers_) {
      for (Queue* queue : worker->queues()) AddThread(*worker, *queue);
    }
    return absl::OkStatus();
  }

  void Step() {
    CHECK(!options_.threads);
    for (const auto& worker : workers_) {
      for (Queue* queue : worker->queues()) {
        while (UploadNext(*worker, *queue)) {
        }
      }
    }
  }

  std::string NewPath(const std::string& object_name) const {
    return base::JoinPath(options_.spool_dir, base::BaseName(object_name));
  }

  absl::Status Submit(catalog::Object object, const std::string& path) {
    if (object.stored_bytes > options_.spool_bytes_max) {
      return base::MakeStatus(
          absl::StatusCode::kResourceExhausted,
          "a backup of {} bytes is larger than spool_max, {} bytes: raise that setting",
          object.stored_bytes, options_.spool_bytes_max);
    }
    const uint64_t limit = SpoolLimit(object.stored_bytes);
    const uint64_t others_max = limit - object.stored_bytes;
    WaitForRoom(others_max);
    while (const std::shared_ptr<Item> dropped = DropOldest(others_max)) Release(*dropped);
    if (const uint64_t used = spool_bytes(); used > others_max) {
      return base::MakeStatus(
          absl::StatusCode::kResourceExhausted,
          "the spool {} is full ({} of {} bytes): the stores are down or too slow",
          options_.spool_dir, used, limit);
    }
    object.stores.clear();
    const std::string facts = ledger::EncodeObject(object) + "\n";
    RETURN_IF_ERROR(
        base::WriteFileAtomically(files_, path + std::string(kFactsEnding), facts, 0600));
    const std::lock_guard lock(mutex_);
    Enqueue(std::move(object), path);
    return absl::OkStatus();
  }

  // What only failing stores wait for may take half of the disk space that the next snapshot
  // leaves.
  void GiveWay(bool all) {
    while (const std::shared_ptr<Item> dropped = DropSpare(all)) Release(*dropped);
  }

  absl::Status Note(const std::vector<ledger::Fact>& facts) {
    for (const auto& worker : workers_) {
      log_.IdentifyIfNamed(facts, worker->store.name, *worker->store.store, Soon());
    }
    RETURN_IF_ERROR(log_.Append(facts));
    absl::Status first_failure;
    bool shipped = false;
    for (const auto& worker : workers_) {
      const absl::Status status = log_.Ship(worker->store.name, *worker->store.store, Soon());
      if (status.ok()) {
        shipped = true;
      } else if (first_failure.ok()) {
        first_failure = status;
      }
    }
    // One store that has it makes it known; the others get it with the next object or head.
    return shipped ? absl::OkStatus() : first_failure;
  }

  absl::Status WaitStored(const std::string& name, size_t copies, base::Duration timeout) {
    std::unique_lock lock(mutex_);
    const size_t wanted = copies == 0 ? workers_.size() : std::min(copies, workers_.size());
    const auto found = items_.find(name);
    const auto dropped = std::find_if(dropped_.begin(), dropped_.end(),
                                      [&](const auto& one) { return one->object.name == name; });
    if (found == items_.end() && dropped == dropped_.end()) return absl::OkStatus();
    const std::shared_ptr<Item> item = found != items_.end() ? found->second : *dropped;
    Await(lock, timeout,
          [&] { return item->leaving || IsSettled(*item) || item->confirmed.size() >= wanted; });
    if (item->confirmed.size() >= wanted) return absl::OkStatus();

    std::string missing;
    for (const auto& worker : workers_) {
      if (item->confirmed.contains(worker->store.name)) continue;
      const std::string& store = worker->store.name;
      std::string why = item->refused.contains(store) ? item->refused.at(store) : worker->Error();
      if (why.empty()) why = item->leaving ? "the spool was full" : "not done yet";
      missing += fmt::format("{}{}: {}", missing.empty() ? "" : "; ", store, why);
    }
    return base::MakeStatus(absl::StatusCode::kDeadlineExceeded, "stored in {} of {}: {}",
                            item->confirmed.size(), workers_.size(), missing);
  }

  bool AwaitsFirstCopy(const std::string& name) const {
    const std::lock_guard lock(mutex_);
    const auto found = items_.find(name);
    return found != items_.end() && found->second->confirmed.empty() && !IsSettled(*found->second);
  }

  void WaitIdle(base::Duration timeout) {
    std::unique_lock lock(mutex_);
    Await(lock, timeout, [this] { return IsIdle(); });
  }

  void SetWatched(const ledger::Watched& watched) {
    const std::lock_guard lock(mutex_);
    watched_ = watched;
  }

  void SignHeads() {
    for (const auto& worker : workers_) {
      absl::Status status =
          log_.SignHead(worker->store.name, *worker->store.store, watched(), Soon());
      NoticeLosses(*worker);
      if (status.ok()) status = CheckNewestSnapshot(*worker);
      Report(*worker, status);
    }
  }

  void SetNewestSnapshot(const std::string& name) {
    const std::lock_guard lock(mutex_);
    if (newest_snapshot_.empty()) newest_snapshot_ = name;
  }

  void AdoptSnapshot(const std::string& name) {
    const std::lock_guard lock(mutex_);
    newest_snapshot_ = name;
  }

  bool SnapshotWanted() const {
    const std::lock_guard lock(mutex_);
    return std::any_of(workers_.begin(), workers_.end(), [](const auto& worker) {
      return worker->lost_up_to.has_value() && worker->Error().empty() &&
             std::ranges::none_of(worker->others.entries(), [&](const auto& entry) {
               return Restarts(*entry.item, *worker);
             });
    });
  }

  absl::Status Diverged() const {
    const std::lock_guard lock(mutex_);
    return diverged_;
  }

  std::vector<StoreState> states() const {
    const std::lock_guard lock(mutex_);
    std::vector<StoreState> states;
    for (const auto& worker : workers_) {
      StoreState state{.name = worker->store.name,
                       .up = worker->Error().empty(),
                       .error = worker->Error(),
                       .objects_waiting = worker->Waiting(),
                       .lacks_snapshot = worker->lost_up_to.has_value(),
                       .remote = worker->traits.remote,
                       .segments_waiting = worker->segments.entries().size()};
      if (state.up && state.lacks_snapshot) {
        state.up = false;
        state.error = "it lacks backups and has no new snapshot yet";
      }
      const base::Duration now = clock_.Monotonic();
      for (const auto& entry : worker->segments.entries()) {
        const int64_t first = entry.item->object.first_revision;
        if (state.first_revision_waiting == 0 || first < state.first_revision_waiting)
          state.first_revision_waiting = first;
        state.behind = state.segments_behind = std::max(state.behind, now - entry.item->submitted);
      }
      for (const auto& entry : worker->others.entries()) {
        state.behind = std::max(state.behind, now - entry.item->submitted);
      }
      states.push_back(std::move(state));
    }
    return states;
  }

  uint64_t spool_bytes() const {
    const std::lock_guard lock(mutex_);
    return spool_bytes_;
  }

 private:
  struct Item {
    catalog::Object object;
    std::string path;
    base::Duration submitted{0};
    uint64_t number = 0;              // from 1, in the order of submission
    std::set<std::string> stores;     // that the log states; guarded by mutex_, as is what follows
    std::set<std::string> confirmed;  // of them: that have its record too
    std::map<std::string, std::string> refused;  // stores that will never get it, and why
    bool damaged = false;                        // in the spool
    bool leaving = false;                        // it is in no queue any more
  };
  struct Queue : Lane<std::shared_ptr<Item>> {
    using Lane::Lane;
    size_t threads = 0;
  };

  struct Worker {
    Worker(NamedStore named, const Options& options)
        : store(std::move(named)),
          traits(store.store->traits()),
          segments(std::max(kSegmentUploadsMin, traits.parallel_calls), options.retry_min,
                   options.retry_max),
          others(1, options.retry_min, options.retry_max) {}

    std::array<Queue*, 2> queues() { return {&others, &segments}; }
    Queue& QueueOf(const Item& item) {
      return item.object.kind == catalog::Kind::kSegment ? segments : others;
    }
    size_t Waiting() const { return segments.entries().size() + others.entries().size(); }
    // The success of one lane does not hide the failure of the other.
    const std::string& Error() const {
      if (!error.empty()) return error;
      return others.error().empty() ? segments.error() : others.error();
    }

    const NamedStore store;
    const stores::Traits traits;
    std::atomic<bool> head_signed = false;
    // Guarded by mutex_:
    Queue segments, others;
    std::string error;  // of the last call
    base::Duration log_checked{0};
    uint64_t unshipped = 0;              // records of segments, at most
    uint64_t newest_confirmed = 0;       // an item's number
    uint64_t log_losses = 0;             // that were noticed
    std::optional<uint64_t> lost_up_to;  // it may lack any item up to this number
    int64_t lost_revision = 0;  // a snapshot that was under way may be older than a lost segment
  };

  // Whether an item is a snapshot from which the store can restore what follows.
  static bool Restarts(const Item& item, const Worker& worker) {
    return item.object.kind == catalog::Kind::kFull &&
           item.number > worker.lost_up_to.value_or(0) &&
           item.object.last_revision >= worker.lost_revision;
  }

  // With mutex_ held.
  static void MarkLost(Worker& worker, uint64_t up_to, const char* why) {
    if (!worker.lost_up_to.has_value()) {
      LOG_ERROR("a store lacks backups: it gets a new snapshot, and `copy` brings back the rest",
                {"store", worker.store.name}, {"why", why});
    }
    worker.lost_up_to = std::max(worker.lost_up_to.value_or(0), up_to);
  }

  static void MarkLost(Worker& worker, const Item& item, const char* why) {
    MarkLost(worker, item.number, why);
    worker.lost_revision = std::max(worker.lost_revision, item.object.last_revision);
  }

  // How often the store has lost part of the log.
  uint64_t NoticeLosses(Worker& worker) {
    const uint64_t losses = log_.Losses(worker.store.name);
    const std::lock_guard lock(mutex_);
    if (losses > worker.log_losses) {
      worker.log_losses = losses;
      worker.head_signed = false;
      MarkLost(worker, worker.newest_confirmed, "it was emptied or swapped");
    }
    return losses;
  }

  absl::Status CheckNewestSnapshot(Worker& worker) {
    std::string name;
    {
      const std::lock_guard lock(mutex_);
      const auto item = items_.find(newest_snapshot_);
      if (item == items_.end() || item->second->confirmed.contains(worker.store.name)) {
        name = newest_snapshot_;
      }
    }
    if (name.empty()) return absl::OkStatus();
    ASSIGN_OR_RETURN(const bool there, HasSnapshot(*worker.store.store, name, Soon()));
    const std::lock_guard lock(mutex_);
    if (!there && name == newest_snapshot_) {
      MarkLost(worker, worker.newest_confirmed, "the newest snapshot is not there");
    }
    return absl::OkStatus();
  }

  // How large the spool may be with a new object, whose file is on the disk already.
  uint64_t SpoolLimit(uint64_t new_bytes) const {
    if (options_.keep_free_bytes == 0) return options_.spool_bytes_max;
    const absl::StatusOr<uint64_t> free = files_.FreeBytes(options_.spool_dir);
    if (!free.ok()) return options_.spool_bytes_max;
    const std::lock_guard lock(mutex_);
    const uint64_t room = spool_bytes_ + new_bytes + *free;
    const uint64_t needed = kSpoolBytesMin + 2 * std::max(new_bytes, snapshot_bytes_);
    return std::min(options_.spool_bytes_max,
                    std::max(needed, room - std::min(room, options_.keep_free_bytes)));
  }

  // Whether the items that no store has fit into `bytes_max`. With mutex_ held.
  bool CanShrinkTo(uint64_t bytes_max) const {
    if (spool_bytes_ <= bytes_max) return true;
    uint64_t bytes = 0;
    for (const auto& [name, item] : items_) {
      if (item->confirmed.empty()) bytes += item->object.stored_bytes;
    }
    return bytes <= bytes_max;
  }

  // A process that starts on a full spool does not know yet which items a store has.
  void WaitForRoom(uint64_t bytes_max) {
    std::unique_lock lock(mutex_);
    Await(lock, kRoomTimeout, [&] { return CanShrinkTo(bytes_max) || IsIdle(); });
  }

  // Whether every store that does not fail has all objects. With mutex_ held.
  bool IsIdle() const {
    return std::all_of(workers_.begin(), workers_.end(), [](const auto& worker) {
      const auto rests = [](const Queue* queue) {
        return queue->entries().empty() || !queue->error().empty();
      };
      return !worker->error.empty() || std::ranges::all_of(worker->queues(), rests);
    });
  }

  // Takes the oldest item that some store has out of the queues, if the spool is too large. So a
  // store that stays down does not stop the others.
  std::shared_ptr<Item> DropOldest(uint64_t bytes_max) {
    const std::lock_guard lock(mutex_);
    if (spool_bytes_ <= bytes_max) return nullptr;
    std::shared_ptr<Item> oldest;
    for (const auto& [name, item] : items_) {
      if (item->leaving || item->confirmed.empty()) continue;
      if (oldest == nullptr || item->number < oldest->number) oldest = item;
    }
    if (oldest == nullptr || !CanShrinkTo(bytes_max)) return nullptr;
    Drop(oldest);
    return oldest;
  }

  // The same for the oldest item that only failing stores wait for, if the disk is short.
  std::shared_ptr<Item> DropSpare(bool all) {
    const std::lock_guard lock(mutex_);
    std::vector<std::string> working;
    for (const auto& worker : workers_) {
      if (worker->Error().empty()) working.push_back(worker->store.name);
    }
    if (working.empty() || working.size() == workers_.size()) return nullptr;
    const uint64_t free = files_.FreeBytes(options_.spool_dir).value_or(UINT64_MAX);
    if (!all && free >= snapshot_work_bytes_ + spool_bytes_) return nullptr;

    std::shared_ptr<Item> oldest;
    for (const auto& entry : items_) {
      const std::shared_ptr<Item>& item = entry.second;
      const auto has = [&](const std::string& store) { return item->confirmed.contains(store); };
      if (item->leaving || !std::ranges::all_of(working, has)) continue;
      if (oldest == nullptr || item->number < oldest->number) oldest = item;
    }
    if (oldest != nullptr) Drop(oldest);
    return oldest;
  }

  // With mutex_ held.
  void Drop(const std::shared_ptr<Item>& item) {
    item->leaving = true;
    for (const auto& worker : workers_) {
      if (!worker->QueueOf(*item).Remove(item)) continue;
      MarkLost(*worker, *item, "it was down or slow until the spool was full");
    }
    if (item->object.kind != catalog::Kind::kSegment) RememberDropped(item);
  }

  // With mutex_ held.
  void RememberDropped(const std::shared_ptr<Item>& item) {
    dropped_.push_back(item);
    if (dropped_.size() > kDroppedMax) dropped_.pop_front();
  }

  ledger::Watched watched() const {
    const std::lock_guard lock(mutex_);
    return watched_;
  }

  stores::Deadline Soon() const { return stores::Deadline::ForBytes(clock_, 0, &cancelled_); }

  // Takes up what an earlier process left. Bytes without facts were never submitted.
  absl::Status TakeUpSpool() {
    ASSIGN_OR_RETURN(const std::vector<std::string> names, files_.List(options_.spool_dir));
    const std::set<std::string> present(names.begin(), names.end());
    for (const std::string& name : names) {
      const std::string path = base::JoinPath(options_.spool_dir, name);
      if (!name.ends_with(kFactsEnding)) {
        if (!present.contains(name + std::string(kFactsEnding))) {
          RETURN_IF_ERROR(files_.Remove(path));
        }
        continue;
      }
      const std::string bytes_path = path.substr(0, path.size() - kFactsEnding.size());
      ASSIGN_OR_RETURN(auto object, ReadSpoolFacts(files_, path, log_.place()));
      if (!object.has_value()) continue;  // of another timeline, whose depot takes it up
      if (!base::Exists(files_, bytes_path)) {
        // Everybody has it, and only the facts were not removed yet.
        RETURN_IF_ERROR(files_.Remove(path));
        continue;
      }
      const std::lock_guard lock(mutex_);
      Enqueue(*std::move(object), bytes_path);
    }
    return absl::OkStatus();
  }

  // With mutex_ held.
  void Enqueue(catalog::Object object, const std::string& path) {
    auto item = std::make_shared<Item>();
    spool_bytes_ += object.stored_bytes;
    item->object = std::move(object);
    item->path = path;
    item->submitted = clock_.Monotonic();
    item->number = ++submitted_;
    if (item->object.kind == catalog::Kind::kFull) {
      newest_snapshot_ = item->object.name;
      snapshot_bytes_ = item->object.stored_bytes;
      snapshot_work_bytes_ = item->object.plain_bytes + item->object.stored_bytes;
    }
    items_[item->object.name] = item;
    for (const auto& worker : workers_) worker->QueueOf(*item).Add(item, item->object.stored_bytes);
    changed_.notify_all();
  }

  void Await(std::unique_lock<std::mutex>& lock, base::Duration timeout,
             absl::FunctionRef<bool()> done) {
    if (options_.threads) {
      changed_.wait_for(lock, timeout, done);
    } else if (timeout > base::Duration(0) && !done()) {
      lock.unlock();
      Step();
      lock.lock();
    }
  }

  // With mutex_ held.
  void AddThread(Worker& worker, Queue& queue) {
    ++queue.threads;
    std::erase_if(threads_, [](const std::future<void>& thread) {
      return thread.wait_for(base::Duration(0)) == std::future_status::ready;
    });
    // `noexcept`: a future would hide the exception, and the uploads would stop in silence.
    threads_.push_back(std::async(std::launch::async, [this, &worker, &queue]() noexcept {
      while (!cancelled_ && !RetireIfSpare(queue)) UploadNext(worker, queue);
    }));
  }

  // Whether the calling thread is to end. Those that a backlog needed do not outlast it.
  bool RetireIfSpare(Queue& queue) {
    const std::lock_guard lock(mutex_);
    if (queue.threads <= queue.started() + kIdleThreadsMax) return false;
    --queue.threads;
    return true;
  }

  // Whether an item left the queue. With threads it waits for one, and pauses after a failure.
  bool UploadNext(Worker& worker, Queue& queue) {
    std::unique_lock lock(mutex_);
    std::shared_ptr<Item> item;
    while (!stopping_ && (item = queue.Start().value_or(nullptr)) == nullptr && options_.threads)
      changed_.wait(lock);
    if (item == nullptr) return false;
    if (queue.threads == queue.started() && queue.threads < queue.width()) AddThread(worker, queue);
    lock.unlock();

    const absl::Status status = Attempt(worker, item);
    lock.lock();
    const base::Duration pause =
        status.ok() ? base::Duration(0) : queue.Fail(item, std::string(base::Message(status)));
    lock.unlock();
    GiveWay(/*all=*/false);

    lock.lock();
    if (!status.ok() && options_.threads) changed_.wait_for(lock, pause, [&] { return stopping_; });
    queue.Finish(item);
    changed_.notify_all();
    return status.ok();
  }

  // The store's error, if the item still waits for it.
  absl::Status Attempt(Worker& worker, const std::shared_ptr<Item>& item) {
    const uint64_t losses = NoticeLosses(worker);
    const UploadResult uploaded = Upload(
        files_, item->path, item->object, *worker.store.store, log_.key().verifying_key(),
        [this](uint64_t bytes) { return stores::Deadline::ForBytes(clock_, bytes, &cancelled_); });
    if (uploaded.obstacle != UploadResult::Obstacle::kNone) {
      GiveUp(worker, item, uploaded);
      return absl::OkStatus();
    }
    absl::Status status = uploaded.status.ok() ? Record(worker, *item, losses) : uploaded.status;
    if (Report(worker, status, &worker.QueueOf(*item))) Done(worker, item);
    return status;
  }

  // The store gets a new snapshot in the place of an item that can never reach it.
  void GiveUp(Worker& worker, const std::shared_ptr<Item>& item, const UploadResult& why) {
    {
      const std::lock_guard lock(mutex_);
      if (!worker.QueueOf(*item).Remove(item)) return;  // dropped before it was opened
      LOG_ERROR("a spooled object cannot be uploaded", {"store", worker.store.name},
                {"error", why.status});
      MarkLost(worker, *item, "an object could not be uploaded");
      worker.error.clear();
      if (item->refused.empty()) RememberDropped(item);
      item->refused[worker.store.name] = base::Message(why.status);
      item->damaged = item->damaged || why.obstacle == UploadResult::Obstacle::kDamagedInSpool;
    }
    ReleaseIfSettled(item);
  }

  // Of an item that the store has. `losses` is from before its upload.
  absl::Status Record(Worker& worker, Item& item, uint64_t losses) {
    stores::Store& store = *worker.store.store;
    RETURN_IF_ERROR(PutManifest(worker, item.object));
    RETURN_IF_ERROR(NoteStored(worker.store.name, item));
    RETURN_IF_ERROR(ShipIfDue(worker, item.object));
    const bool lost = NoticeLosses(worker) != losses;
    // A log without a head looks like one whose tail was cut.
    if (!worker.head_signed) {
      RETURN_IF_ERROR(log_.SignHead(worker.store.name, store, watched(), Soon()));
      worker.head_signed = true;
    }
    return lost ? ConfirmSize(store, item.object, Soon()) : absl::OkStatus();
  }

  absl::Status ShipIfDue(Worker& worker, const catalog::Object& stored) {
    bool ship = stored.kind != catalog::Kind::kSegment;
    {
      const std::lock_guard lock(mutex_);
      ++worker.unshipped;
      const base::Duration now = clock_.Monotonic();
      if (!ship && now - worker.log_checked < kShipSegmentsEvery) return absl::OkStatus();
      worker.log_checked = now;
      ship = ship || !worker.traits.remote || worker.unshipped >= kRemoteChunkRecordsMin;
      if (ship) worker.unshipped = 0;
    }
    if (!worker.head_signed) return absl::OkStatus();  // the records go with the head
    // Either call finds out whether the store was emptied.
    return ship ? log_.Ship(worker.store.name, *worker.store.store, Soon())
                : log_.Shipped(worker.store.name, *worker.store.store, Soon()).status();
  }

  absl::Status PutManifest(const Worker& worker, const catalog::Object& object) {
    stores::Store& store = *worker.store.store;
    if (!worker.head_signed || !IsRemoteSegment(store, object)) {
      ASSIGN_OR_RETURN(const uint64_t shipped, log_.Shipped(worker.store.name, store, Soon()));
      // Manifests without a log look like a log that was removed.
      if (shipped == 0) RETURN_IF_ERROR(log_.SignHead(worker.store.name, store, watched(), Soon()));
    }
    ASSIGN_OR_RETURN(const ledger::Beginning beginning, log_.beginning());
    const std::string manifest = ledger::EncodeManifest(
        {.object = object, .timeline = beginning, .at = object.last_seen.to}, log_.key());
    return ledger::PutSidecars(store, object.name, {.manifest = manifest}, Soon());
  }

  // The object's own record comes before that of any copy.
  absl::Status NoteStored(const std::string& store, Item& item) {
    const std::lock_guard noting(note_mutex_);
    bool first = false;
    {
      const std::lock_guard lock(mutex_);
      if (item.stores.contains(store)) return absl::OkStatus();  // noted, but not shipped
      first = item.stores.empty();
    }
    if (first) {
      catalog::Object object = item.object;
      object.stores = {store};
      object.has_manifest = true;
      RETURN_IF_ERROR(log_.Append({ledger::Stored{std::move(object)}}));
    } else {
      RETURN_IF_ERROR(log_.Append({ledger::Copied{.name = item.object.name, .store = store}}));
    }
    const std::lock_guard lock(mutex_);
    item.stores.insert(store);
    return absl::OkStatus();
  }

  void Done(Worker& worker, const std::shared_ptr<Item>& item) {
    {
      const std::lock_guard lock(mutex_);
      worker.QueueOf(*item).Remove(item);
      item->confirmed.insert(worker.store.name);
      worker.newest_confirmed = std::max(worker.newest_confirmed, item->number);
      if (Restarts(*item, worker)) worker.lost_up_to.reset();
    }
    ReleaseIfSettled(item);
  }

  // With mutex_ held.
  bool IsSettled(const Item& item) const {
    return item.confirmed.size() + item.refused.size() == workers_.size();
  }

  void ReleaseIfSettled(const std::shared_ptr<Item>& item) {
    {
      const std::lock_guard lock(mutex_);
      changed_.notify_all();
      if (item->leaving || !IsSettled(*item)) return;
      if (item->confirmed.empty() && !item->damaged)
        return;  // the only copy; the next start retries
      item->leaving = true;
    }
    Release(*item);
  }

  void Release(const Item& item) {
    // The bytes go first: facts without bytes are cleared away by the next start.
    for (const std::string& path : {item.path, item.path + std::string(kFactsEnding)}) {
      const absl::Status removed = files_.Remove(path);
      if (!removed.ok()) LOG_WARN("the spool cannot be cleared", {"error", removed});
    }
    const std::lock_guard lock(mutex_);
    items_.erase(item.object.name);
    spool_bytes_ -= item.object.stored_bytes;
    changed_.notify_all();
  }

  // Notes how an attempt went; whether it succeeded.
  bool Report(Worker& worker, const absl::Status& status, Queue* queue = nullptr) {
    const std::lock_guard lock(mutex_);
    const bool was_up = worker.Error().empty();
    if (status.ok()) {
      worker.error.clear();
      if (queue != nullptr) queue->Succeed();
      if (!was_up && worker.Error().empty())
        LOG_INFO("a store is back", {"store", worker.store.name});
      return true;
    }
    if (absl::IsCancelled(status) && stopping_) return false;
    if (ledger::IsDiverged(status)) diverged_ = status;
    if (was_up) {
      LOG_WARN("a store failed; its copies wait in the spool", {"store", worker.store.name},
               {"error", status});
    }
    worker.error = base::Message(status);
    changed_.notify_all();
    return false;
  }

  base::Files& files_;
  base::Clock& clock_;
  const Options options_;
  ledger::LogWriter& log_;
  std::vector<std::unique_ptr<Worker>> workers_;

  std::mutex note_mutex_;  // taken before mutex_
  mutable std::mutex mutex_;
  std::condition_variable changed_;
  std::map<std::string, std::shared_ptr<Item>> items_;  // that are not everywhere yet
  std::deque<std::shared_ptr<Item>> dropped_;           // that somebody may wait for
  uint64_t submitted_ = 0;
  std::string newest_snapshot_;
  uint64_t snapshot_bytes_ = 0;
  uint64_t snapshot_work_bytes_ = 0;  // of the disk, while it was taken
  absl::Status diverged_;
  uint64_t spool_bytes_ = 0;
  ledger::Watched watched_;
  bool stopping_ = false;
  std::vector<std::future<void>> threads_;  // none is added once it is stopping
  std::atomic<bool> cancelled_ = false;
};

Depot::Depot(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
Depot::~Depot() = default;

absl::StatusOr<std::unique_ptr<Depot>> Depot::Open(base::Files& files, base::Clock& clock,
                                                   const Options& options,
                                                   std::vector<NamedStore> stores,
                                                   ledger::LogWriter& log) {
  auto impl = std::make_unique<Impl>(files, clock, options, log);
  RETURN_IF_ERROR(impl->Start(std::move(stores)));
  return std::unique_ptr<Depot>(new Depot(std::move(impl)));
}

void Depot::MakeRoom() { impl_->GiveWay(/*all=*/true); }
void Depot::Step() { impl_->Step(); }
std::string Depot::NewPath(const std::string& object_name) const {
  return impl_->NewPath(object_name);
}
absl::Status Depot::Submit(catalog::Object object, const std::string& path) {
  return impl_->Submit(std::move(object), path);
}
absl::Status Depot::Note(const std::vector<ledger::Fact>& facts) { return impl_->Note(facts); }
absl::Status Depot::WaitStored(const std::string& name, size_t copies, base::Duration timeout) {
  return impl_->WaitStored(name, copies, timeout);
}
bool Depot::AwaitsFirstCopy(const std::string& name) const { return impl_->AwaitsFirstCopy(name); }
void Depot::WaitIdle(base::Duration timeout) { impl_->WaitIdle(timeout); }
void Depot::SetWatched(const ledger::Watched& watched) { impl_->SetWatched(watched); }
void Depot::SignHeads() { impl_->SignHeads(); }
void Depot::SetNewestSnapshot(const std::string& name) { impl_->SetNewestSnapshot(name); }
void Depot::AdoptSnapshot(const std::string& name) { impl_->AdoptSnapshot(name); }
bool Depot::SnapshotWanted() const { return impl_->SnapshotWanted(); }
absl::Status Depot::Diverged() const { return impl_->Diverged(); }
std::vector<StoreState> Depot::states() const { return impl_->states(); }
uint64_t Depot::spool_bytes() const { return impl_->spool_bytes(); }

}  // namespace depot

#include "lease/lessor.h"

#include <algorithm>
#include <atomic>
#include <queue>
#include <utility>

#include "base/bytes.h"
#include "base/check.h"
#include "base/status.h"
#include "base/wire.h"

namespace lease {
namespace {

constexpr base::Duration kForever = base::Duration::max();
constexpr base::Duration kSecond = std::chrono::seconds(1);

std::string EncodeId(int64_t id) {
  std::string key(8, '\0');
  base::StoreBe64(key.data(), static_cast<uint64_t>(id));
  return key;
}

// leasepb.Lease: 1 ID, 2 TTL, 3 RemainingTTL.
std::string EncodeRecord(int64_t id, int64_t ttl_seconds, int64_t remaining_ttl_seconds) {
  std::string record;
  base::wire::AppendNonZero(&record, 1, static_cast<uint64_t>(id));
  base::wire::AppendNonZero(&record, 2, static_cast<uint64_t>(ttl_seconds));
  base::wire::AppendNonZero(&record, 3, static_cast<uint64_t>(remaining_ttl_seconds));
  return record;
}

template <typename Keys>
std::string EncodeRepeated(uint32_t field, const Keys& keys) {
  namespace wire = base::wire;
  const uint64_t tag = uint64_t{field} << 3 | static_cast<uint64_t>(wire::Type::kBytes);
  size_t bytes = keys.size() * wire::VarintSize(tag);
  for (const std::string_view key : keys) bytes += wire::VarintSize(key.size()) + key.size();
  std::string encoded(bytes, '\0');
  char* at = encoded.data();
  for (const std::string_view key : keys)
    at = std::copy(key.begin(), key.end(), wire::PutVarint(wire::PutVarint(at, tag), key.size()));
  return encoded;
}

class BackendLeaseStorage final : public LeaseStorage {
 public:
  explicit BackendLeaseStorage(mvcc::Backend& backend) : backend_(backend) {}
  void Put(int64_t id, std::string_view record) override {
    backend_.Put(mvcc::Bucket::kLease, EncodeId(id), record);
  }
  void Delete(int64_t id) override { backend_.Delete(mvcc::Bucket::kLease, EncodeId(id)); }

 private:
  mvcc::Backend& backend_;
};

// A lease is due for something at a time. Entries are not taken back when that time moves: whoever
// pops one compares it with the lease.
struct Due {
  base::Duration time;
  int64_t id;
  bool operator>(const Due& other) const {
    return time != other.time ? time > other.time : id > other.id;
  }
};
using DueQueue = std::priority_queue<Due, std::vector<Due>, std::greater<>>;

}  // namespace

absl::Status LeaseNotFoundError() {
  return absl::NotFoundError("etcdserver: requested lease not found");
}
absl::Status LeaseExistsError() {
  return absl::FailedPreconditionError("etcdserver: lease already exists");
}
absl::Status LeaseTtlTooLargeError() {
  return absl::OutOfRangeError("etcdserver: too large lease TTL");
}
absl::Status NotPrimaryError() { return absl::UnknownError("not a primary lessor"); }

std::unique_ptr<LeaseStorage> NewBackendLeaseStorage(mvcc::Backend& backend) {
  return std::make_unique<BackendLeaseStorage>(backend);
}

struct Lessor::Lease {
  int64_t id = 0;
  int64_t ttl_seconds = 0;
  int64_t remaining_ttl_seconds = 0;   // checkpointed; 0 = none
  base::Duration deadline = kForever;  // forever unless primary
  base::Duration retry_at{};           // handed out as expired: not again before
  base::Duration checkpoint_at{};      // other entries of this lease in the queue are void
  bool checkpoint_taken = false;       // since it was last cleared, by this primary
  bool postponed = false;              // since its TTL last started
  absl::flat_hash_set<std::string, base::StringHash, std::equal_to<>> keys;

  bool handed_out() const { return retry_at != base::Duration{}; }
  // Its entry in the queue stays where it is: it is put back when its time comes.
  void RestartTtl(base::Duration now) {
    deadline = std::max(deadline, now + std::chrono::seconds(ttl_seconds));
    postponed = false;
  }
  int64_t effective_ttl_seconds() const {
    return remaining_ttl_seconds > 0 ? remaining_ttl_seconds : ttl_seconds;
  }
};

struct Lessor::Impl {
  Impl(LeaseStorage* s, const base::Clock& c, LessorOptions o) : storage(s), clock(c), options(o) {}

  LeaseStorage* const storage;
  const base::Clock& clock;
  const LessorOptions options;
  std::atomic<size_t> attachment_count{0};  // lets puts without leases pass without the lock

  mutable std::mutex mutex;  // leaf; guards what follows
  bool primary = false;
  bool all_held = false;
  absl::flat_hash_map<int64_t, std::unique_ptr<Lease>> leases;
  absl::flat_hash_map<std::string, int64_t, base::StringHash, std::equal_to<>> lease_of;
  absl::flat_hash_map<int64_t, int> holds;  // by lease id; never 0
  DueQueue ends;
  DueQueue checkpoints;
  LeaseStats counters;

  Lease* Find(int64_t id) const {
    const auto it = leases.find(id);
    return it == leases.end() ? nullptr : it->second.get();
  }
  void StartTimers(Lease* lease, base::Duration now, base::Duration extend) {
    lease->deadline = now + extend + std::chrono::seconds(lease->effective_ttl_seconds());
    lease->retry_at = {};
    lease->checkpoint_taken = lease->postponed = false;
    ends.push({lease->deadline, lease->id});
    ScheduleCheckpoint(lease, now);
  }
  bool IsExpired(const Lease& lease, base::Duration now) const {
    return lease.handed_out() || (lease.deadline <= now && !all_held && !holds.contains(lease.id));
  }
  void ScheduleCheckpoint(Lease* lease, base::Duration now) {
    lease->checkpoint_at = {};
    if (!options.checkpoints) return;
    if (std::chrono::seconds(lease->effective_ttl_seconds()) <= options.checkpoint_interval) return;
    lease->checkpoint_at = now + options.checkpoint_interval;
    checkpoints.push({lease->checkpoint_at, lease->id});
  }
  void DetachKey(std::string_view key) {
    const auto it = lease_of.find(key);
    if (it == lease_of.end()) return;
    if (Lease* const lease = Find(it->second); lease != nullptr) {
      const auto attached = lease->keys.find(key);
      if (attached != lease->keys.end()) lease->keys.erase(attached);
    }
    lease_of.erase(it);
    attachment_count.store(lease_of.size(), std::memory_order_relaxed);
  }
  void AttachKey(std::string_view key, int64_t id) {
    Lease* const lease = Find(id);
    if (lease == nullptr) return;
    lease->keys.emplace(key);
    lease_of.emplace(key, id);
    attachment_count.store(lease_of.size(), std::memory_order_relaxed);
  }
  LeaseInfo Describe(const Lease& lease, base::Duration now) const {
    LeaseInfo info{.id = lease.id,
                   .granted_ttl_seconds = lease.ttl_seconds,
                   .remaining_seconds = lease.ttl_seconds,
                   .expired = false};
    if (primary) {
      const base::Duration left = lease.deadline - now;
      info.expired = left <= base::Duration::zero();
      info.remaining_seconds = std::chrono::floor<std::chrono::seconds>(left).count();
    }
    return info;
  }
};

Lessor::Lessor(LeaseStorage* storage, const base::Clock& clock, LessorOptions options)
    : impl_(std::make_unique<Impl>(storage, clock, options)) {}

Lessor::~Lessor() = default;

// --- start-up ---

absl::Status Lessor::Load(const mvcc::ReadView& view) {
  std::vector<std::unique_ptr<Lease>> loaded;
  absl::Status damage;
  RETURN_IF_ERROR(view.ForEach(mvcc::Bucket::kLease, [&](std::string_view key,
                                                         std::string_view record) {
    auto lease = std::make_unique<Lease>();
    base::wire::Reader reader(record);
    while (reader.Next()) {
      if (reader.field() == 1) lease->id = static_cast<int64_t>(reader.varint());
      if (reader.field() == 2) lease->ttl_seconds = static_cast<int64_t>(reader.varint());
      if (reader.field() == 3) {
        lease->remaining_ttl_seconds = static_cast<int64_t>(reader.varint());
      }
    }
    if (!reader.ok() || key != EncodeId(lease->id) || lease->ttl_seconds > kTtlSecondsMax ||
        lease->remaining_ttl_seconds > kTtlSecondsMax || lease->remaining_ttl_seconds < 0) {
      damage = base::MakeStatus(absl::StatusCode::kDataLoss,
                                "bucket lease, key {}: expected the record of that lease, found {}",
                                base::ToHex(key), base::ToHex(record));
      return false;
    }
    lease->ttl_seconds = std::max(lease->ttl_seconds, impl_->options.min_ttl_seconds);
    loaded.push_back(std::move(lease));
    return true;
  }));
  RETURN_IF_ERROR(damage);

  {
    const base::Duration now = impl_->clock.Monotonic();
    std::lock_guard lock(impl_->mutex);
    impl_->leases.clear();
    impl_->lease_of.clear();
    impl_->attachment_count.store(0, std::memory_order_relaxed);
    impl_->ends = {};
    impl_->checkpoints = {};
    for (std::unique_ptr<Lease>& lease : loaded) {
      if (impl_->primary) impl_->StartTimers(lease.get(), now, {});
      const int64_t id = lease->id;
      impl_->leases.emplace(id, std::move(lease));
    }
  }
  return absl::OkStatus();
}

void Lessor::LoadAttachments(const std::vector<std::pair<int64_t, std::string>>& attachments) {
  std::lock_guard lock(impl_->mutex);
  for (const auto& [id, key] : attachments) {
    impl_->DetachKey(key);
    impl_->AttachKey(key, id);
  }
}

// --- apply thread ---

absl::StatusOr<int64_t> Lessor::Grant(int64_t id, int64_t ttl_seconds) {
  if (ttl_seconds > kTtlSecondsMax) return LeaseTtlTooLargeError();
  const int64_t granted = std::max(ttl_seconds, impl_->options.min_ttl_seconds);
  {
    const base::Duration now = impl_->clock.Monotonic();
    std::lock_guard lock(impl_->mutex);
    std::unique_ptr<Lease>& slot = impl_->leases[id];
    if (slot != nullptr) return LeaseExistsError();
    slot = std::make_unique<Lease>();
    slot->id = id;
    slot->ttl_seconds = granted;
    if (impl_->primary) impl_->StartTimers(slot.get(), now, {});
    ++impl_->counters.granted;
  }
  if (impl_->storage != nullptr) impl_->storage->Put(id, EncodeRecord(id, granted, 0));
  return granted;
}

absl::StatusOr<std::vector<std::string>> Lessor::AttachedKeys(int64_t id) const {
  absl::StatusOr<std::vector<std::string>> keys = Keys(id);
  if (keys.ok()) std::sort(keys->begin(), keys->end());
  return keys;
}

absl::StatusOr<std::vector<std::string>> Lessor::Keys(int64_t id) const {
  const std::lock_guard lock(impl_->mutex);
  const Lease* const lease = impl_->Find(id);
  if (lease == nullptr) return LeaseNotFoundError();
  return std::vector<std::string>(lease->keys.begin(), lease->keys.end());
}

absl::StatusOr<std::string> Lessor::EncodedKeys(int64_t id, uint32_t field) const {
  constexpr size_t kSortedKeysMax = 1000;
  const std::lock_guard lock(impl_->mutex);
  const Lease* const lease = impl_->Find(id);
  if (lease == nullptr) return LeaseNotFoundError();
  if (lease->keys.size() > kSortedKeysMax) return EncodeRepeated(field, lease->keys);
  std::vector<std::string_view> sorted(lease->keys.begin(), lease->keys.end());
  std::ranges::sort(sorted);
  return EncodeRepeated(field, sorted);
}

absl::Status Lessor::Revoke(int64_t id) {
  {
    std::lock_guard lock(impl_->mutex);
    const auto it = impl_->leases.find(id);
    if (it == impl_->leases.end()) return LeaseNotFoundError();
    for (const std::string& key : it->second->keys) impl_->lease_of.erase(key);
    impl_->attachment_count.store(impl_->lease_of.size(), std::memory_order_relaxed);
    impl_->leases.erase(it);
    ++impl_->counters.revoked;
  }
  if (impl_->storage != nullptr) impl_->storage->Delete(id);
  return absl::OkStatus();
}

absl::Status Lessor::Checkpoint(int64_t id, int64_t remaining_ttl_seconds) {
  int64_t ttl_seconds = 0;
  {
    const base::Duration now = impl_->clock.Monotonic();
    std::lock_guard lock(impl_->mutex);
    Lease* const lease = impl_->Find(id);
    if (lease == nullptr) return LeaseNotFoundError();
    lease->remaining_ttl_seconds = std::clamp<int64_t>(remaining_ttl_seconds, 0, kTtlSecondsMax);
    remaining_ttl_seconds = lease->remaining_ttl_seconds;
    ttl_seconds = lease->ttl_seconds;
    if (impl_->primary) impl_->ScheduleCheckpoint(lease, now);
  }
  if (impl_->storage != nullptr) {
    impl_->storage->Put(id, EncodeRecord(id, ttl_seconds, remaining_ttl_seconds));
  }
  return absl::OkStatus();
}

void Lessor::OnKeyPut(std::string_view key, int64_t lease) {
  if (lease == 0 && impl_->attachment_count.load(std::memory_order_relaxed) == 0) return;
  std::lock_guard lock(impl_->mutex);
  impl_->DetachKey(key);
  if (lease != 0) impl_->AttachKey(key, lease);
}

void Lessor::OnKeyDeleted(std::string_view key) { OnKeyPut(key, 0); }

// --- any thread ---

bool Lessor::Exists(int64_t id) const {
  std::lock_guard lock(impl_->mutex);
  return impl_->Find(id) != nullptr;
}

std::optional<LeaseInfo> Lessor::Find(int64_t id) const {
  const base::Duration now = impl_->clock.Monotonic();
  std::lock_guard lock(impl_->mutex);
  const Lease* const lease = impl_->Find(id);
  if (lease == nullptr) return std::nullopt;
  return impl_->Describe(*lease, now);
}

int64_t Lessor::LeaseOf(std::string_view key) const {
  std::lock_guard lock(impl_->mutex);
  const auto it = impl_->lease_of.find(key);
  return it == impl_->lease_of.end() ? 0 : it->second;
}

std::vector<LeaseInfo> Lessor::Leases() const {
  std::vector<LeaseInfo> all;
  bool primary = false;
  {
    const base::Duration now = impl_->clock.Monotonic();
    std::lock_guard lock(impl_->mutex);
    primary = impl_->primary;
    all.reserve(impl_->leases.size());
    for (const auto& [id, lease] : impl_->leases) all.push_back(impl_->Describe(*lease, now));
  }
  std::sort(all.begin(), all.end(), [primary](const LeaseInfo& a, const LeaseInfo& b) {
    if (primary && a.remaining_seconds != b.remaining_seconds) {
      return a.remaining_seconds < b.remaining_seconds;
    }
    return a.id < b.id;
  });
  return all;
}

LeaseStats Lessor::stats() const {
  std::lock_guard lock(impl_->mutex);
  LeaseStats stats = impl_->counters;
  stats.leases = impl_->leases.size();
  stats.attachments = impl_->lease_of.size();
  return stats;
}

Lessor::Renewal Lessor::Renew(int64_t id, bool cleared) {
  const base::Duration now = impl_->clock.Monotonic();
  std::lock_guard lock(impl_->mutex);
  if (!impl_->primary) return {.outcome = RenewOutcome::kNotPrimary};
  Lease* const lease = impl_->Find(id);
  if (lease == nullptr) return {.outcome = RenewOutcome::kNotFound};
  if (impl_->IsExpired(*lease, now)) return {.outcome = RenewOutcome::kExpired};
  lease->RestartTtl(now);
  if (cleared) lease->checkpoint_taken = false;
  const bool clear_checkpoint = lease->remaining_ttl_seconds > 0 || lease->checkpoint_taken;
  if (!clear_checkpoint) ++impl_->counters.renewed;
  return {.outcome = RenewOutcome::kRenewed,
          .ttl_seconds = lease->ttl_seconds,
          .clear_checkpoint = clear_checkpoint};
}

bool Lessor::Hold(int64_t id) {
  const base::Duration now = impl_->clock.Monotonic();
  std::lock_guard lock(impl_->mutex);
  const Lease* const lease = impl_->Find(id);
  if (lease != nullptr && impl_->IsExpired(*lease, now)) return false;
  ++impl_->holds[id];
  return true;
}

void Lessor::Release(int64_t id) {
  const base::Duration now = impl_->clock.Monotonic();
  std::lock_guard lock(impl_->mutex);
  const auto hold = impl_->holds.find(id);
  CHECK(hold != impl_->holds.end());
  if (--hold->second == 0) impl_->holds.erase(hold);
  // Also if the renewal has failed: that was not the client's fault, and it needs time to retry.
  Lease* const lease = impl_->Find(id);
  if (impl_->primary && lease != nullptr) lease->RestartTtl(now);
}

void Lessor::HoldAll() {
  std::lock_guard lock(impl_->mutex);
  impl_->all_held = true;
}

void Lessor::ReleaseAll(base::Duration extend) {
  const base::Duration from = impl_->clock.Monotonic() + extend;
  std::lock_guard lock(impl_->mutex);
  impl_->all_held = false;
  for (const auto& [id, lease] : impl_->leases) {
    lease->deadline =
        std::max(lease->deadline, from + std::chrono::seconds(lease->effective_ttl_seconds()));
  }
}

// --- primary ---

void Lessor::Promote(base::Duration extend) {
  const base::Duration now = impl_->clock.Monotonic();
  std::lock_guard lock(impl_->mutex);
  impl_->primary = true;
  impl_->ends = {};
  impl_->checkpoints = {};
  for (const auto& [id, lease] : impl_->leases) impl_->StartTimers(lease.get(), now, extend);
}

void Lessor::Demote() {
  std::lock_guard lock(impl_->mutex);
  impl_->primary = false;
  impl_->ends = {};
  impl_->checkpoints = {};
  for (const auto& [id, lease] : impl_->leases) {
    lease->deadline = kForever;
    lease->retry_at = {};
  }
}

bool Lessor::is_primary() const {
  std::lock_guard lock(impl_->mutex);
  return impl_->primary;
}

void Lessor::Postpone(base::Duration grace) {
  const base::Duration earliest = impl_->clock.Monotonic() + grace;
  std::lock_guard lock(impl_->mutex);
  if (!impl_->primary) return;
  for (const auto& [id, lease] : impl_->leases) {
    if (lease->deadline >= earliest || lease->handed_out() || lease->postponed) continue;
    lease->deadline = earliest;
    lease->postponed = true;
  }
}

std::vector<int64_t> Lessor::TakeExpired(size_t max) {
  std::vector<int64_t> expired;
  const base::Duration now = impl_->clock.Monotonic();
  std::lock_guard lock(impl_->mutex);
  if (!impl_->primary) return expired;
  while (!impl_->ends.empty() && impl_->ends.top().time <= now && expired.size() < max) {
    const Due due = impl_->ends.top();
    impl_->ends.pop();
    Lease* const lease = impl_->Find(due.id);
    if (lease == nullptr) continue;
    if (lease->deadline <= now && !impl_->IsExpired(*lease, now)) lease->RestartTtl(now);  // held
    if (lease->deadline > now) {  // renewed meanwhile
      impl_->ends.push({lease->deadline, lease->id});
      continue;
    }
    if (lease->retry_at > now) continue;  // an older entry of a lease that was handed out
    lease->retry_at = now + impl_->options.expired_retry;
    impl_->ends.push({lease->retry_at, lease->id});
    expired.push_back(lease->id);
    ++impl_->counters.expired;
  }
  return expired;
}

std::vector<Lessor::CheckpointItem> Lessor::TakeCheckpoints(size_t max) {
  std::vector<CheckpointItem> items;
  const base::Duration now = impl_->clock.Monotonic();
  std::lock_guard lock(impl_->mutex);
  if (!impl_->primary) return items;
  while (!impl_->checkpoints.empty() && impl_->checkpoints.top().time <= now &&
         items.size() < max) {
    const Due due = impl_->checkpoints.top();
    impl_->checkpoints.pop();
    Lease* const lease = impl_->Find(due.id);
    if (lease == nullptr || lease->checkpoint_at != due.time || lease->deadline <= now) continue;
    // Whatever becomes of this one; its way through the log sets the time anew.
    impl_->ScheduleCheckpoint(lease, now);
    const int64_t remaining =
        std::chrono::ceil<std::chrono::seconds>(lease->deadline - now).count();
    if (remaining >= lease->ttl_seconds || impl_->holds.contains(lease->id)) continue;
    lease->checkpoint_taken = true;
    items.push_back({lease->id, remaining});
  }
  return items;
}

}  // namespace lease

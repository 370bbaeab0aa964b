#include "api/watch.h"

#include <algorithm>
#include <atomic>
#include <functional>
#include <map>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "api/access.h"
#include "api/read_hooks.h"
#include "auth/errors.h"
#include "auth/policy.h"
#include "base/limit.h"
#include "base/status.h"
#include "base/wire.h"
#include "member/errors.h"
#include "mvcc/watch_hub.h"
#include "proto/rpc.pb.h"

namespace api {
namespace {

namespace pb = etcdserverpb;
namespace wire = base::wire;

// Field numbers of WatchResponse.
constexpr uint32_t kWatchId = 2;
constexpr uint32_t kCreated = 3;
constexpr uint32_t kCanceled = 4;
constexpr uint32_t kCompactRevision = 5;
constexpr uint32_t kCancelReason = 6;
constexpr uint32_t kFragment = 7;
constexpr uint32_t kEvents = 11;
constexpr int64_t kInvalidWatchId = -1;
// Event bodies from this size on are shared between streams instead of being copied.
constexpr size_t kShareBytes = 4096;
// Tag and length of an event at most.
constexpr size_t kEventHeadBytes = 8;
// A client is behind when it leaves this many bytes unread for this many responses. Its cost is
// mostly per response, so it is better served by fewer and larger ones.
constexpr size_t kBacklogBytes = 64 << 10;
constexpr size_t kBacklogResponses = 128;

// A client's library may read megabytes ahead, which hides that it is behind. So a stream whose
// watchers get the same revisions more often than once in kRepeatCost, beyond a burst, has small
// events gathered into fewer responses.
constexpr base::Duration kRepeatCost = std::chrono::microseconds(200);
constexpr base::Duration kRepeatBurst = 2000 * kRepeatCost;
constexpr base::Duration kGatherTime = std::chrono::milliseconds(20);
constexpr size_t kGatheredBytesMax = 256 << 10;

// A stream's first requests get only their response, as from etcd. See
// docs/decisions/0095-progress-is-sent-unasked.md.
constexpr uint64_t kPlainProgressRequests = 4;

// A watcher that gets no events learns within this time that it has lost its permission.
constexpr base::Duration kAuthLookInterval = std::chrono::seconds(1);

constexpr std::string_view kFromKey("\0", 1);

// As Go prints a gRPC error. Clients compare it to decide whether to log in again.
std::string AuthCancelReason(const absl::Status& status) {
  const std::string_view code = absl::IsUnauthenticated(status)   ? "Unauthenticated"
                                : absl::IsInvalidArgument(status) ? "InvalidArgument"
                                                                  : "PermissionDenied";
  return fmt::format("rpc error: code = {} desc = {}", code, base::Message(status));
}

}  // namespace

// What the streams of one loop share: the watcher group and its draining. Loop thread, but for the
// wake.
class WatchLoop {
 public:
  WatchLoop(const Context& context, net::Loop& loop)
      : context_(context),
        loop_(loop),
        group_(context.member.watch_hub(), [this] { PostDrain(); }) {}

  const Context& context() const { return context_; }
  net::Loop& loop() { return loop_; }
  mvcc::WatcherGroup& group() { return group_; }
  // Brings every synced watcher of the loop up to date at once.
  void DrainNow() {
    ++drains_;
    if (group_.Drain()) PostDrain();
  }
  void PostDrain() {
    loop_.Post([this] { DrainNow(); });
  }
  uint64_t drains() const { return drains_; }
  // `on_auth_change` is called soon after users, roles or the state of auth have changed.
  void AddStream(const void* stream, std::function<void()> on_auth_change) {
    streams.fetch_add(1, std::memory_order_relaxed);
    auth_listeners_[stream] = std::move(on_auth_change);
    if (!std::exchange(looks_at_auth_, true)) LookAtAuthLater();
  }
  void RemoveStream(const void* stream) {
    auth_listeners_.erase(stream);
    streams.fetch_sub(1, std::memory_order_relaxed);
  }
  std::atomic<uint64_t> streams{0};
  std::atomic<uint64_t> compacted_watchers{0};

 private:
  void LookAtAuthLater() {
    loop_.RunAfter(kAuthLookInterval, [this] {
      const uint64_t generation = context_.member.auth().generation();
      if (std::exchange(auth_generation_, generation) != generation) {
        // A copy, since one stream's response may end another.
        for (const auto& [stream, listener] : AuthListeners(auth_listeners_)) {
          if (auth_listeners_.contains(stream)) listener();
        }
      }
      looks_at_auth_ = !auth_listeners_.empty();
      if (looks_at_auth_) LookAtAuthLater();
    });
  }

  using AuthListeners = absl::flat_hash_map<const void*, std::function<void()>>;
  AuthListeners auth_listeners_;
  uint64_t auth_generation_ = 0;
  bool looks_at_auth_ = false;
  const Context& context_;
  net::Loop& loop_;
  mvcc::WatcherGroup group_;
  uint64_t drains_ = 0;
};

namespace {

class WatchStream final : public rpc::StreamReceiver, public mvcc::WatchSink {
 public:
  WatchStream(WatchLoop& loop, std::atomic<uint64_t>& all_watchers, rpc::CallPtr call)
      : loop_(loop), all_watchers_(all_watchers), context_(loop.context()), call_(std::move(call)) {
    loop_.AddStream(this, [this] { CancelForbidden(); });
    const base::Duration interval = std::max<base::Duration>(
        context_.options.watch_progress_interval, std::chrono::milliseconds(100));
    progress_interval_ =
        interval + base::Duration(static_cast<int64_t>(context_.random.Below(
                       static_cast<uint64_t>(std::max<int64_t>(interval.count() / 10, 1)))));
  }

  ~WatchStream() override {
    RemoveAll();
    loop_.RemoveStream(this);
  }

  // --- rpc::StreamReceiver ---
  void OnMessage(std::string_view bytes) override {
    pb::WatchRequest request;
    if (!request.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
      RemoveAll();
      auto call = std::move(call_);
      call->Finish(UnmarshalError());
      return;
    }
    switch (request.request_union_case()) {
      case pb::WatchRequest::kCreateRequest:
        return Create(request.create_request());
      case pb::WatchRequest::kCancelRequest:
        return Cancel(request.cancel_request().watch_id());
      case pb::WatchRequest::kProgressRequest:
        return Progress();
      default:
        return;
    }
  }
  // Events keep flowing until the client cancels or disconnects.
  void OnHalfClose() override {}
  void OnCancel(const absl::Status&) override {
    RemoveAll();
    call_.reset();
  }

  // --- mvcc::WatchSink ---
  bool HasRoom() override {
    if (call_ == nullptr || call_->queued_bytes() < context_.options.watch_stream_bytes_max) {
      return true;
    }
    WaitWritable(context_.options.watch_stream_bytes_max / 4);
    return false;
  }
  bool KeepsUp() override {
    if (call_ == nullptr) return true;
    // Judged once a drain: what this one has queued had no chance to leave yet.
    if (std::exchange(judged_at_drain_, loop_.drains()) != loop_.drains()) {
      if (call_->queued_bytes() < kBacklogBytes) backlog_responses_ = 0;
      behind_ = backlog_responses_ >= kBacklogResponses;
    }
    if (behind_) WaitWritable(kBacklogBytes / 2);
    return !behind_;
  }
  bool OnEvents(mvcc::Watcher& watcher, const mvcc::WatchDelivery& delivery) override {
    // The apply thread publishes a change of auth before any later event.
    if (const int64_t id = watcher.id; CancelForbidden() && !entries_.contains(id)) return true;
    if (call_ == nullptr) return true;
    Entry& entry = *static_cast<Entry*>(watcher.user);
    entry.told_since_tick = true;
    if (!delivery.events.empty()) entry.told_revision = delivery.events.back()->mod_revision;
    if (ShouldGather(watcher.id, delivery)) {
      Gather(watcher.id, delivery);
      return HasRoom();
    }
    if (gathered_.contains(watcher.id)) SendGathered();
    const size_t limit = context_.options.max_request_bytes + 512 * 1024;
    size_t copied_bytes = 0;
    for (const mvcc::Event* event : delivery.events) {
      const size_t size = delivery.Body(*event).size();
      if (size < kShareBytes) copied_bytes += size + kEventHeadBytes;
    }
    size_t next = 0;
    while (next < delivery.events.size()) {
      rpc::Message message = context_.WithHeader(delivery.header_revision);
      // What a fragment does not take it has reserved in vain.
      message.bytes()->reserve(message.bytes()->size() + std::min(copied_bytes, limit) +
                               kEventHeadBytes);
      wire::AppendNonZero(message.bytes(), kWatchId, static_cast<uint64_t>(watcher.id));
      size_t bytes = 0;
      const size_t first = next;
      for (; next < delivery.events.size(); ++next) {
        const std::string_view body = delivery.Body(*delivery.events[next]);
        if (entry.fragment && next > first && bytes + body.size() >= limit) break;
        bytes += body.size();
        AppendEvent(&message, body, delivery);
      }
      if (next < delivery.events.size()) wire::AppendUint(message.bytes(), kFragment, 1);
      call_->Send(std::move(message));
      ++backlog_responses_;
    }
    return HasRoom();
  }

  void OnCompacted(mvcc::Watcher& watcher, int64_t compact_revision) override {
    ++loop_.compacted_watchers;
    SendGathered();
    // The revision of this header is 0: clients take it as no statement about progress.
    rpc::Message message = context_.WithHeader(0);
    wire::AppendNonZero(message.bytes(), kWatchId, static_cast<uint64_t>(watcher.id));
    wire::AppendUint(message.bytes(), kCanceled, 1);
    wire::AppendNonZero(message.bytes(), kCompactRevision, static_cast<uint64_t>(compact_revision));
    entries_.erase(watcher.id);
    if (call_ != nullptr) call_->Send(std::move(message));
  }

  void OnFailed(mvcc::Watcher& watcher, const absl::Status& status) override {
    const int64_t id = watcher.id;
    entries_.erase(id);
    if (call_ != nullptr) SendCanceled(id, base::Message(status));
  }

 private:
  // Counts among all watchers while it lives.
  struct Entry {
    Entry(std::atomic<uint64_t>& all_watchers, const mvcc::WatchSpec& spec)
        : all(all_watchers), weight(1 + (spec.key.size() + spec.range_end.size()) / 1024) {
      all += weight;
    }
    ~Entry() { all -= weight; }
    Entry(const Entry&) = delete;
    Entry& operator=(const Entry&) = delete;

    std::atomic<uint64_t>& all;
    const uint64_t weight;
    mvcc::Watcher* watcher = nullptr;
    std::shared_ptr<const auth::Account> account;  // null if auth has been off since it began
    bool fragment = false;
    bool progress_notify = false;
    bool told_since_tick = false;
    int64_t told_revision = 0;  // of its last event or progress
    std::shared_ptr<ReadHooks::Hook> read_hook;
  };

  struct Gathered {
    int64_t header_revision = 0;
    std::string events;  // encoded
  };

  bool ShouldGather(int64_t id, const mvcc::WatchDelivery& delivery) {
    if (delivery.events.size() != 1) return false;
    const mvcc::Event& event = *delivery.events.front();
    if (delivery.Body(event).size() >= kShareBytes) return false;
    if (std::exchange(last_revision_, event.mod_revision) != event.mod_revision)
      return gathered_.contains(id);
    const base::Duration now = loop_.loop().Now();
    repeats_paid_at_ = std::clamp(repeats_paid_at_ + kRepeatCost, now, now + 2 * kRepeatBurst);
    return repeats_paid_at_ > now + kRepeatBurst;
  }

  void Gather(int64_t id, const mvcc::WatchDelivery& delivery) {
    if (gathered_.empty()) {
      gather_timer_ = loop_.loop().RunAfter(kGatherTime, [this] {
        gather_timer_ = {};
        SendGathered();
      });
    }
    const std::string_view body = delivery.Body(*delivery.events.front());
    Gathered& gathered = gathered_[id];
    gathered.header_revision = delivery.header_revision;
    wire::AppendNonEmpty(&gathered.events, kEvents, body);
    gathered_bytes_ += body.size();
    if (gathered_bytes_ >= kGatheredBytesMax) SendGathered();
  }

  // Precedes every other response about a watcher that has gathered events.
  void SendGathered() {
    if (gathered_.empty() || call_ == nullptr) return;
    loop_.loop().Cancel(&gather_timer_);
    gathered_bytes_ = 0;
    for (const auto& [id, gathered] : std::exchange(gathered_, {})) {
      rpc::Message message = context_.WithHeader(gathered.header_revision);
      wire::AppendNonZero(message.bytes(), kWatchId, static_cast<uint64_t>(id));
      message.bytes()->append(gathered.events);
      call_->Send(std::move(message));
      ++backlog_responses_;
    }
  }

  // The batch of `delivery` whose buffer holds `body`; null when none does.
  static std::shared_ptr<const void> Holder(const mvcc::WatchDelivery& delivery,
                                            std::string_view body) {
    for (const auto& batch : delivery.batches) {
      const std::less_equal<const char*> not_after;
      if (not_after(batch->buffer.data(), body.data()) &&
          not_after(body.data() + body.size(), batch->buffer.data() + batch->buffer.size())) {
        return batch;
      }
    }
    return nullptr;
  }

  static void AppendEvent(rpc::Message* message, std::string_view body,
                          const mvcc::WatchDelivery& delivery) {
    std::string* out = message->bytes();
    wire::AppendTag(out, kEvents, wire::Type::kBytes);
    wire::AppendVarint(out, body.size());
    auto holder = body.size() < kShareBytes ? nullptr : Holder(delivery, body);
    if (holder == nullptr) {
      out->append(body);
    } else {
      message->AddShared(std::move(holder), body);
    }
  }

  void Create(const pb::WatchCreateRequest& request) {
    mvcc::WatchSpec spec{.key = request.key(),
                         .range_end = request.range_end(),
                         .start_revision = request.start_revision(),
                         .prev_kv = request.prev_kv()};
    if (spec.key.empty()) spec.key = kFromKey;
    if (spec.start_revision < 0) return Reject(base::Message(mvcc::CompactedError()));
    auto account = CheckWatch(context_, *call_, spec.key, spec.range_end);
    if (!account.ok()) return Reject(AuthCancelReason(account.status()));
    if (!spec.range_end.empty() && spec.range_end != kFromKey && spec.key >= spec.range_end) {
      return Reject("mvcc: watcher range is empty");
    }
    for (const int filter : request.filters()) {
      if (filter == pb::WatchCreateRequest::NOPUT) spec.no_put = true;
      if (filter == pb::WatchCreateRequest::NODELETE) spec.no_delete = true;
    }
    auto entry = std::make_unique<Entry>(all_watchers_, spec);
    if (all_watchers_ > context_.options.max_watchers) {
      base::LimitReached(base::Limit::kWatchers);
      return Reject("etcdserver: too many watchers (--engram-max-watchers)");
    }
    int64_t id = request.watch_id();
    if (id == 0) {
      while (entries_.contains(next_id_)) ++next_id_;
      id = next_id_++;
    } else if (entries_.contains(id)) {
      return Reject("mvcc: duplicate watch ID provided on the WatchStream");
    }
    entry->account = *std::move(account);
    entry->fragment = request.fragment();
    entry->progress_notify = request.progress_notify();
    const auto added = loop_.group().Add(std::move(spec), this, id, entry.get());
    entry->watcher = added.watcher;
    if (entry->progress_notify) StartTimer();
    entries_[id] = std::move(entry);
    rpc::Message message = context_.WithHeader(added.current_revision);
    wire::AppendNonZero(message.bytes(), kWatchId, static_cast<uint64_t>(id));
    wire::AppendUint(message.bytes(), kCreated, 1);
    call_->Send(std::move(message));
    loop_.PostDrain();
  }

  // A refused create is answered as created and cancelled in one, since clients pair answers with
  // requests by their order.
  void Reject(std::string_view reason) {
    rpc::Message message = context_.WithHeader(context_.member.store().current_revision());
    wire::AppendUint(message.bytes(), kWatchId, static_cast<uint64_t>(kInvalidWatchId));
    wire::AppendUint(message.bytes(), kCreated, 1);
    wire::AppendUint(message.bytes(), kCanceled, 1);
    wire::AppendNonEmpty(message.bytes(), kCancelReason, reason);
    call_->Send(std::move(message));
  }

  void SendCanceled(int64_t id, std::string_view reason) {
    SendGathered();
    rpc::Message message = context_.WithHeader(context_.member.store().current_revision());
    wire::AppendNonZero(message.bytes(), kWatchId, static_cast<uint64_t>(id));
    wire::AppendUint(message.bytes(), kCanceled, 1);
    wire::AppendNonEmpty(message.bytes(), kCancelReason, reason);
    call_->Send(std::move(message));
  }

  void Cancel(int64_t id, std::string_view reason = "") {
    const auto it = entries_.find(id);
    if (it == entries_.end()) return;
    loop_.group().Remove(it->second->watcher);
    entries_.erase(it);
    SendCanceled(id, reason);
  }

  absl::Status CheckAgain(const auth::Policy& policy, Entry& entry) const {
    const mvcc::WatchSpec& spec = entry.watcher->spec();
    if (entry.account == nullptr) {
      ASSIGN_OR_RETURN(entry.account, CheckWatch(context_, *call_, spec.key, spec.range_end));
      return absl::OkStatus();
    }
    const bool permitted = policy.StillReads(*entry.account, spec.key, spec.range_end);
    return permitted ? absl::OkStatus() : auth::PermissionDeniedError();
  }

  // Ends the watchers whose user may no longer read their keys. Returns whether there were any.
  bool CancelForbidden() {
    const uint64_t generation = context_.member.auth().generation();
    return std::exchange(auth_generation_, generation) != generation && CheckAllAgain();
  }
  // Apart, so that the check before each event stays a comparison.
  [[gnu::noinline]] bool CheckAllAgain() {
    const auto policy = context_.member.auth().policy();
    std::vector<std::pair<int64_t, absl::Status>> forbidden;
    for (const auto& [id, entry] : entries_) {
      if (absl::Status status = CheckAgain(*policy, *entry); !status.ok())
        forbidden.emplace_back(id, std::move(status));
    }
    for (const auto& [id, status] : forbidden) Cancel(id, AuthCancelReason(status));
    return !forbidden.empty();
  }

  void Progress() {
    if (entries_.empty()) return;
    // Delivers what is there first, so that the answer is as new as it can be and nothing it covers
    // comes after it.
    loop_.DrainNow();
    if (call_ == nullptr) return;
    for (const auto& [id, entry] : entries_) {
      if (!loop_.group().IsSynced(entry->watcher)) return;
    }
    SendProgress(kInvalidWatchId);
    if (++progress_requests_ > kPlainProgressRequests) BeginUnaskedProgress();
  }

  void BeginUnaskedProgress() {
    for (const auto& [id, entry] : entries_) {
      entry->told_revision = loop_.group().revision();
      if (!entry->progress_notify || entry->read_hook != nullptr) continue;
      entry->read_hook = context_.read_hooks->Add(entry->watcher->spec().key, loop_.loop(),
                                                  [this, read = id] { OnKeyRead(read); });
    }
  }

  void OnKeyRead(int64_t id) {
    loop_.DrainNow();  // may end the watcher
    if (call_ == nullptr || call_->queued_bytes() >= kBacklogBytes) return;
    const auto it = entries_.find(id);
    if (it == entries_.end() || !loop_.group().IsSynced(it->second->watcher)) return;
    const int64_t revision = loop_.group().revision();
    if (it->second->told_revision >= revision) return;
    it->second->told_revision = revision;
    SendProgress(id);
  }

  void SendProgress(int64_t id) {
    SendGathered();
    rpc::Message message = context_.WithHeader(loop_.group().revision());
    wire::AppendNonZero(message.bytes(), kWatchId, static_cast<uint64_t>(id));
    call_->Send(std::move(message));
  }

  void StartTimer() {
    if (timer_.generation != 0) return;
    timer_ = loop_.loop().RunAfter(progress_interval_, [this] { OnTimer(); });
  }

  void OnTimer() {
    timer_ = {};
    if (call_ == nullptr) return;
    loop_.DrainNow();
    bool any = false;
    for (const auto& [id, entry] : entries_) {
      if (!entry->progress_notify) continue;
      any = true;
      if (!std::exchange(entry->told_since_tick, false) && loop_.group().IsSynced(entry->watcher))
        SendProgress(id);
    }
    if (any) StartTimer();
  }

  void WaitWritable(size_t low_bytes) {
    if (std::exchange(waiting_writable_, true)) return;
    call_->NotifyWhenWritable(low_bytes, [this] {
      waiting_writable_ = false;
      for (const auto& [id, entry] : entries_) loop_.group().Unblock(entry->watcher);
      loop_.PostDrain();
    });
  }

  void RemoveAll() {
    loop_.loop().Cancel(&timer_);
    loop_.loop().Cancel(&gather_timer_);
    for (const auto& [id, entry] : entries_) loop_.group().Remove(entry->watcher);
    entries_.clear();
  }

  WatchLoop& loop_;
  std::atomic<uint64_t>& all_watchers_;
  const Context& context_;
  rpc::CallPtr call_;  // null once the stream is over
  absl::flat_hash_map<int64_t, std::unique_ptr<Entry>> entries_;
  uint64_t auth_generation_ = 0;  // under which all of them were last checked
  int64_t next_id_ = 0;
  bool waiting_writable_ = false;
  size_t backlog_responses_ = 0;  // sent since less than kBacklogBytes were last seen queued
  uint64_t judged_at_drain_ = 0;
  bool behind_ = false;
  int64_t last_revision_ = 0;  // of any watcher's single event
  base::Duration repeats_paid_at_{};
  std::map<int64_t, Gathered> gathered_;  // by watch id
  size_t gathered_bytes_ = 0;
  net::TimerId gather_timer_;
  base::Duration progress_interval_{};
  net::TimerId timer_;
  uint64_t progress_requests_ = 0;
};

}  // namespace

WatchService::WatchService(rpc::Server& server, const Context& context) {
  for (size_t i = 0; i < context.loops.size(); ++i) {
    loops_.push_back(std::make_unique<WatchLoop>(context, context.loops.at(i)));
  }
  server.RegisterBidiStream("/etcdserverpb.Watch/Watch", [this](rpc::CallPtr call) {
    WatchLoop& loop = *loops_[call->loop().index()];
    return std::make_unique<WatchStream>(loop, watchers_, std::move(call));
  });
}

WatchService::~WatchService() = default;

uint64_t WatchService::compacted_watchers() const {
  uint64_t total = 0;
  for (const auto& loop : loops_) total += loop->compacted_watchers.load(std::memory_order_relaxed);
  return total;
}

uint64_t WatchService::streams() const {
  uint64_t total = 0;
  for (const auto& loop : loops_) total += loop->streams.load(std::memory_order_relaxed);
  return total;
}

}  // namespace api

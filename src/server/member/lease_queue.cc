#include "member/lease_queue.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "absl/container/flat_hash_set.h"
#include "member/errors.h"

namespace member {
namespace {

constexpr base::Duration kLeaseQueueTick = std::chrono::milliseconds(50);
constexpr size_t kBatchesInFlightMax = 8;
// Send looks at every request in flight. With so many, it runs only at this interval.
constexpr size_t kManyInFlight = 128;
constexpr base::Duration kSendInterval = std::chrono::milliseconds(5);

}  // namespace

absl::Status NotRevokedYetError() {
  return absl::UnavailableError("the lease has expired and is not revoked yet");
}

void LeaseQueue::Add(Query query, base::Duration deadline, CancelFlag cancelled,
                     ResultCallback<Lease> done) {
  auto waiter = std::make_unique<Waiter>(
      Waiter{.deadline = deadline,
             .cancelled = std::move(cancelled),
             .reply = PendingReply<ResultCallback<Lease>>(std::move(done))});
  parts_.executor.Post([this, query, added = std::move(waiter)]() mutable {
    const auto [entry, is_new] = unsent_.try_emplace(query);
    if (is_new) order_.push_back(query);
    entry->second.push_back(std::move(added));
    SendSoon();
  });
}

void LeaseQueue::FailAll() {
  order_.clear();
  unsent_.clear();
  requests_.clear();
}

void LeaseQueue::SendSoon() {
  if (std::exchange(send_scheduled_, true)) return;
  if (requests_.size() < kManyInFlight) return parts_.executor.AtBatchEnd([this] { Send(); });
  parts_.executor.PostAt(parts_.options.clock->Monotonic() + kSendInterval, [this] { Send(); });
}

void LeaseQueue::Send() {
  send_scheduled_ = false;
  const base::Duration now = parts_.options.clock->Monotonic();
  const Leader leader = parts_.leader();
  if (leader.id != 0 && leader != leader_) FollowLeader(leader);

  const size_t requests_max = batch_size_ > 1 ? kBatchesInFlightMax : parts_.singles_max;
  // Where a leader takes no batches, a repeated renewal waits for the one in flight. Otherwise the
  // repeats would take the requests that other leases need.
  absl::flat_hash_set<int64_t> in_flight;
  if (batch_size_ < parts_.batch_max && !order_.empty()) {
    in_flight.reserve(requests_.size());
    for (const auto& [number, request] : requests_) {
      for (const auto& [query, waiters] : request.queries) in_flight.insert(query.id);
    }
  }
  std::vector<Query> repeats;
  while (leader.id != 0 && !order_.empty() && requests_.size() < requests_max) {
    Request request{.queries = {}, .sent = now};
    std::vector<Query> queries;
    for (; !order_.empty() && queries.size() < batch_size_; order_.pop_front()) {
      if (in_flight.contains(order_.front().id)) {
        repeats.push_back(order_.front());
        continue;
      }
      Waiters waiters = std::move(unsent_.extract(order_.front()).mapped());
      Prune(waiters, now);
      if (waiters.empty()) continue;
      queries.push_back(order_.front());
      request.queries.emplace_back(order_.front(), std::move(waiters));
    }
    if (queries.empty()) break;

    const uint64_t number = ++requests_sent_;
    requests_.emplace(number, std::move(request));
    parts_.send(leader.id, queries, [this, number](absl::StatusOr<Results> results) {
      parts_.executor.Post([this, number, received = std::move(results)]() mutable {
        OnResults(number, std::move(received));
      });
    });
  }
  order_.insert(order_.begin(), repeats.begin(), repeats.end());
  oldest_request_ = requests_.empty() ? base::Duration::max() : requests_.begin()->second.sent;

  if ((!order_.empty() || !requests_.empty()) && !std::exchange(tick_scheduled_, true))
    parts_.executor.PostAt(now + kLeaseQueueTick, [this] { Tick(); });
}

// Nothing waits for the timeout of a request to a frozen leader once it has a successor.
void LeaseQueue::FollowLeader(const Leader& leader) {
  leader_ = leader;
  batch_size_ = parts_.batch_max;
  while (!requests_.empty())
    PutBack(std::move(requests_.extract(std::prev(requests_.end())).mapped()));
}

void LeaseQueue::OnResults(uint64_t number, absl::StatusOr<Results> results) {
  const auto found = requests_.find(number);
  if (found == requests_.end()) return;  // sent to another leader since
  Request& request = found->second;
  request.failed = true;
  if (!results.ok()) return;

  batch_size_ = results->takes_batches ? parts_.batch_max : 1;
  const size_t served = std::min(results->leases.size(), request.queries.size());
  for (; request.queries.size() > served; request.queries.pop_back())
    PutBack(request.queries.back().first, std::move(request.queries.back().second));

  const base::Duration deadline =
      parts_.options.clock->Monotonic() + parts_.options.request_timeout();
  for (size_t i = 0; i < served; ++i) {
    const absl::StatusOr<Lease>& result = results->leases[i];
    Waiters& waiters = request.queries[i].second;
    if (result.ok()) {
      for (const auto& waiter : std::exchange(waiters, {})) waiter->reply.Take()(result);
    } else if (result.status() == NotRevokedYetError()) {
      // As in etcd, it waits however many expired leases are ahead of its own.
      for (const auto& waiter : waiters) waiter->deadline = deadline;
    }
  }
  std::erase_if(request.queries, [](const auto& query) { return query.second.empty(); });
  if (request.queries.empty()) requests_.erase(found);
  SendSoon();
}

void LeaseQueue::PutBack(Query query, Waiters waiters) {
  const auto [entry, is_new] = unsent_.try_emplace(query);
  if (is_new) order_.push_front(query);
  std::ranges::move(waiters, std::back_inserter(entry->second));
}

void LeaseQueue::PutBack(Request request) {
  for (; !request.queries.empty(); request.queries.pop_back())
    PutBack(request.queries.back().first, std::move(request.queries.back().second));
}

void LeaseQueue::Tick() {
  tick_scheduled_ = false;
  const base::Duration now = parts_.options.clock->Monotonic();
  for (auto next = requests_.begin(); next != requests_.end();) {
    const auto request = next++;
    for (auto& [query, waiters] : request->second.queries) Prune(waiters, now);
    if (request->second.failed) PutBack(std::move(requests_.extract(request).mapped()));
  }

  for (auto& [query, waiters] : unsent_) Prune(waiters, now);
  if (std::erase_if(unsent_, [](const auto& entry) { return entry.second.empty(); }) > 0)
    std::erase_if(order_, [this](const Query& query) { return !unsent_.contains(query); });
  SendSoon();
}

void LeaseQueue::Prune(Waiters& waiters, base::Duration now) {
  for (std::unique_ptr<Waiter>& waiter : waiters) {
    const bool cancelled = waiter->cancelled != nullptr && waiter->cancelled->load();
    if (!cancelled && now < waiter->deadline) continue;
    waiter->reply.Take()(cancelled ? absl::CancelledError("context canceled") : TimeoutError());
    waiter.reset();
  }
  std::erase(waiters, nullptr);
}

}  // namespace member

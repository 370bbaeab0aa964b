// Lease calls of one kind that wait for the leader. They are sent again until a leader responds or
// their deadline has passed.
//
// The load on the leader does not grow when clients repeat themselves: equal calls that are not
// sent yet share one query, few requests are in flight, and a request's timeout begins when it is
// sent. A call never joins a query that is in flight, whose renewal may be older than the call.
//
// Thread-safe. All work, and every callback, runs on the executor.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "base/executor.h"
#include "member/options.h"
#include "member/peer_client.h"
#include "member/pending_reply.h"

namespace member {

// Set once nobody waits for the result any more. May be null.
using CancelFlag = std::shared_ptr<const std::atomic<bool>>;

// A renewal of a lease whose end is decided. The TTL is 0 only once it is gone.
absl::Status NotRevokedYetError();

class LeaseQueue {
 public:
  struct Query {
    int64_t id = 0;
    bool keys = false;
    auto operator<=>(const Query&) const = default;
  };
  using Lease = std::optional<LeaseTtl>;  // empty if it is gone
  struct Results {
    std::vector<absl::StatusOr<Lease>> leases;  // of the first queries; the others are sent again
    bool takes_batches = false;                 // whether this leader serves many in one request
  };
  struct Leader {
    uint64_t id = 0;  // 0: none can be asked now
    uint64_t term = 0;
    bool operator==(const Leader&) const = default;
  };

  // The references outlive the queue.
  struct Parts {
    const MemberOptions& options;
    base::Executor& executor;
    size_t batch_max = 1;    // queries in one request
    size_t singles_max = 1;  // requests in flight, where each has one query
    std::function<Leader()> leader;
    // Calls back once, on any thread.
    std::function<void(uint64_t leader, const std::vector<Query>&, ResultCallback<Results>)> send;
  };
  explicit LeaseQueue(Parts parts) : parts_(std::move(parts)) {}

  void Add(Query query, base::Duration deadline, CancelFlag cancelled, ResultCallback<Lease> done);
  // Ends every call with "server stopped". Once the executor has stopped.
  void FailAll();
  // When the oldest request in flight was sent; Duration::max() if there is none.
  base::Duration oldest_request() const { return oldest_request_; }

 private:
  struct Waiter {
    base::Duration deadline{};
    CancelFlag cancelled;
    PendingReply<ResultCallback<Lease>> reply;
  };
  using Waiters = std::vector<std::unique_ptr<Waiter>>;
  struct Request {
    std::vector<std::pair<Query, Waiters>> queries;
    base::Duration sent{};
    bool failed = false;  // it keeps its place until the next tick, which paces the retries
  };

  void SendSoon();
  void Send();
  void FollowLeader(const Leader& leader);
  void OnResults(uint64_t number, absl::StatusOr<Results> results);
  void PutBack(Query query, Waiters waiters);
  void PutBack(Request request);
  void Tick();
  // Ends the calls that were cancelled or are overdue.
  void Prune(Waiters& waiters, base::Duration now);

  const Parts parts_;
  std::map<Query, Waiters> unsent_;
  std::deque<Query> order_;               // the keys of unsent_, the next one first
  std::map<uint64_t, Request> requests_;  // by number
  std::atomic<base::Duration> oldest_request_{base::Duration::max()};
  uint64_t requests_sent_ = 0;
  Leader leader_;
  size_t batch_size_ = 1;
  bool send_scheduled_ = false;
  bool tick_scheduled_ = false;
};

}  // namespace member

// Calls to the peer port of another member, Engram or etcd. Each returns at once and tries the
// member's URLs in turn, each for `timeout`. `done` runs on any thread, perhaps the caller's.
// Thread-safe. The server side is PeerService.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "cluster/membership.h"
#include "peer/transport.h"

namespace member {

template <typename T>
using ResultCallback = absl::AnyInvocable<void(absl::StatusOr<T>)>;

struct LeaseTtl {
  static constexpr uint32_t kKeysField = 5;  // of LeaseTimeToLiveResponse

  int64_t remaining_seconds = 0;
  int64_t granted_seconds = 0;
  std::string encoded_keys;  // as that field, if they were requested
};

// A field that etcd ignores, in both messages of POST /leases. The request lists the leases to
// renew after the first. The response has a TTL for each lease: 0 if it is gone, -1 to ask again.
inline constexpr uint32_t kRenewalBatchField = 1000;
// Their ids fit into the 64 KiB that a member reads of such a request.
inline constexpr size_t kRenewalBatchMax = 4096;

struct Renewals {
  std::vector<absl::StatusOr<int64_t>> ttls;  // 0 if the lease is gone
  bool takes_batches = false;                 // if not, only the first lease has a TTL
};

class PeerClient {
 public:
  // `transport` outlives the client.
  explicit PeerClient(peer::Transport& transport) : transport_(transport) {}

  // The version of etcd that `to` is, or stands for.
  void ServerVersion(const cluster::Member& to, base::Duration timeout,
                     ResultCallback<cluster::Version> done);
  // `ids` is not empty. Unavailable unless `to` is the leader.
  void RenewLeases(const cluster::Member& to, const std::vector<int64_t>& ids,
                   base::Duration timeout, ResultCallback<Renewals> done);
  // Empty if the lease is gone. Unavailable unless `to` is the leader.
  void LeaseTimeToLive(const cluster::Member& to, int64_t id, bool keys, base::Duration timeout,
                       ResultCallback<std::optional<LeaseTtl>> done);
  // The members as the leader `to` sees them afterwards. `token` is the client's, or empty.
  void Promote(const cluster::Member& to, uint64_t id, const std::string& token,
               base::Duration timeout, ResultCallback<std::vector<cluster::Member>> done);

  // Any other request. A response of any HTTP status counts as a success.
  void Call(const cluster::Member& to, peer::Question request, base::Duration timeout,
            ResultCallback<peer::Answer> done);

 private:
  // `urls` are tried from the last.
  void CallNext(std::vector<std::string> urls, peer::Question request, base::Duration timeout,
                ResultCallback<peer::Answer> done);

  peer::Transport& transport_;
};

}  // namespace member

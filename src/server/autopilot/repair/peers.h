// What a member that repairs itself asks its peers. Blocking and thread-safe.
#pragma once

#include <cstdint>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/status/statusor.h"
#include "base/files.h"
#include "cluster/membership.h"
#include "mvcc/store.h"
#include "net/http_client.h"
#include "repair/fingerprints.h"
#include "snapshot/inspect.h"
#include "wal/records.h"

namespace repair {

struct PeerState {
  uint64_t index = 0;
  Fingerprints fingerprints;
};

// A db whose image the peer has taken, and whose bytes have not been read yet.
struct DbDownload {
  uint64_t index = 0;
  absl::AnyInvocable<absl::Status(base::File&)> append_to;
};

class Peers {
 public:
  virtual ~Peers() = default;

  // The other members, according to the first of `urls` that belongs to this cluster.
  virtual absl::StatusOr<std::vector<cluster::Member>> Find(
      const std::set<std::string>& urls) const = 0;
  // These two wait a few seconds for the peer to reach `index_min`. Unimplemented for etcd.
  virtual absl::StatusOr<PeerState> State(const cluster::Member& peer,
                                          uint64_t index_min) const = 0;
  virtual absl::StatusOr<DbDownload> OpenDb(const cluster::Member& peer,
                                            uint64_t index_min) const = 0;
  // The peer's hash at the revision of `own`.
  virtual absl::StatusOr<mvcc::HashKv> Hash(const cluster::Member& peer,
                                            const snapshot::HashKv& own) const = 0;
  // Cancelled if the process is to end.
  virtual absl::Status Pause(base::Duration duration) const = 0;
};

// `token` is that of the Voucher on this member's peer port. `interrupt` outlives the result and
// its downloads.
std::unique_ptr<Peers> NewHttpPeers(const wal::Metadata& own, std::string token,
                                    net::HttpClientOptions client, const net::Interrupt& interrupt);

}  // namespace repair

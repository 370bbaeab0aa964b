// What a member that repairs itself asks its peers. Blocking and thread-safe.
#pragma once

#include <cstdint>
#include <memory>
#include <set>
#include <string>
#include <vector>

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
  std::unique_ptr<net::HttpClient> connection;

  absl::Status SaveTo(base::File& file);
};

class Peers {
 public:
  // `interrupt` outlives this object and its downloads.
  Peers(const wal::Metadata& own, std::string token, net::HttpClientOptions client,
        const net::Interrupt& interrupt)
      : own_(own), token_(std::move(token)), client_(std::move(client)), interrupt_(interrupt) {}

  // The other members, according to the first of `urls` that belongs to this cluster.
  absl::StatusOr<std::vector<cluster::Member>> Find(const std::set<std::string>& urls) const;
  // These two wait a few seconds for the peer to reach `index_min`.
  absl::StatusOr<PeerState> State(const cluster::Member& peer, uint64_t index_min) const;
  absl::StatusOr<DbDownload> OpenDb(const cluster::Member& peer, uint64_t index_min) const;
  // The peer's hash at the revision of `own`.
  absl::StatusOr<mvcc::HashKv> Hash(const cluster::Member& peer, const snapshot::HashKv& own) const;

 private:
  struct Response {
    net::HttpResponseHead head;
    std::unique_ptr<net::HttpClient> connection;
  };
  absl::StatusOr<Response> Get(const std::vector<std::string>& urls, std::string_view path) const;
  absl::StatusOr<std::vector<cluster::Member>> MembersAt(const std::string& url) const;
  absl::StatusOr<DbDownload> OpenAtIndex(const cluster::Member& peer, std::string_view path,
                                         uint64_t index_min) const;

  const wal::Metadata own_;
  const std::string token_;
  const net::HttpClientOptions client_;
  const net::Interrupt& interrupt_;
};

}  // namespace repair

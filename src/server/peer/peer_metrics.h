// etcd's metrics of failures, round trips and snapshots between members. Each event looks its
// series up by label, so none of this is for a path that every message takes. Thread-safe.
#pragma once

#include <cstdint>

#include "base/clock.h"
#include "raft/types.h"

namespace base {
class Metrics;
}

namespace peer {

class PeerMetrics {
 public:
  enum class Direction : uint8_t { kSend, kReceive };

  // `metrics` outlives all copies; null records nothing.
  explicit PeerMetrics(base::Metrics* metrics = nullptr) : metrics_(metrics) {}
  bool enabled() const { return metrics_ != nullptr; }

  // Creates the member's counters at 0, so that a rate over them shows the first failure.
  void OnPeerAdded(raft::NodeId local, raft::NodeId remote) const;
  void OnDisconnected(raft::NodeId local, raft::NodeId remote) const;
  void OnFailure(Direction direction, raft::NodeId remote) const;
  void OnRoundTrip(raft::NodeId remote, base::Duration took) const;
  void OnSnapshotStart(Direction direction, raft::NodeId remote) const;
  void OnSnapshotEnd(Direction direction, raft::NodeId remote, bool ok, base::Duration took) const;
  // A received database is durable; `sync` is the last part of `total`.
  void OnSnapshotSaved(base::Duration total, base::Duration sync) const;

 private:
  base::Metrics* metrics_;
};

}  // namespace peer

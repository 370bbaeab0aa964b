#include "peer/peer_metrics.h"

#include <chrono>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/metrics.h"

namespace peer {
namespace {

using Direction = PeerMetrics::Direction;

double InSeconds(base::Duration duration) {
  return std::chrono::duration<double>(duration).count();
}

base::MetricLabels PeerLabel(Direction direction, raft::NodeId remote) {
  return {{direction == Direction::kSend ? "To" : "From", base::IdToHex(remote)}};
}

std::string SnapshotMetric(Direction direction, std::string_view suffix) {
  return (direction == Direction::kSend ? "etcd_network_snapshot_send_"
                                        : "etcd_network_snapshot_receive_") +
         std::string(suffix);
}

prometheus::Counter& FailureCounter(base::Metrics& metrics, Direction direction,
                                    raft::NodeId remote) {
  if (direction == Direction::kSend) {
    return metrics.Counter("etcd_network_peer_sent_failures_total",
                           "Messages to a peer that failed or were dropped.",
                           PeerLabel(direction, remote));
  }
  return metrics.Counter("etcd_network_peer_received_failures_total",
                         "Streams and requests from a peer that could not be read.",
                         PeerLabel(direction, remote));
}

prometheus::Counter& DisconnectCounter(base::Metrics& metrics, raft::NodeId local,
                                       raft::NodeId remote) {
  return metrics.Counter("etcd_network_disconnected_peers_total", "Times a peer became inactive.",
                         {{"Local", base::IdToHex(local)}, {"Remote", base::IdToHex(remote)}});
}

prometheus::Gauge& InflightGauge(base::Metrics& metrics, Direction direction, raft::NodeId remote) {
  return metrics.Gauge(SnapshotMetric(direction, "inflights_total"), "Snapshots in transfer.",
                       PeerLabel(direction, remote));
}

}  // namespace

void PeerMetrics::OnPeerAdded(raft::NodeId local, raft::NodeId remote) const {
  if (!enabled()) return;
  DisconnectCounter(*metrics_, local, remote);
  FailureCounter(*metrics_, Direction::kSend, remote);
  FailureCounter(*metrics_, Direction::kReceive, remote);
}

void PeerMetrics::OnDisconnected(raft::NodeId local, raft::NodeId remote) const {
  if (enabled()) DisconnectCounter(*metrics_, local, remote).Increment();
}

void PeerMetrics::OnFailure(Direction direction, raft::NodeId remote) const {
  if (enabled()) FailureCounter(*metrics_, direction, remote).Increment();
}

void PeerMetrics::OnRoundTrip(raft::NodeId remote, base::Duration took) const {
  if (!enabled()) return;
  metrics_
      ->Histogram("etcd_network_peer_round_trip_time_seconds", "Round trips of probes to a peer.",
                  base::Metrics::Exponential(0.0001, 2, 16), PeerLabel(Direction::kSend, remote))
      .Observe(InSeconds(took));
}

void PeerMetrics::OnSnapshotStart(Direction direction, raft::NodeId remote) const {
  if (enabled()) InflightGauge(*metrics_, direction, remote).Increment();
}

void PeerMetrics::OnSnapshotEnd(Direction direction, raft::NodeId remote, bool ok,
                                base::Duration took) const {
  if (!enabled()) return;
  const base::MetricLabels label = PeerLabel(direction, remote);
  InflightGauge(*metrics_, direction, remote).Decrement();
  metrics_->Counter(SnapshotMetric(direction, "failures"), "Failed snapshot transfers.", label)
      .Increment(ok ? 0 : 1);
  if (!ok) return;
  metrics_
      ->Histogram(SnapshotMetric(direction, "total_duration_seconds"),
                  "Durations of completed snapshot transfers.",
                  base::Metrics::Exponential(0.1, 2, 10), label)
      .Observe(InSeconds(took));
  metrics_->Counter(SnapshotMetric(direction, "success"), "Completed snapshot transfers.", label)
      .Increment();
}

void PeerMetrics::OnSnapshotSaved(base::Duration total, base::Duration sync) const {
  if (!enabled()) return;
  metrics_
      ->Histogram("etcd_snap_db_save_total_duration_seconds", "Received db snapshots.",
                  base::Metrics::Exponential(0.1, 2, 10))
      .Observe(InSeconds(total));
  metrics_
      ->Histogram("etcd_snap_db_fsync_duration_seconds", "See the etcd metric of this name.",
                  base::Metrics::Exponential(0.001, 2, 14))
      .Observe(InSeconds(sync));
}

}  // namespace peer

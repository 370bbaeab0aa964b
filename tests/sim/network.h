// Carries raft messages, snapshots and calls between machines. Like TCP it keeps their order and
// duplicates nothing, unless a fault says otherwise.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>

#include "absl/status/statusor.h"
#include "member/runtime.h"
#include "peer/transport.h"
#include "raft/types.h"
#include "sim/world.h"

namespace sim {

class Cluster;
class Machine;

class Network {
 public:
  Network(Cluster& cluster, World& world) : cluster_(cluster), world_(world) {}

  // --- processes ---
  void Send(Machine& from, raft::Message message);
  void Call(Machine& from, peer::Call call);
  // Ends them with "server stopped".
  void DropCallsOf(const Machine& from);
  // The blocking form, for a start. It takes no time.
  absl::StatusOr<peer::Answer> Ask(Machine& from, const std::string& url,
                                   const peer::Question& request);
  // Whether messages get through both ways.
  bool Linked(const Machine& from, const Machine& to);
  // The same, and `to` runs.
  bool Connected(const Machine& from, const Machine& to);
  // The same, and it is not paused.
  bool Responds(const Machine& from, const Machine& to);
  // Tells the others that the port of `down` refuses connections.
  void ReportDown(const Machine& down);

  // --- faults ---
  // Nothing gets through in this direction for a while.
  void Cut(const Machine& from, const Machine& to, Duration duration);
  void Heal();
  uint64_t loss_percent = 0;
  uint64_t reorder_percent = 0;
  uint64_t break_percent = 0;  // of the messages, after which their connection breaks
  Duration delay_max{};

 private:
  struct Link {
    Duration cut_until{};
    Duration last_arrival{};
    uint64_t connection = 0;
  };
  struct OpenCall {
    const Machine* from = nullptr;
    peer::Call call;
  };

  Link& link(const Machine& from, const Machine& to);
  // Draws whether something gets through.
  bool Passes(const Machine& from, const Machine& to);
  Duration Latency();
  void Deliver(Machine& from, Machine& to, raft::Message message);
  void BeginSnapshot(Machine& from, raft::Message message);
  absl::Status DeliverSnapshot(Machine& from, raft::Message message);
  void Serve(uint64_t number, Machine& from, Machine& to);
  void Complete(uint64_t number, absl::StatusOr<peer::Answer> response);

  Cluster& cluster_;
  World& world_;
  std::map<std::pair<size_t, size_t>, Link> links_;
  std::map<uint64_t, OpenCall> calls_;
  uint64_t calls_made_ = 0;
};

}  // namespace sim

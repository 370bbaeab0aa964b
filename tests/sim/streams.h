// The streams between one process and its peers, as events for the transport's own ActiveState.
// They open and close when they are looked at, as the network then allows. One thread.
#pragma once

#include <cstdint>
#include <map>
#include <optional>

#include "peer/active_state.h"
#include "raft/types.h"
#include "sim/world.h"

namespace sim {

class Cluster;
class Machine;

class Streams {
 public:
  Streams(Cluster& cluster, Machine& machine) : cluster_(cluster), machine_(machine) {}

  // On the machine's clock. Fails the run unless exactly the connected peers are active.
  std::optional<Duration> ActiveSince(const Machine& other);
  // `other` opens a new stream, and the end of its old one is seen only later.
  void Replace(const Machine& other);

 private:
  struct Peer {
    peer::ActiveState state;
    uint64_t run = 0;  // of the process that the streams are open to; 0: they are closed
  };

  Peer& Update(const Machine& other);

  Cluster& cluster_;
  Machine& machine_;
  std::map<size_t, Peer> peers_;  // by machine number
};

}  // namespace sim

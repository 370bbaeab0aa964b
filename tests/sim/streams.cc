#include "sim/streams.h"

#include "sim/cluster.h"

namespace sim {

using StreamEvent = peer::ActiveState::Event;

Streams::Peer& Streams::Update(const Machine& other) {
  Peer& peer = peers_[other.number()];
  const uint64_t run = cluster_.network().Connected(machine_, other) ? other.run() : 0;
  if (run == peer.run) return peer;

  // Runs are too short to wait until a connection counts as steady.
  const Duration when =
      machine_.clock().Monotonic() - seconds(5) - (cluster_.world().now() - other.started());
  if (peer.run != 0) {
    peer.state.On(StreamEvent::kReaderClosed, when);
    peer.state.On(StreamEvent::kWriterClosed, when);
  }
  if (run != 0) {
    peer.state.On(StreamEvent::kReaderOpened, when);
    peer.state.On(StreamEvent::kWriterOpened, when);
  }
  peer.run = run;
  return peer;
}

std::optional<Duration> Streams::ActiveSince(const Machine& other) {
  const Peer& peer = Update(other);
  if (peer.state.since().has_value() != (peer.run != 0)) {
    cluster_.world().Fail("{} takes {} for {}", machine_.name(), other.name(),
                          peer.run != 0 ? "inactive, though it is connected" : "active");
  }
  return peer.state.since();
}

void Streams::Replace(const Machine& other) {
  Peer& peer = Update(other);
  if (peer.run == 0) return;
  World& world = cluster_.world();
  world.Note(Count::kReplacedStreams);
  peer.state.On(StreamEvent::kWriterOpened, machine_.clock().Monotonic());
  world.After(world.Between({}, seconds(2)),
              [this, &peer, &other, &machine = machine_, run = machine_.run()] {
                if (machine.process(run) == nullptr) return;  // this object may be gone
                peer.state.On(StreamEvent::kWriterClosed, machine.clock().Monotonic());
                ActiveSince(other);
              });
}

}  // namespace sim

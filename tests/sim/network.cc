#include "sim/network.h"

#include <algorithm>
#include <vector>

#include "base/bytes.h"
#include "base/status.h"
#include "member/errors.h"
#include "sim/cluster.h"

namespace sim {
namespace {

absl::Status Unreachable() { return absl::UnavailableError("the peer cannot be reached"); }

}  // namespace

Network::Link& Network::link(const Machine& from, const Machine& to) {
  return links_[{from.number(), to.number()}];
}

bool Network::Linked(const Machine& from, const Machine& to) {
  return world_.now() >= link(from, to).cut_until && world_.now() >= link(to, from).cut_until;
}

bool Network::Connected(const Machine& from, const Machine& to) {
  return to.process() != nullptr && Linked(from, to);
}

bool Network::Responds(const Machine& from, const Machine& to) {
  return Connected(from, to) && !to.process()->paused();
}

bool Network::Passes(const Machine& from, const Machine& to) {
  if (to.process() == nullptr || world_.now() < link(from, to).cut_until) return false;
  if (loss_percent == 0 || world_.Below(100) >= loss_percent) return true;
  world_.Note(Count::kLostMessages);
  return false;
}

Duration Network::Latency() {
  if (delay_max > Duration::zero()) world_.Note(Count::kDelayedMessages);
  return world_.Between(microseconds(100), milliseconds(2) + delay_max);
}

// --- raft messages ---

void Network::Send(Machine& from, raft::Message message) {
  if (message.type == raft::MessageType::kSnap) return BeginSnapshot(from, std::move(message));
  Machine* const to = cluster_.Find(message.to);
  if (to == nullptr || !Passes(from, *to)) {
    if (world_.OneIn(4)) from.process()->host().OnUnreachable(message.to);
    return;
  }

  Link& way = link(from, *to);
  Duration arrival = std::max(way.last_arrival, world_.now() + Latency());
  if (reorder_percent > 0 && world_.Below(100) < reorder_percent) {
    world_.Note(Count::kReorderedMessages);
    arrival += world_.Between(milliseconds(1), milliseconds(300));
  } else {
    way.last_arrival = arrival;
  }
  world_.After(
      arrival - world_.now(), [this, &from, to, &way, run = to->run(), connection = way.connection,
                               sender = from.id(), sent = std::move(message)]() mutable {
        if (to->process(run) == nullptr || from.id() != sender) return;
        if (way.connection == connection) return Deliver(from, *to, std::move(sent));
        // The connection broke, before or after the message arrived.
        if (world_.OneIn(2)) Deliver(from, *to, sent);
        if (cluster_.breakage() == Breakage::kResend && sent.type == raft::MessageType::kProp)
          Deliver(from, *to, sent);
      });

  if (break_percent > 0 && world_.Below(100) < break_percent) {
    world_.Note(Count::kBrokenConnections);
    ++way.connection;
    from.process()->host().OnUnreachable(to->id());
  }
}

void Network::Deliver(Machine& from, Machine& to, raft::Message message) {
  if (to.process() == nullptr) return;  // time passes in a round that runs inline
  Process& receiver = *to.process();
  if (receiver.host().IsRemoved(from.id())) {
    if (Process* sender = from.process()) sender->host().OnSelfRemoved();
    return;
  }
  receiver.OnHeardFrom(from.id());
  if (message.type == raft::MessageType::kProp) receiver.OnForwarded(message);
  // Only the reader of a stream runs rounds, and a snapshot comes on none.
  if (world_.OneIn(2) || message.type == raft::MessageType::kSnap || receiver.paused())
    return receiver.host().OnMessage(std::move(message));
  const bool is_append = message.type == raft::MessageType::kApp;
  if (receiver.host().OnMessageQuietly(std::move(message))) receiver.RunInline(is_append);
}

void Network::ReportDown(const Machine& down) {
  for (const auto& other : cluster_.machines()) {
    if (other.get() == &down || world_.now() < link(*other, down).cut_until) continue;
    world_.After(Latency(), [&told = *other, id = down.id()] {
      if (Process* process = told.process()) process->host().OnPeerDown(id);
    });
  }
}

// --- snapshots ---

void Network::BeginSnapshot(Machine& from, raft::Message message) {
  world_.After(Latency(), [this, &from, run = from.run(), snap = std::move(message)]() mutable {
    Process* const sender = from.process(run);
    if (sender == nullptr) return;
    const raft::NodeId to = snap.to;
    auto outgoing = sender->outgoing_snapshots.contains(to)
                        ? absl::AbortedError("one is being sent")
                        : sender->host().OpenSnapshot();
    if (!outgoing.ok()) return sender->host().OnSnapshotSent(to, /*ok=*/false);
    snap.snapshot = outgoing->snapshot;
    sender->outgoing_snapshots[to] = std::move(outgoing->database);

    const Duration longest = world_.OneIn(4) ? seconds(2) : milliseconds(50);
    world_.After(world_.Between(milliseconds(1), longest), [this, &from, run, to,
                                                            sent = std::move(snap)]() mutable {
      if (from.process(run) == nullptr) return;
      const absl::Status delivered = DeliverSnapshot(from, std::move(sent));
      world_.Trace("{}: sent a snapshot to {:x}: {}", from.name(), to, delivered.ToString());
      if (!delivered.ok()) world_.Note(Count::kSnapshotsFailed);
      from.process()->outgoing_snapshots.erase(to);
      from.process()->host().OnSnapshotSent(to, delivered.ok());
    });
  });
}

absl::Status Network::DeliverSnapshot(Machine& from, raft::Message message) {
  Machine* const to = cluster_.Find(message.to);
  if (to == nullptr || !Passes(from, *to)) return Unreachable();
  const peer::SnapshotSource& source = *from.process()->outgoing_snapshots.at(message.to);
  std::string bytes(source.size_bytes(), '\0');
  RETURN_IF_ERROR(source.Read(0, bytes.data(), bytes.size()));

  ASSIGN_OR_RETURN(const auto sink,
                   to->process()->host().ReceiveSnapshot(message.snapshot->metadata.index));
  RETURN_IF_ERROR(sink->Write(bytes));
  RETURN_IF_ERROR(sink->Commit());
  Deliver(from, *to, std::move(message));
  if (cluster_.on_snapshot_received) cluster_.on_snapshot_received(*to);
  return Passes(*to, from) ? absl::OkStatus() : Unreachable();
}

// --- calls ---

absl::StatusOr<peer::Answer> Network::Ask(Machine& from, const std::string& url,
                                          const peer::Question& request) {
  const Machine* const to = cluster_.Find(url);
  if (to == nullptr || !Responds(from, *to)) return Unreachable();
  member::Member& server = to->process()->member();
  peer::Answer response{.status = 200, .cluster_id = base::IdToHex(server.cluster_id())};
  if (request.path == "/members") {
    response.body = server.peer_service().MembersJson();
  } else if (request.path == "/version") {
    response.body = server.peer_service().VersionJson();
  } else if (const Autopilot* pilot = to->process()->autopilot();
             pilot != nullptr && request.path == space::kSpacePath) {
    const space::OwnState idle{.watched_revision = INT64_MAX};
    response.body = (cluster_.breakage() == Breakage::kBlind ? idle : pilot->own_state()).Encode();
  } else {
    response.status = 404;
  }
  return response;
}

void Network::Call(Machine& from, peer::Call call) {
  const uint64_t number = ++calls_made_;
  Machine* const to = cluster_.Find(call.url);
  world_.After(from.clock().When(from.clock().Monotonic() + call.timeout) - world_.now(),
               [this, number] { Complete(number, absl::DeadlineExceededError("i/o timeout")); });
  calls_[number] = {.from = &from, .call = std::move(call)};

  world_.After(Latency(), [this, number, &from, to] {
    if (to == nullptr || to->process() == nullptr) return Complete(number, Unreachable());
    if (calls_.contains(number) && Passes(from, *to) && !to->process()->paused())
      Serve(number, from, *to);
  });
}

void Network::Serve(uint64_t number, Machine& from, Machine& to) {
  const auto respond = [this, number, &from, &to, run = to.run()](peer::Answer response) {
    if (to.process(run) == nullptr || !Passes(to, from)) return;
    world_.After(Latency(), [this, number, sent = std::move(response)] { Complete(number, sent); });
  };
  const auto done = [respond](member::PeerResponse response) {
    respond({.status = response.status, .body = std::move(response.body)});
  };

  const peer::Question& request = calls_.at(number).call.request;
  member::PeerService& service = to.process()->member().peer_service();
  if (request.path.starts_with("/leases")) world_.Note(Count::kForwardedCalls);
  if (request.path == "/leases") return service.RenewLease(request.body, done);
  if (request.path == "/leases/internal") return service.LeaseTimeToLive(request.body, done);
  if (auto response = Ask(from, to.url(), request); response.ok()) respond(*std::move(response));
}

void Network::Complete(uint64_t number, absl::StatusOr<peer::Answer> response) {
  auto open = calls_.extract(number);
  if (!open.empty()) open.mapped().call.done(std::move(response));
}

void Network::DropCallsOf(const Machine& from) {
  std::vector<uint64_t> numbers;
  for (const auto& [number, open] : calls_) {
    if (open.from == &from) numbers.push_back(number);
  }
  for (const uint64_t number : numbers) Complete(number, absl::CancelledError("interrupted"));
}

// --- faults ---

void Network::Cut(const Machine& from, const Machine& to, Duration duration) {
  link(from, to).cut_until = world_.now() + duration;
}

void Network::Heal() {
  for (auto& [ends, way] : links_) way.cut_until = {};
  loss_percent = reorder_percent = break_percent = 0;
  delay_max = {};
}

}  // namespace sim

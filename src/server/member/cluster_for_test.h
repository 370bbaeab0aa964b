// Three members on simulated disks, with a network that loses, delays and parts, and a clock that
// tests turn. Test code; one thread.
#pragma once

#include <algorithm>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "member/fixture_for_test.h"

namespace member {

class Network;

// Messages wait in the network; snapshots go over at once.
class WireTransport final : public peer::Transport {
 public:
  explicit WireTransport(Network& network) : network_(network) {}
  void Open(const peer::Identity& identity, peer::Host& host) override;
  void Close() override;
  void Send(std::vector<raft::Message> messages) override;
  absl::StatusOr<peer::Answer> Ask(const std::string& url, const peer::Question& question,
                                   base::Duration timeout) override;
  void StartCall(peer::Call call) override;
  std::optional<base::Duration> ActiveSince(raft::NodeId) const override {
    return base::Duration::zero();
  }
  std::vector<peer::PeerFacts> Peers() const override;

 private:
  Network& network_;
  raft::NodeId id_ = raft::kNoNode;
};

class Network {
 public:
  explicit Network(base::Random& random) : random_(random) {}

  void Attach(raft::NodeId id, peer::Host* host) { hosts_[id] = host; }
  void Detach(raft::NodeId id) { hosts_.erase(id); }
  void Part(std::set<raft::NodeId> side) { parted_ = std::move(side); }
  // What is on its way to `id` waits until it is let through.
  void Hold(raft::NodeId id, bool hold) { hold ? (void)held_.insert(id) : (void)held_.erase(id); }
  void set_loss_percent(uint64_t percent) { loss_percent_ = percent; }
  // Messages take so many further calls of Deliver.
  void set_delay_steps(size_t steps) { delay_steps_ = steps; }
  // Each link carries so many bytes of entries at each call of Deliver, one message after the
  // other.
  void set_link_bytes(uint64_t bytes) { link_bytes_ = bytes; }
  // Tells the others that the port of `id` refuses connections.
  void ReportDown(raft::NodeId id) {
    for (const auto& [other, host] : hosts_) {
      if (other != id) host->OnPeerDown(id);
    }
  }
  peer::Host& host(const Member& member) { return *hosts_.at(member.id()); }

  void Send(raft::Message message) {
    if (message.type == raft::MessageType::kSnap) {
      snapshots_.push_back(std::move(message));
    } else if (link_bytes_ > 0 &&
               (message.type == raft::MessageType::kApp || !message.entries.empty())) {
      uint64_t& end = link_ends_[{message.from, message.to}];
      end = std::max(end, link_position_);
      for (const raft::Entry& entry : message.entries) end += entry.data.size();
      on_links_.emplace(end, std::move(message));
    } else {
      messages_.push_back(std::move(message));
    }
  }

  void Deliver() {
    DeliverRenewals();
    for (auto& message : std::exchange(snapshots_, {})) Transfer(std::move(message));
    link_position_ += link_bytes_;
    while (!on_links_.empty() && on_links_.begin()->first <= link_position_)
      messages_.push_back(std::move(on_links_.extract(on_links_.begin()).mapped()));
    delayed_.push_back(std::exchange(messages_, {}));
    std::deque<raft::Message> due;
    for (; delayed_.size() > delay_steps_; delayed_.pop_front())
      due.insert(due.end(), delayed_.front().begin(), delayed_.front().end());
    std::deque<raft::Message> later;
    for (auto& message : due) {
      if (held_.contains(message.to)) {
        later.push_back(std::move(message));
        continue;
      }
      const uint64_t dice = random_.Next() % 100;
      if (dice < loss_percent_) continue;
      if (dice < 2 * loss_percent_) {
        later.push_back(std::move(message));  // overtaken by those behind it
        continue;
      }
      if (peer::Host* host = HostFor(message.from, message.to)) host->OnMessage(std::move(message));
    }
    for (auto& message : later) messages_.push_back(std::move(message));
  }

  // The leader `from` sends its state of now, whether `to` needs it or not.
  absl::Status SendSnapshot(const Member& from, const Member& to) {
    return TransferTo(
        *hosts_.at(from.id()), *hosts_.at(to.id()),
        {.type = raft::MessageType::kSnap, .to = to.id(), .from = from.id(), .term = from.term()});
  }

  std::vector<peer::PeerFacts> Peers() const {
    std::vector<peer::PeerFacts> peers;
    for (const auto& [id, host] : hosts_)
      peers.push_back({.id = id, .received_bytes = received_bytes, .round_trip = round_trip});
    return peers;
  }

  // Of all calls, only probes and that for the members are served.
  absl::StatusOr<peer::Answer> Ask(raft::NodeId from, const std::string& url,
                                   const peer::Question& question) {
    const auto it = members_by_url.find(url);
    Member* const to = it == members_by_url.end() ? nullptr : it->second->get();
    const bool is_probe = question.path == "/raft/probing";
    if (is_probe) ++probes;
    const bool is_served =
        is_probe ? to != nullptr && !held_.contains(to->id()) : question.path == "/members";
    if (to == nullptr || !is_served || HostFor(from, to->id()) == nullptr)
      return absl::UnavailableError("connection refused");
    return peer::Answer{.status = 200,
                        .cluster_id = fmt::format("{:x}", to->cluster_id()),
                        .body = to->peer_service().MembersJson()};
  }

  // Requests for /leases and their responses travel as long as messages do, and never time out.
  void StartRenewal(raft::NodeId from, peer::Call call) {
    ++renewal_requests;
    renewals_.push_back(std::make_shared<Renewal>(
        Renewal{.from = from, .call = std::move(call), .steps_left = delay_steps_}));
  }
  void DropRenewals(raft::NodeId from) {
    std::erase_if(renewals_, [from](const auto& renewal) { return renewal->from == from; });
  }

  std::map<std::string, const std::unique_ptr<Member>*> members_by_url;
  // What each transport says of each peer. Without a round trip nobody probes a leader.
  std::optional<base::Duration> round_trip;
  uint64_t received_bytes = 0;
  uint64_t probes = 0;
  uint64_t renewal_requests = 0;
  uint64_t snapshots_begun = 0;
  uint64_t snapshots_sent = 0;
  // Called once, between reading the next snapshot at its sender and its arrival.
  std::function<void()> while_snapshot_travels;

 private:
  struct Renewal {
    raft::NodeId from = raft::kNoNode;
    peer::Call call;
    size_t steps_left = 0;
    bool arrived = false;
    std::optional<absl::StatusOr<peer::Answer>> response = {};
  };

  void DeliverRenewals() {
    for (const std::shared_ptr<Renewal>& renewal : std::exchange(renewals_, {})) {
      Member* const to = members_by_url.at(renewal->call.url)->get();
      if (renewal->steps_left > 0) {
        --renewal->steps_left;
      } else if (renewal->response.has_value()) {
        renewal->call.done(*std::move(renewal->response));
        continue;
      } else if (to == nullptr || HostFor(renewal->from, to->id()) == nullptr) {
        renewal->response = absl::UnavailableError("connection refused");
      } else if (!held_.contains(to->id()) && !std::exchange(renewal->arrived, true)) {
        to->peer_service().RenewLease(
            renewal->call.request.body, [renewal, steps = delay_steps_](PeerResponse response) {
              renewal->response =
                  peer::Answer{.status = response.status, .body = std::move(response.body)};
              renewal->steps_left = steps;
            });
      }
      renewals_.push_back(renewal);
    }
  }

  peer::Host* HostFor(raft::NodeId from, raft::NodeId to) {
    const auto it = hosts_.find(to);
    if (it == hosts_.end() || parted_.contains(from) != parted_.contains(to)) return nullptr;
    return it->second;
  }

  void Transfer(raft::Message message) {
    const auto from = hosts_.find(message.from);
    if (from == hosts_.end()) return;
    peer::Host* const to = HostFor(message.from, message.to);
    const absl::Status sent = to == nullptr || random_.Next() % 100 < loss_percent_
                                  ? absl::UnavailableError("lost")
                                  : TransferTo(*from->second, *to, message);
    from->second->OnSnapshotSent(message.to, sent.ok());
  }

  absl::Status TransferTo(peer::Host& from, peer::Host& to, raft::Message message) {
    ++snapshots_begun;
    ASSIGN_OR_RETURN(const peer::OutgoingSnapshot outgoing, from.OpenSnapshot());
    message.snapshot = outgoing.snapshot;
    ASSIGN_OR_RETURN(const auto sink, to.ReceiveSnapshot(message.snapshot->metadata.index));
    std::string bytes(outgoing.database->size_bytes(), '\0');
    RETURN_IF_ERROR(outgoing.database->Read(0, bytes.data(), bytes.size()));
    if (while_snapshot_travels) std::exchange(while_snapshot_travels, nullptr)();
    RETURN_IF_ERROR(sink->Write(bytes));
    RETURN_IF_ERROR(sink->Commit());
    to.OnMessage(std::move(message));
    ++snapshots_sent;
    return absl::OkStatus();
  }

  base::Random& random_;
  std::map<raft::NodeId, peer::Host*> hosts_;
  std::set<raft::NodeId> parted_;  // cut off from all others
  std::set<raft::NodeId> held_;
  uint64_t link_bytes_ = 0;
  uint64_t link_position_ = 0;  // what each link could have carried by now
  std::map<std::pair<raft::NodeId, raft::NodeId>, uint64_t> link_ends_;
  std::multimap<uint64_t, raft::Message> on_links_;  // by the position of their end
  std::deque<raft::Message> messages_;
  std::deque<std::deque<raft::Message>> delayed_;
  size_t delay_steps_ = 0;
  std::vector<raft::Message> snapshots_;
  std::vector<std::shared_ptr<Renewal>> renewals_;
  uint64_t loss_percent_ = 0;
};

inline void WireTransport::Open(const peer::Identity& identity, peer::Host& host) {
  id_ = identity.member_id;
  network_.Attach(id_, &host);
}
inline void WireTransport::Close() {
  network_.Detach(id_);
  network_.DropRenewals(id_);
}
inline std::vector<peer::PeerFacts> WireTransport::Peers() const { return network_.Peers(); }
inline void WireTransport::StartCall(peer::Call call) {
  if (call.request.path == "/leases") return network_.StartRenewal(id_, std::move(call));
  Transport::StartCall(std::move(call));
}
inline absl::StatusOr<peer::Answer> WireTransport::Ask(const std::string& url,
                                                       const peer::Question& question,
                                                       base::Duration) {
  return network_.Ask(id_, url, question);
}
inline void WireTransport::Send(std::vector<raft::Message> messages) {
  for (raft::Message& message : messages) network_.Send(std::move(message));
}

struct Node {
  Node(Network& network, base::Clock& clock, base::Random& random, int number)
      : transport(network) {
    options.name = fmt::format("m{}", number);
    options.data_dir = "/data";
    options.peer_urls = {Url(number)};
    network.members_by_url[Url(number)] = &member;
    options.client_urls = {fmt::format("http://127.0.0.1:{}", 100 + number)};
    for (int i = 0; i < 3; ++i) options.initial_cluster[fmt::format("m{}", i)] = {Url(i)};
    options.wal_segment_bytes = 1 << 14;
    options.snapshot_count = 30;
    options.snapshot_catchup_entries = 10;
    options.files = &disk;
    options.clock = &clock;
    options.random = &random;
  }
  static std::string Url(int number) { return fmt::format("http://127.0.0.1:{}", 200 + number); }

  absl::Status Start() {
    observer = RecordingObserver();
    runtime = std::make_unique<ManualRuntime>(*options.clock);
    options.runtime = runtime.get();
    ASSIGN_OR_RETURN(member, Member::Start(options, transport, observer));
    return absl::OkStatus();
  }
  // The process ends; with the power each unsynced write is kept, lost or torn.
  void Kill(base::Random* power) {
    transport.Close();
    if (power != nullptr) {
      disk.Crash(*power);
    } else {
      disk.CrashAll(/*keep=*/true);
    }
    member.reset();
    doomed = false;
  }

  test_support::MemoryFiles disk;
  WireTransport transport;
  RecordingObserver observer;
  MemberOptions options;
  std::unique_ptr<ManualRuntime> runtime;
  std::unique_ptr<Member> member;
  bool doomed = false;     // one of its next operations on the disk fails, and the power with it
  bool stopped = false;    // the process stands still
  bool db_stalls = false;  // the db file commits nothing
};

class TestCluster {
 public:
  explicit TestCluster(uint64_t seed) : random_(seed), network_(random_) {
    base::SetLogLevel(base::LogLevel::kPanic);
    for (int i = 0; i < 3; ++i)
      nodes_.push_back(std::make_unique<Node>(network_, clock_, random_, i));
  }
  ~TestCluster() {
    for (auto& node : nodes_) node->Kill(nullptr);
  }

  void StartAll() {
    for (auto& node : nodes_) {
      if (node->member != nullptr) continue;
      ASSERT_OK(node->Start());
    }
  }
  void Step(base::Duration passed = std::chrono::milliseconds(20)) {
    clock_.now += passed;
    for (auto& node : nodes_) {
      if (node->member == nullptr || node->stopped) continue;
      node->runtime->RunOnce(node->db_stalls);
      EndIfDoomed(*node);
      ASSERT_OK(node->observer.fatal);
    }
    network_.Deliver();
    for (auto& node : nodes_) EndIfDoomed(*node);
  }
  bool Until(const std::function<bool()>& holds) {
    for (int i = 0; i < 5000; ++i) {
      if (holds()) return true;
      Step();
      if (::testing::Test::HasFatalFailure()) return false;
    }
    return false;
  }

  bool AllReady() const {
    return std::all_of(nodes_.begin(), nodes_.end(), [](const auto& node) {
      return node->member != nullptr && node->member->ready() && node->member->leader() != 0;
    });
  }
  bool Applied() const {
    std::set<uint64_t> applied;
    for (const auto& node : nodes_) {
      applied.insert(node->member->applied_index());
      applied.insert(node->member->committed_index());
    }
    return applied.size() == 1;
  }

 protected:
  void EndIfDoomed(Node& node) {
    if (!node.doomed || !node.disk.failure_reached()) return;
    node.Kill(&random_);
    node.observer.fatal = absl::OkStatus();
  }

  ManualClock clock_;
  base::SeededRandom random_;
  Network network_;
  std::vector<std::unique_ptr<Node>> nodes_;
};

class ClusterTest : public testing::Test, protected TestCluster {
 protected:
  ClusterTest() : TestCluster(/*seed=*/1) {}

  void Start() {
    StartAll();
    ASSERT_TRUE(Until([this] { return AllReady() && Applied(); }));
  }
  // The one that the others follow.
  Node& Leader() {
    Node* leader = nullptr;
    EXPECT_TRUE(Until([&] {
      for (auto& node : nodes_) {
        if (node->member == nullptr || node->stopped || !node->member->is_leader()) continue;
        if (leader == nullptr || node->member->term() > leader->member->term()) leader = node.get();
      }
      return leader != nullptr;
    }));
    return *leader;
  }
  Node& Follower() {
    Node& leader = Leader();
    return nodes_[0].get() == &leader ? *nodes_[1] : *nodes_[0];
  }
  void MakeLeader(Node& node) {
    std::optional<absl::Status> moved;
    Leader().member->MoveLeader(node.member->id(), [&](const absl::Status& s) { moved = s; });
    ASSERT_TRUE(Until([&] { return moved.has_value(); }));
    ASSERT_OK(*moved);
    ASSERT_TRUE(Until([&] { return node.member->lessor().is_primary() && AllReady(); }));
  }

  // Empty until the proposal is done.
  using Result = std::shared_ptr<std::optional<ApplyResult>>;
  static ProposalPtr Into(Result* result) {
    *result = std::make_shared<std::optional<ApplyResult>>();
    return std::make_unique<CallbackProposal>(
        [result = *result](ApplyResult done) { *result = std::move(done); });
  }
  ApplyResult Await(const Result& result) {
    EXPECT_TRUE(Until([&] { return result->has_value(); }));
    return result->value_or(ApplyResult{.status = absl::UnknownError("no result")});
  }
  ApplyResult Do(Node& via, RequestKind kind, const google::protobuf::MessageLite& message) {
    Result result;
    via.member->Propose(kind, message.SerializeAsString(), Into(&result));
    return Await(result);
  }
  static std::string PutOf(const std::string& key, const std::string& value = "") {
    pb::PutRequest put;
    put.set_key(key);
    put.set_value(value);
    return put.SerializeAsString();
  }
  static Result BeginPut(Node& via, const std::string& key, const std::string& value = "") {
    Result result;
    via.member->Propose(RequestKind::kPut, PutOf(key, value), Into(&result));
    return result;
  }
  static Result BeginRead(Node& via) {
    Result result;
    via.member->Read([proposal = Into(&result)](const absl::Status& status) {
      proposal->Done({.status = status});
    });
    return result;
  }
  int64_t Put(Node& via, const std::string& key, int64_t lease = 0) {
    pb::PutRequest put;
    put.set_key(key);
    put.set_lease(lease);
    const ApplyResult result = Do(via, RequestKind::kPut, put);
    EXPECT_OK(result.status);
    return result.revision;
  }
  int64_t PutMany(Node& via, int count) {
    int64_t revision = 0;
    for (int i = 0; i < count; ++i) revision = Put(via, "k");
    return revision;
  }
  void Grant(Node& via, int64_t id, int64_t ttl) {
    pb::LeaseGrantRequest grant;
    grant.set_id(id);
    grant.set_ttl(ttl);
    EXPECT_OK(Do(via, RequestKind::kLeaseGrant, grant).status);
  }
  void Compact(Node& via, int64_t revision) {
    pb::CompactionRequest compaction;
    compaction.set_revision(revision);
    compaction.set_physical(true);
    EXPECT_OK(Do(via, RequestKind::kCompaction, compaction).status);
  }
  static int64_t Count(const Node& node, const std::string& key) {
    std::string found;
    const auto range = node.member->store().Range({.key = key}, &found);
    EXPECT_OK(range);
    return range.ok() ? range->count : -1;
  }
  void ExpectEqual() {
    ASSERT_TRUE(Until([this] { return AllReady() && Applied(); }));
    std::vector<uint32_t> hashes;
    for (auto& node : nodes_) {
      const auto hash = node->member->store().HashByRevision(0);
      ASSERT_OK(hash);
      hashes.push_back(hash->hash);
    }
    EXPECT_THAT(hashes, testing::ElementsAre(hashes[0], hashes[0], hashes[0]));
  }
};

}  // namespace member

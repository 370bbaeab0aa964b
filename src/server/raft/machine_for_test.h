// A Machine whose peers and storage workers exist only as the messages that a test makes up. For
// test code only; not thread-safe.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/check.h"
#include "base/random.h"
#include "base/testing.h"
#include "raft/describe.h"
#include "raft/machine.h"

namespace raft {

class MachineTest : public testing::Test {
 protected:
  using Lines = std::vector<std::string>;
  static constexpr int kTimeoutTicks = 13;  // Config::election_ticks and what FixedRandom adds

  struct FixedRandom final : base::Random {
    uint64_t Next() override { return 23; }
  };

  static ConfState ThreeVoters() { return {.voters = {1, 2, 3}}; }
  static SnapshotPtr SnapshotAt(Index index, const ConfState& members = ThreeVoters()) {
    return std::make_shared<const Snapshot>(
        Snapshot{.metadata = {.conf_state = members, .index = index, .term = 2}});
  }

  // Stores term 3, and a log that is compacted up to entry 5 of term 2.
  void Store(const ConfState& members = ThreeVoters()) {
    storage_ = MemoryStorage();
    CHECK(storage_.ApplySnapshot(SnapshotAt(5, members)).ok());
    storage_.SetHardState({.term = 3, .commit = 5});
  }
  // Starts node 1 from what is stored.
  absl::Status Open(Config config = {}) {
    config.id = 1;
    ASSIGN_OR_RETURN(machine_, Machine::Create(config, &storage_, &random_));
    return absl::OkStatus();
  }
  void Start(const Config& config = {}, const ConfState& members = ThreeVoters()) {
    Store(members);
    CHECK(Open(config).ok());
  }

  void Step(Message message) { EXPECT_OK(machine_->Step(std::move(message))); }
  void Receive(MessageType type, NodeId from, Term term) {
    Message message{.type = type, .from = from, .term = term, .log_term = 2, .index = 5};
    if (type == MessageType::kSnap) message.snapshot = SnapshotAt(9);
    Step(std::move(message));
  }
  void Tick(int ticks) {
    for (int i = 0; i < ticks; ++i) machine_->Tick();
  }
  void Campaign() { Step({.type = MessageType::kHup}); }
  // Makes node 1 the leader of term 4, whose first entry nobody has acknowledged yet.
  void Elect() {
    Campaign();
    for (const NodeId voter : machine_->group().config.Voters())
      Receive(MessageType::kVoteResp, voter, 4);
    CHECK(machine_->role() == Role::kLeader);
    Sent();
  }
  void Acknowledge(const std::vector<NodeId>& members, Index index) {
    for (const NodeId id : members)
      Step({.type = MessageType::kAppResp, .from = id, .term = 4, .index = index});
    Sent();
  }
  void Reconfigure(ConfChangeType type, NodeId id) {
    EXPECT_OK(machine_->ApplyConfChange({.changes = {{type, id}}}));
  }

  // Takes the outgoing messages. Those that wait for the write come last, marked "durable:".
  Lines Sent() {
    Lines lines;
    for (const Message& message : std::exchange(machine_->messages, {}))
      lines.push_back(describe::Describe(message));
    for (const Message& message : std::exchange(machine_->messages_after_append, {}))
      lines.push_back("durable: " + describe::Describe(message));
    return lines;
  }
  std::string State() const {
    return fmt::format("{} term:{} vote:{} lead:{}", RoleName(machine_->role()), machine_->term(),
                       machine_->hard_state().vote, machine_->lead());
  }

  MemoryStorage storage_;
  FixedRandom random_;
  std::unique_ptr<Machine> machine_;
};

}  // namespace raft

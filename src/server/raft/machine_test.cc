// How a node starts, learns of its writes and changes its configuration.
#include "raft/machine.h"

#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/testing.h"
#include "raft/codec.h"
#include "raft/machine_for_test.h"

namespace raft {
namespace {

using base::StatusIs;
using testing::HasSubstr;

TEST_F(MachineTest, NamesTheSettingThatIsOutOfRange) {
  const std::pair<Config, const char*> cases[] = {
      {{.id = kNoNode}, "id is reserved"},
      {{.id = kApplyThread}, "id is reserved"},
      {{.id = 1, .heartbeat_ticks = 0}, "heartbeat_ticks must be positive"},
      {{.id = 1, .heartbeat_ticks = 10}, "election_ticks must exceed"},
      {{.id = 1, .max_inflight_msgs = 0}, "max_inflight_msgs"},
      {{.id = 1, .max_size_per_msg = 8, .max_inflight_bytes = 7}, "max_inflight_bytes"},
      {{.id = 1, .read_only_option = ReadOnlyOption::kLeaseBased}, "need check_quorum"},
  };
  for (const auto& [config, text] : cases) {
    EXPECT_THAT(Machine::Create(config, &storage_, &random_).status(),
                StatusIs(absl::StatusCode::kInvalidArgument, HasSubstr(text)));
  }
  EXPECT_OK(Machine::Create({.id = kApplyThread - 1}, &storage_, &random_));
  EXPECT_OK(Open({.heartbeat_ticks = 9, .max_size_per_msg = 8, .max_inflight_bytes = 8}));
}

TEST_F(MachineTest, ReturnsTheErrorOfUnreadableStorage) {
  struct Unreadable final : LogStorage {
    absl::StatusOr<InitialState> Load() override { return error; }
    Index FirstIndex() const override { return 1; }
    Index LastIndex() const override { return 0; }
    std::optional<Term> TermAt(Index) const override { return 0; }
    absl::Status Entries(Index, Index, uint64_t, std::vector<Entry>*) const override {
      return error;
    }
    absl::StatusOr<SnapshotPtr> GetSnapshot() override { return error; }
    absl::Status error = absl::InternalError("input/output error");
  } unreadable;
  EXPECT_EQ(Machine::Create({.id = 1}, &unreadable, &random_).status(), unreadable.error);
}

TEST_F(MachineTest, RefusesStorageThatContradictsItself) {
  const auto data_loss = [](const char* text) {
    return StatusIs(absl::StatusCode::kDataLoss, HasSubstr(text));
  };
  Store({.voters = {1, 1}});
  EXPECT_THAT(Open(), data_loss("names a member twice"));
  Store();
  EXPECT_THAT(Open({.applied = 4}), data_loss("4 lies before the log, which begins at 6"));
  EXPECT_OK(Open({.applied = 5}));
  EXPECT_THAT(Open({.applied = 6}), data_loss("the log ends at 5"));
  storage_.SetHardState({.term = kTermOrIndexMax + 1});
  EXPECT_THAT(Open(), data_loss("stored term"));
  storage_.SetHardState({.term = kTermOrIndexMax, .vote = 2});
  ASSERT_OK(Open());
  EXPECT_EQ(machine_->hard_state(), (HardState{.term = kTermOrIndexMax, .vote = 2, .commit = 5}));
}

TEST_F(MachineTest, BootstrapsOneCommittedEntryPerPeer) {
  ASSERT_OK(Open());
  const std::vector<BootstrapPeer> reserved = {{.id = 3}, {.id = kApplyThread}};
  EXPECT_TRUE(absl::IsInvalidArgument(machine_->Bootstrap(reserved)));

  const std::vector<BootstrapPeer> peers = {{.id = 2, .context = "b"}, {.id = 1, .context = "a"}};
  ASSERT_OK(machine_->Bootstrap(peers));
  EXPECT_EQ(machine_->hard_state(), (HardState{.term = 1, .commit = 2}));
  EXPECT_EQ(machine_->group().config.ToConfState(), (ConfState{.voters = {1, 2}}));
  ASSERT_EQ(machine_->log().LastId(), (EntryId{.term = 1, .index = 2}));
  for (const Entry& entry : machine_->log().unstable().NewEntries()) {
    const BootstrapPeer& peer = peers[entry.index - 1];
    ASSERT_OK_AND_ASSIGN(const ConfChange change, DecodeConfChange(entry.data.view()));
    EXPECT_EQ(change, (ConfChange{.node_id = peer.id, .context = peer.context}));
  }
}

TEST_F(MachineTest, DoesNotBootstrapOverATermOrALog) {
  const std::vector<BootstrapPeer> peers = {{.id = 1}};
  storage_.SetHardState({.term = 1});
  ASSERT_OK(Open());
  EXPECT_TRUE(absl::IsFailedPrecondition(machine_->Bootstrap(peers)));
  Store();
  storage_.SetHardState({});
  ASSERT_OK(Open());
  EXPECT_TRUE(absl::IsFailedPrecondition(machine_->Bootstrap(peers)));
}

TEST_F(MachineTest, HandsOutTheLimitAgainOnceEntriesAreApplied) {
  Store();
  for (Index index = 6; index <= 12; ++index)
    storage_.Append(std::vector<Entry>{{.term = 3, .index = index}});
  storage_.SetHardState({.term = 3, .commit = 12});
  const uint64_t entry_bytes = Entry{.term = 3, .index = 6}.EncodedBytes();
  const std::pair<Config, size_t> cases[] = {
      {{.max_size_per_msg = 0}, 1},
      {{.max_size_per_msg = 2 * entry_bytes}, 2},
      {{.max_committed_size_per_ready = 3 * entry_bytes}, 3},
  };
  for (const auto& [config, count] : cases) {
    ASSERT_OK(Open(config));
    Log& log = machine_->log();
    for (int batch = 0; batch < 2; ++batch) {
      uint64_t bytes = 0;
      const std::vector<Entry> entries = log.NextCommitted(false, &bytes);
      ASSERT_EQ(entries.size(), count);
      log.AcceptApplying(entries.back().index, bytes, false);
      Step({.type = MessageType::kStorageApplyResp});
      EXPECT_FALSE(log.HasNextCommitted(false));
      Step({.type = MessageType::kStorageApplyResp, .entries = entries});
      EXPECT_EQ(log.applied(), entries.back().index);
    }
  }
}

TEST_F(MachineTest, TrustsAWriteOfEntriesOnlyInItsTerm) {
  Start();
  Elect();
  for (const Term term : {3U, 4U}) {
    Step({.type = MessageType::kStorageAppendResp, .term = term, .log_term = 4, .index = 6});
    EXPECT_EQ(machine_->log().unstable().empty(), term == 4);
  }
}

TEST_F(MachineTest, TrustsAWriteOfASnapshotInLaterTermsToo) {
  for (const Term term : {3U, 4U}) {
    Start();
    Receive(MessageType::kSnap, 2, 3);
    Receive(MessageType::kHeartbeat, 2, term);
    Receive(MessageType::kSnap, 3, 2);  // a stale leader's, which says nothing about the write
    EXPECT_EQ(machine_->log().applied(), 5U);
    ASSERT_OK(storage_.ApplySnapshot(SnapshotAt(9)));
    Step({.type = MessageType::kStorageAppendResp, .term = 3, .snapshot = SnapshotAt(9)});
    EXPECT_EQ(machine_->log().applied(), 9U);
    EXPECT_FALSE(machine_->log().unstable().snapshot());
  }
}

TEST_F(MachineTest, ForwardsRequestsWithTheirSenderAndWithoutATerm) {
  Start();
  Receive(MessageType::kHeartbeat, 2, 3);
  Step({.type = MessageType::kProp, .from = 3, .entries = {Entry()}});
  Step({.type = MessageType::kReadIndex, .entries = {Entry()}});
  EXPECT_EQ(Sent(), (Lines{"1->2 MsgHeartbeatResp Term:3 Log:0/0",
                           R"(3->2 MsgProp Term:0 Log:0/0 Entries:[0/0 EntryNormal ""])",
                           R"(1->2 MsgReadIndex Term:0 Log:0/0 Entries:[0/0 EntryNormal ""])"}));
}

TEST_F(MachineTest, KnowsWhetherItIsTheOnlyVoter) {
  const struct {
    ConfState members;
    bool only_voter;
  } cases[] = {
      {{.voters = {1}, .learners = {2}}, true},
      {{.voters = {2}, .learners = {1}}, false},
      {{.voters = {2}}, false},
      {{.voters = {1, 2}}, false},
      {{.voters = {1}, .voters_outgoing = {1, 2}}, false},
  };
  for (const auto& c : cases) {
    SCOPED_TRACE(&c - cases);
    Start({}, c.members);
    EXPECT_EQ(machine_->IsOnlyVoter(), c.only_voter);
  }
}

TEST_F(MachineTest, ARemovedOrDemotedLeaderStepsDownIfConfigured) {
  for (const bool steps_down : {false, true}) {
    for (const auto type : {ConfChangeType::kRemoveNode, ConfChangeType::kAddLearnerNode}) {
      Start({.step_down_on_removal = steps_down});
      Elect();
      Reconfigure(type, 3);
      EXPECT_EQ(machine_->role(), Role::kLeader);
      Reconfigure(type, 1);
      EXPECT_EQ(State(), steps_down ? "StateFollower term:4 vote:1 lead:0"
                                    : "StateLeader term:4 vote:1 lead:1");
    }
  }
}

TEST_F(MachineTest, ProbesOnlyTheNewMember) {
  Start();
  Elect();
  Acknowledge({1, 2, 3}, 6);
  Reconfigure(ConfChangeType::kAddNode, 4);
  EXPECT_EQ(Sent(), Lines{R"(1->4 MsgApp Term:4 Log:2/5 Commit:6 Entries:[4/6 EntryNormal ""])"});
}

TEST_F(MachineTest, ASmallerQuorumCommitsAndReleasesReads) {
  Start({}, {.voters = {1, 2}, .learners = {3}});
  Elect();
  Acknowledge({1, 3}, 6);
  Step({.type = MessageType::kReadIndex, .entries = {Entry()}});
  EXPECT_TRUE(machine_->read_states.empty());
  Reconfigure(ConfChangeType::kRemoveNode, 2);
  EXPECT_EQ(machine_->read_states, std::vector{ReadState{.index = 6}});
  EXPECT_EQ(Sent(), Lines{"1->3 MsgApp Term:4 Log:4/6 Commit:6"});
}

TEST_F(MachineTest, ASmallerQuorumConfirmsPendingReads) {
  Start({}, {.voters = {1, 2}});
  Elect();
  Acknowledge({1, 2}, 6);
  Step({.type = MessageType::kReadIndex, .entries = {Entry()}});
  EXPECT_TRUE(machine_->read_states.empty());
  Reconfigure(ConfChangeType::kRemoveNode, 2);
  EXPECT_EQ(machine_->read_states, std::vector{ReadState{.index = 6}});
}

TEST_F(MachineTest, ATransferEndsWhenItsTargetIsNoLongerAVoter) {
  for (const auto type : {ConfChangeType::kRemoveNode, ConfChangeType::kAddLearnerNode}) {
    Start();
    EXPECT_EQ(machine_->lead_transferee(), kNoNode);
    Elect();
    Step({.type = MessageType::kTransferLeader, .from = 2});
    Reconfigure(type, 3);
    EXPECT_EQ(machine_->lead_transferee(), 2U);
    Reconfigure(type, 2);
    EXPECT_EQ(machine_->lead_transferee(), kNoNode);
  }
}

TEST_F(MachineTest, ALeaderLeavesAJointConfigurationOnceNoChangeIsPending) {
  for (const bool auto_leave : {false, true}) {
    Store({.voters = {1, 2}, .voters_outgoing = {1}, .auto_leave = auto_leave});
    storage_.Append(std::vector<Entry>{{.term = 3, .index = 6}, {.term = 3, .index = 7}});
    ASSERT_OK(Open());
    Elect();
    Acknowledge({1, 2}, 8);
    for (Index applied = 6; applied <= 8; ++applied) {
      Step({.type = MessageType::kStorageApplyResp, .entries = {{.index = applied}}});
      EXPECT_EQ(machine_->log().last_index(), auto_leave && applied >= 7 ? 9U : 8U) << applied;
    }
    EXPECT_EQ(machine_->log().unstable().NewEntries().back().type,
              auto_leave ? EntryType::kConfChangeV2 : EntryType::kNormal);
  }
}

}  // namespace
}  // namespace raft

// When a node campaigns, how it votes, and what it does with messages of other terms.
#include <string>
#include <vector>

#include "base/testing.h"
#include "raft/machine.h"
#include "raft/machine_for_test.h"

namespace raft {
namespace {

class MachineElection : public MachineTest {
 protected:
  // Returns how many ticks pass until the node sends something.
  int TicksToCampaign() {
    Sent();
    int ticks = 0;
    for (; ticks < 100 && Sent().empty(); ++ticks) Tick(1);
    return ticks;
  }
};

TEST_F(MachineElection, StartsAfterEachTimeoutAndTheDelay) {
  for (const bool pre_vote : {false, true}) {
    Start({.pre_vote = pre_vote});
    EXPECT_EQ(TicksToCampaign(), kTimeoutTicks);
    EXPECT_EQ(TicksToCampaign(), kTimeoutTicks);
    machine_->campaign_delay_ticks = 4;
    EXPECT_EQ(TicksToCampaign(), kTimeoutTicks + 4);
  }
}

TEST_F(MachineElection, IsPostponedByAVoteOrANewTermButNotByAPreVote) {
  const auto ticks_after = [this](MessageType type, Term term) {
    Start();
    Tick(5);
    Receive(type, 2, term);
    return TicksToCampaign();
  };
  EXPECT_EQ(ticks_after(MessageType::kVote, 3), kTimeoutTicks);
  EXPECT_EQ(ticks_after(MessageType::kAppResp, 4), kTimeoutTicks);
  EXPECT_EQ(ticks_after(MessageType::kPreVote, 4), kTimeoutTicks - 5);
}

TEST_F(MachineElection, OneThatMayNotCampaignForgetsASilentLeader) {
  Start();
  machine_->may_campaign = false;
  Receive(MessageType::kHeartbeat, 2, 3);
  Campaign();
  EXPECT_EQ(State(), "StateFollower term:3 vote:0 lead:2");
  Tick(2 * kTimeoutTicks);
  EXPECT_EQ(State(), "StateFollower term:3 vote:0 lead:0");
  machine_->may_campaign = true;
  EXPECT_EQ(TicksToCampaign(), 1);
}

TEST_F(MachineElection, OnlyAVoterCampaigns) {
  for (const ConfState& members :
       {ConfState{.voters = {2}}, ConfState{.voters = {2}, .learners = {1}}}) {
    Start({}, members);
    Campaign();
    Tick(2 * kTimeoutTicks);
    EXPECT_EQ(State(), "StateFollower term:3 vote:0 lead:0");
    Reconfigure(ConfChangeType::kAddNode, 1);
    EXPECT_EQ(TicksToCampaign(), 1);
  }
}

TEST_F(MachineElection, ALeaderDoesNotCampaign) {
  Start();
  Elect();
  Campaign();
  EXPECT_EQ(State(), "StateLeader term:4 vote:1 lead:1");
  EXPECT_EQ(Sent(), Lines());
}

TEST_F(MachineElection, WaitsForAPendingSnapshotAndAQueuedChange) {
  Start();
  Receive(MessageType::kSnap, 2, 3);
  Campaign();
  EXPECT_EQ(machine_->role(), Role::kFollower);

  Start();
  machine_->conf_change_queued = true;
  Campaign();
  EXPECT_EQ(machine_->role(), Role::kFollower);
}

TEST_F(MachineElection, WaitsForAChangeThatIsCommittedAndNotApplied) {
  for (const Buffer& data : {Buffer(), Buffer::Own(std::string(1 << 20, 'x'))}) {
    for (Index change = 6; change <= 11; ++change) {
      Store();
      for (Index index = 6; index <= 11; ++index) {
        const EntryType type = index == change ? EntryType::kConfChange : EntryType::kNormal;
        storage_.Append(
            std::vector<Entry>{{.term = 3, .index = index, .type = type, .data = data}});
      }
      storage_.SetHardState({.term = 3, .commit = 10});
      ASSERT_OK(Open({.applied = 6}));
      Campaign();
      EXPECT_EQ(machine_->role() == Role::kCandidate, change == 6 || change == 11) << change;
    }
  }
}

TEST_F(MachineElection, IsWonByAMajorityOfPreVotesAndThenOfVotes) {
  Start({.pre_vote = true}, {.voters = {1, 2}, .learners = {3}});
  Receive(MessageType::kHeartbeat, 2, 3);
  Sent();
  Campaign();
  EXPECT_EQ(Sent(), (Lines{"1->2 MsgPreVote Term:4 Log:2/5",
                           "durable: 1->1 MsgPreVoteResp Term:4 Log:0/0"}));
  Receive(MessageType::kPreVoteResp, 1, 4);
  Receive(MessageType::kVoteResp, 2, 3);
  EXPECT_EQ(State(), "StatePreCandidate term:3 vote:0 lead:0");

  Receive(MessageType::kPreVoteResp, 2, 4);
  EXPECT_EQ(Sent(),
            (Lines{"1->2 MsgVote Term:4 Log:2/5", "durable: 1->1 MsgVoteResp Term:4 Log:0/0"}));
  Receive(MessageType::kVoteResp, 2, 4);
  Receive(MessageType::kVoteResp, 3, 4);
  Receive(MessageType::kPreVoteResp, 1, 4);
  EXPECT_EQ(State(), "StateCandidate term:4 vote:1 lead:0");
  EXPECT_EQ(machine_->Step({.type = MessageType::kProp, .entries = {Entry()}}), ProposalDropped());

  Receive(MessageType::kVoteResp, 1, 4);
  EXPECT_EQ(State(), "StateLeader term:4 vote:1 lead:1");
  EXPECT_EQ(Sent(), (Lines{R"(1->2 MsgApp Term:4 Log:2/5 Commit:5 Entries:[4/6 EntryNormal ""])",
                           R"(1->3 MsgApp Term:4 Log:2/5 Commit:5 Entries:[4/6 EntryNormal ""])",
                           "durable: 1->1 MsgAppResp Term:4 Log:0/6"}));
}

TEST_F(MachineElection, IsLostByAMajorityOfFirstResponses) {
  Start();
  Campaign();
  Receive(MessageType::kVoteResp, 1, 4);
  Step({.type = MessageType::kVoteResp, .reject = true, .from = 2, .term = 4});
  Receive(MessageType::kVoteResp, 2, 4);
  EXPECT_EQ(machine_->role(), Role::kCandidate);
  Step({.type = MessageType::kVoteResp, .reject = true, .from = 3, .term = 4});
  EXPECT_EQ(State(), "StateFollower term:4 vote:1 lead:0");
}

TEST_F(MachineElection, ACandidateFollowsTheWinnerAndResponds) {
  for (const MessageType type : {MessageType::kApp, MessageType::kHeartbeat, MessageType::kSnap}) {
    Start();
    Campaign();
    Sent();
    Receive(type, 2, 4);
    EXPECT_EQ(State(), "StateFollower term:4 vote:1 lead:2");
    EXPECT_EQ(Sent().size(), 1U);
  }
}

TEST_F(MachineElection, OnlyATransferSkipsThePreVoteAndMarksItsRequests) {
  Start({.pre_vote = true});
  Tick(kTimeoutTicks);
  EXPECT_EQ(machine_->role(), Role::kPreCandidate);
  Receive(MessageType::kHeartbeat, 2, 3);
  Sent();
  Receive(MessageType::kTimeoutNow, 2, 3);
  EXPECT_EQ(State(), "StateCandidate term:4 vote:1 lead:0");
  EXPECT_TRUE(IsTransferVote(machine_->messages.at(0)));

  Start();
  Campaign();
  EXPECT_FALSE(IsTransferVote(machine_->messages.at(0)));
}

TEST_F(MachineElection, TheWinnerHasAFullTimeoutToHearFromAQuorum) {
  Start({.check_quorum = true});
  Campaign();
  Tick(5);
  Receive(MessageType::kVoteResp, 1, 4);
  Receive(MessageType::kVoteResp, 2, 4);
  Tick(9);
  EXPECT_EQ(machine_->role(), Role::kLeader);
  Tick(1);
  EXPECT_EQ(machine_->role(), Role::kFollower);
}

TEST_F(MachineElection, TheWinnerKnowsOnlyItsOwnProgress) {
  Store();
  storage_.Append(std::vector<Entry>{{.term = 3, .index = 6}});
  ASSERT_OK(Open());
  Elect();
  for (const auto& [id, progress] : machine_->group().progress) {
    EXPECT_EQ(progress.match(), id == 1 ? 6U : 0U);
    EXPECT_EQ(progress.state(), id == 1 ? ProgressState::kReplicate : ProgressState::kProbe);
    EXPECT_EQ(progress.recent_active, id == 1);
  }
  EXPECT_TRUE(machine_->HasPendingConfChange());  // entry 6 may be one
}

TEST_F(MachineElection, OnlyALeaderHasCommittedInItsTerm) {
  Start({.step_down_on_removal = true});
  Elect();
  EXPECT_FALSE(machine_->HasCommittedInTerm());
  Acknowledge({1, 2}, 6);
  EXPECT_TRUE(machine_->HasCommittedInTerm());
  Reconfigure(ConfChangeType::kRemoveNode, 1);
  EXPECT_FALSE(machine_->HasCommittedInTerm());
}

TEST_F(MachineElection, ANodeVotesOncePerTermAndForAnUpToDateLog) {
  using enum MessageType;
  const struct {
    NodeId vote;
    bool has_leader;
    MessageType request;  // of node 2
    Term term;
    Index last_index;
    bool granted;
    Term response_term;
    NodeId vote_after;
  } cases[] = {
      {0, false, kVote, 3, 5, true, 3, 2},     {0, false, kVote, 3, 4, false, 3, 0},
      {0, true, kVote, 3, 5, false, 3, 0},     {2, true, kVote, 3, 5, true, 3, 2},
      {3, false, kVote, 3, 5, false, 3, 3},    {3, true, kVote, 4, 5, true, 4, 2},
      {3, true, kVote, 4, 4, false, 4, 0},     {0, false, kPreVote, 3, 5, true, 3, 0},
      {3, false, kPreVote, 3, 5, false, 3, 3}, {3, true, kPreVote, 4, 5, true, 4, 3},
      {3, true, kPreVote, 4, 4, false, 3, 3},  {0, false, kPreVote, 2, 5, false, 3, 0},
  };
  for (const auto& c : cases) {
    SCOPED_TRACE(&c - cases);
    Store();
    storage_.SetHardState({.term = 3, .vote = c.vote});
    ASSERT_OK(Open());
    if (c.has_leader) Receive(kHeartbeat, 3, 3);
    Sent();
    Step({.type = c.request, .from = 2, .term = c.term, .log_term = 2, .index = c.last_index});
    EXPECT_EQ(Sent(), Lines{fmt::format("durable: 1->2 {}Resp Term:{} Log:0/0{}",
                                        MessageTypeName(c.request), c.response_term,
                                        c.granted ? "" : " Rejected (Hint: 0)")});
    EXPECT_EQ(machine_->hard_state().vote, c.vote_after);
  }
}

TEST_F(MachineElection, ANodeWithoutATermRejectsSilently) {
  Store();
  storage_.SetHardState({});
  ASSERT_OK(Open());
  Step({.type = MessageType::kPreVote, .from = 2, .term = 1});
  EXPECT_EQ(Sent(), Lines());
}

TEST_F(MachineElection, ANodeThatHearsItsLeaderIgnoresCandidates) {
  const struct {
    bool check_quorum = true;
    bool forgets_leader = false;
    int ticks = 9;
    bool transfer = false;
    bool ignored = false;
  } cases[] = {{.ignored = true},
               {.check_quorum = false},
               {.forgets_leader = true},
               {.ticks = 10},
               {.transfer = true}};
  for (const auto& c : cases) {
    for (const MessageType type : {MessageType::kVote, MessageType::kPreVote}) {
      SCOPED_TRACE(&c - cases);
      Start({.check_quorum = c.check_quorum});
      Receive(MessageType::kHeartbeat, 3, 3);
      Sent();
      if (c.forgets_leader) {
        ASSERT_OK(machine_->ForgetLeader());
      }
      Tick(c.ticks);
      const Buffer context = c.transfer ? Buffer::Copy(kCampaignTransfer) : Buffer();
      Step({.type = type, .from = 2, .term = 4, .context = context});
      EXPECT_EQ(Sent().empty(), c.ignored);
      EXPECT_EQ(machine_->term(), c.ignored || type == MessageType::kPreVote ? 3U : 4U);
    }
  }
}

TEST_F(MachineElection, LeaseBasedReadsForbidForgettingTheLeader) {
  Start({.check_quorum = true, .read_only_option = ReadOnlyOption::kLeaseBased});
  Receive(MessageType::kHeartbeat, 3, 3);
  EXPECT_TRUE(absl::IsFailedPrecondition(machine_->ForgetLeader()));
  EXPECT_EQ(machine_->lead(), 3U);
}

TEST_F(MachineElection, ALaterTermDeposesALeaderUnlessItIsOnlyProposed) {
  using enum MessageType;
  const auto state_after = [this](MessageType type) {
    Start({.check_quorum = true});
    Elect();
    Receive(type, 2, 5);
    return State();
  };
  for (const MessageType type : {kApp, kHeartbeat, kSnap})
    EXPECT_EQ(state_after(type), "StateFollower term:5 vote:0 lead:2");
  for (const MessageType type : {kAppResp, kHeartbeatResp, kVoteResp})
    EXPECT_EQ(state_after(type), "StateFollower term:5 vote:0 lead:0");
  EXPECT_EQ(state_after(kPreVoteResp), "StateLeader term:4 vote:1 lead:1");
  Step({.type = kPreVoteResp, .reject = true, .from = 2, .term = 5});
  EXPECT_EQ(State(), "StateFollower term:5 vote:0 lead:0");
}

TEST_F(MachineElection, AStaleLeaderIsToldOnlyIfNoElectionWouldDeposeIt) {
  using enum MessageType;
  for (const Config& config : {Config(), Config{.check_quorum = true}, Config{.pre_vote = true}}) {
    Start(config);
    for (const MessageType type : {kSnap, kVote, kTimeoutNow}) Receive(type, 2, 2);
    EXPECT_EQ(Sent(), Lines());
    for (const MessageType type : {kApp, kHeartbeat}) Receive(type, 2, 2);
    EXPECT_EQ(Sent(), Lines(config.check_quorum || config.pre_vote ? 2 : 0,
                            "durable: 1->2 MsgAppResp Term:3 Log:0/0"));
    EXPECT_EQ(State(), "StateFollower term:3 vote:0 lead:0");
  }
}

}  // namespace
}  // namespace raft

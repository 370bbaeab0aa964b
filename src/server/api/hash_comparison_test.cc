#include "api/hash_comparison.h"

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "base/testing.h"

namespace api {
namespace {

using Reported = absl::StatusOr<mvcc::HashKv>;

constexpr mvcc::HashKv kLocalHash{
    .hash = 1, .hash_revision = 10, .compact_revision = 5, .current_revision = 10};

Reported OtherHash(uint32_t hash) {
  mvcc::HashKv other = kLocalHash;
  other.hash = hash;
  return other;
}
Reported PeerDown() { return absl::UnavailableError("connection refused"); }

// This member is 1, its peers 2, 3, ...
HashRound RoundWith(const std::vector<Reported>& peers) {
  HashRound round{.local_id = 1, .local = kLocalHash};
  round.after_read = HashRound::Revisions{.current = 12, .compact = 7};
  for (const Reported& hash : peers) round.peers.push_back({round.peers.size() + 2, hash});
  return round;
}

TEST(HashComparison, TheMinorityIsCorruptEvenIfItIsThisMember) {
  using testing::ElementsAre;
  EXPECT_THAT(CorruptMembers(RoundWith({kLocalHash, OtherHash(2)})), ElementsAre(3));
  EXPECT_THAT(CorruptMembers(RoundWith({OtherHash(2), OtherHash(2)})), ElementsAre(1));
  EXPECT_THAT(CorruptMembers(RoundWith({OtherHash(3), kLocalHash, OtherHash(2), kLocalHash})),
              ElementsAre(2, 4));
}

TEST(HashComparison, ADisputeLastsUntilTheHashesAgree) {
  const Dispute tie{.peers = {2}, .own = true};
  const Dispute outvoted{.peers = {2}};
  EXPECT_EQ(DisputeAfter({}, RoundWith({mvcc::FutureRevisionError(), PeerDown()})), Dispute());
  EXPECT_EQ(DisputeAfter({}, RoundWith({OtherHash(2), PeerDown()})), tie);
  EXPECT_EQ(DisputeAfter(tie, RoundWith({PeerDown(), PeerDown()})), tie);
  EXPECT_EQ(DisputeAfter(tie, RoundWith({PeerDown(), kLocalHash})), outvoted);
  EXPECT_EQ(DisputeAfter(outvoted, RoundWith({OtherHash(2), PeerDown()})), outvoted);
  EXPECT_EQ(DisputeAfter(tie, RoundWith({kLocalHash, PeerDown()})), Dispute());
  EXPECT_EQ(DisputeAfter(tie, RoundWith({})), Dispute());  // the peer was removed
}

TEST(HashComparison, UnderAutopilotATieNeitherServesNorEnds) {
  const HashRound tie = RoundWith({OtherHash(2), PeerDown()});
  EXPECT_EQ(DecideUnderAutopilot(tie, /*out_of_time=*/true), StartDecision::kAskAgain);
  EXPECT_EQ(DecideUnderAutopilot(tie, /*out_of_time=*/false), StartDecision::kAskAgain);
  EXPECT_EQ(DecideUnderAutopilot(RoundWith({OtherHash(2), OtherHash(2)}), true),
            StartDecision::kRefuse);
  EXPECT_EQ(DecideUnderAutopilot(RoundWith({OtherHash(2), kLocalHash}), false),
            StartDecision::kServe);
}

TEST(HashComparison, ACopyOfADisputedDbWaitsForTheAbsentOpponent) {
  HashRound round = RoundWith({kLocalHash, PeerDown()});
  round.local_copy_of = 2;
  EXPECT_EQ(DecideUnderAutopilot(round, true), StartDecision::kServeUnverified);
  round.peers[0].standing = ParsePeerStanding(R"({"engram_unconfirmed":1,"engram_disputed":1})");
  EXPECT_EQ(DecideUnderAutopilot(round, true), StartDecision::kAskAgain);
  round.peers.pop_back();  // it was removed
  EXPECT_EQ(DecideUnderAutopilot(round, true), StartDecision::kServe);
}

TEST(HashComparison, NobodyIsNamedWithoutAMajority) {
  for (const HashRound& round : {RoundWith({OtherHash(2)}), RoundWith({OtherHash(2), PeerDown()}),
                                 RoundWith({OtherHash(2), OtherHash(3)})})
    EXPECT_THAT(CorruptMembers(round), testing::ElementsAre(kUnidentifiedMember));
}

TEST(HashComparison, PeersThatLagOrHaveMovedOnRaiseNoAlarm) {
  const HashRound round = RoundWith(
      {PeerDown(), mvcc::FutureRevisionError(), mvcc::CompactedError(),
       mvcc::HashKv{.hash = 2, .hash_revision = 10, .compact_revision = 3, .current_revision = 10},
       mvcc::HashKv{.hash = 2, .hash_revision = 10, .compact_revision = 7, .current_revision = 12},
       mvcc::HashKv{
           .hash = 2, .hash_revision = 12, .compact_revision = 5, .current_revision = 12}});
  EXPECT_THAT(CorruptMembers(round), testing::IsEmpty());
}

TEST(HashComparison, AStoreWithoutKeysMayDifferWhileItIsCompacted) {
  HashRound round = RoundWith({OtherHash(2), OtherHash(2)});
  round.local.has_keys = false;
  EXPECT_THAT(CorruptMembers(round), testing::IsEmpty());
  EXPECT_EQ(DecideAtStart(round, false), StartDecision::kAskAgain);
  round.compare_without_keys = true;
  EXPECT_EQ(DecideAtStart(round, true), StartDecision::kRefuse);
}

TEST(HashComparison, APeerAheadOfALinearizableReadDiffers) {
  mvcc::HashKv ahead = kLocalHash;
  ahead.current_revision = 13;
  mvcc::HashKv compacted = kLocalHash;
  compacted.compact_revision = 8;
  EXPECT_THAT(CorruptMembers(RoundWith({kLocalHash, ahead})), testing::ElementsAre(3));
  EXPECT_THAT(CorruptMembers(RoundWith({compacted, kLocalHash})), testing::ElementsAre(2));
  EXPECT_EQ(DecideAtStart(RoundWith({ahead, ahead}), false), StartDecision::kRefuse);

  HashRound unread = RoundWith({ahead, ahead});
  unread.after_read.reset();
  EXPECT_THAT(CorruptMembers(unread), testing::IsEmpty());
  EXPECT_EQ(DecideAtStart(unread, false), StartDecision::kAskAgain);
}

TEST(HashComparison, AStartIsDecidedByTheMajorityOrAfterWaitingForOne) {
  using enum StartDecision;
  const Reported behind = mvcc::FutureRevisionError();
  const struct {
    std::vector<Reported> peers;
    StartDecision at_once;
    StartDecision out_of_time;
  } cases[] = {
      {{kLocalHash, PeerDown()}, kServe, kServe},
      {{kLocalHash, OtherHash(2)}, kServe, kServe},
      {{OtherHash(2), OtherHash(2)}, kRefuse, kRefuse},
      {{OtherHash(2), OtherHash(3)}, kRefuse, kRefuse},
      {{OtherHash(2)}, kRefuse, kRefuse},
      {{OtherHash(2), PeerDown()}, kAskAgain, kRefuse},
      {{behind, behind}, kAskAgain, kAskAgain},
      {{behind, PeerDown()}, kAskAgain, kAskAgain},
      {{PeerDown(), mvcc::CompactedError()}, kAskAgain, kServeUnverified},
      {{kLocalHash, behind, PeerDown(), PeerDown()}, kAskAgain, kServeUnverified},
  };
  for (const auto& c : cases) {
    SCOPED_TRACE(&c - cases);
    EXPECT_EQ(DecideAtStart(RoundWith(c.peers), false), c.at_once);
    EXPECT_EQ(DecideAtStart(RoundWith(c.peers), true), c.out_of_time);
  }
}

TEST(HashComparison, AMemberAheadOfAStalledMajorityIsRefused) {
  HashRound round = RoundWith({mvcc::FutureRevisionError(), mvcc::FutureRevisionError()});
  round.peers[0].stalled = true;
  EXPECT_EQ(DecideAtStart(round, true), StartDecision::kAskAgain);
  round.peers[1].stalled = true;
  EXPECT_EQ(DecideAtStart(round, true), StartDecision::kRefuse);
}

TEST(HashComparison, AStartWaitsForNoLearnerButHeedsItsHash) {
  HashRound round = RoundWith({mvcc::FutureRevisionError(), PeerDown()});
  for (PeerHash& peer : round.peers) peer.is_learner = true;
  EXPECT_EQ(DecideAtStart(round, false), StartDecision::kServe);
  round.peers[1].hash = OtherHash(2);
  EXPECT_EQ(DecideAtStart(round, false), StartDecision::kRefuse);
}

TEST(HashComparison, LearnersWithACopyOfACorruptDbOutvoteNobody) {
  HashRound healthy = RoundWith({kLocalHash, OtherHash(2), OtherHash(2), OtherHash(2)});
  HashRound corrupt = RoundWith({OtherHash(2), OtherHash(2), kLocalHash, kLocalHash});
  for (HashRound* round : {&healthy, &corrupt})
    round->peers[2].is_learner = round->peers[3].is_learner = true;
  EXPECT_EQ(DecideAtStart(healthy, false), StartDecision::kServe);
  EXPECT_THAT(CorruptMembers(healthy), testing::ElementsAre(3, 4, 5));
  EXPECT_EQ(DecideAtStart(corrupt, false), StartDecision::kRefuse);
  EXPECT_THAT(CorruptMembers(corrupt), testing::ElementsAre(1, 4, 5));

  HashRound learner = RoundWith({kLocalHash, OtherHash(2), OtherHash(2)});
  learner.local_is_learner = true;
  EXPECT_EQ(DecideAtStart(learner, false), StartDecision::kRefuse);
  learner.peers[1].hash = kLocalHash;
  EXPECT_EQ(DecideAtStart(learner, false), StartDecision::kServe);
}

TEST(HashComparison, ACopyIsNoEvidenceForItsSource) {
  HashRound healthy = RoundWith({OtherHash(2), OtherHash(2)});
  healthy.peers[1].standing.copy_of = 2;
  EXPECT_EQ(DecideAtStart(healthy, true), StartDecision::kAskAgain);
  EXPECT_THAT(CorruptMembers(healthy), testing::ElementsAre(kUnidentifiedMember));

  HashRound source = RoundWith({kLocalHash, PeerDown()});
  source.peers[0].standing.copy_of = 1;
  EXPECT_EQ(DecideAtStart(source, false), StartDecision::kServeUnverified);
  EXPECT_EQ(DecideAtStart(source, true), StartDecision::kServeUnverified);

  HashRound chain = RoundWith({kLocalHash, kLocalHash, OtherHash(2), PeerDown()});
  chain.peers[0].standing.copy_of = 1;
  chain.peers[1].standing.copy_of = 2;
  EXPECT_THAT(CorruptMembers(chain), testing::ElementsAre(kUnidentifiedMember));
}

TEST(HashComparison, CopiesOfEachOtherShareOneVoteWithTheirCopies) {
  HashRound round = RoundWith({kLocalHash, kLocalHash, kLocalHash, OtherHash(2)});
  round.peers[0].standing.copy_of = 3;
  round.peers[1].standing.copy_of = 2;
  EXPECT_THAT(CorruptMembers(round), testing::ElementsAre(5));
  for (const uint64_t source : {2U, 3U}) {
    round.local_copy_of = source;
    EXPECT_THAT(CorruptMembers(round), testing::ElementsAre(kUnidentifiedMember));
  }
}

TEST(HashComparison, ACopyIsConfirmedByAnotherDbOrWhenThereIsNone) {
  HashRound copy = RoundWith({kLocalHash, PeerDown()});
  copy.local_copy_of = 2;
  EXPECT_EQ(DecideAtStart(copy, false), StartDecision::kServeUnverified);
  copy.peers[1].hash = kLocalHash;
  EXPECT_EQ(DecideAtStart(copy, false), StartDecision::kServe);
  copy.peers[1].standing.copy_of = 2;  // a cluster that has grown from one member
  EXPECT_EQ(DecideAtStart(copy, false), StartDecision::kServe);
}

TEST(HashComparison, OneUnconfirmedPeerRefusesNobody) {
  for (HashRound round : {RoundWith({OtherHash(2)}), RoundWith({OtherHash(2), PeerDown()})}) {
    round.peers[0].standing.unconfirmed = true;
    EXPECT_EQ(DecideAtStart(round, true), StartDecision::kAskAgain);
  }
  HashRound two = RoundWith({OtherHash(2), mvcc::FutureRevisionError()});
  for (PeerHash& peer : two.peers) peer.standing.unconfirmed = true;
  two.peers[1].differs_earlier = true;
  EXPECT_EQ(DecideAtStart(two, true), StartDecision::kRefuse);
}

TEST(HashComparison, NobodyWaitsForAPeerThatWaitsForItsDb) {
  HashRound round = RoundWith({mvcc::FutureRevisionError(), mvcc::FutureRevisionError()});
  for (PeerHash& peer : round.peers) peer.stalled = peer.awaits_db = true;
  EXPECT_EQ(DecideAtStart(round, true), StartDecision::kServeUnverified);
}

TEST(HashComparison, NobodyWaitsForAPeerThatCannotAdvanceUntilAnotherHasItsDb) {
  const Reported behind = mvcc::FutureRevisionError();
  HashRound round = RoundWith({behind, behind, PeerDown(), PeerDown()});
  round.peers[0].stalled = round.peers[1].stalled = round.peers[1].awaits_db = true;
  EXPECT_EQ(DecideAtStart(round, true), StartDecision::kServeUnverified);
  round.peers.resize(2);  // the first is a quorum with this member, and should have advanced
  EXPECT_EQ(DecideAtStart(round, true), StartDecision::kAskAgain);
}

TEST(HashComparison, ComparesOnlyAtTheSameRevisions) {
  using enum PeerAgreement;
  const auto at = [](int64_t hashed, int64_t compact, int64_t current) {
    return mvcc::HashKv{kLocalHash.hash, hashed, compact, current};
  };
  const std::pair<Reported, PeerAgreement> cases[] = {
      {at(10, 5, 12), kSame},
      {at(10, 5, 13), kDifferent},
      {at(10, 8, 10), kDifferent},
      {OtherHash(2), kDifferent},
      {at(9, 5, 9), kBehind},
      {at(10, 4, 10), kBehind},
      {mvcc::FutureRevisionError(), kBehind},
      {at(11, 5, 11), kNotComparable},
      {at(10, 7, 10), kNotComparable},
      {mvcc::CompactedError(), kNotComparable},
      {PeerDown(), kNoResponse},
  };
  for (const auto& c : cases) {
    const HashRound round = RoundWith({c.first});
    EXPECT_EQ(Compare(round, round.peers[0]), c.second) << &c - cases;
    EXPECT_EQ(CountPeers(round, c.second), 1U) << &c - cases;
  }
}

TEST(HashComparison, AStoreWithoutKeysMustAgreeUntilItsFirstCompaction) {
  for (const int64_t compact : {-1, 0, 1}) {
    HashRound round = RoundWith({OtherHash(2)});
    round.local.has_keys = false;
    round.local.compact_revision = round.peers[0].hash->compact_revision = compact;
    EXPECT_EQ(Compare(round, round.peers[0]),
              compact == 1 ? PeerAgreement::kNotComparable : PeerAgreement::kDifferent);
  }
}

TEST(HashComparison, PeersThatAreAheadFormAMajorityUnlessTheyDiffer) {
  HashRound round = RoundWith({OtherHash(2), OtherHash(3)});
  for (PeerHash& peer : round.peers) peer.hash->current_revision = 13;
  EXPECT_EQ(CorruptMembers(round), std::vector{kUnidentifiedMember});
  round.peers[0].hash->hash_revision = 12;
  round.peers[1].hash->hash_revision = 13;
  EXPECT_THAT(CorruptMembers(round), testing::ElementsAre(1));
}

TEST(HashComparison, ADifferenceAtAnEarlierRevisionIsADisputeButNoAlarm) {
  HashRound round = RoundWith({kLocalHash, mvcc::FutureRevisionError()});
  round.peers[1].differs_earlier = true;
  EXPECT_THAT(CorruptMembers(round), testing::IsEmpty());
  EXPECT_EQ(DisputeAfter({}, round), Dispute{.peers = {3}});
}

TEST(HashComparison, ALearnerBreaksATieOnlyBesideALoneVoter) {
  for (const bool local : {false, true}) {
    for (const bool peer : {false, true}) {
      HashRound round = RoundWith({OtherHash(2), kLocalHash});
      round.local_is_learner = local;
      round.peers[1].is_learner = peer;
      const bool two_voters = local != peer;
      EXPECT_EQ(CorruptMembers(round), std::vector{two_voters ? kUnidentifiedMember : 2});
      EXPECT_EQ(DisputeAfter({}, round), (Dispute{.peers = {2}, .own = two_voters}));
      EXPECT_EQ(DecideAtStart(round, false),
                two_voters ? StartDecision::kRefuse : StartDecision::kServe);
    }
  }
}

TEST(HashComparison, AStartWeighsEachPeerByItsState) {
  using enum StartDecision;
  const PeerHash down{.hash = PeerDown()};
  const PeerHash same{.hash = kLocalHash};
  const PeerHash other{.hash = OtherHash(2)};
  const PeerHash copy{.hash = kLocalHash, .standing = {.copy_of = 1}};
  const PeerHash learner{.hash = kLocalHash, .is_learner = true};
  const PeerHash behind{.hash = mvcc::FutureRevisionError()};
  const PeerHash stalled{.hash = behind.hash, .stalled = true};
  const PeerHash awaiting{.hash = behind.hash, .awaits_db = true};
  const PeerHash diverged{.hash = behind.hash, .stalled = true, .differs_earlier = true};
  const struct {
    std::vector<PeerHash> peers;
    StartDecision at_once;
    StartDecision out_of_time;
    StartDecision under_autopilot;
  } cases[] = {
      {{}, kServe, kServe, kServe},
      {{learner, down, down}, kAskAgain, kServeUnverified, kServeUnverified},
      {{copy, behind}, kAskAgain, kServeUnverified, kServeUnverified},
      {{copy, other}, kAskAgain, kRefuse, kAskAgain},
      {{other, behind}, kAskAgain, kRefuse, kRefuse},
      {{other, stalled}, kAskAgain, kRefuse, kAskAgain},
      {{other, awaiting}, kAskAgain, kRefuse, kAskAgain},
      {{other, diverged}, kRefuse, kRefuse, kRefuse},
      {{other, other, same, down}, kAskAgain, kRefuse, kAskAgain},
      {{awaiting, down}, kAskAgain, kServeUnverified, kServeUnverified},
      {{stalled, down, down, down}, kAskAgain, kAskAgain, kAskAgain},
      {{behind, awaiting, down, down}, kAskAgain, kAskAgain, kAskAgain},
      {{stalled, awaiting, awaiting, down}, kAskAgain, kServeUnverified, kServeUnverified},
      {{stalled, stalled, awaiting, down}, kAskAgain, kAskAgain, kAskAgain},
      {{stalled, stalled, stalled, awaiting}, kAskAgain, kRefuse, kRefuse},
  };
  for (const auto& c : cases) {
    SCOPED_TRACE(&c - cases);
    HashRound round = RoundWith({});
    round.peers = c.peers;
    uint64_t id = round.local_id;
    for (PeerHash& peer : round.peers) peer.id = ++id;
    EXPECT_EQ(DecideAtStart(round, false), c.at_once);
    EXPECT_EQ(DecideAtStart(round, true), c.out_of_time);
    EXPECT_EQ(DecideUnderAutopilot(round, true), c.under_autopilot);
  }
}

TEST(HashComparison, AStartWaitsForALinearizableReadUntilItIsOutOfTime) {
  HashRound round = RoundWith({kLocalHash, PeerDown()});
  round.after_read.reset();
  EXPECT_EQ(DecideAtStart(round, false), StartDecision::kAskAgain);
  EXPECT_EQ(DecideAtStart(round, true), StartDecision::kServe);
}

TEST(HashComparison, ReadsTheStandingOfPeers) {
  const member::DbStanding standing =
      ParsePeerStanding(R"({"engram_unconfirmed":1,"engram_copy_of":"ff"})");
  EXPECT_TRUE(standing.unconfirmed);
  EXPECT_EQ(standing.copy_of, 0xffU);
  for (const char* body :
       {"", "[]", R"({"hash":1})", R"({"engram_copy_of":7})", R"({"engram_copy_of":"fg"})"})
    EXPECT_TRUE(ParsePeerStanding(body).settled()) << body;
}

TEST(HashComparison, ReadsTheResponsesOfPeers) {
  const auto hash =
      ParsePeerHash(200, R"({"header":{"revision":9},"hash":4294967295,"compact_revision":-1})", 7);
  ASSERT_OK(hash);
  EXPECT_EQ(hash->hash, 4294967295U);
  EXPECT_EQ(hash->hash_revision, 7);
  EXPECT_EQ(hash->compact_revision, -1);
  EXPECT_EQ(hash->current_revision, 9);
  EXPECT_EQ(ParsePeerHash(400, "mvcc: required revision is a future revision\n", 7).status(),
            mvcc::FutureRevisionError());

  // Read as hash 0, these would raise an alarm.
  for (const char* body :
       {"", "{}", "[]", R"({"header":7})", R"({"header":{}})",
        R"({"header":{"revision":9},"hash":"1"})", R"({"header":{"revision":"9"}})",
        R"({"header":{"revision":9},"compact_revision":"1"})",
        R"({"header":{"revision":9},"hash_revision":"1"})",
        R"({"header":{"revision":9},"hash":-1})", R"({"header":{"revision":9},"hash":4294967296})"})
    EXPECT_FALSE(ParsePeerHash(200, body, 7).ok()) << body;
}

TEST(HashComparison, FillsInTheFieldsThatAPeerLeavesOut) {
  ASSERT_OK_AND_ASSIGN(auto hash, ParsePeerHash(200, R"({"header":{"revision":1}})", 0));
  EXPECT_EQ(hash.hash, 0U);
  EXPECT_EQ(hash.hash_revision, 1);
  EXPECT_EQ(hash.compact_revision, 0);
  ASSERT_OK_AND_ASSIGN(hash,
                       ParsePeerHash(200, R"({"header":{"revision":9},"hash_revision":8})", 0));
  EXPECT_EQ(hash.hash_revision, 8);
}

TEST(HashComparison, TellsRevisionErrorsFromOtherFailures) {
  const char* const compacted = "mvcc: required revision has been compacted\n";
  EXPECT_EQ(ParsePeerHash(400, compacted, 7).status(), mvcc::CompactedError());
  EXPECT_TRUE(absl::IsUnknown(ParsePeerHash(500, compacted, 7).status()));
  EXPECT_TRUE(absl::IsUnknown(ParsePeerHash(500, R"({"header":{"revision":9}})", 7).status()));
  EXPECT_EQ(ParsePeerHash(400, std::string(300, 'x'), 7).status(),
            absl::UnknownError("unexpected response: HTTP 400 \"" + std::string(200, 'x') + '"'));
}

}  // namespace
}  // namespace api

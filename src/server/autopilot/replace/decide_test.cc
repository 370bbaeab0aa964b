#include "replace/decide.h"

#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/testing.h"
#include "mvcc/disk_reserve.h"
#include "replace/world_for_test.h"

namespace replace {
namespace {

// An empty member with the flags of a founder, in a healthy cluster that lists it as member 1.
class DecisionTest : public testing::Test {
 protected:
  static constexpr base::Duration kNow = std::chrono::hours(1000);
  static constexpr base::Duration kEarlier = kNow - std::chrono::hours(1);

  DecisionTest() { ListAs(Started(1)); }

  // All others respond, call and serve.
  void List(const std::vector<cluster::Member>& members) {
    const member::RemoteCluster remote{kCluster, members};
    seen_ = {
        .now = kNow, .listened = true, .knows_peers = true, .quorum = Quorum{.cluster = remote}};
    const cluster::Member* own = self_.FindIn(remote);
    for (const cluster::Member& other : remote.members) {
      if (&other == own) continue;
      seen_.views.push_back({other.peer_urls[0], remote});
      seen_.serving.insert(other.id);
      if (own != nullptr) seen_.calls.push_back({other.id, own->id, kCluster, other.peer_urls});
    }
  }
  void ListAs(const cluster::Member& own) { List({own, Started(2), Started(3)}); }
  void Unlist() { List({Started(2), Started(3)}); }
  void LoseQuorum() { seen_.quorum = absl::UnavailableError("timeout"); }
  Replacement& Begin(uint64_t old_id, uint64_t new_id = 0) {
    self_.journal.replacements = {
        {.time = kEarlier, .cluster_id = kCluster, .old_id = old_id, .new_id = new_id}};
    return self_.journal.replacements.back();
  }

  static cluster::Member Founder(uint64_t id) {
    cluster::Member founder = Started(id);
    founder.client_urls.clear();
    return founder;
  }
  static cluster::Member Learner(uint64_t id) {
    cluster::Member learner = Started(id);
    learner.is_learner = true;
    return learner;
  }

  testing::AssertionResult Takes(Step step, std::string_view reason = "") const {
    const Decision decision = Decide(self_, seen_);
    return testing::AssertionResult(decision.step == step &&
                                    decision.reason.find(reason) != std::string::npos)
           << "step " << static_cast<int>(decision.step) << ": " << decision.reason;
  }
  testing::AssertionResult Waits(std::string_view reason) const {
    return Takes(Step::kWait, reason);
  }
  testing::AssertionResult GivesUp(std::string_view reason) const {
    return Takes(Step::kGiveUp, reason);
  }
  std::vector<Replacement> Recorded() const { return Decide(self_, seen_).journal.replacements; }
  bool IsFirst() const { return IsFirstStart(self_, seen_); }

  Self self_{.name = "m1",
             .has_own_urls = [](const cluster::Member& one) { return one.peer_urls[0] == kOwnUrl; },
             .initial_members = 3,
             .journal_path = "/journal",
             .free_bytes = 1 << 30};
  Observation seen_;
};

TEST_F(DecisionTest, AnyTraceOfAPastRulesOutAFirstStart) {
  ListAs(Founder(1));
  EXPECT_TRUE(IsFirst());
  const Self fresh = self_;
  self_.data.cause = Cause::kDamaged;
  EXPECT_FALSE(IsFirst());
  self_ = fresh;
  self_.record_path = "/record";
  EXPECT_FALSE(IsFirst());
  self_ = fresh;
  Begin(1);
  EXPECT_FALSE(IsFirst());
  self_ = fresh;
  seen_.views[1].cluster.members[0] = Started(1);
  EXPECT_FALSE(IsFirst());
}

TEST_F(DecisionTest, AFirstStartInARunningClusterNeedsMatchingFlags) {
  ListAs(Unused(1, /*is_learner=*/false));
  EXPECT_FALSE(IsFirst());
  self_.joins = true;
  for (const size_t members : {2U, 3U, 4U}) {
    self_.initial_members = members;
    EXPECT_EQ(IsFirst(), members == 3);
  }
}

TEST_F(DecisionTest, APeerWithDataOutweighsAnEmptyFounder) {
  for (const size_t with_data : {0U, 1U}) {
    List({Founder(1), Founder(2), Founder(3)});
    seen_.views[with_data].cluster.members = {Started(2), Started(3)};
    EXPECT_FALSE(IsFirst());
    seen_.views[with_data].cluster.members.push_back(Founder(1));
    EXPECT_TRUE(IsFirst());
  }
}

TEST_F(DecisionTest, FoundersStartAtOnceIfEveryCallerResponds) {
  List({Founder(1), Founder(2), Founder(3)});
  seen_.listened = false;
  EXPECT_TRUE(IsFirst());
  seen_.views.pop_back();
  EXPECT_FALSE(IsFirst());
  seen_.calls.pop_back();
  EXPECT_TRUE(IsFirst());
  self_.journal.peer_urls = {"http://m2:2380"};
  EXPECT_FALSE(IsFirst());
}

TEST_F(DecisionTest, OnlyAFounderThatHasListenedStartsAlone) {
  for (const bool listened : {false, true}) {
    for (const bool joins : {false, true}) {
      seen_ = {.listened = listened};
      self_.joins = joins;
      EXPECT_EQ(IsFirst(), listened && !joins);
    }
  }
}

TEST_F(DecisionTest, AWaitingEmptyMemberNotesTheFirstPeersWithDataThatListIt) {
  using Urls = std::set<std::string>;
  const auto noted = [this] { return JournalWhileWaiting(self_, seen_).peer_urls; };
  EXPECT_EQ(noted(), (Urls{"http://m2:2380", "http://m3:2380"}));
  self_.journal.peer_urls = {"http://old:2380"};
  EXPECT_EQ(noted(), self_.journal.peer_urls);
  self_.journal = {};
  self_.data.cause = Cause::kDamaged;
  EXPECT_EQ(noted(), Urls());
  self_.data = {};
  Unlist();
  EXPECT_EQ(noted(), Urls());
  List({Founder(1), Founder(2)});
  EXPECT_EQ(noted(), Urls());
}

TEST_F(DecisionTest, AStepRecordsTheCurrentUsablePeerUrlsUpToALimit) {
  self_.journal.peer_urls = {"http://old:2380"};
  std::vector<std::string>& urls = seen_.quorum->cluster.members[2].peer_urls;
  urls.emplace_back("not a URL");
  EXPECT_EQ(Decide(self_, seen_).journal.peer_urls,
            (std::set<std::string>{"http://m2:2380", "http://m3:2380"}));
  for (size_t i = 0; i < kPeerUrlsMax; ++i) urls.push_back(fmt::format("http://h{}:2380", i));
  EXPECT_EQ(Decide(self_, seen_).journal.peer_urls.size(), kPeerUrlsMax);
}

TEST_F(DecisionTest, NamesTheFilesThatKeepItFromFounding) {
  seen_ = {};
  EXPECT_TRUE(Waits("no other member responds. Start"));
  self_.record_path = "/record";
  EXPECT_TRUE(Waits("delete /record and restart"));
  self_.journal.peer_urls = {"http://m2:2380"};
  EXPECT_TRUE(Waits("delete /record and /journal and restart"));
  self_.record_path.clear();
  EXPECT_TRUE(Waits("delete /journal and restart"));
  List({Founder(1), Founder(2)});
  EXPECT_TRUE(Waits("responds with the cluster's data"));
  Unlist();
  EXPECT_TRUE(GivesUp("delete /journal"));
  for (const bool joins : {false, true}) {
    self_.joins = joins;
    self_.data.has_files = !joins;
    EXPECT_TRUE(GivesUp("stays out"));
    EXPECT_FALSE(GivesUp("To found"));
  }
}

TEST_F(DecisionTest, GivesUpOnPeersOnlyAfterListeningAndIfItKnowsNone) {
  self_.joins = true;
  seen_ = {.listened = true};
  EXPECT_TRUE(GivesUp("knows of no other member"));
  seen_ = {.listened = true, .knows_peers = true};
  EXPECT_TRUE(Waits("no other member responds"));
  seen_ = {};
  EXPECT_TRUE(Waits("no other member responds"));
}

TEST_F(DecisionTest, StaysOutWithoutAQuorumOnlyIfNothingSpeaksForIt) {
  self_.joins = true;
  Unlist();
  LoseQuorum();
  EXPECT_TRUE(GivesUp("stays out"));
  const Observation removed = seen_;
  seen_.listened = false;
  EXPECT_TRUE(Waits("cannot be used (timeout)"));
  seen_ = removed;
  seen_.calls = {{.from = 4}};
  EXPECT_TRUE(Waits("no quorum"));
  seen_ = removed;
  seen_.views[1].cluster.members.push_back(Started(1));
  EXPECT_TRUE(Waits("no quorum"));
  seen_.views = {{"http://m2:2380", {kCluster, {Founder(2)}}}};
  EXPECT_TRUE(Waits("no quorum"));
  seen_ = removed;
  Begin(1);
  EXPECT_TRUE(Waits("no quorum"));
}

TEST_F(DecisionTest, WithoutCredentialsOnlyAMemberThatMayBeNewIsToldToFixItsFlags) {
  ListAs(Unused(1));
  seen_.quorum = absl::PermissionDeniedError("denied");
  EXPECT_EQ(Decide(self_, seen_).reason, "denied");
  self_.joins = true;
  EXPECT_TRUE(Waits("denied. If it has never run"));
  seen_.views[0].cluster.members[0] = Started(1);
  EXPECT_EQ(Decide(self_, seen_).reason, "denied");
  seen_.views[0].cluster.members = {Started(2), Started(3)};
  EXPECT_EQ(Decide(self_, seen_).reason, "denied");
}

TEST_F(DecisionTest, AddsItselfOnlyWithinADayOfRemovingItselfFromThatCluster) {
  Unlist();
  seen_.listened = false;
  EXPECT_TRUE(GivesUp("stays out"));
  Begin(0);
  EXPECT_TRUE(GivesUp("stays out"));
  Begin(1, 101);
  EXPECT_TRUE(GivesUp("stays out"));
  Begin(1).cluster_id = kCluster + 1;
  EXPECT_TRUE(GivesUp("stays out"));
  Begin(1).time = kNow - kDay;
  EXPECT_TRUE(GivesUp("stays out"));
  seen_.now -= base::Duration(1);
  EXPECT_TRUE(Takes(Step::kAdd));
  EXPECT_EQ(Recorded(), self_.journal.replacements);
  self_.data.has_files = true;
  EXPECT_TRUE(Takes(Step::kMoveAside));
}

TEST_F(DecisionTest, APodThatIsNotListedAddsItselfAndIsNoReplacement) {
  self_.joins = self_.is_pod = true;
  Unlist();
  EXPECT_FALSE(IsFirst());
  for (uint64_t joins = 1; joins <= 2 * kReplacementsPerDayMax; ++joins) {
    ASSERT_TRUE(Takes(Step::kAdd));
    self_.journal.replacements = Recorded();
    EXPECT_EQ(Recorded(), self_.journal.replacements) << "an attempt that is repeated is the same";
    EXPECT_TRUE(self_.journal.pending()->promote);
    self_.journal.replacements.back().new_id = 10 + joins;  // and a scale-down removes it
  }
  self_.data = {.cause = Cause::kDamaged, .has_files = true};
  EXPECT_TRUE(Takes(Step::kMoveAside));
  List({Started(2), Started(3), Learner(4)});
  EXPECT_TRUE(Waits("no place for another learner"));

  self_.data = {};
  self_.journal = {};
  cluster::Member added = Founder(1);
  added.is_learner = true;
  ListAs(added);
  EXPECT_TRUE(Takes(Step::kJoin));
  EXPECT_TRUE(Recorded().back().promote);
}

TEST_F(DecisionTest, OnlyALostLogExcusesAnotherClusterId) {
  self_.data = {.cause = Cause::kRemoved, .cluster_id = 5};
  EXPECT_TRUE(GivesUp("of cluster 5, and its peers of cluster 4d"));
  self_.data.cause = Cause::kLostLog;
  EXPECT_TRUE(Takes(Step::kRemove));
}

TEST_F(DecisionTest, EvictsNoOtherProcess) {
  seen_.serving.insert(1);
  EXPECT_TRUE(Waits("member 1 is running elsewhere"));
  seen_.serving.erase(1);
  seen_.views.push_back({kOwnUrl, {}});
  EXPECT_TRUE(Waits("member 1 is running elsewhere"));
  self_.name = "other";
  EXPECT_TRUE(GivesUp("another name"));
}

TEST_F(DecisionTest, EveryPeerThatRespondsAndListsItMustCall) {
  List({Started(1), Started(2), Started(3), Learner(4)});
  self_.max_learners = 2;
  for (const PeerCall& call :
       {PeerCall{5, 1, kCluster, {}}, PeerCall{4, 5, kCluster, {}}, PeerCall{4, 1, 5, {}}}) {
    seen_.calls.back() = call;
    EXPECT_TRUE(Waits("member 4 does not call"));
  }
  seen_.views.back().cluster.members = {Started(2)};
  EXPECT_TRUE(Takes(Step::kRemove));
  seen_.views.pop_back();
  EXPECT_TRUE(Takes(Step::kRemove));
}

TEST_F(DecisionTest, MoreThanHalfOfTheVotersMustCallAndServe) {
  List({Started(1), Learner(5), Started(2), Started(3), Started(4)});
  self_.max_learners = 2;
  EXPECT_TRUE(Takes(Step::kRemove));
  seen_.serving.erase(4);
  EXPECT_TRUE(Waits("serves clients"));
  seen_.views.pop_back();
  seen_.calls.back().from = 1;  // its own id does not count
  EXPECT_TRUE(Waits("no majority of the voters calls"));
}

TEST_F(DecisionTest, BeginsOnlyIfTheDataOfTheOthersIsTrusted) {
  seen_.quorum->corrupt = {2};
  EXPECT_TRUE(Waits("CORRUPT"));
  seen_.quorum->corrupt = {1};
  EXPECT_TRUE(Takes(Step::kRemove));
  seen_.quorum->disputed = true;
  EXPECT_TRUE(Waits("disputed"));
}

TEST_F(DecisionTest, ExactlyEnoughRoomSuffices) {
  seen_.quorum->db_bytes = 3 << 20;
  self_.wal_bytes = 4 << 20;
  self_.new_wal_bytes = 2 << 20;
  for (const bool has_files : {false, true}) {
    self_.data.has_files = has_files;
    self_.free_bytes = has_files ? (7 << 20) + uint64_t{mvcc::kDiskReserveBytes} : 5 << 20;
    self_.wal_free_bytes = has_files ? self_.wal_bytes : self_.new_wal_bytes;
    EXPECT_TRUE(Takes(Step::kRemove));
    --self_.wal_free_bytes;
    EXPECT_TRUE(Waits(has_files ? "--wal-dir lacks the 4 MiB" : "--wal-dir lacks the 2 MiB"));
    --self_.free_bytes;
    EXPECT_TRUE(Waits(has_files ? "lacks the 263 MiB" : "lacks the 5 MiB"));
  }
}

TEST_F(DecisionTest, GivesUpItsIdOnlyIfALearnerHasAPlace) {
  List({Learner(1), Started(2), Started(3), Learner(4)});
  EXPECT_TRUE(Waits("--max-learners"));
  self_.max_learners = 2;
  EXPECT_TRUE(Takes(Step::kRemove));
}

TEST_F(DecisionTest, RemovesAnIdThatThePeersOrItsFilesShowAsUsed) {
  self_.data = {.cause = Cause::kLostLog, .has_files = true, .member_id = 1};
  Replacement expected{
      .time = kNow, .cause = Cause::kLostLog, .cluster_id = kCluster, .old_id = 1, .promote = true};
  for (const cluster::Member& own : {Started(1), Unused(1)}) {
    ListAs(own);
    seen_.now += std::chrono::milliseconds(999);
    EXPECT_TRUE(Takes(Step::kRemove));
    EXPECT_EQ(Recorded(), std::vector{expected});
  }
  ListAs(Unused(101));
  expected.old_id = 0;
  EXPECT_TRUE(Takes(Step::kMoveAside));
  EXPECT_EQ(Recorded(), std::vector{expected});
}

TEST_F(DecisionTest, ResumesOnlyARecentRemovalOfTheSameId) {
  Replacement renewed = Begin(1);
  renewed.time = kNow;
  EXPECT_EQ(Recorded(), std::vector{renewed});
  Begin(5);
  EXPECT_EQ(Recorded().size(), 2U);
  Begin(1).time = kNow - kDay;
  EXPECT_EQ(Recorded().size(), 2U);
}

TEST_F(DecisionTest, ResumesAJoinUnlessTheIdOrTheFilesHaveChanged) {
  ListAs(Unused(101));
  for (const uint64_t new_id : {0U, 101U}) {
    Replacement joined = Begin(1, new_id);
    joined.new_id = 101;
    EXPECT_TRUE(Takes(Step::kJoin));
    EXPECT_EQ(Recorded(), std::vector{joined});
  }
  Begin(1, 100);
  EXPECT_EQ(Recorded().size(), 2U);
  self_.data.has_files = true;
  Begin(1, 101);
  EXPECT_EQ(Recorded().size(), 2U);
  Begin(1);
  EXPECT_EQ(Recorded().size(), 1U);
}

TEST_F(DecisionTest, PromotesOnlyAMemberThatHadAVoteOrWasPromisedOne) {
  self_.joins = true;
  EXPECT_TRUE(Recorded().at(0).promote);
  ListAs(Learner(1));
  EXPECT_FALSE(Recorded().at(0).promote);
  self_.joins = false;
  EXPECT_TRUE(Recorded().at(0).promote);
  self_.joins = true;
  for (const bool promised : {true, false}) {
    Begin(5, 1).promote = promised;
    EXPECT_EQ(Recorded().at(1).promote, promised);
  }
  seen_.quorum->future_voters = {1};
  EXPECT_TRUE(Recorded().at(1).promote);
}

TEST_F(DecisionTest, DisarmsOnlyTheAlarmOfItsOldId) {
  ListAs(Unused(101));
  seen_.quorum->corrupt = {0, 1};
  for (const uint64_t old_id : {0U, 1U, 5U}) {
    Begin(old_id);
    EXPECT_TRUE(Takes(old_id == 1 ? Step::kDisarm : Step::kJoin));
  }
}

TEST_F(DecisionTest, JoinsOnceEveryRespondingPeerHasTheCurrentMembers) {
  List({Unused(101), Started(2), Started(3), Started(4)});
  seen_.views.back().cluster.members[0] = Started(1);
  EXPECT_TRUE(Waits("member 4 has an outdated list"));
  seen_.views.pop_back();
  EXPECT_TRUE(Takes(Step::kJoin));
}

TEST_F(DecisionTest, ALoneVoterYieldsOnlyToAClusterInWhichItHasRun) {
  const LoneVoter voter{.cluster_id = kCluster, .founded_here = true, .is_new = true};
  EXPECT_TRUE(HasLostItsCluster(self_, voter, seen_));
  ListAs(Founder(1));
  EXPECT_FALSE(HasLostItsCluster(self_, voter, seen_));
  Unlist();
  EXPECT_FALSE(HasLostItsCluster(self_, voter, seen_));
  ListAs(Started(1));
  self_.name = "other";
  EXPECT_FALSE(HasLostItsCluster(self_, voter, seen_));
}

}  // namespace
}  // namespace replace

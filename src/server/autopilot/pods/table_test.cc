#include "pods/table.h"

#include <gmock/gmock.h>

#include <array>
#include <memory>
#include <set>
#include <vector>

#include "base/testing.h"

namespace pods {
namespace {

using testing::HasSubstr;
using MaybeRecord = absl::StatusOr<std::optional<Record>>;

constexpr uint64_t kCluster = 0xc1;
constexpr uint64_t kOtherCluster = 0xc2;
constexpr char kTime[] = "2027-01-08T14:30:00Z";
constexpr char kFile[] = "/a.db";
constexpr base::Duration kBackupsEnd = std::chrono::hours(1);
constexpr Backups kSomeBackups{Backups::kExist, kBackupsEnd};

constexpr uint64_t IdOf(int ordinal) { return 0x10 + static_cast<uint64_t>(ordinal); }

Names NamesOf(int ordinal) { return {"kv", "shop", ordinal, "http://", ".peers:2380"}; }

absl::Status Down() { return absl::UnavailableError("down"); }

PodState Running(int ordinal, bool has_quorum, uint64_t last_index = 5) {
  return {.holding = Holding::kMember,
          .cluster_id = kCluster,
          .member_id = IdOf(ordinal),
          .has_quorum = has_quorum,
          .has_joined = true,
          .last_term = 2,
          .last_index = last_index};
}

std::vector<absl::StatusOr<PodState>> EveryStateOf(int ordinal) {
  PodState stopping = Running(ordinal, true);
  stopping.is_stopping = true;
  PodState foreign = Running(ordinal, true);
  foreign.cluster_id = kOtherCluster;
  std::vector<absl::StatusOr<PodState>> states = {Down(),
                                                  stopping,
                                                  foreign,
                                                  Running(ordinal, true),
                                                  Running(ordinal, false),
                                                  Running(ordinal, false, 9)};
  for (const Holding holding : kHoldings) {
    if (holding != Holding::kMember) states.emplace_back(PodState{.holding = holding});
  }
  return states;
}

// Every state of the two others of three pods.
std::vector<PeerStates> EveryPeersOf(int own) {
  const int a = (own + 1) % 3;
  const int b = (own + 2) % 3;
  std::vector<PeerStates> all;
  for (const auto& first : EveryStateOf(a)) {
    for (const auto& second : EveryStateOf(b)) all.push_back({{a, first}, {b, second}});
  }
  return all;
}

Record Served(std::string survivor = "") {
  return {.cluster_id = kCluster,
          .served = true,
          .members = {{IdOf(0), 0}, {IdOf(1), 1}, {IdOf(2), 2}},
          .survivor = std::move(survivor),
          .version = "1"};
}

// Of a cluster that has got further than any pod.
Record Ahead(std::string survivor = "") {
  Record record = Served(std::move(survivor));
  record.position = 20;
  return record;
}

std::vector<Surroundings> EverySurroundingsOf(int own) {
  const std::vector<MaybeRecord> records = {
      Down(),
      std::optional<Record>(),
      Served(),
      Served("kv-0"),
      Served("kv-2"),
      Ahead("kv-0"),
      Ahead("kv-0:behind"),
      Record{.cluster_id = kOtherCluster, .served = true},
      Record{.cluster_id = kCluster, .members = {{IdOf(own), own}}},
      Record{.cluster_id = kCluster, .served = true, .members = {{IdOf(own), own}, {0x99, 1}}},
      Record{.cluster_id = kCluster, .restored = kFile},
      Record{.cluster_id = kCluster, .restored = kFile, .served = true}};
  std::vector<Surroundings> all;
  for (const absl::StatusOr<int>& replicas :
       std::vector<absl::StatusOr<int>>{Down(), absl::NotFoundError("deleted"), 0, 1, 2, 3}) {
    for (const MaybeRecord& record : records) {
      for (const PeerStates& peers : EveryPeersOf(own)) all.push_back({replicas, record, peers});
    }
  }
  return all;
}

size_t CountPeers(const Surroundings& around, bool (*is)(const PodState&)) {
  size_t count = 0;
  for (const auto& [ordinal, state] : around.peers) count += state.ok() && is(*state) ? 1 : 0;
  return count;
}

bool IsEmpty(const PodState& state) { return state.holding == Holding::kNothing; }
bool IsVoting(const PodState& state) { return state.has_quorum && state.cluster_id == kCluster; }

// What no row may do, whichever matches.
bool KeepsStartRules(int ordinal, const StartFacts& facts, const StartDecision& decision) {
  const Surroundings& around = facts.around;
  if (facts.own == Holding::kFiles || decision.step == StartStep::kStart)
    return facts.own == Holding::kFiles && decision.step == StartStep::kStart;
  if (decision.step == StartStep::kWait) return !decision.reason.empty();
  if (!around.record.ok() || ordinal >= around.replicas.value_or(0)) return false;
  if (decision.step == StartStep::kJoin || decision.step == StartStep::kMoveAside) {
    bool has_quorum = false;
    for (const auto& [other, state] : around.peers) {
      has_quorum |=
          state.ok() && state->has_quorum &&
          (!around.record->has_value() || (*around.record)->cluster_id == state->cluster_id);
    }
    return has_quorum &&
           (decision.step == StartStep::kMoveAside) == (facts.own == Holding::kRemoved);
  }
  if (ordinal != 0 || facts.own != Holding::kNothing || CountPeers(around, IsEmpty) != 2)
    return false;
  if (decision.step == StartStep::kFindBackups) return !facts.backups.has_value();
  if (!facts.backups.has_value() || !facts.backups->ok() ||
      (*facts.backups)->kind == Backups::kLive)
    return false;
  const Record record = around.record->value_or(Record());
  const bool has_backups = (*facts.backups)->kind == Backups::kExist;
  const bool goes_back = facts.restore == kTime || facts.restore == kFile;
  if (decision.step == StartStep::kFound)
    return !has_backups && !goes_back && !record.served && record.restored.empty();
  if (!goes_back) return facts.restore == kRestoreLatest && has_backups;
  return (!has_backups || facts.undo_until == kBackupsEnd) &&
         (!record.served || record.restored != facts.restore);
}

TEST(PodTable, AStartKeepsTheRulesForEveryInput) {
  const std::vector<std::optional<absl::StatusOr<Backups>>> backups = {
      std::nullopt, absl::StatusOr<Backups>(Down()), Backups{}, kSomeBackups,
      Backups{Backups::kLive}};
  std::set<StartStep> taken;
  for (const int ordinal : {0, 2}) {
    const Names names = NamesOf(ordinal);
    for (const Surroundings& around : EverySurroundingsOf(ordinal)) {
      StartFacts facts{.around = around};
      for (const Holding own :
           {Holding::kFiles, Holding::kNothing, Holding::kDamaged, Holding::kRemoved}) {
        for (size_t i = 0; i < 8 * backups.size(); ++i) {
          facts.own = own;
          facts.restore = std::array{kRestoreLatest, kRestoreNever, kTime, kFile}[i % 4];
          facts.undo_until = i % 8 < 4 ? kBackupsEnd : base::Duration();
          facts.backups = backups[i / 8];
          const StartDecision decision = DecideStart(names, facts);
          ASSERT_TRUE(KeepsStartRules(ordinal, facts, decision))
              << "step " << static_cast<int>(decision.step) << " of pod " << ordinal;
          taken.insert(decision.step);
        }
      }
    }
  }
  EXPECT_EQ(taken.size(), 7);
}

cluster::Membership::ViewPtr Voters(int count) {
  cluster::Membership::View view;
  for (int i = 0; i < count; ++i)
    view.members[IdOf(i)] = {.id = IdOf(i), .peer_urls = {NamesOf(0).PeerUrl(i)}};
  return std::make_shared<const cluster::Membership::View>(view);
}

bool KeepsRunRules(int ordinal, const MemberFacts& facts, const RunDecision& decision) {
  const Surroundings& around = facts.around;
  const Record* const record = around.known_record();
  const bool is_foreign = record != nullptr && record->cluster_id != kCluster;
  if (is_foreign || decision.step == RunStep::kRetire)
    return is_foreign && decision.step == RunStep::kRetire;
  const bool leads = facts.leader == IdOf(ordinal);
  const int replicas = around.replicas.value_or(0);
  const int target = static_cast<int>(decision.member - IdOf(0));
  const auto votes = [&](int other) {
    return around.peers.at(other).ok() && IsVoting(*around.peers.at(other));
  };
  if (record != nullptr && !record->members.contains(IdOf(ordinal)) && facts.leader == 0)
    return decision.step == RunStep::kWait;
  if (record != nullptr && facts.leader != 0 &&
      (record->members.contains(0x99) || !record->members.contains(IdOf(ordinal)))) {
    return decision.step == (leads ? RunStep::kWait : RunStep::kGoOn) &&
           ReasonNotToServe(NamesOf(ordinal), facts).has_value();
  }
  switch (decision.step) {
    case RunStep::kGoOnAlone: {
      const auto cannot_lead = [](const PodState& state) {
        return state.holding != Holding::kFiles && !state.has_quorum;  // by the position of Ahead
      };
      const auto cannot_vote = [](const PodState& state) {
        return IsEmpty(state) || state.holding == Holding::kRemoved;
      };
      return facts.leader == 0 && record != nullptr &&
             record->survivor ==
                 NamesOf(0).Pod(ordinal) + (record->position > 0 ? ":behind" : "") &&
             (CountPeers(around, cannot_vote) == 2 ||
              (record->position > 0 && CountPeers(around, cannot_lead) == 2));
    }
    case RunStep::kRemove:  // the other two of three must vote
      return leads && replicas > 0 && ordinal < replicas && target >= replicas &&
             votes(3 - ordinal - target);
    case RunStep::kHandOver:
      return leads && ordinal >= replicas && target < replicas && votes(target) &&
             !around.peers.at(target)->is_stopping;
    case RunStep::kUpdateRecord:
      return around.record.ok() && (leads || (facts.leader == 0 && record == nullptr));
    case RunStep::kWait:
      return !decision.reason.empty();
    default:
      return facts.leader != 0;
  }
}

bool KeepsStopRules(int ordinal, const MemberFacts& facts, bool stays) {
  const absl::StatusOr<int>& replicas = facts.around.replicas;
  if (absl::IsNotFound(replicas.status()) || replicas.value_or(1) == 0) return !stays;
  if (ordinal >= replicas.value_or(3)) return stays;
  const size_t voting = CountPeers(facts.around, IsVoting);
  const auto is_stopping = [](const PodState& state) { return state.is_stopping; };
  if (voting == 2 && (ordinal == 0 || CountPeers(facts.around, is_stopping) == 0)) return !stays;
  return stays || (voting == 0 && facts.leader == 0);
}

TEST(PodTable, AMemberAndItsStopKeepTheRulesForEveryInput) {
  std::set<RunStep> taken;
  for (const int ordinal : {0, 2}) {
    const Names names = NamesOf(ordinal);
    for (const Surroundings& around : EverySurroundingsOf(ordinal)) {
      for (const uint64_t leader : {uint64_t{0}, IdOf(ordinal), IdOf(1)}) {
        const MemberFacts facts{Running(ordinal, leader != 0), leader, Voters(3), around};
        const RunDecision decision = DecideRun(names, facts);
        ASSERT_TRUE(KeepsRunRules(ordinal, facts, decision))
            << "step " << static_cast<int>(decision.step) << " of pod " << ordinal;
        ASSERT_TRUE(KeepsStopRules(ordinal, facts, ReasonToStay(names, facts).has_value()));
        taken.insert(decision.step);
      }
    }
  }
  EXPECT_EQ(taken.size(), 7);
}

TEST(PodTable, AMemberDoubtsItselfOnlyBesideAnotherQuorum) {
  for (const PeerStates& peers : EveryPeersOf(0)) {
    MemberFacts facts{.own = Running(0, false), .view = Voters(3), .around = {.peers = peers}};
    const bool cluster_runs = CountPeers(facts.around, IsVoting) > 0;
    EXPECT_FALSE(SeemsLeftOut(facts)) << "its peers would tell it";
    facts.view = Voters(1);
    EXPECT_EQ(SeemsLeftOut(facts), cluster_runs);
    facts.view = Voters(3);
    facts.votes = false;
    EXPECT_EQ(SeemsLeftOut(facts), cluster_runs);
    facts.leader = IdOf(1);
    EXPECT_FALSE(SeemsLeftOut(facts));
    EXPECT_EQ(LivingLeader(facts) != 0, peers.at(1).ok() && peers.at(1)->has_quorum);
  }
}

TEST(PodTable, GoingBackUndoesOnlyWhatAPersonHasGivenUp) {
  constexpr std::chrono::seconds kSecond(1);
  for (const char* source : {kTime, "7", kFile}) {
    StartFacts facts{.around = {1, std::optional<Record>(), {}},
                     .restore = source,
                     .backups = kSomeBackups,
                     .undo_until = kBackupsEnd - kSecond,
                     .started = 2 * kBackupsEnd};
    EXPECT_THAT(DecideStart(NamesOf(0), facts).reason,
                HasSubstr("set restore.undoUntil to 1970-01-01T01:00:00Z"));
    facts.undo_until = facts.started;
    EXPECT_EQ(DecideStart(NamesOf(0), facts).step, StartStep::kRestore);
    facts.undo_until += kSecond;
    EXPECT_THAT(DecideStart(NamesOf(0), facts).reason, HasSubstr("in the future"));
    facts.started = {};
    facts.undo_until = kBackupsEnd;
    EXPECT_EQ(DecideStart(NamesOf(0), facts).step, StartStep::kRestore) << "a clock was ahead";
  }
}

TEST(PodTable, AFileThatAClusterHasRunWithIsNotRestored) {
  const MemberFacts running{
      .own = Running(0, true),
      .leader = IdOf(0),
      .view = Voters(1),
      .around = {1, Record{.cluster_id = kCluster, .served = true, .members = {{IdOf(0), 0}}}, {}},
      .restore = kFile};
  EXPECT_EQ(DecideRun(NamesOf(0), running).step, RunStep::kUpdateRecord);
  for (const Record& before : {*running.around.known_record(), Record()}) {
    const StartFacts emptied{.around = {1, RecordAfter(before, NamesOf(0), running), {}},
                             .restore = kFile,
                             .backups = Backups{}};
    EXPECT_THAT(DecideStart(NamesOf(0), emptied).reason, HasSubstr("has run with that value"));
  }
}

TEST(PodTable, OnlyALogThatIsKnownToBeCurrentMayLead) {
  for (const Surroundings& around : EverySurroundingsOf(0)) {
    for (const bool is_same_pod : {false, true}) {
      const MemberFacts facts{.own = Running(0, false),
                              .view = Voters(3),
                              .around = around,
                              .has_served_in_this_pod = is_same_pod};
      const Record record = around.record.value_or(std::nullopt).value_or(Served());
      ASSERT_EQ(MayCampaign(NamesOf(0), facts),
                is_same_pod || (around.record.ok() && record.cluster_id == kCluster &&
                                record.position == 0 && record.members.contains(IdOf(0))));
    }
  }
}

TEST(PodTable, OldCopiesNameTheChoicesOnlyIfNoPodHasNewerData) {
  const Names names = NamesOf(0);
  MemberFacts facts{.own = Running(0, false),
                    .view = Voters(3),
                    .around = {3, Ahead(), {{1, Running(1, false)}, {2, Running(2, false, 19)}}},
                    .revision = 7};
  EXPECT_THAT(DecideRun(names, facts).reason, HasSubstr("The newest is that of kv-2"));
  facts.own.last_index = 19;
  EXPECT_THAT(DecideRun(names, facts).reason, HasSubstr("ends at revision 7"));
  EXPECT_THAT(DecideRun(names, facts).reason, HasSubstr("survivor=kv-0:behind"));
  facts.around.peers[2]->last_index = 20;
  EXPECT_EQ(DecideRun(names, facts).reason, "the members have no leader yet");
  facts.position = 19;
  EXPECT_EQ(RecordAfter(Ahead(), names, facts).position, 20);
}

TEST(PodTable, VolumesWithoutARecordMustReachTheBackups) {
  const Names names = NamesOf(0);
  MemberFacts facts{
      .own = Running(0, false),
      .view = Voters(3),
      .around = {3, std::optional<Record>(), {{1, Running(1, false)}, {2, Running(2, false)}}},
      .revision = 7};
  for (const auto& doubt : std::vector<absl::StatusOr<Backups>>{Down(), Backups{Backups::kLive}}) {
    facts.backups = doubt;
    EXPECT_FALSE(MayCampaign(names, facts));
    EXPECT_EQ(DecideRun(names, facts).step, RunStep::kWait);
  }
  for (const int64_t backed_up : {7, 8}) {
    facts.backups = Backups{.kind = Backups::kExist, .revision = backed_up};
    EXPECT_FALSE(MayCampaign(names, facts));
    EXPECT_EQ(DecideRun(names, facts).step, RunStep::kUpdateRecord);
    MemberFacts later = facts;
    later.around.record = RecordAfter({}, names, facts);
    EXPECT_EQ(MayCampaign(names, later), backed_up == 7);
  }
  facts.backups = Backups{.kind = Backups::kExist, .revision = 7, .auth_revision = 2};
  EXPECT_GT(RecordAfter({}, names, facts).position, facts.own.last_index)
      << "it lacks a change of users";
  facts.auth_revision = 2;
  EXPECT_EQ(RecordAfter({}, names, facts).position, facts.own.last_index);
  facts.around.peers[2]->last_index = 6;
  EXPECT_THAT(DecideRun(names, facts).reason, HasSubstr("see the log of kv-2"));
}

TEST(PodTable, ASurvivorSupersedesEveryEarlierVolume) {
  const Names names = NamesOf(0);
  MemberFacts facts{
      .own = Running(0, false), .view = Voters(1), .around = {1, Ahead("kv-0"), {}}, .epoch = 0};
  EXPECT_FALSE(MayCampaign(names, facts)) << "the routine step is not enough";
  facts.epoch = 1;
  EXPECT_TRUE(MayCampaign(names, facts));
  const Record after = RecordAfter(Ahead(), names, facts);
  EXPECT_EQ(std::pair(after.epoch, after.position), std::pair(uint64_t{1}, uint64_t{0}));

  facts.around.record = after;
  facts.epoch = 0;
  EXPECT_FALSE(MayCampaign(names, facts));
  for (const uint64_t leader : {uint64_t{0}, IdOf(1)}) {
    facts.leader = leader;
    EXPECT_EQ(DecideRun(names, facts).step, RunStep::kRetire);
  }
}

TEST(PodTable, AMemberUnderAnotherUrlSaysSoAndDoesNotServe) {
  Names secure = NamesOf(2);
  secure.url_prefix = "https://";
  const MemberFacts facts{.own = Running(2, false), .view = Voters(3), .around = {3, Served(), {}}};
  EXPECT_THAT(ReasonNotToServe(secure, facts).value_or(""), HasSubstr("knows it as http://kv-2"));
  EXPECT_THAT(DecideRun(secure, facts).reason, HasSubstr("knows it as http://kv-2"));
}

TEST(PodTable, ALonePodWithoutALeaderCanBeScaledToZero) {
  const MemberFacts facts{.own = Running(0, false), .view = Voters(1), .around = {0, Served(), {}}};
  EXPECT_EQ(DecideRun(NamesOf(0), facts).step, RunStep::kWait);
}

TEST(PodTable, AbsentMembersKeepALonePodFromRestoring) {
  const StartFacts facts{.around = {1, Served(), {{1, Down()}, {2, Down()}}},
                         .backups = kSomeBackups};
  EXPECT_THAT(DecideStart(NamesOf(0), facts).reason, HasSubstr("Set them to 3"));
}

TEST(PodTable, OfTwoSurvivorsOnlyTheOneWithTheNewerLogGoesOn) {
  const PodState empty{.holding = Holding::kNothing};
  MemberFacts facts{
      .own = Running(0, false),
      .view = Voters(5),
      .around = {
          5, Served("kv-0"), {{1, empty}, {2, empty}, {3, empty}, {4, Running(4, false, 6)}}}};
  EXPECT_THAT(DecideRun(NamesOf(0), facts).reason,
              HasSubstr("kubectl -n shop annotate --overwrite configmap kv-record "
                        "engram/survivor=kv-4"));
  facts.own.last_index = 6;
  EXPECT_EQ(DecideRun(NamesOf(0), facts).step, RunStep::kGoOnAlone);
  facts.own.has_joined = false;
  EXPECT_EQ(DecideRun(NamesOf(0), facts).step, RunStep::kWait);
}

}  // namespace
}  // namespace pods

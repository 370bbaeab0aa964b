// What Decide() makes of the members that it finds, and when it refuses.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "recover/observations_for_test.h"
#include "recover/plan.h"

namespace recover {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;

class DecideMemberTest : public DecideTest {
 protected:
  const Member& Third() { return Planned().members.at(2); }
  // As under kubeadm, where a member is named after its host.
  void ReinstallThirdAs(const std::string& hostname) {
    seen_.known.bundles[2].host = "m3";
    seen_.known.bundles[2].setup.kubelet = true;
    Wipe(3);
    host(3).hostname = hostname;
  }
};

TEST_F(DecideMemberTest, GoneMustNameAMemberAndLeaveOne) {
  request_.placement.gone = {"m4"};
  EXPECT_TRUE(Refuses("no such member", absl::StatusCode::kInvalidArgument));
  request_.placement.gone = {"m1", "m2", "m3"};
  EXPECT_TRUE(Refuses("no member is left", absl::StatusCode::kInvalidArgument));
}

TEST_F(DecideMemberTest, OnlyUnreachableHostsGetTheAdviceToMove) {
  host(1) = host(3) = Host{{.reached = absl::UnavailableError("no route")}};
  EXPECT_TRUE(
      Refuses("m1 at 10.0.0.1: no route. Make m1 and m3 reachable, or move with --host m1=NEW-HOST "
              "--host m3=NEW-HOST,",
              absl::StatusCode::kUnavailable));
  host(1).reached = absl::PermissionDeniedError("no sudo");
  EXPECT_EQ(Decide(seen_, request_).status(), absl::UnavailableError("m1 at 10.0.0.1: no sudo"));
}

TEST_F(DecideMemberTest, MembersShareNeitherAHostNorAName) {
  request_.placement.hosts = {{"m2", AddressOf(3)}};
  EXPECT_TRUE(Refuses("m2 at 10.0.0.3: the host is set up for another member"));
  Wipe(3);
  EXPECT_TRUE(Refuses("m2 has the same host", absl::StatusCode::kInvalidArgument));
  request_.placement = {};
  ReinstallThirdAs("m1");
  EXPECT_TRUE(Refuses("m1 has the same host", absl::StatusCode::kInvalidArgument));
}

TEST_F(DecideMemberTest, ANewNameOrAddressRetiresTheOldSeat) {
  ReinstallThirdAs("m3");
  EXPECT_EQ(SeatNames(Planned().journal.retired), "");
  ReinstallThirdAs("n3");
  EXPECT_EQ(SeatNames(Planned().journal.retired), "m3");
  EXPECT_EQ(SeatNames(plan_.journal.seats), "m1 m2 n3");
  Reset();
  Wipe(9);
  request_.placement.hosts = {{"m3", AddressOf(9)}};
  ASSERT_EQ(SeatNames(Planned().journal.retired), "m3");
  EXPECT_EQ(HostOf(plan_.journal.retired[0].peer_urls), AddressOf(3));
}

TEST_F(DecideMemberTest, AMemberMovesOnlyToANamedHostThatHasNoMember) {
  request_.placement.hosts = {{"m3", AddressOf(3)}};
  Stop(3);
  EXPECT_FALSE(Third().moves);
  Wipe(3);
  EXPECT_TRUE(Third().moves);
  host(3).running = true;
  EXPECT_FALSE(Third().moves);
  Wipe(3);
  request_.placement = {};
  EXPECT_FALSE(Third().moves);
}

TEST_F(DecideMemberTest, AMemberThatIsDownIsStartedUnlessItsSupervisorAlreadyTries) {
  EXPECT_FALSE(Planned().doubts);
  Crash(3);
  EXPECT_EQ(Third().found, "does not stay up");
  EXPECT_EQ(Third().treatment, kReplace);
  host(3).supervised = false;
  host(3).shut_out = "x509: expired";
  EXPECT_EQ(Third().found, "is stopped");
  EXPECT_EQ(Third().treatment, kStart);
  EXPECT_TRUE(plan_.doubts);
  host(3).log_unusable = true;
  EXPECT_EQ(Third().found, "has a damaged WAL");
  EXPECT_EQ(Third().treatment, kReplace);
  Wipe(3);
  EXPECT_FALSE(Planned().doubts);
}

TEST_F(DecideMemberTest, OnlyAStartOnDataThatWasNotComparedIsUnproven) {
  HoldManifest(3);
  EXPECT_FALSE(Third().unproven);
  Stop(3);
  EXPECT_TRUE(Third().unproven);
  Attempt(Action::kRepair).joining = {"m3"};
  EXPECT_FALSE(Third().unproven);
  NewCluster(Action::kRestore, Phase::kCommitted);
  EXPECT_FALSE(Third().unproven);
}

TEST_F(DecideMemberTest, AMemberThatRespondsHasLostItsDataOnlyIfItsOpenFilesAreDeleted) {
  host(3).has_data = false;
  host(3).inspected = true;
  EXPECT_EQ(Third().found, "healthy");
  EXPECT_THAT(plan_.warnings, ElementsAre(HasSubstr("directory is empty; make its manifest")));
  host(3).data_deleted = true;
  EXPECT_EQ(Third().found, "has no data");
  EXPECT_THAT(plan_.warnings, IsEmpty());
  host(3).mismatch = "it uses /srv";
  EXPECT_EQ(Third().found, "healthy");
  EXPECT_THAT(plan_.warnings, ElementsAre(HasSubstr("it uses /srv")));
}

TEST_F(DecideMemberTest, ASilentMemberHasLostItsDataOnlyIfThatCannotBeElsewhere) {
  request_.to = "latest";
  Silence(3);
  host(3).has_data = false;
  EXPECT_TRUE(Refuses("m3 cannot be changed safely"));
  const Host silent = host(3);
  host(3).inspected = true;
  EXPECT_EQ(Third().found, "has no data");
  host(3) = silent;
  host(3).running = false;
  EXPECT_EQ(Third().found, "has no data");
  host(3) = silent;
  host(3).files.clear();
  EXPECT_EQ(Third().found, "has no data");
}

TEST_F(DecideMemberTest, AUnitThatContradictsItsSettingsIsNotChanged) {
  Crash(3);
  host(3).files = {
      {kUnitSettings,
       File{.content = "ETCD_NAME=m3\nETCD_DATA_DIR=/d\nETCD_INITIAL_ADVERTISE_PEER_URLS=" +
                       PeerUrlOf(3)}}};
  host(3).mismatch = "a drop-in overrides it";
  EXPECT_TRUE(Refuses(host(3).mismatch + "; make " + kUnitSettings));
}

TEST_F(DecideMemberTest, AnUnsupportedSetupIsReportedBeforeTheClusterIsJudged) {
  seen_.known.bundles.clear();
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kKeep));
  host(3).files.clear();
  SilenceAll();
  EXPECT_TRUE(Refuses("m3: neither its host nor a bundle", absl::StatusCode::kUnimplemented));
}

TEST_F(DecideMemberTest, TheEndpointsAloneNeedNoFiles) {
  Observations endpoints{.known = seen_.known, .by_endpoints = true};
  endpoints.known.bundles.clear();
  Wipe(3);
  for (uint64_t i = 1; i <= 3; ++i) {
    host(i).files.clear();
    endpoints.hosts[PeerUrlOf(i)] = host(i);
  }
  seen_ = endpoints;
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kReplace));
}

TEST_F(DecideMemberTest, AWipedNodeNeedsItsKubeletsConfiguration) {
  Wipe(3);
  seen_.known.bundles[2].files["/etc/kubernetes/kubelet.conf"] = {};
  EXPECT_TRUE(Refuses(kKubeletConfig, absl::StatusCode::kFailedPrecondition));
}

TEST_F(DecideMemberTest, DataThatWasNotComparedIsKeptWithAWarning) {
  host(2).response->agreement = host(3).response->agreement = Agreement::kUnknown;
  host(3).response->hashed = absl::PermissionDeniedError("denied");
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kKeep));
  EXPECT_THAT(plan_.warnings, ElementsAre(HasSubstr("m2: its data is not compared: no other"),
                                          HasSubstr("m3: its data is not compared: denied")));
}

TEST_F(DecideMemberTest, EachAlarmHasItsOwnAdvice) {
  host(3).response->alarm = "NOSPACE";
  EXPECT_TRUE(Refuses("NOSPACE alarm: compact"));
  host(3).response->alarm = "CORRUPT";
  EXPECT_TRUE(Refuses("CORRUPT alarm: replace"));
}

TEST_F(DecideMemberTest, ADbMayBeNewestUnlessItIsMissingOrWrong) {
  EXPECT_FALSE(Third().may_be_newest);
  host(3).db_bytes = 1;
  host(3).free_bytes = 2;
  const Member member = Third();
  EXPECT_TRUE(member.may_be_newest);
  EXPECT_EQ(member.db_bytes, 1u);
  EXPECT_EQ(member.free_bytes, 2u);
  EXPECT_THAT(plan_.journal.set_aside, IsEmpty());
  host(3).response->corrupt = true;
  EXPECT_FALSE(Third().may_be_newest);
  EXPECT_THAT(plan_.journal.outvoted, ElementsAre(3));
  host(3).response->corrupt = false;
  host(3).response->agreement = Agreement::kOutvoted;
  EXPECT_FALSE(Third().may_be_newest);
}

TEST_F(DecideMemberTest, TheWritesOfAnotherClusterAreReportedAsLost) {
  const struct {
    bool quorum;
    int64_t revision;
    bool may_be_newest;
    std::vector<std::string> set_aside;
  } cases[] = {
      {false, 1, false, {}},
      {false, 2, false, {"what m3 wrote in another cluster"}},
      {true, 90, false, {"what m3 wrote in another cluster"}},
      {false, 90, true, {"what m3 wrote in another cluster, unless its data is restored"}},
  };
  request_.to = "latest";
  seen_.known.cluster_ids.insert(8);
  Wipe(1);
  Wipe(2);
  host(3).db_bytes = 1;
  host(3).response->cluster_id = 8;
  for (const auto& one : cases) {
    SCOPED_TRACE(&one - cases);
    host(3).response->quorum = one.quorum;
    host(3).response->revision = one.revision;
    EXPECT_EQ(Third().may_be_newest, one.may_be_newest);
    EXPECT_EQ(plan_.journal.set_aside, one.set_aside);
  }
}

TEST_F(DecideMemberTest, AMemberThatIsCutOffFromAQuorumIsNotReplaced) {
  CutOff(3);
  request_.to = "latest";
  EXPECT_TRUE(Refuses("m3 runs on its data, but is cut off"));
  request_.may_wait = true;
  EXPECT_TRUE(Refuses("is cut off", absl::StatusCode::kAborted));
  HoldManifest(3);
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kStart));
}

TEST_F(DecideMemberTest, ASilentMemberBesideAQuorumIsReplacedOnlyOnRequestAndAfterWaiting) {
  Silence(3);
  HoldManifest(3);
  EXPECT_TRUE(Refuses("m3 runs on its data, but does not respond"));
  request_.to = "latest";
  EXPECT_THAT(Planned().journal.set_aside, ElementsAre(HasSubstr("if it runs one")));
  request_.may_wait = true;
  EXPECT_TRUE(Refuses("does not respond", absl::StatusCode::kAborted));
}

TEST_F(DecideMemberTest, ALearnerThatNeverStartedMakesRoomForAReplacement) {
  catalog::Member idle = Learner(5);
  idle.name.clear();
  List({Voter(1), Voter(2), Voter(3), Learner(4), idle});
  EXPECT_EQ(Planned().journal.action, Action::kNothing);
  EXPECT_THAT(plan_.warnings, ElementsAre(HasSubstr("--gone m4"), HasSubstr("--gone 10.0.0.5")));
  Wipe(3);
  EXPECT_EQ(SeatNames(Planned().journal.retired), "10.0.0.5");
}

TEST_F(DecideMemberTest, MembersAsFoundSayWhyTheyHaveNoSetup) {
  Wipe(2);
  host(3) = Host{{.reached = absl::UnavailableError("no route")}};
  const std::vector<Member> members = MembersAsFound(seen_, RosterOf(seen_, {}));
  ASSERT_EQ(members.size(), 3u);
  EXPECT_EQ(members[0].seat.name, "m1");
  EXPECT_EQ(members[0].destination, AddressOf(1));
  EXPECT_TRUE(members[0].files.contains(members[0].setup.Definition()));
  EXPECT_EQ(members[0].found, "");
  EXPECT_THAT(members[1].found, HasSubstr("neither a static pod"));
  EXPECT_EQ(members[2].found, "no route");
}

using DecideQuorumTest = DecideTest;

TEST_F(DecideQuorumTest, HalfOfTheVotersAreNoQuorum) {
  Reset(4);
  for (uint64_t i = 1; i <= 3; ++i) Stop(i);
  Wipe(4);
  EXPECT_EQ(Planned().journal.action, Action::kRepair);
  Wipe(3);
  EXPECT_EQ(Planned().journal.action, Action::kRestore);
  seen_.known.members.pop_back();
  seen_.known.snapshot_time = kNow - kInstant;
  EXPECT_EQ(Planned().journal.action, Action::kRepair);
  seen_.known.bundles[3].taken = kNow;
  EXPECT_EQ(Planned().journal.action, Action::kRestore) << "its bundle shows the fourth voter";
}

TEST_F(DecideQuorumTest, AMemberThatRunsFormsAQuorumWithOneThatIsStarted) {
  Wipe(1);
  Stop(2);
  EXPECT_THAT(Treatments(), ElementsAre(kReplace, kStart, kKeep));
  Silence(3);
  EXPECT_THAT(Treatments(), ElementsAre(kReplace, kStart, kKeep));
  HoldManifest(3);
  EXPECT_THAT(Treatments(), ElementsAre(kReplace, kStart, kStart));
}

TEST_F(DecideQuorumTest, MembersThatDoNotStayUpAreRestoredOnceOneIsGone) {
  SilenceAll();
  EXPECT_TRUE(Refuses("has no quorum: check the network"));
  for (uint64_t i = 1; i <= 3; ++i) Crash(i);
  EXPECT_TRUE(Refuses("too few stay up"));
  request_.placement.gone = {"m3"};
  EXPECT_THAT(Treatments(), ElementsAre(kRestore, kRestore));
}

TEST_F(DecideQuorumTest, OnlyADisputeOfAMemberThatServesBlocksARecovery) {
  host(3).response->agreement = Agreement::kDisputed;
  EXPECT_TRUE(Refuses("m3 and another member hold different data"));
  Wipe(1);
  Wipe(2);
  CutOff(3);
  EXPECT_EQ(Planned().journal.action, Action::kRestore);
}

TEST_F(DecideQuorumTest, AClusterThatServesIsRestoredUnaskedOnlyIfItsQuorumWasFound) {
  constexpr char kUnseen[] = "too few of its members were found";
  Wipe(3);
  host(1).has_data = false;
  host(1).data_deleted = true;
  EXPECT_EQ(Planned().journal.action, Action::kRestore);
  CutOff(1);
  EXPECT_TRUE(Refuses(kUnseen));
  FoundEmptyCluster();
  EXPECT_TRUE(Refuses(kUnseen));
  seen_.known.cluster_ids.insert(8);
  host(1).response->cluster_id = 8;
  host(1).response->members = seen_.known.members;
  EXPECT_TRUE(Refuses(kUnseen));
  Wipe(1);
  EXPECT_TRUE(Refuses(kUnseen));
  request_.to = "latest";
  EXPECT_EQ(Planned().journal.action, Action::kRestore);
}

TEST_F(DecideQuorumTest, AnotherClusterIsOverwrittenUnaskedOnlyIfItLooksWiped) {
  const std::string unknown = "has no backups", diverged = "does not continue the backups";
  const struct {
    uint64_t cluster_id;
    std::vector<uint64_t> voters;
    int64_t revision;
    std::optional<uint64_t> keys;
    bool survivor;
    std::string refusal;
  } cases[] = {
      // At most half as large as the cluster of four.
      {7, {1}, 89, 50, false, ""},
      {7, {1}, 90, 0, false, diverged},
      {7, {1}, 90, 50, true, ""},
      {8, {1}, 90, 50, true, diverged},
      {8, {1, 2}, 89, 50, false, ""},
      // Larger. The stores have earlier backups of cluster 6.
      {8, {1, 2, 3}, 89, 24, false, unknown},
      {6, {1, 2, 3}, 89, 24, false, ""},
      {7, {1, 2, 3}, 89, 24, false, ""},
      {6, {1, 2, 3}, 89, 25, false, diverged},
      {6, {1, 2, 3}, 89, std::nullopt, false, diverged},
      {6, {1, 2, 3}, 90, 24, false, diverged},
  };
  for (const auto& one : cases) {
    SCOPED_TRACE(&one - cases);
    Reset(4);
    seen_.known.cluster_ids.insert(6);
    host(1).response = Response{.cluster_id = one.cluster_id,
                                .member_id = 1,
                                .revision = one.revision,
                                .quorum = true,
                                .keys = one.keys,
                                .members = Voters(one.voters)};
    CutOff(2);
    if (!one.survivor) Wipe(2);
    Wipe(3);
    Wipe(4);
    if (!one.refusal.empty()) {
      EXPECT_TRUE(Refuses(one.refusal));
      request_.to = "latest";
    }
    if (one.refusal == unknown) {
      EXPECT_TRUE(Refuses(unknown));
    } else {
      EXPECT_EQ(Planned().journal.action, Action::kRestore);
    }
  }
}

TEST_F(DecideQuorumTest, ALoneMemberIsAClusterEvenIfItsReadTimedOut) {
  FoundEmptyCluster();
  CutOff(1);
  host(1).response->revision = 100;
  EXPECT_THAT(Treatments(), ElementsAre(kReplace, kKeep, kKeep));
  Wipe(2);
  Wipe(3);
  EXPECT_TRUE(Refuses("at revision 100 that does not continue the backups (revision 90)"));
}

TEST_F(DecideQuorumTest, AWipedMemberOfARestoredClusterMayHaveEitherClusterId) {
  NewCluster(Action::kRestore, Phase::kDone);
  CutOff(2);
  Wipe(3);
  FoundEmptyCluster();
  Response& wiped = *host(1).response;
  wiped.revision = 100;
  EXPECT_EQ(Planned().journal.action, Action::kRestore);
  wiped.cluster_id = 9;
  EXPECT_EQ(Planned().journal.action, Action::kRestore);
  wiped.revision = 1;
  wiped.members = seen_.known.members;
  EXPECT_EQ(Planned().journal.action, Action::kRestore);
}

TEST_F(DecideQuorumTest, AMemberThatMayHaveBeenRestoredByHandIsReplacedOnlyOnRequest) {
  host(3).response = Response{.cluster_id = 8, .revision = 89, .members = Voters({3, 4})};
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kReplace));
  host(3).response->revision = 90;
  EXPECT_TRUE(Refuses("m3 runs another cluster beside"));
  request_.to = "latest";
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kReplace));
}

TEST_F(DecideQuorumTest, ASecondQuorumIsRefusedUnlessARecoveryHasEndedItsCluster) {
  host(3).response->members = Voters({3, 4});
  EXPECT_TRUE(Refuses("m3 runs another cluster beside"));
  NewCluster(Action::kRestore, Phase::kDone);
  EXPECT_TRUE(Refuses("m3 runs another cluster beside"));
  host(3).response->cluster_id = 7;
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kReplace));
}

}  // namespace
}  // namespace recover

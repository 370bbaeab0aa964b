#include "recover/plan.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "base/status.h"
#include "base/testing.h"
#include "recover/assume.h"
#include "recover/by_hand.h"
#include "recover/encryption.h"
#include "recover/endpoints.h"
#include "recover/observations_for_test.h"
#include "recover/terms.h"

namespace recover {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

TEST_F(DecideTest, AHealthyClusterIsLeftAlone) {
  for (const char* to : {"", "latest"}) {
    request_.to = to;
    EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kKeep));
    EXPECT_TRUE(plan_.steps.empty());
  }
}

TEST_F(DecideTest, AWipedFirstMemberIsNotTakenForTheCluster) {
  FoundEmptyCluster();
  EXPECT_THAT(Treatments(), ElementsAre(kReplace, kKeep, kKeep));
  Wipe(2);
  host(3).response->quorum = false;
  EXPECT_THAT(Treatments(), ElementsAre(kRestore, kRestore, kRestore));
}

TEST_F(DecideTest, AMemberWithOtherDataIsReplacedOnlyIfAMajorityAgrees) {
  host(1).response->agreement = Agreement::kOutvoted;
  EXPECT_THAT(Treatments(), ElementsAre(kReplace, kKeep, kKeep));
  EXPECT_THAT(LossText(plan_.journal), HasSubstr("data of m1"));
  Wipe(3);
  host(1).response->agreement = host(2).response->agreement = Agreement::kDisputed;
  EXPECT_EQ(Refusal(), absl::StatusCode::kAlreadyExists);
  request_.to = "80";
  EXPECT_THAT(Treatments(), ElementsAre(kRestore, kRestore, kRestore));
}

TEST_F(DecideTest, AnOutvotedMemberIsRememberedUntilItAgrees) {
  const Observations whole = seen_;
  host(1).response->agreement = Agreement::kOutvoted;
  Treatments();
  Stop(1);
  Wipe(2);
  host(3).response->quorum = false;
  for (int attempt = 0; attempt < 2; ++attempt) {
    host(3).journal = plan_.journal;
    EXPECT_THAT(Treatments(), ElementsAre(kRestore, kRestore, kRestore));
    EXPECT_THAT(plan_.journal.outvoted, ElementsAre(1));
  }
  seen_ = whole;
  host(3).journal = plan_.journal;
  Treatments();
  EXPECT_TRUE(plan_.journal.outvoted.empty());
}

TEST(CompareDigestsTest, OnlyAMajorityAtOneCompactionOutvotes) {
  constexpr Agreement kFine = Agreement::kUndisputed, kOut = Agreement::kOutvoted,
                      kOpen = Agreement::kDisputed, kAlone = Agreement::kUnknown;
  const Digest right{.hash = 1}, wrong{.hash = 2}, behind{.revision = -1},
      ahead{.revision = 1, .hash = 1};
  const Digest compacted{.compact_revision = 5, .hash = 3};
  EXPECT_THAT(CompareDigests({right, wrong, right}, 3), ElementsAre(kFine, kOut, kFine));
  EXPECT_THAT(CompareDigests({behind, right, right}, 3), ElementsAre(kOut, kFine, kFine));
  EXPECT_THAT(CompareDigests({right, right, compacted}, 3), ElementsAre(kFine, kFine, kAlone));
  EXPECT_THAT(CompareDigests({right, right, ahead}, 3), ElementsAre(kFine, kFine, kOut));
  EXPECT_THAT(CompareDigests({right, wrong, std::nullopt}, 3), ElementsAre(kOpen, kOpen, kAlone));
  EXPECT_THAT(CompareDigests({right, wrong, right}, 5), ElementsAre(kOpen, kOpen, kOpen));
  const Digest copy{.hash = 2, .disputed = true};
  EXPECT_THAT(CompareDigests({right, copy, copy}, 3), ElementsAre(kOpen, kOpen, kOpen));
  EXPECT_THAT(CompareDigests({right, wrong, copy}, 3), ElementsAre(kOpen, kOpen, kOpen));
  EXPECT_THAT(CompareDigests({right, right, copy}, 3), ElementsAre(kFine, kFine, kOut));
}

TEST_F(DecideTest, AMajorityThatHasItsDataIsNeverRestoredUnasked) {
  for (uint64_t i = 1; i <= 3; ++i) host(i).response->quorum = false;
  EXPECT_EQ(Refusal(), absl::StatusCode::kAlreadyExists);
  Stop(1);
  Stop(2);
  EXPECT_THAT(Treatments(), ElementsAre(kStart, kStart, kKeep));
}

TEST_F(DecideTest, MembersThatAreNotUpYetAreWaitedForAndRestoredOnlyIfDataIsLost) {
  for (uint64_t i = 1; i <= 3; ++i) {
    host(i).running = false;
    host(i).response.reset();
  }
  EXPECT_EQ(Refusal(), absl::StatusCode::kAlreadyExists);
  request_.to = "latest";
  EXPECT_THAT(Treatments(), ElementsAre(kRestore, kRestore, kRestore));
  request_.to = "";
  Wipe(3);
  EXPECT_THAT(Treatments(), ElementsAre(kRestore, kRestore, kRestore));
  request_.may_wait = true;
  EXPECT_EQ(Refusal(), absl::StatusCode::kAborted);
  Wipe(2);
  EXPECT_THAT(Treatments(), ElementsAre(kRestore, kRestore, kRestore));
}

TEST_F(DecideTest, AClusterWithAnAlarmIsNotCalledHealthy) {
  host(1).response->alarm = "NOSPACE";
  EXPECT_THAT(Decide(seen_, request_).status().message(), HasSubstr("refuses writes"));
  Wipe(3);
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kReplace));
}

TEST_F(DecideTest, AMemberThatTheKubeletIsAboutToStopGetsItsManifestBack) {
  HoldManifest(2);
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kStart, kKeep));
}

TEST_F(DecideTest, AHostThatCannotBeReachedMustBeDeclaredGone) {
  host(3) = Host{{.reached = absl::UnavailableError("no route")}};
  EXPECT_EQ(Refusal(), absl::StatusCode::kUnavailable);
  request_.placement.gone = {"m3"};
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep));
  ASSERT_EQ(plan_.steps.size(), 1u);
  EXPECT_EQ(plan_.steps.front().kind, Step::Kind::kRemove);
}

TEST_F(DecideTest, AnotherClusterIsNotOverwritten) {
  for (uint64_t i = 1; i <= 3; ++i) host(i).response->cluster_id = 8;
  request_.to = "5";
  EXPECT_EQ(Refusal(), absl::StatusCode::kAlreadyExists);
}

TEST_F(DecideTest, AMemberThatJoinedAfterTheLastSnapshotIsRestoredToo) {
  seen_.known.members.pop_back();
  Wipe(1);
  Wipe(2);
  host(3).response->quorum = false;
  EXPECT_THAT(Treatments(), ElementsAre(kRestore, kRestore, kRestore));
}

TEST_F(DecideTest, AfterTheCommitPointOldDataNeverStartsAgain) {
  request_.to = "5";
  EXPECT_THAT(Treatments(), ElementsAre(kRestore, kRestore, kRestore));
  Journal journal = plan_.journal;
  journal.phase = Journal::Phase::kCommitted;
  journal.cluster_id = 9;
  journal.member_ids = {4, 5, 6};
  for (uint64_t i = 1; i <= 3; ++i) Stop(i);
  const absl::StatusOr<Journal> stored = ParseJournal(JournalText(journal));
  ASSERT_TRUE(stored.ok()) << stored.status();
  std::string older = JournalText(journal);
  older.replace(older.find("closes"), 6, "absent");
  older.replace(older.find("outvoted"), 8, "unknown");
  EXPECT_TRUE(ParseJournal(older).ok());
  host(2).journal = *stored;
  host(1).restored = host(2).staged = "new";
  request_.token = "newer";
  for (const char* to : {"5", ""}) {
    request_.to = to;
    EXPECT_THAT(Treatments(), ElementsAre(kStart, kSwap, kReplace));
    EXPECT_EQ(plan_.journal.token, "new");
  }
}

TEST_F(DecideTest, MembersWithNewIdsContinueTheBackupsUnlessTheyLackTheirData) {
  seen_.known.members[1].id = 12;
  seen_.known.members[2].id = 13;
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kKeep));
  for (uint64_t i = 1; i <= 3; ++i) host(i).response->keys = 1;
  EXPECT_EQ(Refusal(), absl::StatusCode::kAlreadyExists);
}

TEST_F(DecideTest, AHostWhoseBundleIsNewerThanTheSnapshotMustBeReachedOrDeclaredGone) {
  seen_.known.members.resize(1);
  seen_.known.snapshot_time = std::chrono::hours(1);
  Wipe(1);
  host(2) = host(3) = Host{{.reached = absl::UnavailableError("no route")}};
  EXPECT_THAT(Treatments(), ElementsAre(kRestore));
  seen_.known.bundles[1].taken = std::chrono::hours(2);
  EXPECT_EQ(Refusal(), absl::StatusCode::kUnavailable);
  request_.placement.gone = {"m2"};
  EXPECT_THAT(Treatments(), ElementsAre(kRestore));
}

TEST_F(DecideTest, AMemberThatShutsThisCommandOutIsNotReplaced) {
  host(3).response.reset();
  EXPECT_EQ(Refusal(), absl::StatusCode::kAlreadyExists);
  request_.to = "latest";
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kReplace));
  host(3).shut_out = "x509: expired";
  EXPECT_THAT(Decide(seen_, request_).status().message(), HasSubstr("x509: expired"));
}

TEST_F(DecideTest, AnOpenRestoreNeitherLiftsARefusalNorOutlastsTheOutage) {
  for (uint64_t i = 1; i <= 3; ++i) host(i).response->quorum = false;
  request_.to = "latest";
  EXPECT_THAT(Treatments(), ElementsAre(kRestore, kRestore, kRestore));
  host(1).journal = plan_.journal;
  request_.to = "";
  EXPECT_EQ(Refusal(), absl::StatusCode::kAlreadyExists);
  for (uint64_t i = 1; i <= 3; ++i) Stop(i);
  request_.now += std::chrono::hours(100);
  EXPECT_THAT(Treatments(), ElementsAre(kRestore, kRestore, kRestore));
  EXPECT_EQ(plan_.journal.began, request_.now);
  seen_.known.changed = request_.now;
  EXPECT_THAT(Treatments(), ElementsAre(kStart, kStart, kStart));
  EXPECT_EQ(plan_.steps.front().kind, Step::Kind::kStop);
}

TEST_F(DecideTest, AnOldOpenJournalCountsOnlyWhileAMemberIsMissing) {
  const Observations whole = seen_;
  Wipe(3);
  request_.placement.gone = {"m3"};
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep));
  const Journal removal = plan_.journal;
  request_.placement = {};
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kReplace));
  host(1).journal = plan_.journal;
  seen_.known.changed = request_.now += std::chrono::hours(100);
  host(1).response->members.pop_back();
  host(2).response->members.pop_back();
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kReplace));

  seen_.hosts = whole.hosts;
  host(1).journal = removal;
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kKeep));
  EXPECT_TRUE(plan_.journal.retired.empty());
}

TEST_F(DecideTest, ALaterJournalOutranksOneThatItNeverSaw) {
  Wipe(3);
  Treatments();
  const int64_t earlier = plan_.journal.generation;
  request_.now += std::chrono::hours(1);
  Treatments();
  EXPECT_GT(plan_.journal.generation, earlier);
}

TEST_F(DecideTest, TheSurvivorOfARestoreByHandMayBeNewest) {
  Wipe(1);
  Wipe(2);
  host(3).response->quorum = false;
  host(3).response->cluster_id = 8;
  host(3).db_bytes = 1;
  ASSERT_THAT(Treatments(), ElementsAre(kRestore, kRestore, kRestore));
  EXPECT_TRUE(plan_.members[2].may_be_newest);
}

TEST_F(DecideTest, ForceNewClusterIsTurnedOffBeforeAMemberStarts) {
  Stop(3);
  std::string& pod = host(3).files.at(HeldPath(kManifest)).content;
  pod.insert(pod.find("    - --name"), "    - --force-new-cluster\n");
  EXPECT_TRUE(SetupOf(host(3).files).forces_new_cluster);
  ASSERT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kStart));
  ASSERT_EQ(plan_.members[2].install.size(), 1u);
  const recover::Setup setup = SetupOf(plan_.members[2].files);
  EXPECT_FALSE(setup.forces_new_cluster);
  EXPECT_EQ(setup.member.name, "m3");
}

TEST_F(DecideTest, AMemberThatIsBeingReplacedAddsNothingToAQuorum) {
  host(3).response.reset();
  host(3).running = false;
  ASSERT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kReplace));
  host(2).journal = plan_.journal;
  Stop(3);
  Wipe(1);
  host(2).response->quorum = false;
  EXPECT_THAT(Treatments(), ElementsAre(kRestore, kRestore, kRestore));
}

TEST(SetupOfTest, CopiesOfTheManifestAreToldFromItAndFromOtherPods) {
  const std::string folder = "/etc/kubernetes/manifests/";
  FileSet files = FilesOfMember(1);
  for (const char* name : {"etcd.yaml.bak", "etcd-old.yaml", "etcd_old.yaml"})
    files[folder + name] = files.at(kManifest);
  std::string other = FilesOfMember(2).at(kManifest).content;
  other.replace(other.find("/var/lib/etcd"), 4, "/srv");
  files[folder + "ev.yaml"] = {.content = other};
  files[folder + "notes"] = {.content = "{"};
  const recover::Setup setup = SetupOf(files, {PeerUrlOf(1)});
  EXPECT_EQ(setup.Definition(), kManifest);
  EXPECT_THAT(setup.manifest_copies, ElementsAre(folder + "etcd-old.yaml", folder + "etcd.yaml.bak",
                                                 folder + "etcd_old.yaml"));
}

TEST(SetupOfTest, ACopyOfTheFolderIsNotTheKubelets) {
  const File pod = FilesOfMember(1).at(kManifest);
  const recover::Setup setup =
      SetupOf({{HeldPath(kManifest), pod}, {"/etc/kubernetes/old/manifests/etcd.yaml", pod}});
  EXPECT_EQ(setup.Definition(), kManifest);
  EXPECT_TRUE(setup.manifest_copies.empty());
}

TEST(SetupOfTest, AVariableOfThePodCountsAsAFlag) {
  const std::string pod =
      FilesOfMember(1).at(kManifest).content + "    env: [{name: ETCD_WAL_DIR, value: /wal}]\n";
  EXPECT_EQ(SetupOf({{kManifest, File{.content = pod}}}).member.wal_dir, "/wal");
  EXPECT_THAT(WithFlags(pod, Service::kStaticPod, {{"wal-dir", "/w"}}).value_or(pod),
              testing::Not(HasSubstr("ETCD_WAL_DIR")));
}

TEST(WithAddresses, ReplacesWholeAddressesOnce) {
  EXPECT_EQ(WithAddresses("a=10.0.0.1:2380,10.0.0.12,10.0.0.2",
                          {{"10.0.0.1", "10.0.0.2"}, {"10.0.0.2", "10.0.0.3"}}),
            "a=10.0.0.2:2380,10.0.0.12,10.0.0.3");
}

TEST(WithFlags, ANameStaysOneValue) {
  const std::string name = "it's \"a\": $b #c";
  const auto pod =
      WithFlags(FilesOfMember(1).at(kManifest).content, Service::kStaticPod, {{"name", name}});
  const auto unit = WithFlags("ETCD_NAME=a\nETCD_DATA_DIR=/d\n", Service::kUnit, {{"name", name}});
  ASSERT_TRUE(pod.ok() && unit.ok());
  EXPECT_EQ(SetupOf({{kManifest, File{.content = *pod}}}).member.name, name);
  EXPECT_EQ(SetupOf({{kUnitSettings, File{.content = *unit}}}).member.name, name);
}

TEST(WithProvidersOf, TheWritingKeyStaysFirst) {
  const auto config = [](const std::string& key) {
    return R"({"resources": [{"resources": ["secrets"], "providers": [{"aescbc": ")" + key +
           "\"}]}]}";
  };
  const std::string both = WithProvidersOf(config("young"), config("old")).value_or("");
  EXPECT_THAT(both, HasSubstr("old"));
  EXPECT_LT(both.find("young"), both.find("old"));
}

TEST(WithProvidersOf, NoRuleIsMaskedAndWhatWasPlainStaysReadable) {
  const auto rule = [](const char* resource, const char* providers) {
    return fmt::format(R"({{"providers":[{}],"resources":["{}"]}})", providers, resource);
  };
  const auto config = [](const std::string& rules) { return R"({"resources":[)" + rules + "]}"; };
  const auto dense = [](const absl::StatusOr<std::string>& text) {
    return nlohmann::json::parse(text.value_or("0")).dump();
  };
  const std::string all = config(rule("*.*", R"({"aescbc":"a"})")),
                    secrets = config(rule("secrets", R"({"aescbc":"s"})"));
  EXPECT_EQ(dense(WithProvidersOf(all, secrets)),
            config(rule("*.*", R"({"aescbc":"a"},{"aescbc":"s"},{"identity":{}})")));
  EXPECT_EQ(dense(WithProvidersOf(secrets, all)),
            config(rule("secrets", R"({"aescbc":"s"},{"aescbc":"a"})") + "," +
                   rule("*.*", R"({"identity":{}},{"aescbc":"a"})")));
  EXPECT_EQ(dense(WithPlainTextOf(secrets, "")),
            config(rule("secrets", R"({"aescbc":"s"},{"identity":{}})")));
  EXPECT_EQ(dense(WithPlainTextOf(secrets, all)), secrets);
  EXPECT_FALSE(
      WithProvidersOf(secrets, config(rule("*.*", R"({"kms":{"apiVersion":"v2","name":"k"}})")))
          .ok());
}

TEST_F(DecideTest, ANewHostInACloudGetsTheMembersNetworkAndNotTheOldMachinesId) {
  const std::string extra = "/etc/default/kubelet";
  FileSet& bundled = seen_.known.bundles[2].files;
  bundled[extra] = {.content = "KUBELET_EXTRA_ARGS=--provider-id=c://3 --node-ip=10.0.0.3\n"};
  bundled[kKubeletConfig] = {.content = "kind: K\nproviderID: c://3\nport: 1\n"};
  seen_.hosts.erase(AddressOf(3));
  seen_.hosts["203.0.113.9"] = Host{{.addresses = {"203.0.113.9", "10.0.0.9"},
                                     .files = {{extra, File{.content = "KUBELET_EXTRA_ARGS=\n"}}}}};
  request_.placement.hosts = {{"m3", "203.0.113.9"}};
  ASSERT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kReplace));
  const Member& moved = plan_.members[2];
  EXPECT_THAT(moved.seat.peer_urls, ElementsAre(PeerUrlOf(9)));
  EXPECT_EQ(ContentOf(moved.files, extra), "KUBELET_EXTRA_ARGS= --node-ip=10.0.0.9\n");
  EXPECT_EQ(ContentOf(moved.files, kKubeletConfig), "kind: K\nport: 1\n");
}

TEST_F(DecideTest, AMachineKeepsItsOwnProviderIdAndGetsTheOtherArguments) {
  const std::string extra = "/etc/default/kubelet";
  FileSet& bundled = seen_.known.bundles[2].files;
  bundled[extra] = {.content = "KUBELET_EXTRA_ARGS=--v 1 --provider-id=c://3 --max-pods 9\n"};
  bundled[kKubeletConfig] = {.content = "kind: K\nproviderID: c://3\n"};
  Wipe(3);
  host(3).files[extra] = {.content = "KUBELET_EXTRA_ARGS=--provider-id=c://new --v=2\n"};
  ASSERT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kReplace));
  const FileSet& files = plan_.members[2].files;
  EXPECT_EQ(ContentOf(files, extra),
            "\nKUBELET_EXTRA_ARGS=\"--max-pods 9 --provider-id=c://new --v=2\"\n");
  EXPECT_EQ(ContentOf(files, kKubeletConfig), "kind: K\n");
  EXPECT_THAT(plan_.warnings, testing::IsEmpty());
}

TEST_F(DecideTest, AWipedHostGetsTheKeysThatTheOthersHaveBundledSince) {
  const std::string account = "/etc/kubernetes/pki/sa.pub";
  const auto bundle = [&](size_t i, int hour, const std::string& key, const std::string& signer) {
    Bundle& one = seen_.known.bundles[i];
    one.taken = std::chrono::hours(hour);
    one.setup.api_server = ApiServer{.encryption_config = "/e.json"};
    one.files["/etc/kubernetes/manifests/kube-apiserver.yaml"].content =
        "kind: Pod\nspec:\n  containers:\n  - command:\n    - kube-apiserver\n"
        "    - --encryption-provider-config=/e.json\n";
    one.files["/e.json"].content =
        R"({"resources": [{"resources": ["secrets"], "providers": [{"aescbc": ")" + key + "\"}]}]}";
    one.files[account].content = signer;
  };
  Wipe(3);
  bundle(2, 1, "old", "first");
  bundle(1, 2, "young", "first");
  bundle(0, 3, "young", "second");
  ASSERT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kReplace));
  EXPECT_THAT(ContentOf(plan_.members[2].files, "/e.json"), testing::ContainsRegex("young.*old"));
  EXPECT_EQ(ContentOf(plan_.members[2].files, account), "first") << "one host may have been reset";
  bundle(1, 2, "young", "second");
  ASSERT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kReplace));
  EXPECT_EQ(ContentOf(plan_.members[2].files, account), "second");
}

TEST_F(DecideTest, AMemberWhoseLogIsUnusableHasNoVoteButItsDbMayBeNewest) {
  host(1).response.reset();
  host(1).db_bytes = 1;
  host(2).response->quorum = false;
  Wipe(3);
  EXPECT_EQ(Refusal(), absl::StatusCode::kAlreadyExists);
  host(1).log_unusable = true;
  ASSERT_THAT(Treatments(), ElementsAre(kRestore, kRestore, kRestore));
  EXPECT_TRUE(plan_.members[0].may_be_newest);
}

TEST_F(DecideTest, AWipedClusterThatHasPassedItsOldRevisionIsNotCalledHealthy) {
  for (uint64_t i = 1; i <= 3; ++i) host(i).response->keys = 1;
  EXPECT_THAT(Treatments(), ElementsAre(kKeep, kKeep, kKeep)) << "the keys may have been deleted";
  seen_.known.timelines = {{.cluster_id = 7, .number = 2}};
  EXPECT_THAT(Decide(seen_, request_).status().message(),
              HasSubstr("does not continue the backups"));
}

TEST_F(DecideTest, ARollbackIsFinishedWhateverTheClocksSayAndIsNotUndoneInSilence) {
  request_.to = "5";
  Treatments();
  Journal& journal = host(1).journal.emplace(plan_.journal);
  journal.phase = Journal::Phase::kCommitted;
  journal.cluster_id = 9;
  for (uint64_t i = 1; i <= 3; ++i) {
    Stop(i);
    host(i).restored = "new";
  }
  request_.to = "";
  seen_.known.changed = request_.now + std::chrono::minutes(15);
  EXPECT_THAT(Treatments(), ElementsAre(kStart, kStart, kStart));
  EXPECT_EQ(plan_.journal.cluster_id, 9u);

  journal.phase = Journal::Phase::kDone;
  Wipe(2);
  Wipe(3);
  EXPECT_THAT(Treatments(), ElementsAre(kRestore, kRestore, kRestore));
  EXPECT_THAT(plan_.warnings, ElementsAre(HasSubstr("since the last rollback")));
}

TEST(ByHand, ANameCannotBecomeACommand) {
  const Known known{.members = {{.id = 1, .name = "m\nreboot", .peer_urls = {"https://a:2380"}}}};
  ASSERT_OK_AND_ASSIGN(Plan plan, Decide(ObserveEndpoints(known, {}, {}), {.to = "latest"}));
  ASSERT_OK(Assume({}, &plan));
  const auto steps = StepsByHand(plan, {.undecryptable = {"key\nreboot"}});
  EXPECT_THAT(StepsText(steps, "\nreboot"),
              testing::AllOf(HasSubstr(" apply "), testing::Not(HasSubstr("\nreboot"))));
}

TEST(ByHand, AUnitsDirectoryComesFromItsBundle) {
  const Known known{.members = {{.id = 1, .name = "m", .peer_urls = {"https://a:2380"}}}};
  ASSERT_OK_AND_ASSIGN(Plan plan, Decide(ObserveEndpoints(known, {}, {}), {.to = "latest"}));
  const Bundle bundle{
      .name = "b", .files = {{kUnitSettings, {.content = "ETCD_NAME=m\nETCD_DATA_DIR=/srv/m\n"}}}};
  ASSERT_OK(Assume({.bundles = {bundle}}, &plan));
  EXPECT_THAT(StepsText(StepsByHand(plan, {}), ""),
              HasSubstr("--data-dir /srv/m --owner engram:engram"));
}

TEST(ParsePlan, ReadsAPlanOfTheFirstRelease) {
  ASSERT_OK_AND_ASSIGN(const PlanFile plan, ParsePlan(R"({"cluster": "prod", "revision": 7,
      "timeline": "0000000000000001-0000000000000001", "bump_to": 1000007, "token": "t",
      "initial_cluster": "m1=http://a:2380,m2=http://b:2380", "data_dir": "/var/lib/etcd"})"));
  ASSERT_EQ(plan.members.size(), 2u);
  EXPECT_EQ(plan.members[1].data_dir, "/var/lib/etcd");
  EXPECT_THAT(ParsePlan(R"({"timeline": 5})"),
              base::StatusIs(absl::StatusCode::kInvalidArgument, testing::HasSubstr("timeline")));
}

}  // namespace
}  // namespace recover

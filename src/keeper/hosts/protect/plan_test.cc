#include "protect/plan.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/status.h"
#include "config/deployment.h"
#include "protect/refusals.h"

namespace protect {
namespace {

using absl::StatusCode;
using ::testing::AllOf;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;
using ::testing::StartsWith;

constexpr char kImage[] = "localhost/engram/etcd:3.7.3-engram.0.4.0";
constexpr char kPod[] = "/etc/kubernetes/manifests/engram-keeper.yaml";
constexpr char kConfig[] = "/etc/engram-keeper/keeper.yaml";
constexpr char kCredentials[] = "/etc/engram-keeper/s3-credentials";

// Three kubeadm nodes that have nothing of Engram, and an operator who has everything but a kit.
class ProtectPlanTest : public ::testing::Test {
 protected:
  ProtectPlanTest() {
    survey_.cluster_id = 7;
    survey_.token = "token";
    for (int i = 1; i <= 3; ++i) {
      const std::string address = fmt::format("10.0.0.{}", i);
      engine::Node& node = survey_.nodes.emplace_back();
      node.name = fmt::format("node{}", i);
      node.destination = address;
      node.member.peer_urls = {"https://" + address + ":2380"};
      node.member.client_urls = {"https://" + address + ":2379"};
      node.host = {.architecture = "amd64",
                   .addresses = {address},
                   .facts = {{"containerd", "1"}, {"unpacks", "1"}},
                   .response = engine::Response{.quorum = true}};
      node.setup = {.service = engine::Service::kStaticPod, .api_server = engine::ApiServer()};
      findings_.nodes[address];
    }
    const config::Store bucket{
        .name = "store", .type = config::Store::Type::kS3, .endpoint = "https://s3", .bucket = "b"};
    request_ = {
        .cluster = "prod",
        .stores = {bucket},
        .access = provision::StoreAccess{.stores = {{"s3://b", {"endpoint=https://s3"}}},
                                         .files = {{"this machine's access key AKIA",
                                                    {kCredentials, {.content = "SECRET"}}}}},
        .kit = {.path = "recovery-kit"},
        .version = "0.4.0",
        .default_image = kImage,
        .release = {.folder = ".",
                    .version = "0.4.0",
                    .tarballs = {{"engram.tar.gz", "0.4.0", "amd64", "0123456789", 100}},
                    .image = provision::Image{kImage, "oci.tar", "sha256:1", {"amd64"}, 100}}};
  }

  engine::Node& node(size_t number) { return survey_.nodes.at(number - 1); }
  Probe& probe(size_t number) { return findings_.nodes.at(node(number).destination); }

  void GiveKeeper(size_t number, const std::string& release = "0.4.0") {
    const bool current = release == "0.4.0";
    const std::string image = "localhost/engram/etcd:3.7.3-engram." + release;
    config::Config config{.state_dir = provision::kDefaultStateDir,
                          .listen = node(number).destination + ":9380",
                          .encryption = {.recipients = {"age1cluster", "age1kit"}},
                          .stores = request_.stores,
                          .clusters = {{.name = "prod",
                                        .policy = {.like = "critical"},
                                        .stores = {"store"},
                                        .drill = {.every = std::chrono::hours(1)}}}};
    config.kit_signer = current ? "KIT" : "";
    config.stores[0].credentials = {config::Secret::Source::kFile, kCredentials};
    engine::Node& one = node(number);
    one.keeper = config;
    one.setup.keeper = engine::Service::kStaticPod;
    one.setup.keeper_manifest = kPod;
    one.host.files = {{kConfig, {}},
                      {kCredentials, {.content = "OWN"}},
                      {kPod,
                       {.content = config::StaticPodText(config, kConfig, image,
                                                         {.folder = "/etc/kubernetes"}, "")}}};
    one.host.facts.insert(
        {{"programs_version", release}, {"image", image + " sha256:2"}, {"keeper_current", "1"}});
    probe(number).keeper =
        provision::KeeperState{.backs_up = true, .tested = current, .is_protected = true};
    request_.kit = {"recovery-kit", true, true, config.kit_signer, {"age1kit"}};
  }
  void GiveKeepers(const std::string& release = "0.4.0") {
    for (size_t number = 1; number <= 3; ++number) GiveKeeper(number, release);
  }

  engine::Plan Planned() {
    absl::StatusOr<engine::Plan> plan = Decide(survey_, request_, findings_, work_);
    EXPECT_TRUE(plan.ok()) << plan.status();
    return plan.value_or(engine::Plan());
  }
  std::vector<std::string> Titles() {
    std::vector<std::string> titles;
    for (const engine::Step& step : Planned().steps) titles.push_back(step.title);
    return titles;
  }
  std::string Commands() { return engine::CommandsText(Planned().steps); }
  std::string Refusal(StatusCode code) {
    const absl::Status status = Decide(survey_, request_, findings_, work_).status();
    EXPECT_EQ(status.code(), code) << status;
    return std::string(base::Message(status));
  }

  engine::Survey survey_;
  Request request_;
  Findings findings_;
  const KitWork work_;
};

TEST_F(ProtectPlanTest, BareNodesGetEverythingAndThePlanNamesWhatLeavesThisMachine) {
  EXPECT_THAT(
      Titles(),
      ElementsAre(StartsWith("Make the recovery kit"),
                  StartsWith("Copy oci.tar to node1, node2, node3"),
                  StartsWith("Copy engram.tar.gz to node1, node2, node3"),
                  StartsWith("Make keys for node1, node2, node3"),
                  "Start a keeper on node1, with its keys and this machine's access key AKIA",
                  StartsWith("Start a keeper on node2, node3,"), HasSubstr("a drill has passed")));
  EXPECT_THAT(Commands(), AllOf(HasSubstr("--static-pod --image localhost/"),
                                Not(HasSubstr("SECRET")), Not(HasSubstr("recovery-kit of"))));
}

TEST_F(ProtectPlanTest, AProtectedClusterGetsNoStepEvenWithoutTheReleasesFiles) {
  GiveKeepers();
  request_.release = {};
  request_.access = absl::PermissionDeniedError("temporary");
  EXPECT_THAT(Titles(), IsEmpty());
}

TEST_F(ProtectPlanTest, WhatIsNotKnownToBeProtectedGetsTheFinalCheck) {
  GiveKeepers();
  survey_.unfinished.emplace();
  EXPECT_THAT(Titles(), ElementsAre(StartsWith("Open the recovery kit"), StartsWith("Wait until")));
  survey_.unfinished.reset();
  probe(2).keeper->tested = false;
  EXPECT_THAT(Titles(), ElementsAre(StartsWith("Wait until")));
  probe(2).keeper->drill_failed = true;
  EXPECT_THAT(Titles(), ElementsAre(HasSubstr("run a drill")));
}

TEST_F(ProtectPlanTest, AStoppedKeeperIsRestartedAndNothingElse) {
  GiveKeepers();
  node(2).host.facts.erase("keeper_current");
  probe(2).keeper.reset();
  EXPECT_THAT(Titles(), ElementsAre("Restart the keeper of node2", StartsWith("Wait until")));
}

TEST_F(ProtectPlanTest, ANewNodeFollowsItsSiblingsAndGetsNoKeyOfThisMachine) {
  GiveKeeper(1);
  GiveKeeper(2);
  EXPECT_THAT(Titles(), ElementsAre(StartsWith("Open the recovery kit"), HasSubstr("to node3,"),
                                    HasSubstr("to node3,"), StartsWith("Make keys for node3,"),
                                    AllOf(HasSubstr("s3-credentials of node1"),
                                          Not(HasSubstr("this machine"))),
                                    StartsWith("Wait until")));
  EXPECT_THAT(Commands(), HasSubstr("--policy critical --listen 10.0.0.3:9380"));
}

TEST_F(ProtectPlanTest, ANamedImageIsPulledBeforeAnythingElse) {
  request_.release.image = provision::Image{.name = "registry.test/etcd:1"};
  EXPECT_EQ(Titles().front(), "Pull registry.test/etcd:1 on node1, node2, node3");
}

TEST_F(ProtectPlanTest, AnotherBuildOfTheImageIsNotReplaced) {
  for (engine::Node& one : survey_.nodes)
    one.host.facts.insert({"image", std::string(kImage) + " sha256:2"});
  EXPECT_THAT(Commands(), Not(HasSubstr("oci.tar")));
}

TEST_F(ProtectPlanTest, KeepersOfTheLastReleaseAreAdoptedOneAtATime) {
  GiveKeepers("0.3.0");
  const auto rewrites = [](const char* name) {
    return fmt::format("Rewrite {} and {} on {}, and restart its keeper", kPod, kConfig, name);
  };
  EXPECT_THAT(Titles(), ElementsAre(StartsWith("Give the recovery kit a signing key"),
                                    HasSubstr("oci.tar"), HasSubstr("engram.tar.gz"),
                                    rewrites("node1"), rewrites("node2"), rewrites("node3"),
                                    StartsWith("Record in the stores"), StartsWith("Wait until")));
  const std::string commands = Commands();
  EXPECT_LT(commands.find(std::string("# Write ") + kPod), commands.find("`kit_signer`"));
}

TEST_F(ProtectPlanTest, AnAdoptionThatWasCutOffAfterTheLastNodeIsStillRecorded) {
  GiveKeepers("0.3.0");
  const engine::Journal journal{.notes = Planned().notes};
  for (engine::Node& one : survey_.nodes) one.host.facts = {};
  GiveKeepers();
  survey_.unfinished = journal;
  EXPECT_THAT(Titles(), ElementsAre(StartsWith("Give the"), StartsWith("Record in the stores"),
                                    StartsWith("Wait until")));
}

TEST_F(ProtectPlanTest, PodsAreAdoptedEvenIfThisMachineDoesNotReachTheStore) {
  GiveKeepers("0.3.0");
  findings_.upgradable = absl::UnavailableError("not mounted");
  EXPECT_THAT(Planned().warnings, ElementsAre(HasSubstr("not mounted")));
  EXPECT_THAT(Commands(), AllOf(HasSubstr(kPod), Not(HasSubstr("kit_signer"))));
}

TEST_F(ProtectPlanTest, AHostWithoutAnApiServerGetsAUnitAndNoImage) {
  for (engine::Node& one : survey_.nodes)
    one.setup = {.service = engine::Service::kUnit, .tls = {"/ca", "/crt", "/key"}};
  EXPECT_THAT(Commands(),
              AllOf(HasSubstr("https://10.0.0.1:2379,https://10.0.0.2:2379,https://10.0.0.3:2379"),
                    HasSubstr("--cacert /ca --cert /crt --key /key --systemd"),
                    HasSubstr("useradd"), Not(HasSubstr("oci.tar"))));
}

TEST_F(ProtectPlanTest, OtherKindsOfHostsGetOnlyTheStepsByHand) {
  node(2).setup = {};
  EXPECT_THAT(Planned().only_by_hand, StartsWith("node2 has neither"));
  EXPECT_THAT(Commands(), HasSubstr("engram-keeper init --name prod --store s3://b"));
}

TEST_F(ProtectPlanTest, RefusesANodeThatCannotGetAKeeper) {
  const engine::Survey survey = survey_;
  const Findings findings = findings_;
  const auto expect = [&](StatusCode code, const char* words) {
    EXPECT_THAT(Refusal(code), AllOf(StartsWith("node2: "), HasSubstr(words)));
    survey_ = survey;
    findings_ = findings;
  };
  node(2).host.architecture = "arm64";
  expect(StatusCode::kFailedPrecondition, "its processor is arm64");
  node(2).host.facts.erase("containerd");
  expect(StatusCode::kFailedPrecondition, "give --image");
  node(2).host.facts.erase("unpacks");
  expect(StatusCode::kFailedPrecondition, "tar and gzip");
  node(2).host.facts.insert({"programs_version", "0.10.0"});
  expect(StatusCode::kFailedPrecondition, "run the newer one");
  node(2).host.response.reset();
  expect(StatusCode::kUnavailable, "--gone node2");
  node(2).host.response->quorum = false;
  expect(StatusCode::kUnavailable, "no quorum");
  node(2).host.files[kConfig].content = "stores: [";
  expect(StatusCode::kFailedPrecondition, "correct that file");
  node(2).host.files[engine::kKeeperDropIn];
  expect(StatusCode::kFailedPrecondition, "keeper.yaml is missing");
  probe(2).unreached = {"https://s3"};
  expect(StatusCode::kUnavailable, "cannot connect to https://s3");
  probe(2).unmounted = {"/mnt/a/b"};
  expect(StatusCode::kUnavailable, "mount its disk");
  probe(2).on_member_disk = true;
  expect(StatusCode::kInvalidArgument, "its member's disk");
  probe(2).listen_taken = true;
  expect(StatusCode::kAlreadyExists, "--listen");
}

TEST_F(ProtectPlanTest, RefusesWithoutTheFilesOrCredentialsThatANodeNeeds) {
  request_.access = absl::PermissionDeniedError("temporary");
  EXPECT_EQ(Refusal(StatusCode::kPermissionDenied), "temporary");
  request_.release.tarballs.clear();
  EXPECT_THAT(Refusal(StatusCode::kFailedPrecondition), HasSubstr("0.4.0-linux-amd64.tar.gz"));
  request_.release.image.reset();
  EXPECT_THAT(Refusal(StatusCode::kFailedPrecondition), HasSubstr("lacks the image"));
}

TEST_F(ProtectPlanTest, RefusesANameThatIsAnotherClusters) {
  findings_.store_with_backups = "s3://b";
  EXPECT_THAT(Refusal(StatusCode::kAlreadyExists), HasSubstr("another --name"));
  GiveKeeper(3);
  EXPECT_THAT(Titles(), Not(IsEmpty()));
}

TEST_F(ProtectPlanTest, RefusesWhatContradictsAnExistingKeeper) {
  GiveKeeper(3);
  const Request request = request_;
  const auto expect = [&](StatusCode code, const char* words) {
    EXPECT_THAT(Refusal(code), AllOf(StartsWith("node3: "), HasSubstr(words)));
    request_ = request;
  };
  request_.cluster = "other";
  expect(StatusCode::kAlreadyExists, "--name prod");
  request_.stores[0].prefix = "new";
  expect(StatusCode::kAlreadyExists, "`store move`");
  request_.kit = {.path = "recovery-kit"};
  expect(StatusCode::kPermissionDenied, "does not exist");
  request_.kit.signer = "ANOTHER";
  expect(StatusCode::kPermissionDenied, "another recovery kit");
  request_.kit = {"recovery-kit", true, true, "", {"age1another"}};
  expect(StatusCode::kPermissionDenied, "another recovery kit");
}

TEST(ReleaseOrderTest, IsByNumbers) {
  EXPECT_TRUE(IsOlderRelease("0.9.9", "0.10.0"));
  EXPECT_TRUE(IsOlderRelease("", "0.0.1"));
  EXPECT_FALSE(IsOlderRelease("0.4.0@sha256:1", "0.4.0"));
}

}  // namespace
}  // namespace protect

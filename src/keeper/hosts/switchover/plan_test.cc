#include "switchover/plan.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/status.h"
#include "switchover/facts.h"
#include "switchover/test_pods.h"

namespace switchover {
namespace {

using engine::Node;
using testing::Contains;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::Not;

constexpr char kMemberManifest[] = "/etc/kubernetes/manifests/etcd.yaml";

std::string VersionOutput(const std::string& path, const std::string& release) {
  return fmt::format("{}\netcd Version: 3.7.3\nGo Version: none (Engram {})\n", path, release);
}

// Members a, b and c on kubeadm's etcd, of which a leads. Each host has a keeper of 0.4.0.
class SwitchPlanTest : public testing::Test {
 protected:
  SwitchPlanTest() {
    for (const char* name : {"a", "b", "c"}) {
      Node& node = survey_.nodes.emplace_back(Node{.name = name, .destination = name});
      node.member = {.id = survey_.nodes.size(), .name = name, .peer_urls = {"http://x:2380"}};
      node.setup.service = engine::Service::kStaticPod;
      node.setup.member.etcd_manifest = kMemberManifest;
      node.setup.keeper = engine::Service::kUnit;
      node.keeper.emplace().clusters.emplace_back().name = "prod";
      node.keeper->encryption.identity_file = "/identity";
      node.host.architecture = "amd64";
      node.host.has_data = node.host.supervised = true;
      node.host.response = {.member_id = node.member.id, .quorum = true, .leader = 1};
      node.host.facts = {{"containerd", "1"},
                         {"unpacks", "1"},
                         {"keeper_current", "1"},
                         {"programs_version", "0.4.0"},
                         {"image", std::string(kEtcd36) + " d"},
                         {"image", std::string(kEngram4) + " d"}};
      node.host.files[kMemberManifest].content = KubeadmPod(kEtcd36);
      Put(node, kEtcd36, "3.6.0");
    }
  }

  Node& At(size_t index) { return survey_.nodes[index]; }

  static void Write(Node& node, const char* image) {
    std::string& manifest = node.host.files[kMemberManifest].content;
    manifest = MovePod(manifest, *ParseImageName(image))->pod.text;
  }
  void Put(Node& node, const char* image, const char* storage) {
    Write(node, image);
    seen_.servers[node.name] = ParseImageName(image)->server;
    node.host.response->version = seen_.servers[node.name].etcd;
    node.host.response->storage_version = storage;
  }
  void PutAll(const char* image, const char* storage) {
    for (Node& node : survey_.nodes) Put(node, image, storage);
  }
  void CutOff(Node& node, const char* from) {
    node.host.facts.emplace("moving_from", from);
    survey_.unfinished.emplace();
  }
  void Stop(Node& node) {
    node.host.response.reset();
    seen_.servers.erase(node.name);
  }
  void UseUnits() {
    PutAll(kEngram4, "3.7.0");
    for (Node& node : survey_.nodes) {
      node.setup.service = engine::Service::kUnit;
      node.host.files.clear();
      node.host.facts.insert(
          {{"unit_program", VersionOutput(kServerLink, "0.4.0")}, {"unit_link", "1"}});
    }
  }
  void Download(const std::string& release) {
    request_.release = {
        .folder = ".",
        .version = release,
        .tarballs = {{.path = "e.tar.gz",
                      .version = release,
                      .architecture = "amd64",
                      .sha256 = "12345678"}},
        .image = provision::Image{.name = "localhost/engram/etcd:3.7.3-engram." + release,
                                  .path = "e-oci.tar",
                                  .digest = "d",
                                  .architectures = {"amd64"}}};
  }
  void ToEtcd() { request_ = {.cluster = "prod", .to_etcd = true}; }

  engine::Plan Planned() const { return PlanSwitch(request_, survey_, seen_).value().plan; }
  std::string Refusal() const {
    return std::string(base::Message(PlanSwitch(request_, survey_, seen_).status()));
  }
  // The first two words of each.
  std::vector<std::string> Steps() const {
    std::vector<std::string> steps;
    for (const engine::Step& step : Planned().steps)
      steps.push_back(step.title.substr(0, step.title.find(' ', step.title.find(' ') + 1)));
    return steps;
  }
  std::vector<std::string> Questions() const {
    std::vector<std::string> questions;
    for (const engine::Step& step : Planned().steps) {
      if (!step.question.empty()) questions.push_back(step.question);
    }
    return questions;
  }

  Request request_{.cluster = "prod"};
  engine::Survey survey_;
  Seen seen_{.is_protected = true};
};

TEST_F(SwitchPlanTest, ChecksComeFirstThenFollowersThenTheLeader) {
  Download("0.4.0");
  EXPECT_THAT(Steps(), ElementsAre("Compare the", "Check that", "Take a", "Run a", "Move b",
                                   "Move c", "Move a", "Check that", "Take a"));
  EXPECT_THAT(Questions(), ElementsAre(HasSubstr("a is the last member on etcd 3.6")));
  for (const engine::Step& step : Planned().steps)
    EXPECT_EQ(step.undo.empty(), !step.title.starts_with("Move")) << step.title;
}

TEST_F(SwitchPlanTest, ARepeatedSwitchHasNoSteps) {
  ToEtcd();
  EXPECT_THAT(Steps(), IsEmpty());
  PutAll(kEngram4, "3.7.0");
  request_.to_etcd = false;
  EXPECT_THAT(Steps(), IsEmpty());
  survey_.unfinished.emplace();
  EXPECT_THAT(Steps(), ElementsAre("Check that", "Take a"));
}

// Its old process still serves, and looks as the new one will.
TEST_F(SwitchPlanTest, AMemberThatIsAboutToRestartIsAwaitedBeforeAnother) {
  PutAll(kEngram4, "3.7.0");
  const char* const mirrored = "mirror.example/engram/etcd:3.7.3-engram.0.4.0";
  request_.release.image = {.name = mirrored};
  Write(At(0), mirrored);
  CutOff(At(0), "3.7.3");
  EXPECT_THAT(Steps(), ElementsAre("Pull " + std::string(mirrored), "Check that", "Move a",
                                   "Take a", "Run a", "Move b", "Move c", "Check that", "Take a"));
}

TEST_F(SwitchPlanTest, OnlyTheMemberThatWasBeingMovedMayBeDown) {
  Download("0.4.0");
  Write(At(2), kEngram4);
  Stop(At(2));
  EXPECT_THAT(Refusal(), HasSubstr("c: its member does not respond"));
  CutOff(At(2), "3.6.5");
  EXPECT_EQ(Steps()[1], "Move c");
  ToEtcd();
  EXPECT_THAT(Steps(), ElementsAre("Check that", "Move c", "Check that", "Take a"));
  Stop(At(1));
  EXPECT_THAT(Refusal(), HasSubstr("b: its member does not respond"));
}

TEST_F(SwitchPlanTest, TheWayBackIsDirectWhileAMemberIsOnEtcd36) {
  Put(At(1), kEngram4, "3.6.0");
  Put(At(2), kEngram4, "3.6.0");
  ToEtcd();
  EXPECT_THAT(Steps(), Not(Contains("Downgrade the")));
  // The cluster's version is about to rise.
  Put(At(0), kEngram4, "3.6.0");
  EXPECT_THAT(Steps(), Contains("Downgrade the"));
}

TEST_F(SwitchPlanTest, TheDrillOnEtcd36FollowsTheDowngradeAndANewSnapshot) {
  PutAll(kEngram4, "3.7.0");
  ToEtcd();
  EXPECT_THAT(Steps(), ElementsAre("Compare the", "Check that", "Take a", "Downgrade the", "Take a",
                                   "Run a", "Move b", "Move c", "Move a", "Check that", "Take a"));
  EXPECT_THAT(Questions(), IsEmpty());
  seen_.downgrading = true;
  Put(At(0), kEngram4, "3.6.0");
  EXPECT_THAT(Steps(), Contains("Downgrade the"));
  PutAll(kEngram4, "3.6.0");
  EXPECT_THAT(Steps(), Not(Contains("Downgrade the")));
  request_.to_etcd = false;
  EXPECT_THAT(Steps(), ElementsAre("Cancel the", "Check that", "Take a"));
}

TEST_F(SwitchPlanTest, Etcd37NeedsNoDowngrade) {
  PutAll(kEngram4, "3.7.0");
  ToEtcd();
  request_.release.image = {.name = "registry.k8s.io/etcd:3.7.0-0"};
  EXPECT_THAT(Steps(), Not(Contains("Downgrade the")));
}

TEST_F(SwitchPlanTest, KeepersGoToANewerReleaseAfterTheChecksAndNeverBack) {
  PutAll(kEngram4, "3.7.0");
  Download("0.5.0");
  EXPECT_THAT(Steps(), ElementsAre("Compare the", "Copy e-oci.tar", "Check that", "Take a", "Run a",
                                   "Copy e.tar.gz", "Move the", "Move the", "Move the", "Move b",
                                   "Move c", "Move a", "Check that", "Take a"));
  Download("0.3.0");
  EXPECT_THAT(Refusal(), HasSubstr("to go back to that, give --to 0.3.0"));
  request_.names_release = true;
  EXPECT_THAT(Steps(), testing::AllOf(Contains("Move a"), Not(Contains("Move the")),
                                      Not(Contains("Copy e.tar.gz"))));
}

TEST_F(SwitchPlanTest, RefusesImagesThatCannotBeHadOrPutBack) {
  EXPECT_THAT(Refusal(), HasSubstr("has no image archive of Engram"));
  PutAll(kEngram4, "3.7.0");
  request_.release.version = "0.4.1";
  EXPECT_THAT(Refusal(),
              HasSubstr("a: it lacks the image localhost/engram/etcd:3.7.3-engram.0.4.1"));
  Download("0.4.0");
  request_.release.image->digest = "other";
  EXPECT_THAT(Refusal(), HasSubstr("another build under the name"));
  request_.release.image = {.name = "example/engram:latest"};
  EXPECT_THAT(Refusal(), HasSubstr("is not named REPOSITORY/etcd:"));
  ToEtcd();
  request_.release.image = {.name = kEngram4};
  EXPECT_THAT(Refusal(), HasSubstr("is Engram's"));
  request_.release.image = {.name = "registry.k8s.io/etcd:3.5.21-0"};
  EXPECT_THAT(Refusal(), HasSubstr("the target is etcd 3.5.21"));
  ToEtcd();
  for (Node& node : survey_.nodes) node.host.files[kMemberManifest].content = KubeadmPod(kEngram4);
  EXPECT_THAT(Refusal(), HasSubstr("add --image"));
}

TEST_F(SwitchPlanTest, RefusesAClusterThatARestartWouldHarm) {
  Download("0.4.0");
  const auto refusal_if = [&](const std::function<void(Node&)>& spoil) {
    const Node sound = At(1);
    spoil(At(1));
    const std::string line = Refusal();
    At(1) = sound;
    return line;
  };
  EXPECT_THAT(refusal_if([](Node& b) { b.host.response->version = "3.5.21"; }),
              HasSubstr("b: its member is etcd 3.5.21"));
  EXPECT_THAT(refusal_if([](Node& b) { b.host.response->alarm = "NOSPACE"; }),
              HasSubstr("NOSPACE alarm"));
  EXPECT_THAT(refusal_if([](Node& b) { b.member.learner = true; }), HasSubstr("learner"));
  EXPECT_THAT(refusal_if([](Node& b) { b.host.data_deleted = true; }), HasSubstr("is gone"));
  EXPECT_THAT(refusal_if([](Node& b) { b.host.supervised = false; }), HasSubstr("kubelet"));
  EXPECT_THAT(refusal_if([](Node& b) { b.setup.forces_new_cluster = true; }),
              HasSubstr("--force-new-cluster"));
  EXPECT_THAT(refusal_if([](Node& b) { b.setup.manifest_copies = {"/m/etcd.bak"}; }),
              HasSubstr("etcd.bak"));
  EXPECT_THAT(refusal_if([](Node& b) {
                b.host.files[kMemberManifest].content =
                    KubeadmPod(kEtcd36, "    - --key-file=/k\n");
              }),
              HasSubstr("/k (--key-file) is missing"));
  seen_.faults["c"] = absl::UnavailableError("its API server is not ready");
  EXPECT_THAT(Refusal(), HasSubstr("c: its API server is not ready"));
  seen_.faults.clear();
  for (Node& node : survey_.nodes) node.keeper.reset();
  EXPECT_THAT(Refusal(), HasSubstr("protect"));
}

TEST_F(SwitchPlanTest, ALoneMemberIsMovedWithAWarning) {
  survey_.nodes.resize(1);
  Download("0.4.0");
  EXPECT_THAT(Planned().warnings, Contains(HasSubstr("unavailable while one restarts")));
  EXPECT_EQ(Questions().size(), 1U);
}

TEST_F(SwitchPlanTest, AUnitsServerComesWithTheTarballUnlessAPackageOwnsIt) {
  UseUnits();
  Download("0.5.0");
  EXPECT_EQ(Steps()[1], "Copy e.tar.gz");
  EXPECT_THAT(engine::CommandsText(Planned().steps),
              HasSubstr("ln -sfn /opt/engram-0.5.0-12345678/bin/engram /usr/local/bin/engram"));
  At(2).host.facts.erase("unit_link");
  EXPECT_THAT(Refusal(), HasSubstr("install the packages of 0.5.0 there first"));
  At(2).host.facts.find("unit_program")->second = VersionOutput("/usr/bin/engram", "0.5.0");
  EXPECT_THAT(Planned().warnings,
              ElementsAre(HasSubstr("c: its old program was replaced already")));
  ToEtcd();
  EXPECT_THAT(Refusal(), HasSubstr("a: it has no etcd"));
}

TEST_F(SwitchPlanTest, ElsewhereTheStepsAreOnlyPrinted) {
  At(1).setup.service = engine::Service::kUnknown;
  EXPECT_THAT(Planned().only_by_hand, HasSubstr("b: its member is neither"));
  EXPECT_THAT(Steps(), ElementsAre("Check that", "Take a", "Move b", "Move c", "Move a"));
}

}  // namespace
}  // namespace switchover

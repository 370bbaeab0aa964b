#include "provision/daemon_files.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "engine/edit.h"
#include "provision/keeper_steps.h"

namespace provision {
namespace {

constexpr char kManifest[] = "/etc/kubernetes/manifests/engram-keeper.yaml";

// As release 0.3.0 wrote it, with an operator's proxy.
constexpr char kEarlierPod[] = R"(apiVersion: v1
kind: Pod
spec:
  containers:
    - name: engram-keeper
      image: "localhost/engram/etcd:3.7.3-engram.0.3.0"
      command: [engram-keeper, "--config=/etc/engram-keeper/keeper.yaml", run]
      env: [{name: HTTPS_PROXY, value: "http://proxy.test:3128"}]
      volumeMounts:
        - {name: host-1, mountPath: "/etc/engram-keeper", readOnly: true}
        - {name: host-2, mountPath: "/var/lib/engram-keeper", readOnly: false}
        - {name: host-3, mountPath: "/etc/kubernetes", readOnly: true}
        - {name: host-4, mountPath: "/var/lib/kubelet/config.yaml", readOnly: true}
  volumes:
    - {name: host-1, hostPath: {path: "/etc/engram-keeper", type: "Directory"}}
    - {name: host-2, hostPath: {path: "/var/lib/engram-keeper", type: "DirectoryOrCreate"}}
    - {name: host-3, hostPath: {path: "/etc/kubernetes", type: "Directory"}}
    - {name: host-4, hostPath: {path: "/var/lib/kubelet/config.yaml", type: "File"}}
)";

config::Config ConfigWithKubeletFile() {
  return {
      .state_dir = kDefaultStateDir,
      .listen = kDefaultListen,
      .clusters = {{.bundle = {.paths = {"/etc/kubernetes/pki", "/var/lib/kubelet/config.yaml"}}}}};
}

TEST(DaemonFilesTest, AnEarlierPodGetsTheFolderOfEachFileAndKeepsItsEdits) {
  engine::Node node{.host = {.files = {{kManifest, {.content = kEarlierPod}}}},
                    .setup = {.keeper = engine::Service::kStaticPod, .keeper_manifest = kManifest}};
  const auto puts = DaemonFiles(node, ConfigWithKubeletFile(), "registry.test/etcd:new");
  ASSERT_TRUE(puts.ok()) << puts.status();
  ASSERT_EQ(puts->size(), 1U);

  nlohmann::json wanted = *engine::ParseDocument(kEarlierPod);
  wanted["spec"]["containers"][0]["image"] = "registry.test/etcd:new";
  wanted["spec"]["containers"][0]["volumeMounts"].push_back(
      {{"name", "host-5"},
       {"mountPath", "/engram-host/var/lib/kubelet"},
       {"readOnly", true},
       {"mountPropagation", "HostToContainer"}});
  wanted["spec"]["volumes"].push_back(
      {{"name", "host-5"}, {"hostPath", {{"path", "/var/lib/kubelet"}, {"type", "Directory"}}}});
  EXPECT_EQ(*engine::ParseDocument(puts->front().file.content), wanted);

  node.host.files[kManifest] = puts->front().file;
  EXPECT_EQ(KeeperImage(node), "registry.test/etcd:new");
  EXPECT_TRUE(DaemonFiles(node, ConfigWithKubeletFile(), "")->empty());
  EXPECT_TRUE(Changed(node, *puts).empty());
}

TEST(DaemonFilesTest, APodSeesTheMembersDataOnlyIfAStoreMayBeOnItsDisk) {
  const engine::Node node{.host = {.files = {{kManifest, {.content = kEarlierPod}}}},
                          .setup = {.member = {.data_dir = "/data/etcd"},
                                    .keeper = engine::Service::kStaticPod,
                                    .keeper_manifest = kManifest}};
  config::Config config = ConfigWithKubeletFile();
  config.clusters.front().stores = {"only"};
  const auto data_mounts = [&] {
    const auto pod = engine::ParseDocument(DaemonFiles(node, config, "")->front().file.content);
    std::vector<std::string> found;
    for (const nlohmann::json& mount : pod->at("spec")["containers"][0]["volumeMounts"]) {
      const std::string path = mount["mountPath"];
      if (path.starts_with("/data") && mount["readOnly"] == true) found.push_back(path);
    }
    return found;
  };
  config.stores = {{.name = "only"}};
  EXPECT_THAT(data_mounts(), ::testing::IsEmpty());
  config.stores.front().path = "/mnt/new";
  EXPECT_THAT(data_mounts(), ::testing::ElementsAre("/data/etcd"));
  config.clusters.front().member_data_dir = "/data/moved";
  EXPECT_THAT(data_mounts(), ::testing::ElementsAre("/data/moved"));
  config.clusters.front().member_data_dir = config::kNoMember;
  EXPECT_THAT(data_mounts(), ::testing::IsEmpty());
}

TEST(DaemonFilesTest, AUnitMayWriteToANewFolderStore) {
  engine::Node node{.setup = {.keeper = engine::Service::kUnit}};
  config::Config config = ConfigWithKubeletFile();
  EXPECT_TRUE(DaemonFiles(node, config, "")->empty());
  config.stores = {{.path = "/mnt/new"}};
  const auto puts = DaemonFiles(node, config, "");
  ASSERT_EQ(puts->size(), 1U);
  EXPECT_THAT(puts->front().file.content, ::testing::HasSubstr("ReadWritePaths=\"-/mnt/new\"\n"));
  node.host.files[engine::kKeeperDropIn] = puts->front().file;
  EXPECT_TRUE(DaemonFiles(node, config, "")->empty());
}

TEST(KeeperStateTest, CountsOnlyTheNamedCluster) {
  const std::string page =
      "#\nengram_keeper_backing_up{cluster=\"a\"} 1\nengram_keeper_tested{cluster=\"a\"} 0\n"
      "engram_keeper_protected{cluster=\"ab\"} 1\nengram_keeper_tested{cluster=\"ab\"} 1\n";
  const KeeperState state = KeeperStateOf(page, "a");
  EXPECT_TRUE(state.backs_up);
  EXPECT_FALSE(state.tested || state.is_protected || state.drill_failed);
  EXPECT_FALSE(KeeperStateOf(page, "b").backs_up);
}

}  // namespace
}  // namespace provision

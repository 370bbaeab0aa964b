#include "switchover/manifest.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "engine/edit.h"
#include "kube/object.h"
#include "switchover/kubeadm_config.h"
#include "switchover/test_pods.h"

namespace switchover {
namespace {

using nlohmann::json;
using testing::ElementsAre;

constexpr char kCertificateFlag[] = "    - --cert-file=/etc/kubernetes/pki/etcd/server.crt\n";

MovedPod Moved(const std::string& manifest, const char* image) {
  return MovePod(manifest, *ParseImageName(image)).value();
}

TEST(ManifestTest, TheWayThereAndBackGivesTheSamePod) {
  const std::string original = KubeadmPod(kEtcd36, kCertificateFlag);
  const Pod there = Moved(original, kEngram4).pod;
  EXPECT_EQ(there.image, kEngram4);
  EXPECT_EQ(there.record, kRecordFile);
  EXPECT_EQ(Moved(there.text, kEngram4).pod.text, there.text);

  const Pod newer = Moved(there.text, kEngram5).pod;
  EXPECT_EQ(newer.etcd_image, kEtcd36);
  EXPECT_EQ(newer.command, there.command);
  const MovedPod back = Moved(newer.text, kEtcd36);
  EXPECT_EQ(*engine::ParseDocument(back.pod.text), *engine::ParseDocument(original));
  EXPECT_THAT(back.dropped, testing::IsEmpty());
}

TEST(ManifestTest, EtcdGetsNoneOfEngramsFlagsInAnyNotation) {
  const json container = {
      {"image", kEngram4},
      {"command", {"/usr/local/bin/engram", "--engram-autopilot", "--name", "a"}},
      {"args", {"--engram-cluster-record", "/r", "-engram-x=1", "--client-cert-auth"}},
      {"env", json::array({{{"name", "ETCD_ENGRAM_Y"}}, {{"name", "ETCD_LOG_LEVEL"}}})}};
  const json pod = {{"metadata", json::object()},
                    {"spec", {{"containers", json::array({container})}}}};
  const MovedPod moved = Moved(pod.dump(), kEtcd36);
  EXPECT_THAT(moved.pod.command,
              ElementsAre("/usr/local/bin/etcd", "--name", "a", "--client-cert-auth"));
  EXPECT_THAT(moved.dropped, ElementsAre("--engram-autopilot", "--engram-x", "ETCD_ENGRAM_Y"));
  EXPECT_EQ(json::parse(moved.pod.text)["spec"]["containers"][0]["env"].size(), 1U);
}

TEST(ManifestTest, NoRecordIsNamedThatTheServerCannotWrite) {
  const std::string pod = KubeadmPod(kEtcd36, kCertificateFlag);
  EXPECT_EQ(Moved(pod + "  securityContext: {runAsUser: 2000}\n", kEngram4).pod.record, "");
  std::string read_only = pod;
  read_only.insert(read_only.find("  volumes:"), "      readOnly: true\n");
  EXPECT_EQ(Moved(read_only, kEngram4).pod.record, "");
}

TEST(ManifestTest, FlagsWithThePodsVariablesAreNotTried) {
  const std::string flags =
      "    - --name\n    - $(NODE)\n    - --listen-peer-urls=https://$(IP):1\n";
  EXPECT_THAT(ParsePod(KubeadmPod(kEtcd36, flags))->command,
              ElementsAre("etcd", "--data-dir=/var/lib/etcd"));
}

TEST(ManifestTest, AServerBehindAShellIsNotEdited) {
  std::string pod = KubeadmPod(kEtcd36);
  pod.insert(pod.find("    - etcd"), "    - sh\n    - -c\n");
  EXPECT_TRUE(absl::IsInvalidArgument(ParsePod(pod).status()));
}

json ConfigMapWith(const std::string& etcd, const std::string& version = "v1beta4") {
  return {{"metadata", {{"resourceVersion", "7"}}},
          {"data",
           {{"ClusterConfiguration", "apiVersion: kubeadm.k8s.io/" + version +
                                         "\nimageRepository: registry.k8s.io\netcd: " + etcd}}}};
}

// Returns etcd.local afterwards.
json Tell(json* config_map, const char* image) {
  const KubeadmWish wish{*ParseImageName(image), "/r", kEtcd36};
  const json patch = KubeadmPatch(*config_map, wish).value();
  if (!patch.is_null()) config_map->merge_patch(patch);
  EXPECT_TRUE(KubeadmPatch(*config_map, wish).value().is_null());
  return engine::ParseDocument(kube::TextAt(*config_map, "data.ClusterConfiguration"))
      .value()["etcd"]["local"];
}

TEST(KubeadmConfigTest, KubeadmGoesOnUpgradingItsOwnEtcdAfterTheWayBack) {
  json map = ConfigMapWith("{local: {dataDir: /d}}");
  const json original = map;
  Tell(&map, kEtcd36);
  EXPECT_EQ(map, original);
  EXPECT_EQ(Tell(&map, kEngram4),
            json::parse(R"({"dataDir": "/d", "imageRepository": "localhost/engram",
      "imageTag": "3.7.3-engram.0.4.0", "extraArgs": [{"name": "engram-cluster-record", "value": "/r"}]})"));
  EXPECT_EQ(Tell(&map, kEngram5)["imageTag"], "3.7.3-engram.0.5.0");
  json other = map;
  EXPECT_EQ(Tell(&map, kEtcd36), json::parse(R"({"dataDir": "/d"})"));
  EXPECT_EQ(Tell(&other, "registry.k8s.io/etcd:3.7.0-0")["imageTag"], "3.7.0-0");
}

TEST(KubeadmConfigTest, APinnedTagAndOtherArgumentsStay) {
  json map = ConfigMapWith("{local: {imageTag: 3.6.5-0, extraArgs: {log-level: warn}}}", "v1beta3");
  EXPECT_EQ(Tell(&map, kEngram4)["extraArgs"],
            json::parse(R"({"log-level": "warn", "engram-cluster-record": "/r"})"));
  EXPECT_EQ(Tell(&map, kEtcd36),
            json::parse(R"({"imageTag": "3.6.5-0", "extraArgs": {"log-level": "warn"}})"));
}

TEST(KubeadmConfigTest, AnExternalEtcdIsLeftAlone) {
  const KubeadmWish wish{*ParseImageName(kEngram4), "", ""};
  EXPECT_TRUE(KubeadmPatch(ConfigMapWith("{external: {}}"), wish).value().is_null());
  EXPECT_TRUE(absl::IsInvalidArgument(KubeadmPatch(json::object(), wish).status()));
}

}  // namespace
}  // namespace switchover

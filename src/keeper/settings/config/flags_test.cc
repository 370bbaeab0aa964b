#include "config/flags.h"

#include "base/testing.h"
#include "config/deployment.h"
#include "config/kubeadm.h"
#include "config/load.h"
#include "config/requests.h"

namespace config {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

TEST(StoreAt, OptionsComeBeforeDefaults) {
  ASSERT_OK_AND_ASSIGN(Store store, StoreAt("s3://backups/a/b/", {"region=eu-west-1"}, {}));
  EXPECT_EQ(store.bucket, "backups");
  EXPECT_EQ(store.prefix, "a/b");
  EXPECT_EQ(store.endpoint, "https://s3.eu-west-1.amazonaws.com");
  EXPECT_EQ(store.role, Store::Role::kNone);
  const BucketDefaults defaults{.endpoint = "http://default.invalid", .region = "r"};
  EXPECT_EQ(StoreAt("s3://backups", {}, defaults).value().endpoint, defaults.endpoint);
  ASSERT_OK_AND_ASSIGN(store, StoreAt("s3://backups/", {"endpoint=own.invalid"}, defaults));
  EXPECT_EQ(store.endpoint, "https://own.invalid");
  EXPECT_EQ(store.region, "r");
  EXPECT_EQ(StoreAt("/backup", {}, defaults).value().path, "/backup");
}

TEST(StoreAt, MistakesAreNamed) {
  const auto fault = [](std::string_view location, const std::vector<std::string>& options) {
    return std::string(base::Message(StoreAt(location, options, {}).status()));
  };
  EXPECT_EQ(fault("s3://backups", {"regoin=x"}),
            "--store: unknown key `regoin`; did you mean `region`?");
  EXPECT_THAT(fault("s3://", {}), HasSubstr("bucket: is missing"));
  EXPECT_THAT(fault("s3://backups", {"region"}), HasSubstr("KEY=VALUE"));
  EXPECT_THAT(fault("s3://backups", {"bucket=other"}), HasSubstr("set already"));
  EXPECT_THAT(fault("https://s3.invalid/b", {}), HasSubstr("endpoint=URL"));
  EXPECT_THAT(fault("/backup", {"region=x"}), HasSubstr("no such key"));
}

TEST(FirstConfigText, IsReadBackWithARetentionThatRuns) {
  for (const char* policy : {"dev", "staging", "production", "critical"}) {
    Config config{
        .state_dir = "/state: #1",
        .encryption = {{"age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"}, "/i"},
        .signing_key_file = "/s",
        .stores = {StoreAt("s3://backups/a", {"profile=p"}, {}).value()}};
    ASSERT_OK_AND_ASSIGN(Cluster cluster, ClusterOf({.name = "null",
                                                     .endpoints = {"a.invalid:2379"},
                                                     .tls = {"/ca", "/cert", "/key"},
                                                     .user = "u",
                                                     .password_file = "/p",
                                                     .policy = policy},
                                                    config.stores[0]));
    EXPECT_THAT(cluster.endpoints, ElementsAre("https://a.invalid:2379"));
    cluster.bundle = {.paths = {"/etc/a b"}, .every = std::chrono::hours(1)};
    config.clusters = {cluster};
    ASSERT_OK_AND_ASSIGN(const Loaded loaded, Parse(FirstConfigText(config), "k.yaml"));
    cluster.retention.every = std::chrono::hours(1);
    EXPECT_EQ(loaded.config.clusters.at(0), cluster);
    EXPECT_EQ(loaded.config.stores, config.stores);
    EXPECT_EQ(loaded.config.state_dir, config.state_dir);
  }
}

TEST(FolderToExpose, IsAboveTheMountPointUnlessThatIsTheSystems) {
  EXPECT_EQ(FolderToExpose({.path = "/mnt/nfs/etcd", .mount_point = "/mnt/nfs"}), "/mnt");
  EXPECT_EQ(FolderToExpose({.path = "/mnt/nfs/etcd"}), "/mnt/nfs/etcd");
  EXPECT_EQ(FolderToExpose({.path = "/nfs/etcd", .mount_point = "/nfs"}), "/nfs/etcd");
  EXPECT_EQ(FolderToExpose({.path = "/var/backups", .mount_point = "/var/backups"}),
            "/var/backups");
}

TEST(ParseApiServerPod, GivesThePathsOfTheHost) {
  ASSERT_OK_AND_ASSIGN(const ControlPlane plane, ParseApiServerPod(R"(
spec:
  containers:
  - {name: sidecar}
  - command: [kube-apiserver, "--etcd-servers=https://a:2379,https://b:2379", --profiling]
    args: [--etcd-cafile, /in/ca.crt, --audit-log-path=/log, --audit-policy-file=/in/deep/policy]
    volumeMounts: [{name: deep, mountPath: /in/deep/}, {name: pki, mountPath: /in}]
  volumes: [{name: pki, hostPath: {path: /pki}}, {name: deep, hostPath: {path: /audit}}]
)"));
  EXPECT_THAT(plane.endpoints, ElementsAre("https://a:2379", "https://b:2379"));
  EXPECT_EQ(plane.tls.ca_file, "/pki/ca.crt");
  EXPECT_THAT(plane.paths, ElementsAre("/audit/policy", "/pki/ca.crt"));
  for (const char* other : {"", "a: b", "spec: {containers: 1}", "["}) {
    EXPECT_THAT(ParseApiServerPod(other), base::StatusIs(absl::StatusCode::kInvalidArgument));
  }
}

TEST(StoreAt, SomeServicesBillWhatWasDeleted) {
  const auto warning = [](const std::string& endpoint) {
    return BillingWarning(StoreAt("s3://backups", {"endpoint=" + endpoint}, {}).value());
  };
  EXPECT_THAT(warning("s3.us-west-004.backblazeb2.com"), testing::HasSubstr("lifecycle rule"));
  EXPECT_THAT(warning("https://S3.WasabiSys.com:443"), testing::HasSubstr("90 days"));
  EXPECT_EQ(warning("s3.example.org"), "");
}

}  // namespace
}  // namespace config

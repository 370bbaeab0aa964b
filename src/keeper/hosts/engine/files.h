// A host's configuration files in memory, as read from the host or from a bundle, and what they say
// about how it runs its member. Pure functions, thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "bundle/unit.h"
#include "config/config.h"

namespace engine {

using bundle::kUnitSettings;
inline constexpr char kUnitDropIns[] = "/etc/systemd/system/engram.service.d";
inline constexpr char kKeeperDropIn[] = "/etc/systemd/system/engram-keeper.service.d/init.conf";
inline constexpr char kKubeletConfig[] = "/var/lib/kubelet/config.yaml";
inline constexpr char kKubeletFlags[] = "/var/lib/kubelet/kubeadm-flags.env";

struct File {
  std::string content;
  std::string link;  // not empty: a symbolic link to this
  bool folder = false;
  uint32_t mode = 0600;
  std::string user = "0", group = "0";  // names, or numbers of the host that gets it
};
using FileSet = std::map<std::string, File>;  // by absolute path

// A file to be written on a host. One that is replaced is kept beside it.
struct Put {
  std::string path;
  File file;
  bool replace = false;
};

// The owners are those for any host: by name, or by number where a pod runs as that number.
absl::StatusOr<FileSet> FilesOfTar(std::string_view tar);
absl::StatusOr<std::string> TarOf(const FileSet& files);
// The content of a file, through links; empty if it is not there.
std::string ContentOf(const FileSet& files, const std::string& path);

// bundle::NeedsOf() the programs among the files.
std::set<std::string> NeededPaths(const FileSet& files);

// Where a static pod's manifest waits while the pod is stopped.
std::string HeldPath(const std::string& manifest);
// The reverse; other paths stay as they are.
std::string RunningPath(const std::string& path);

// Forgets each held manifest whose pod has been given another one since.
void DropSuperseded(FileSet* files);

enum class Service { kUnknown, kStaticPod, kUnit };

struct ApiServer {
  std::string address;
  std::string port;
  std::string etcd_ca_file;  // as the process sees it
  std::string etcd_ca_file_on_host;
  std::string encryption_config;  // empty: none
  std::string kubeconfig;         // an administrator's
};

struct MemberSetup {
  std::string name;
  std::vector<std::string> peer_urls;
  std::vector<std::string> client_urls;
  std::string data_dir;
  std::string wal_dir;  // empty: inside the data directory
  std::string owner;    // empty: not stated
  // The static pods of its host, by absolute path. Empty: it is started in another way.
  std::string etcd_manifest;
  std::vector<std::string> other_manifests;
};

// Paths are the host's.
struct Setup {
  Service service = Service::kUnknown;
  MemberSetup member;
  config::Tls tls;  // with which a client reaches the member
  std::optional<ApiServer> api_server;
  std::set<std::string> controllers;  // "kube-controller-manager", "kube-scheduler"
  uint64_t quota_bytes = 0;           // 0: its definition names none
  bool forces_new_cluster = false;    // each start of the member drops the others from its list
  bool kubelet = false;               // has the credentials of a node
  // Such as etcd.yaml.bak: the kubelet would run one as soon as the manifest itself is held.
  std::set<std::string> manifest_copies;

  Service keeper = Service::kUnknown;
  std::string keeper_manifest;
  std::string keeper_config = "/etc/engram-keeper/keeper.yaml";

  // The manifest or the unit's settings.
  std::string Definition() const;
  // Of the member, the control plane and the keeper.
  std::vector<std::string> Manifests() const;
};
// Of several members on the host, it describes the one with `peer_urls`.
Setup SetupOf(const FileSet& files, const std::vector<std::string>& peer_urls = {});

// Nothing if the files have none that parses.
std::optional<config::Config> KeeperConfigOf(const FileSet& files, const Setup& setup);
// The credentials of its stores and clusters, the stores' CAs, and the heartbeat URLs.
std::vector<std::string> SecretFilesOf(const config::Config& config);

// The host of the first URL; empty if there is none.
std::string HostOf(const std::vector<std::string>& urls);
bool SameUrls(std::vector<std::string> a, std::vector<std::string> b);
// Whether the file has flags for the kubelet: kubeadm's, or the operator's KUBELET_EXTRA_ARGS.
bool IsKubeletArguments(const std::string& path);
// The kubelet's --hostname-override; empty if it has none.
std::string NodeNameOverride(const FileSet& files);

}  // namespace engine

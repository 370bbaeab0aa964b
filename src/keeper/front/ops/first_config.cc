#include "ops/first_config.h"

#include <fmt/format.h>
#include <ifaddrs.h>
#include <netdb.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <set>
#include <sstream>
#include <system_error>

#include "base/status.h"
#include "base/urls.h"
#include "bundle/needs.h"
#include "config/flags.h"
#include "config/keys.h"
#include "ops/first_start.h"
#include "ops/host.h"
#include "stores/mount_point.h"

namespace ops {
namespace {

// On a host without an API server. If its member is one of the cluster's, its files are bundled.
absl::StatusOr<config::Cluster> ClusterOfMemberHost(repository::Environment env,
                                                    const config::ClusterFlags& access,
                                                    const FirstConfig& first) {
  ASSIGN_OR_RETURN(config::Cluster cluster, config::ClusterOf(access, first.config.stores.front()));
  ASSIGN_OR_RETURN(const bundle::MemberHost host, bundle::FindMemberHost(first.root));
  if (!host.peer_urls.empty() &&
      HasMemberAt(env, cluster, host.peer_urls.substr(0, host.peer_urls.find(',')))) {
    cluster.bundle.paths = host.paths;
  }
  return cluster;
}

// The cluster as the request has it, or else as the API server of this host reaches it.
absl::StatusOr<config::Cluster> FirstCluster(repository::Environment env,
                                             const InitRequest& request, FirstConfig* first) {
  const config::Store& store = first->config.stores.front();
  config::ClusterFlags access = request.cluster;
  if (access.user.find(':') != std::string::npos) {
    return absl::InvalidArgumentError("--user takes a name; the password goes in --password-file");
  }
  const bool discover = access.endpoints.empty();
  if (!discover && !request.host_root.has_value() && request.daemon != Daemon::kStaticPod) {
    return ClusterOfMemberHost(env, access, *first);
  }

  const auto plane = config::FindControlPlane(env.files, first->root);
  if (!plane.ok() && !discover && request.daemon == Daemon::kUnit) {
    return ClusterOfMemberHost(env, access, *first);  // --host-root is for the unit
  }
  if (!plane.ok()) {
    return base::Annotate(plane.status(),
                          request.daemon == Daemon::kStaticPod
                              ? "--static-pod needs root on a kubeadm host"
                              : "give --endpoints, or run as root on a kubeadm host");
  }
  first->plane = *plane;
  if (discover) access.endpoints = plane->endpoints;
  if (access.tls.ca_file.empty()) access.tls.ca_file = plane->tls.ca_file;
  if (access.tls.cert_file.empty() && access.tls.key_file.empty()) {
    access.tls.cert_file = plane->tls.cert_file;
    access.tls.key_file = plane->tls.key_file;
  }
  ASSIGN_OR_RETURN(config::Cluster cluster, config::ClusterOf(access, store));
  if (discover) cluster.endpoints = MemberEndpoints(env, cluster);
  ASSIGN_OR_RETURN(cluster.bundle.paths, bundle::WithNeededFiles(plane->paths, first->root));
  return cluster;
}

absl::StatusOr<std::vector<config::Store>> FirstStores(repository::Environment env,
                                                       const InitRequest& request,
                                                       const std::string& dir) {
  if (request.stores.empty()) {
    return absl::InvalidArgumentError("init: give --store, a directory or s3://BUCKET/PREFIX");
  }
  std::vector<config::Store> all;
  for (const StoreLocation& location : request.stores) {
    ASSIGN_OR_RETURN(config::Store store, ParseStore(env, location));
    if (!store.path.empty() && config::IsInside(dir, store.path)) {
      return absl::InvalidArgumentError(
          "--dir is inside the store, so the keys would be stored with the backups: choose "
          "another");
    }
    store.name = config::NumberedStoreName(all.size());
    all.push_back(std::move(store));
  }
  return all;
}

absl::Status AddMountPoints(base::Files& files, const InitRequest& request,
                            config::Config* config) {
  // A pod would get a link without what it leads to. What cannot be read is for the checks to
  // report.
  const auto resolved = [&request](const std::string& path) {
    std::error_code error;
    const std::filesystem::path real = std::filesystem::weakly_canonical(path, error);
    return request.daemon != Daemon::kStaticPod || error ? path : AbsolutePath(real);
  };
  for (config::Store& store : config->stores) {
    if (store.path.empty()) continue;
    store.path = resolved(store.path);
    store.mount_point = stores::MountPointOf(files, store.path, config->state_dir).value_or("");
  }
  for (const std::string& given : request.mount_points) {
    const std::string point = resolved(AbsolutePath(given));
    bool holds_store = false;
    for (config::Store& store : config->stores) {
      if (point.empty() || !config::IsInside(store.path, point)) continue;
      holds_store = true;
      if (point.size() > store.mount_point.size()) store.mount_point = point;
    }
    if (!holds_store) return absl::InvalidArgumentError("--mount-point: no --store is in " + point);
  }
  return absl::OkStatus();
}

// Any process can call itself kube-apiserver, and a drill gives that program every Secret. So it
// must also be this user's, and have the host's service account key in its own file system.
bool IsHostsApiServer(const std::string& process, const config::ControlPlane& plane) {
  std::ifstream status(process + "/status");
  bool named = false, own = false;
  for (std::string line; std::getline(status, line);) {
    named = named || line == "Name:\tkube-apiserver";
    own = own || line.starts_with(fmt::format("Uid:\t{0}\t{0}\t", ::geteuid()));
  }
  std::error_code error;
  return named && own &&
         std::filesystem::equivalent(process + "/root" + plane.service_account_key.container,
                                     plane.service_account_key.host, error);
}

// kubeadm installs no kube-apiserver on the host, but runs one in a container. Empty: none runs.
std::string RunningApiServer(base::Files& files, const FirstConfig& first) {
  const std::string proc = first.root + "/proc";
  for (const std::string& name : files.List(proc).value_or(std::vector<std::string>())) {
    const std::string process = base::JoinPath(proc, name);
    if (IsHostsApiServer(process, *first.plane)) return process + "/exe";
  }
  return "";
}

std::set<std::string> AddressesOfThisHost() {
  std::set<std::string> addresses;
  ifaddrs* all = nullptr;
  if (::getifaddrs(&all) != 0) return addresses;
  for (const ifaddrs* one = all; one != nullptr; one = one->ifa_next) {
    std::array<char, NI_MAXHOST> text{};
    if (one->ifa_addr != nullptr && ::getnameinfo(one->ifa_addr, sizeof(sockaddr_in6), text.data(),
                                                  text.size(), nullptr, 0, NI_NUMERICHOST) == 0)
      addresses.insert(text.data());
  }
  ::freeifaddrs(all);
  return addresses;
}

// A join command has the first node's --listen. This node listens at its own member's address.
absl::StatusOr<std::string> ListenOfJoiner(const std::string& listen,
                                           const config::Cluster& cluster) {
  const auto url = base::ParseUrl("http://" + listen);
  const std::set<std::string> own = AddressesOfThisHost();
  const auto is_everywhere = [](const std::string& host) {
    return host == "0.0.0.0" || host == "::" || host == "::1" || host.starts_with("127.");
  };
  if (!url.ok() || !base::IsIpLiteral(url->host) || is_everywhere(url->host) ||
      own.contains(url->host))
    return listen;
  for (const std::string& endpoint : cluster.endpoints) {
    const std::string host = base::ParseUrl(endpoint).value_or(base::Url()).host;
    if (own.contains(host) && !is_everywhere(host))
      return (host.find(':') == std::string::npos ? host : "[" + host + "]") + ":" + url->port;
  }
  return absl::InvalidArgumentError(
      fmt::format("--listen {}: give an address of this host", listen));
}

void FindDrillPrograms(base::Files& files, const InitRequest& request, FirstConfig* first) {
  config::Cluster& cluster = first->config.clusters.front();
  const bool in_pod = request.daemon == Daemon::kStaticPod;  // whose image has `engram`
  for (const char* name : {"etcd", "engram"}) {
    const std::string found = FindProgram(name);
    if (!in_pod && !found.empty()) cluster.drill.server = found;
  }
  if (!first->plane.has_value()) return;

  const std::string installed = FindProgram("kube-apiserver");
  cluster.drill.kube_apiserver = installed;
  if (!installed.empty() && !in_pod) return;
  first->api_server_to_copy = installed.empty() ? RunningApiServer(files, *first) : installed;
  if (first->api_server_to_copy.empty()) return;
  cluster.drill.kube_apiserver = base::JoinPath(first->config.state_dir, "kube-apiserver");
}

}  // namespace

std::string FindProgram(const std::string& name) {
  const char* variable = std::getenv("PATH");
  std::error_code error;
  const std::filesystem::path own = std::filesystem::read_symlink("/proc/self/exe", error);
  std::istringstream folders(
      fmt::format("{}:{}", variable == nullptr ? "" : variable, own.parent_path().string()));
  for (std::string folder; std::getline(folders, folder, ':');) {
    std::string path = base::JoinPath(folder, name);
    if (folder.starts_with('/') && ::access(path.c_str(), X_OK) == 0) return path;
  }
  return "";
}

absl::StatusOr<FirstConfig> MakeFirstConfig(repository::Environment env, const InitRequest& request,
                                            const std::string& dir) {
  FirstConfig first{.config = {.state_dir = AbsolutePath(request.state_dir),
                               .listen = request.listen,
                               .encryption = {.recipients = request.recipients}},
                    .root = AbsolutePath(request.host_root.value_or("/"))};
  if (first.root == "/") first.root.clear();
  if (first.config.state_dir.empty()) {
    first.config.state_dir =
        dir == kDefaultConfigDir ? "/var/lib/engram-keeper" : base::JoinPath(dir, "state");
  }
  for (const std::string& recipient : request.recipients) {
    const std::string fault = config::RecipientFault(recipient);
    if (!fault.empty()) return absl::InvalidArgumentError("--recipient: " + fault);
  }
  const auto signers = ParseSigners(request.trusted_signers);
  if (!signers.ok()) return base::Annotate(signers.status(), "--trusted-signer");
  first.config.trusted_signers = *signers;
  ASSIGN_OR_RETURN(first.config.stores, FirstStores(env, request, dir));
  RETURN_IF_ERROR(AddMountPoints(env.files, request, &first.config));
  ASSIGN_OR_RETURN(const config::Cluster cluster, FirstCluster(env, request, &first));
  first.config.clusters = {cluster};
  if (!request.join.empty()) {
    ASSIGN_OR_RETURN(first.config.listen, ListenOfJoiner(request.listen, cluster));
  }
  FindDrillPrograms(env.files, request, &first);
  return first;
}

}  // namespace ops

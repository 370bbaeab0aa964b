#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "base/split.h"
#include "bundle/contents.h"
#include "bundle/needs.h"
#include "bundle/static_pods.h"

namespace bundle {
namespace {

using Level = Finding::Level;

// The member on the API server's own host, as a static pod usually names it.
bool IsLoopback(std::string_view url) {
  return url.find("://127.") != std::string_view::npos ||
         url.find("://localhost:") != std::string_view::npos ||
         url.find("://[::1]:") != std::string_view::npos;
}

void CheckServers(const StaticPod& pod, const CheckOptions& options, Report* report) {
  const std::string path = pod.path.substr(1);
  std::vector<std::string_view> servers;
  for (const auto& [flag, value] : pod.flags) {
    if (flag != "etcd-servers") continue;
    for (const std::string_view server : base::SplitAtCommas(value)) {
      if (!server.empty()) servers.push_back(server);
    }
  }
  if (servers.empty()) {
    Add(report, Level::kFailed, path, "its kube-apiserver names no --etcd-servers");
    return;
  }
  std::vector<std::string_view> others;
  for (const std::string_view server : servers) {
    const bool ours = std::find(options.endpoints.begin(), options.endpoints.end(), server) !=
                      options.endpoints.end();
    if (!ours && !IsLoopback(server)) others.push_back(server);
  }
  if (others.empty()) {
    Add(report, Level::kOk, path,
        fmt::format("names {}, which is backed up", fmt::join(servers, ", ")));
  } else if (options.endpoints.empty()) {
    Add(report, Level::kWarning, path,
        fmt::format("names {}; no endpoints are given to compare with", fmt::join(servers, ", ")));
  } else {
    Add(report, Level::kFailed, path,
        fmt::format("its --etcd-servers name {}, which is not what is backed up ({}): after a "
                    "restore it would use another cluster",
                    fmt::join(others, ", "), fmt::join(options.endpoints, ", ")));
  }
  for (const auto& [flag, value] : pod.flags) {
    if (flag != "etcd-servers-overrides") continue;
    Add(report, Level::kWarning, path,
        fmt::format("stores some objects elsewhere (--etcd-servers-overrides={}): that cluster "
                    "needs its own backup",
                    value));
  }
}

void CheckFiles(const StaticPod& pod, const Contents& contents, Report* report) {
  for (const Need& need : NeedsOf(pod, contents)) {
    if (contents.At(need.path) != nullptr) continue;
    // The other programs' certificates and kubeconfigs can be made again from the CA.
    const bool vital = pod.program == "kube-apiserver" ||
                       (need.direct && (need.flag == "config" || need.flag == "cloud-config"));
    if (vital) report->missing.push_back(need.path);
    Add(report, vital ? Level::kFailed : Level::kWarning, pod.path.substr(1),
        fmt::format("--{} {} {}, which is not in the bundle: add it to bundle.paths", need.flag,
                    need.direct ? "names" : "leads to", need.path));
  }
}

// "v1.37.2" of "registry.k8s.io/kube-apiserver:v1.37.2@sha256:..."; empty where it has no such tag.
std::string VersionOf(std::string_view image) {
  image = image.substr(0, image.find('@'));
  const size_t colon = image.rfind(':');
  if (colon == std::string_view::npos) return {};
  const std::string_view tag = image.substr(colon + 1);
  const bool version = tag.size() > 1 && tag[0] == 'v' && tag[1] >= '0' && tag[1] <= '9';
  return version ? std::string(tag) : std::string();
}

void CheckApiServer(const StaticPod& pod, const Contents& contents, const CheckOptions& options,
                    Report* report) {
  if (report->kubernetes_version.empty()) report->kubernetes_version = VersionOf(pod.image);
  CheckServers(pod, options, report);
  CheckFiles(pod, contents, report);
  if (contents.At("/etc/kubernetes/kubelet.conf") != nullptr &&
      contents.At("/var/lib/kubelet/config.yaml") == nullptr) {
    Add(report, Level::kWarning, "etc/kubernetes/kubelet.conf",
        "a new host could not start its kubelet: add config.yaml, kubeadm-flags.env and "
        "pki/kubelet-client-current.pem of /var/lib/kubelet to bundle.paths");
  }
  if (!options.value_prefixes.empty() && pod.Flag("encryption-provider-config").empty()) {
    Add(report, Level::kWarning, pod.path.substr(1),
        "has no --encryption-provider-config, although values in etcd are encrypted");
  }
}

}  // namespace

void CheckManifests(const Contents& contents, const CheckOptions& options, Report* report) {
  for (const auto& [path, fault] : contents.unparsed()) {
    Add(report, Level::kFailed, path, fmt::format("does not parse as YAML: line {}", fault));
  }
  for (const Document& document : contents.documents()) {
    if (document.value.TextOf("kind") != "Pod") continue;
    const yaml::Value* spec = document.value.Find("spec");
    const yaml::Value* containers = spec == nullptr ? nullptr : spec->Find("containers");
    if (containers == nullptr || !containers->is_sequence() || containers->items.empty()) {
      Add(report, Level::kFailed, document.path, "is a pod without containers");
    }
  }
  for (const StaticPod& pod : ProgramsOf(contents)) {
    report->programs.insert(pod.IsEtcd() ? "etcd" : pod.program);
    if (pod.program == "kube-apiserver") {
      CheckApiServer(pod, contents, options, report);
    } else {
      CheckFiles(pod, contents, report);
    }
  }
}

}  // namespace bundle

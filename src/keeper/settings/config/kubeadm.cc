#include "config/kubeadm.h"

#include <algorithm>
#include <map>
#include <span>

#include "base/status.h"
#include "config/addresses.h"
#include "config/fields.h"
#include "yaml/yaml.h"

namespace config {
namespace {

std::span<const yaml::Value> ItemsOf(const yaml::Value* map, std::string_view key) {
  const yaml::Value* list = map == nullptr ? nullptr : map->Find(key);
  if (list == nullptr || !list->is_sequence()) return {};
  return list->items;
}

// "--name=value" and "--name value"; the last of a name counts.
std::map<std::string, std::string> FlagsOf(const yaml::Value& container) {
  std::map<std::string, std::string> flags;
  std::string open;  // the flag before, if it had no value
  for (const std::string_view key : {"command", "args"}) {
    for (const yaml::Value& word : ItemsOf(&container, key)) {
      const size_t equals = word.text.find('=');
      const bool is_flag = word.text.starts_with("--");
      if (is_flag && equals != std::string::npos) {
        flags[word.text.substr(2, equals - 2)] = word.text.substr(equals + 1);
      } else if (!is_flag && !open.empty()) {
        flags[open] = word.text;
      }
      open = is_flag && equals == std::string::npos ? word.text.substr(2) : "";
    }
  }
  return flags;
}

std::vector<Mount> MountsOf(const yaml::Value& spec, const yaml::Value& container) {
  std::vector<Mount> mounts;
  for (const yaml::Value& mount : ItemsOf(&container, "volumeMounts")) {
    for (const yaml::Value& volume : ItemsOf(&spec, "volumes")) {
      const yaml::Value* host = volume.Find("hostPath");
      if (host == nullptr || volume.TextOf("name") != mount.TextOf("name")) continue;
      mounts.push_back({.host = "/" + WithoutOuterSlashes(host->TextOf("path")),
                        .container = "/" + WithoutOuterSlashes(mount.TextOf("mountPath"))});
    }
  }
  return mounts;
}

// The innermost one that holds a path of the container; nullptr if none does.
const Mount* MountOf(std::string_view path, const std::vector<Mount>& mounts) {
  const Mount* found = nullptr;
  for (const Mount& mount : mounts) {
    if (!IsInside(path, mount.container)) continue;
    if (found == nullptr || mount.container.size() > found->container.size()) found = &mount;
  }
  return found;
}

std::string HostPathOf(const std::string& path, const std::vector<Mount>& mounts) {
  const Mount* mount = MountOf(path, mounts);
  return mount == nullptr ? path : mount->host + path.substr(mount->container.size());
}

// The first document of a file that only adds detail; null if it cannot be read.
yaml::Value OptionalDocument(base::Files& files, const std::string& path) {
  const auto info = files.Stat(path);
  if (!info.ok() || info->size_bytes > yaml::Limits().bytes_max) return {};
  const auto documents = yaml::Parse(base::ReadFile(files, path).value_or(""));
  return documents.ok() && !documents->empty() ? documents->front() : yaml::Value();
}

std::vector<Mount> KmsMounts(const yaml::Value& encryption, const std::vector<Mount>& mounts,
                             const std::string& root) {
  constexpr std::string_view kScheme = "unix://";
  std::vector<Mount> found;
  for (const yaml::Value& resource : ItemsOf(&encryption, "resources")) {
    for (const yaml::Value& provider : ItemsOf(&resource, "providers")) {
      const yaml::Value* kms = provider.Find("kms");
      const std::string endpoint(kms == nullptr ? "" : kms->TextOf("endpoint"));
      if (!endpoint.starts_with(kScheme)) continue;
      const Mount* mount = MountOf(endpoint.substr(kScheme.size()), mounts);
      if (mount == nullptr || std::ranges::count(found, mount->container, &Mount::container) > 0) {
        continue;
      }
      found.push_back({.host = root + mount->host, .container = mount->container});
    }
  }
  return found;
}

}  // namespace

bool IsInside(std::string_view path, std::string_view folder) {
  return path.starts_with(folder) && (path.size() == folder.size() || path[folder.size()] == '/');
}

absl::StatusOr<ControlPlane> ParseApiServerPod(std::string_view text) {
  ASSIGN_OR_RETURN(const std::vector<yaml::Value> documents, yaml::Parse(text));
  const yaml::Value* spec = documents.empty() ? nullptr : documents.front().Find("spec");
  for (const yaml::Value& container : ItemsOf(spec, "containers")) {
    std::map<std::string, std::string> flags = FlagsOf(container);
    ControlPlane plane{.endpoints = SplitAtCommas(flags["etcd-servers"])};
    if (plane.endpoints.empty()) continue;
    plane.mounts = MountsOf(*spec, container);
    plane.service_account_key.container = flags["service-account-signing-key-file"];
    for (auto& [name, value] : flags) {
      if (!PathFault(value).empty()) continue;
      value = HostPathOf(value, plane.mounts);
      if (name != "audit-log-path" && name != "log-file") plane.paths.push_back(value);
    }
    plane.tls = {.ca_file = flags["etcd-cafile"],
                 .cert_file = flags["etcd-certfile"],
                 .key_file = flags["etcd-keyfile"]};
    plane.encryption_config = flags["encryption-provider-config"];
    plane.service_account_key.host = flags["service-account-signing-key-file"];
    return plane;
  }
  return absl::InvalidArgumentError("no container has --etcd-servers");
}

absl::StatusOr<ControlPlane> FindControlPlane(base::Files& files, const std::string& root) {
  const std::string kubernetes = root + "/etc/kubernetes";
  const std::string manifest = kubernetes + "/manifests/kube-apiserver.yaml";
  ASSIGN_OR_RETURN(const base::FileInfo info, files.Stat(manifest));
  if (info.size_bytes > yaml::Limits().bytes_max) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument, "{}: is larger than 1 MiB",
                            manifest);
  }
  ASSIGN_OR_RETURN(const std::string text, base::ReadFile(files, manifest));
  absl::StatusOr<ControlPlane> plane = ParseApiServerPod(text);
  if (!plane.ok()) return base::Annotate(plane.status(), manifest);
  for (std::string* path : {&plane->tls.ca_file, &plane->tls.cert_file, &plane->tls.key_file,
                            &plane->encryption_config, &plane->service_account_key.host}) {
    if (!path->empty()) path->insert(0, root);
  }
  plane->folder = kubernetes;
  plane->kms_mounts =
      KmsMounts(OptionalDocument(files, plane->encryption_config), plane->mounts, root);
  const yaml::Value member = OptionalDocument(files, kubernetes + "/manifests/etcd.yaml");
  const auto containers = ItemsOf(member.Find("spec"), "containers");
  if (!containers.empty()) plane->etcd_image = containers.front().TextOf("image");

  // Not all of /etc/kubernetes: upgrades leave whole copies of etcd's data in its tmp.
  std::vector<std::string> paths = {kubernetes + "/manifests"};
  if (base::Exists(files, kubernetes + "/pki")) paths.push_back(kubernetes + "/pki");
  ASSIGN_OR_RETURN(const std::vector<std::string> names, files.List(kubernetes));
  for (const std::string& name : names) {
    if (name.ends_with(".conf")) paths.push_back(base::JoinPath(kubernetes, name));
  }
  for (const std::string& named : plane->paths) {
    const std::string path = root + named;
    const auto holds = [&](const std::string& taken) { return IsInside(path, taken); };
    const auto file = files.Stat(path);
    if (absl::IsNotFound(file.status()) || (file.ok() && file->is_directory)) continue;
    if (std::none_of(paths.begin(), paths.end(), holds)) paths.push_back(path);
  }
  // Not all of its pki: the kubelet leaves expired certificates there, and makes the others itself.
  plane->kubelet_folder = root + "/var/lib/kubelet";
  for (const char* name : {"config.yaml", "instance-config.yaml", "kubeadm-flags.env",
                           "pki/kubelet-client-current.pem"}) {
    std::string path = base::JoinPath(plane->kubelet_folder, name);
    if (base::Exists(files, path)) paths.push_back(std::move(path));
  }
  for (const char* extra : kKubeletExtraArguments) {
    if (base::Exists(files, root + extra)) paths.push_back(root + extra);
  }
  plane->paths = std::move(paths);
  return plane;
}

}  // namespace config

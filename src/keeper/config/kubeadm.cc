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

bool IsInside(std::string_view path, std::string_view folder) {
  return path.starts_with(folder) && (path.size() == folder.size() || path[folder.size()] == '/');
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

// By the innermost hostPath volume that holds it; unchanged where none does.
std::string HostPathOf(const std::string& path, const yaml::Value& spec,
                       const yaml::Value& container) {
  std::string found = path;
  size_t longest = 0;
  for (const yaml::Value& mount : ItemsOf(&container, "volumeMounts")) {
    const std::string at = "/" + WithoutOuterSlashes(mount.TextOf("mountPath"));
    if (!IsInside(path, at) || at.size() <= longest) continue;
    for (const yaml::Value& volume : ItemsOf(&spec, "volumes")) {
      const yaml::Value* host = volume.Find("hostPath");
      if (host == nullptr || volume.TextOf("name") != mount.TextOf("name")) continue;
      found = "/" + WithoutOuterSlashes(host->TextOf("path")) + path.substr(at.size());
      longest = at.size();
    }
  }
  return found;
}

}  // namespace

absl::StatusOr<ControlPlane> ParseApiServerPod(std::string_view text) {
  ASSIGN_OR_RETURN(const std::vector<yaml::Value> documents, yaml::Parse(text));
  const yaml::Value* spec = documents.empty() ? nullptr : documents.front().Find("spec");
  for (const yaml::Value& container : ItemsOf(spec, "containers")) {
    std::map<std::string, std::string> flags = FlagsOf(container);
    ControlPlane plane{.endpoints = SplitAtCommas(flags["etcd-servers"])};
    if (plane.endpoints.empty()) continue;
    for (auto& [name, value] : flags) {
      if (!PathFault(value).empty()) continue;
      value = HostPathOf(value, *spec, container);
      if (name != "audit-log-path" && name != "log-file") plane.paths.push_back(value);
    }
    plane.tls = {.ca_file = flags["etcd-cafile"],
                 .cert_file = flags["etcd-certfile"],
                 .key_file = flags["etcd-keyfile"]};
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
  for (std::string* path : {&plane->tls.ca_file, &plane->tls.cert_file, &plane->tls.key_file}) {
    if (!path->empty()) path->insert(0, root);
  }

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
  plane->paths = std::move(paths);
  return plane;
}

}  // namespace config

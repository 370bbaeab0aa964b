#include "provision/daemon_files.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <sstream>

#include "base/files.h"
#include "base/status.h"
#include "config/deployment.h"
#include "engine/edit.h"
#include "kube/object.h"

namespace provision {
namespace {

using kube::ListAt;
using kube::TextAt;
using nlohmann::json;

// Its index among the pod's containers.
absl::StatusOr<size_t> KeeperContainer(const json& pod) {
  const json& containers = ListAt(pod, "spec.containers");
  for (size_t i = 0; i < containers.size(); ++i) {
    const json& command = ListAt(containers[i], "command");
    if (!command.empty() && command[0].is_string() &&
        base::BaseName(command[0].get<std::string>()) == "engram-keeper") {
      return i;
    }
  }
  return absl::FailedPreconditionError("no container's command is engram-keeper");
}

bool MountCovers(const json& mount, const json& wanted) {
  const std::string at = TextAt(mount, "mountPath"), path = TextAt(wanted, "mountPath");
  const bool suffices = kube::At(mount, "readOnly") != true || kube::At(wanted, "readOnly") == true;
  return at == path || at == path + "/" || (config::IsInside(path, at) && suffices);
}

// `model` is the pod that `init` would write today.
void AddMissingMounts(const json& model, json* container, json* spec) {
  json mounts = ListAt(*container, "volumeMounts"), volumes = ListAt(*spec, "volumes");
  const json& model_volumes = ListAt(model, "spec.volumes");
  const json& model_mounts = ListAt(ListAt(model, "spec.containers").front(), "volumeMounts");
  for (size_t i = 0; i < model_mounts.size(); ++i) {
    json mount = model_mounts[i], volume = model_volumes[i];
    const auto covers = [&](const json& one) { return MountCovers(one, mount); };
    if (!volume.contains("hostPath") || std::ranges::any_of(mounts, covers)) continue;
    std::string name;
    const auto has_name = [&](const json& one) { return TextAt(one, "name") == name; };
    for (size_t number = volumes.size(); name.empty() || std::ranges::any_of(volumes, has_name);)
      name = fmt::format("host-{}", number++);
    mount["name"] = volume["name"] = name;
    mounts.push_back(std::move(mount));
    volumes.push_back(std::move(volume));
  }
  (*container)["volumeMounts"] = std::move(mounts);
  (*spec)["volumes"] = std::move(volumes);
}

absl::StatusOr<std::string> FittedPod(const std::string& text, const engine::Setup& setup,
                                      const config::Config& config, const std::string& image) {
  ASSIGN_OR_RETURN(const json before, engine::ParseDocument(text));
  ASSIGN_OR_RETURN(const size_t index, KeeperContainer(before));
  const config::ControlPlane plane{.folder = "/etc/kubernetes",
                                   .kubelet_folder = base::DirName(engine::kKubeletConfig),
                                   .member_data_dir = setup.member.data_dir};
  ASSIGN_OR_RETURN(const json model,
                   engine::ParseDocument(config::StaticPodText(config, setup.keeper_config, image,
                                                               plane, /*ca_bundle=*/"")));
  json pod = before;
  json& container = pod["spec"]["containers"][index];
  if (!image.empty()) container["image"] = image;
  AddMissingMounts(model, &container, &pod["spec"]);
  return pod == before ? text : engine::DocumentText(pod, text);
}

std::string FittedDropIn(const std::string& text, const std::string& config_path,
                         const config::Config& config) {
  const auto is_folder = [](const config::Store& store) { return !store.path.empty(); };
  if (std::ranges::none_of(config.stores, is_folder)) return text;
  std::string lacking;
  std::istringstream model(config::UnitDropInText(config, config_path, /*program=*/""));
  for (std::string line; std::getline(model, line);) {
    if (line.starts_with("ReadWritePaths=") && text.find("\n" + line) == std::string::npos)
      lacking += line + "\n";
  }
  if (lacking.empty()) return text;
  return fmt::format("{}{}[Service]\n{}", text, text.empty() ? "" : "\n", lacking);
}

// A held manifest is that of a keeper which a recovery has stopped.
std::string PodPath(const engine::Node& node) {
  const std::string& path = node.setup.keeper_manifest;
  return node.host.files.contains(path) ? path : engine::HeldPath(path);
}

}  // namespace

std::string KeeperImage(const engine::Node& node) {
  if (node.setup.keeper != engine::Service::kStaticPod) return "";
  const json pod =
      engine::ParseDocument(engine::ContentOf(node.host.files, PodPath(node))).value_or(json());
  const absl::StatusOr<size_t> index = KeeperContainer(pod);
  return index.ok() ? TextAt(ListAt(pod, "spec.containers")[*index], "image") : "";
}

absl::StatusOr<std::vector<engine::Put>> DaemonFiles(const engine::Node& node,
                                                     const config::Config& config,
                                                     const std::string& image) {
  std::vector<engine::Put> puts;
  if (node.setup.keeper == engine::Service::kUnknown) return puts;
  const bool is_pod = node.setup.keeper == engine::Service::kStaticPod;
  const std::string path = is_pod ? PodPath(node) : engine::kKeeperDropIn;
  const std::string text = engine::ContentOf(node.host.files, path);
  absl::StatusOr<std::string> fitted = is_pod
                                           ? FittedPod(text, node.setup, config, image)
                                           : FittedDropIn(text, node.setup.keeper_config, config);
  if (!fitted.ok()) return base::Annotate(fitted.status(), node.name + ": " + path);
  if (*fitted == text) return puts;
  const auto old = node.host.files.find(path);
  engine::File file = old == node.host.files.end() ? engine::File{.mode = 0644} : old->second;
  file.content = *std::move(fitted);
  puts.push_back({.path = path, .file = std::move(file), .replace = true});
  return puts;
}

std::vector<engine::Put> Changed(const engine::Node& node, std::vector<engine::Put> puts) {
  std::erase_if(puts, [&](const engine::Put& put) {
    const engine::FileSet& files = node.host.files;
    if (put.file.folder) {
      const auto below = files.lower_bound(put.path + "/");
      return below != files.end() && below->first.starts_with(put.path + "/");
    }
    return files.contains(put.path) &&
           (!put.replace || engine::ContentOf(files, put.path) == put.file.content);
  });
  return puts;
}

}  // namespace provision

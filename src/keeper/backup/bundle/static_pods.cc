#include "bundle/static_pods.h"

#include <algorithm>
#include <initializer_list>

#include "base/files.h"
#include "base/status.h"
#include "bundle/contents.h"
#include "bundle/variables.h"

namespace bundle {
namespace {

constexpr std::string_view kControlPlanePrograms[] = {"etcd", "engram", "kube-apiserver",
                                                      "kube-controller-manager", "kube-scheduler"};

// The value at a path of keys; a null value where there is none.
const yaml::Value& Below(const yaml::Value& root, std::initializer_list<std::string_view> keys) {
  static const yaml::Value kNothing;
  const yaml::Value* value = &root;
  for (const std::string_view key : keys) {
    value = value->Find(key);
    if (value == nullptr) return kNothing;
  }
  return *value;
}

std::string WithoutLastSlash(std::string_view path) {
  while (path.ends_with('/')) path.remove_suffix(1);
  return std::string(path);
}

void ReadCommandLine(const yaml::Value& container, StaticPod* pod) {
  std::vector<std::string> words;
  for (const std::string_view key : {"command", "args"}) {
    for (const yaml::Value& word : Below(container, {key}).items) words.push_back(word.text);
  }
  for (size_t i = 0; i < words.size(); ++i) {
    const std::string& word = words[i];
    if (!word.starts_with("--")) {
      const std::string name = word.substr(word.rfind('/') + 1);
      const bool known =
          std::count(std::begin(kControlPlanePrograms), std::end(kControlPlanePrograms), name) > 0;
      if (known && pod->program.empty()) pod->program = name;
      pod->is_keeper = pod->is_keeper || (i == 0 && name == "engram-keeper");
    } else if (const size_t equals = word.find('='); equals != std::string::npos) {
      pod->flags.emplace_back(word.substr(2, equals - 2), word.substr(equals + 1));
    } else if (i + 1 < words.size() && !words[i + 1].starts_with("--")) {
      pod->flags.emplace_back(word.substr(2), words[++i]);
    } else {
      pod->flags.emplace_back(word.substr(2), "true");
    }
  }
}

StaticPod ReadContainer(const Document& document, const yaml::Value& container) {
  StaticPod pod{.path = "/" + document.path, .image = std::string(container.TextOf("image"))};
  for (const yaml::Value& variable : Below(container, {"env"}).items) {
    if (const std::string flag = FlagOfVariable(variable.TextOf("name")); !flag.empty())
      pod.flags.emplace_back(flag, variable.TextOf("value"));
  }
  ReadCommandLine(container, &pod);

  const yaml::Value& spec = Below(document.value, {"spec"});
  const auto security = [&](std::string_view key) {
    const std::string& own = Below(container, {"securityContext", key}).text;
    return own.empty() ? Below(spec, {"securityContext", key}).text : own;
  };
  pod.run_as = security("runAsUser");
  if (!pod.run_as.empty() && !security("runAsGroup").empty()) {
    pod.run_as += ":" + security("runAsGroup");
  }

  for (const yaml::Value& mount : Below(container, {"volumeMounts"}).items) {
    for (const yaml::Value& volume : Below(spec, {"volumes"}).items) {
      std::string on_host = WithoutLastSlash(Below(volume, {"hostPath", "path"}).text);
      if (on_host.empty() || volume.TextOf("name") != mount.TextOf("name")) continue;
      if (!mount.TextOf("subPath").empty()) on_host += "/" + std::string(mount.TextOf("subPath"));
      pod.mounts[WithoutLastSlash(mount.TextOf("mountPath"))] = on_host;
    }
  }
  return pod;
}

}  // namespace

std::string StaticPod::Flag(std::string_view name) const {
  const auto last =
      std::find_if(flags.rbegin(), flags.rend(), [&](const auto& f) { return f.first == name; });
  return last == flags.rend() ? std::string() : last->second;
}

std::string StaticPod::HostPath(const std::string& path_in_container) const {
  std::string wanted = WithoutLastSlash(path_in_container);
  // In reverse order a mount comes before those that contain it.
  for (auto mount = mounts.rbegin(); mount != mounts.rend() && !wanted.empty(); ++mount) {
    if ((wanted + "/").starts_with(mount->first + "/")) {
      return mount->second + wanted.substr(mount->first.size());
    }
  }
  return wanted;
}

std::vector<StaticPod> StaticPodsOf(const Contents& contents) {
  std::vector<StaticPod> pods;
  for (const Document& document : contents.documents()) {
    if (document.value.TextOf("kind") != "Pod" || base::BaseName(document.path).starts_with('.')) {
      continue;
    }
    for (const yaml::Value& container : Below(document.value, {"spec", "containers"}).items) {
      pods.push_back(ReadContainer(document, container));
    }
  }
  const auto elsewhere = [](const StaticPod& pod) {
    const std::string folder = base::BaseName(base::DirName(pod.path));
    return folder != "manifests" && folder != "manifests" + std::string(kStoppedSuffix);
  };
  if (!std::all_of(pods.begin(), pods.end(), elsewhere)) std::erase_if(pods, elsewhere);
  return pods;
}

absl::StatusOr<std::vector<StaticPod>> StaticPodsOf(std::string_view tar) {
  ASSIGN_OR_RETURN(const Contents contents, Contents::Read(tar));
  return StaticPodsOf(contents);
}

}  // namespace bundle

#include "switchover/manifest.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "base/files.h"
#include "base/status.h"
#include "bundle/variables.h"
#include "engine/edit.h"
#include "engine/remote.h"
#include "kube/object.h"

namespace switchover {
namespace {

using kube::At;
using kube::ListAt;
using kube::TextAt;
using nlohmann::json;

bool RunsServer(const json& container) {
  const json& command = ListAt(container, "command");
  const auto is_text = [](const json& word) { return word.is_string(); };
  if (command.empty() || !std::all_of(command.begin(), command.end(), is_text)) return false;
  const json& args = ListAt(container, "args");
  const std::string program = base::BaseName(command.front().get<std::string>());
  return (program == "etcd" || program == "engram") &&
         std::all_of(args.begin(), args.end(), is_text);
}

absl::StatusOr<size_t> IndexOfServer(const json& pod) {
  const json& containers = ListAt(pod, "spec.containers");
  const json& annotations = At(pod, "metadata.annotations");
  if (!At(pod, "metadata").is_object() || !(annotations.is_object() || annotations.is_null()))
    return absl::InvalidArgumentError("it has no valid metadata");
  if (std::count_if(containers.begin(), containers.end(), RunsServer) != 1)
    return absl::InvalidArgumentError("not exactly one container's command is etcd or engram");
  return static_cast<size_t>(std::find_if(containers.begin(), containers.end(), RunsServer) -
                             containers.begin());
}

// The words of one flag, or the program alone.
struct FlagWords {
  std::string name;  // without dashes; empty for a word that is no flag
  std::string value;
  std::vector<std::string> words;
};

std::vector<FlagWords> FlagsAmong(const json& words) {
  std::vector<FlagWords> flags;
  bool wants_value = false;
  for (const json& item : words) {
    const std::string word = item.get<std::string>();
    if (!word.starts_with('-') && wants_value) {
      flags.back().value = word;
      flags.back().words.push_back(word);
      wants_value = false;
      continue;
    }
    FlagWords& flag = flags.emplace_back(FlagWords{.words = {word}});
    if (!word.starts_with('-')) continue;
    const std::string rest = word.substr(word.starts_with("--") ? 2 : 1);
    const size_t equals = rest.find('=');
    wants_value = equals == std::string::npos;
    flag.name = rest.substr(0, equals);
    if (!wants_value) flag.value = rest.substr(equals + 1);
  }
  return flags;
}

std::vector<FlagWords> FlagsOfContainer(const json& container) {
  json words = ListAt(container, "command");
  for (const json& word : ListAt(container, "args")) words.push_back(word);
  return FlagsAmong(words);
}

std::string ValueOfFlag(const json& container, std::string_view name) {
  std::string value;
  for (const json& variable : ListAt(container, "env")) {
    if (bundle::FlagOfVariable(TextAt(variable, "name")) == name) value = TextAt(variable, "value");
  }
  for (const FlagWords& flag : FlagsOfContainer(container)) {
    if (flag.name == name) value = flag.value;
  }
  return value;
}

// Empty if the server could not write it.
std::string PlaceForRecord(const json& pod, const json& container) {
  const json& own_user = At(container, "securityContext.runAsUser");
  const json& user = own_user.is_null() ? At(pod, "spec.securityContext.runAsUser") : own_user;
  if (!user.is_null() && user != 0) return "";
  const std::string folder = base::DirName(ValueOfFlag(container, "cert-file"));
  for (const json& mount : ListAt(container, "volumeMounts")) {
    if (TextAt(mount, "mountPath") != folder || At(mount, "readOnly") == true) continue;
    for (const json& volume : ListAt(pod, "spec.volumes")) {
      if (At(volume, "name") == At(mount, "name") && At(volume, "hostPath").is_object())
        return base::JoinPath(folder, "cluster-record");
    }
  }
  return "";
}

void DropOwnFlags(json& container, std::vector<std::string>* dropped) {
  const auto drops = [&](const std::string& flag, const std::string& shown) {
    if (!flag.starts_with(kOwnFlagPrefix)) return false;
    if (flag != kRecordFlag) dropped->push_back(shown);
    return true;
  };
  for (const char* key : {"command", "args"}) {
    if (ListAt(container, key).empty()) continue;
    json kept = json::array();
    for (const FlagWords& flag : FlagsAmong(container[key])) {
      if (drops(flag.name, "--" + flag.name)) continue;
      for (const std::string& word : flag.words) kept.push_back(word);
    }
    container[key] = std::move(kept);
  }
  if (ListAt(container, "env").empty()) return;
  std::erase_if(container["env"].get_ref<json::array_t&>(), [&](const json& variable) {
    const std::string name = TextAt(variable, "name");
    return drops(bundle::FlagOfVariable(name), name);
  });
}

bool IsEngramImage(const std::string& image) {
  const std::optional<ImageName> name = ParseImageName(image);
  return name && !name->server.engram.empty();
}

}  // namespace

absl::StatusOr<Pod> ParsePod(const std::string& manifest) {
  ASSIGN_OR_RETURN(const json document, engine::ParseDocument(manifest));
  ASSIGN_OR_RETURN(const size_t index, IndexOfServer(document));
  const json& container = ListAt(document, "spec.containers")[index];
  Pod pod{.text = manifest,
          .image = TextAt(container, "image"),
          .record = ValueOfFlag(container, kRecordFlag),
          .logs = fmt::format("/var/log/pods/*_{}-*/{}/*.log",
                              engine::Quote(TextAt(document, "metadata.name")),
                              engine::Quote(TextAt(container, "name"))),
          .always_pulls = TextAt(container, "imagePullPolicy") == "Always"};
  pod.etcd_image = IsEngramImage(pod.image)
                       ? TextAt(At(document, "metadata.annotations"), kEtcdImageAnnotation)
                       : pod.image;
  for (const FlagWords& flag : FlagsOfContainer(container)) {
    if (flag.value.find("$(") == std::string::npos)
      pod.command.insert(pod.command.end(), flag.words.begin(), flag.words.end());
  }
  return pod;
}

absl::StatusOr<MovedPod> MovePod(const std::string& manifest, const ImageName& image) {
  ASSIGN_OR_RETURN(const Pod before, ParsePod(manifest));
  ASSIGN_OR_RETURN(const json original, engine::ParseDocument(manifest));
  ASSIGN_OR_RETURN(const size_t index, IndexOfServer(original));
  json document = original;
  json& container = document["spec"]["containers"][index];
  json& metadata = document["metadata"];
  MovedPod moved;
  container["image"] = image.Text();
  if (image.server.engram.empty()) {
    DropOwnFlags(container, &moved.dropped);
    std::string program = before.command.front();
    if (base::BaseName(program) == "engram") program.replace(program.rfind("engram"), 6, "etcd");
    container["command"][0] = program;
    if (At(metadata, "annotations").contains(kEtcdImageAnnotation)) {
      metadata["annotations"].erase(kEtcdImageAnnotation);
      if (metadata["annotations"].empty()) metadata.erase("annotations");
    }
  } else if (!IsEngramImage(before.image)) {
    metadata["annotations"][kEtcdImageAnnotation] = before.image;
    const std::string record = PlaceForRecord(original, container);
    if (before.record.empty() && !record.empty()) {
      container[ListAt(container, "args").empty() ? "command" : "args"].push_back(
          fmt::format("--{}={}", kRecordFlag, record));
    }
  }
  ASSIGN_OR_RETURN(
      moved.pod,
      ParsePod(document == original ? manifest : engine::DocumentText(document, manifest)));
  return moved;
}

}  // namespace switchover

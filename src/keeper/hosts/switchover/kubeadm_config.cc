#include "switchover/kubeadm_config.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "base/status.h"
#include "bundle/variables.h"
#include "engine/edit.h"
#include "kube/object.h"
#include "switchover/manifest.h"

namespace switchover {
namespace {

using kube::At;
using kube::TextAt;
using nlohmann::json;

// extraArgs is a map up to v1beta3, and a list of names and values since.
void AddRecordArgument(json& local, bool as_map, const std::string& record) {
  json& arguments = local["extraArgs"];
  if (arguments.is_object() || (!arguments.is_array() && as_map)) {
    if (!arguments.is_object()) arguments = json::object();
    arguments.emplace(kRecordFlag, record);
    return;
  }
  if (!arguments.is_array()) arguments = json::array();
  const auto is_record = [](const json& one) { return TextAt(one, "name") == kRecordFlag; };
  if (std::none_of(arguments.begin(), arguments.end(), is_record))
    arguments.push_back({{"name", kRecordFlag}, {"value", record}});
}

void DropOwnArguments(json& local) {
  const auto is_own = [](const std::string& name) {
    return name.starts_with(kOwnFlagPrefix) ||
           bundle::FlagOfVariable(name).starts_with(kOwnFlagPrefix);
  };
  for (const char* key : {"extraArgs", "extraEnvs"}) {
    if (At(local, key).empty()) continue;
    json& all = local[key];
    if (all.is_array()) {
      std::erase_if(all.get_ref<json::array_t&>(),
                    [&](const json& one) { return is_own(TextAt(one, "name")); });
    } else if (all.is_object()) {
      std::erase_if(all.get_ref<json::object_t&>(),
                    [&](const auto& one) { return is_own(one.first); });
    }
    if (all.empty()) local.erase(key);
  }
}

}  // namespace

absl::StatusOr<json> KubeadmPatch(const json& config_map, const KubeadmWish& wish) {
  const std::string text = TextAt(config_map, "data.ClusterConfiguration");
  const absl::StatusOr<json> original = engine::ParseDocument(text);
  RETURN_IF_ERROR(base::Annotate(original.status(), "the ClusterConfiguration of kubeadm-config"));
  json patch;
  if (!At(*original, "etcd.local").is_object()) return absl::StatusOr<json>(absl::in_place, patch);

  json config = *original;
  json& local = config["etcd"]["local"];
  const bool to_engram = !wish.image.server.engram.empty();
  const bool had_tag = !TextAt(local, "imageTag").empty();
  const std::string noted = TextAt(At(config_map, "metadata.annotations"), kDefaultEtcdAnnotation);
  const std::string default_image = had_tag ? noted : wish.etcd_image;
  if (to_engram || wish.image.Text() != default_image) {
    local["imageTag"] = wish.image.tag;
  } else {
    local.erase("imageTag");
  }
  if (wish.image.repository != TextAt(config, "imageRepository")) {
    local["imageRepository"] = wish.image.repository;
  } else if (TextAt(local, "imageRepository") != wish.image.repository) {
    local.erase("imageRepository");
  }
  if (!to_engram) {
    DropOwnArguments(local);
  } else if (!wish.record.empty()) {
    AddRecordArgument(local, TextAt(config, "apiVersion").ends_with("/v1beta3"), wish.record);
  }
  if (config != *original) {
    patch["data"]["ClusterConfiguration"] = engine::DocumentText(config, text);
    patch["metadata"]["resourceVersion"] = At(config_map, "metadata.resourceVersion");
    patch["metadata"]["annotations"][kDefaultEtcdAnnotation] =
        to_engram && !default_image.empty() ? json(default_image) : json();
  }
  return absl::StatusOr<json>(absl::in_place, std::move(patch));
}

}  // namespace switchover

#include "config/flags.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "base/status.h"
#include "config/sections.h"
#include "config/units.h"

namespace config {
namespace {

yaml::Value ScalarValue(std::string_view text) {
  return {.kind = yaml::Value::Kind::kScalar, .text = std::string(text)};
}

// Leaves a key that the map has as it is.
void AddValue(yaml::Value* map, std::string_view key, yaml::Value value) {
  map->kind = yaml::Value::Kind::kMap;
  if (map->Find(key) != nullptr) return;
  map->keys.emplace_back(key);
  map->key_lines.push_back(0);
  map->items.push_back(std::move(value));
}

void AddText(yaml::Value* map, std::string_view key, std::string_view text) {
  if (!text.empty()) AddValue(map, key, ScalarValue(text));
}

// A JSON string is a YAML string.
std::string ListLines(std::string_view indent, const std::vector<std::string>& texts) {
  std::string lines;
  for (const std::string& text : texts) {
    lines += fmt::format("{}- {}\n", indent, base::JsonString(text));
  }
  return lines;
}

std::string SettingLine(std::string_view indent, std::string_view key, std::string_view text) {
  return text.empty() ? "" : fmt::format("{}{}: {}\n", indent, key, base::JsonString(text));
}

std::string FirstChecksText(const Cluster& cluster) {
  const std::string text =
      fmt::format("    verify: {{every: {}}}  # read back and repair all that is kept\n",
                  DurationText(cluster.verify.every));
  const Drill& drill = cluster.drill;
  return text + "    drill:  # a test restore\n      every: " + DurationText(drill.every) + "\n" +
         SettingLine("      ", "server", drill.server) +
         SettingLine("      ", "kube_apiserver", drill.kube_apiserver);
}

std::string FirstClusterText(const Cluster& cluster) {
  std::string text = SettingLine("  - ", "name", cluster.name);
  if (!cluster.endpoints.empty())
    text += "    endpoints:\n" + ListLines("      ", cluster.endpoints);
  if (cluster.tls != Tls()) {
    text += "    tls:\n" + SettingLine("      ", "ca_file", cluster.tls.ca_file) +
            SettingLine("      ", "cert_file", cluster.tls.cert_file) +
            SettingLine("      ", "key_file", cluster.tls.key_file);
  }
  if (cluster.user.has_value()) {
    text += "    user:\n" + SettingLine("      ", "name", cluster.user->name) +
            SettingLine("      ", "password_file", cluster.user->password.where);
  }
  if (!cluster.bundle.paths.empty()) {
    text += "    bundle:  # control-plane files that are not in etcd\n      paths:\n" +
            ListLines("        ", cluster.bundle.paths);
  }
  const Policy& policy = cluster.policy;
  text += fmt::format(
      "    policy: {}  # a snapshot every {}{}\n", policy.like, DurationText(policy.full_every),
      policy.archive() ? ", changes every " + DurationText(policy.segment_every) : "");
  const Retention& keep = cluster.retention;
  return text + FirstChecksText(cluster) +
         fmt::format(
             "    # Every revision of the window is kept, then one snapshot for this many "
             "hours, days, weeks and months.\n"
             "    retention: {{window: {}, hourly: {}, daily: {}, weekly: {}, monthly: {}}}\n",
             keep.window == Duration(0) ? "none" : DurationText(keep.window), keep.hourly,
             keep.daily, keep.weekly, keep.monthly);
}

}  // namespace

absl::StatusOr<Store> StoreAt(std::string_view location, const std::vector<std::string>& options,
                              const BucketDefaults& defaults) {
  yaml::Value map;
  AddText(&map, "name", "store");
  const bool is_bucket = LowerCase(location).starts_with("s3://");
  if (is_bucket) {
    location.remove_prefix(5);
    const size_t slash = std::min(location.find('/'), location.size());
    AddText(&map, "type", "s3");
    AddText(&map, "bucket", location.substr(0, slash));
    AddText(&map, "prefix", location.substr(slash));
  } else if (location.find("://") != std::string_view::npos) {
    return absl::InvalidArgumentError(
        "--store takes a directory or s3://BUCKET/PREFIX; the address of a service goes into "
        "--store-option endpoint=URL");
  } else {
    AddText(&map, "type", "file");
    AddText(&map, "path", location);
  }

  for (const std::string_view option : options) {
    const size_t equals = option.find('=');
    if (equals == std::string_view::npos) {
      return absl::InvalidArgumentError("--store-option takes KEY=VALUE, such as region=eu-west-1");
    }
    std::string key(option.substr(0, equals));
    std::replace(key.begin(), key.end(), '-', '_');
    if (map.Find(key) != nullptr) {
      return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                              "--store-option: {} is set already", key);
    }
    AddValue(&map, key, ScalarValue(option.substr(equals + 1)));
  }
  if (is_bucket) {
    AddText(&map, "region", defaults.region.empty() ? "us-east-1" : defaults.region);
    const std::string region(map.TextOf("region"));
    AddText(&map, "endpoint", defaults.endpoint);
    AddText(&map, "endpoint",
            fmt::format("s3.{}.amazonaws.com{}", region, region.starts_with("cn-") ? ".cn" : ""));
  }

  Faults faults("--store");
  Store store;
  {
    Fields fields(&faults, &map, "", 0);
    store = ReadStore(&fields);
  }
  RETURN_IF_ERROR(faults.AsStatus());
  return store;
}

std::string NumberedStoreName(size_t index) {
  return index == 0 ? "store" : fmt::format("store-{}", index + 1);
}

absl::StatusOr<Cluster> ClusterOf(const ClusterFlags& flags, const Store& store) {
  yaml::Value map, tls, user;
  AddValue(&map, "name", ScalarValue(flags.name));
  AddText(&map, "policy", flags.policy);
  yaml::Value endpoints{.kind = yaml::Value::Kind::kSequence};
  for (const std::string& url : flags.endpoints) endpoints.items.push_back(ScalarValue(url));
  if (!flags.endpoints.empty()) AddValue(&map, "endpoints", std::move(endpoints));
  AddText(&tls, "ca_file", flags.tls.ca_file);
  AddText(&tls, "cert_file", flags.tls.cert_file);
  AddText(&tls, "key_file", flags.tls.key_file);
  AddValue(&map, "tls", std::move(tls));
  AddText(&user, "name", flags.user);
  AddText(&user, "password_file", flags.password_file);
  AddValue(&map, "user", std::move(user));

  Faults faults("the cluster");
  Cluster cluster;
  {
    Fields fields(&faults, &map, "", 0);
    cluster = ReadCluster(&fields, {.stores = {store.name}, .needs_endpoints = false});
  }
  RETURN_IF_ERROR(faults.AsStatus());
  return cluster;
}

std::string FirstConfigText(const Config& config) {
  std::string text =
      config.chart
          ? "# Written by `engram-keeper chart secret`. The pod's environment has the "
            "rest.\nchart: true\n"
          : "# Written by `engram-keeper init`. After a change, run `engram-keeper check`.\n";
  text += SettingLine("", "state_dir", config.state_dir);
  text += SettingLine("", "listen", config.listen);
  text += "encryption:\n  recipients:  # the keepers' key, and the recovery key\n" +
          ListLines("    ", config.encryption.recipients);
  text += SettingLine("  ", "identity_file", config.encryption.identity_file);
  text += SettingLine("", "signing_key_file", config.signing_key_file);
  text += SettingLine("", "kit_signer", config.kit_signer);
  if (!config.trusted_signers.empty()) {
    text += "trusted_signers:\n" + ListLines("  ", config.trusted_signers);
  }
  text += "stores:\n";
  for (const Store& store : config.stores) text += StoreText(store);
  return text + "clusters:\n" + FirstClusterText(config.clusters.front());
}

}  // namespace config

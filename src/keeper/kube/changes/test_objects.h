// For tests: Kubernetes values in their stored form, and a history made of them.
#pragma once

#include <chrono>
#include <map>
#include <string>
#include <vector>

#include "base/check.h"
#include "changes/archive.h"
#include "kube/object.h"

namespace changes::samples {

// `more` is JSON that is merged into the object.
inline std::string Stored(const std::string& api_version, const std::string& kind,
                          const std::string& more = "{}") {
  nlohmann::json json = {
      {"apiVersion", api_version}, {"kind", kind}, {"metadata", {{"name", "x"}}}};
  json.merge_patch(nlohmann::json::parse(more));
  if (api_version.find('.') != std::string::npos) return json.dump();
  const absl::StatusOr<std::string> encoded = kube::EncodeProtobuf(json);
  CHECK(encoded.ok());
  return *encoded;
}

inline constexpr const char* kTerminating =
    R"({"metadata": {"deletionTimestamp": "2026-08-10T02:14:05Z"}})";
inline constexpr const char* kOwned =
    R"({"metadata": {"ownerReferences": [{"kind": "ReplicaSet", "name": "r", "controller": true}]}})";

// Numbers revisions and versions as etcd does, one event to a revision.
class History {
 public:
  struct Step {
    int64_t revision = 0;
    catalog::Time time{0};
    bool deleted = false;
    std::string key_value;

    events::RevisionView View() const { return {revision, time, time, {{deleted, key_value}}}; }
  };

  int64_t Put(const std::string& key, const std::string& value, int64_t lease = 0) {
    auto& [created, version] = live_.try_emplace(key, revision_ + 1, 0).first->second;
    return Append(false, {key, created, revision_ + 1, ++version, value, lease});
  }
  int64_t Delete(const std::string& key) {
    live_.erase(key);
    return Append(true, {.key = key, .mod_revision = revision_ + 1});
  }
  void Wait(base::Duration time) { now_ += time; }

  catalog::Time now() const { return now_; }
  // Returns the steps since the last call.
  std::vector<Step> Take() { return std::exchange(steps_, {}); }

 private:
  int64_t Append(bool deleted, const mvcc::KeyValue& kv) {
    steps_.push_back({++revision_, now_, deleted});
    mvcc::AppendKeyValue(kv, &steps_.back().key_value);
    return revision_;
  }

  int64_t revision_ = 1;
  catalog::Time now_ = std::chrono::seconds(1786328045);  // 2026-08-10T02:14:05Z
  std::map<std::string, std::pair<int64_t, int64_t>> live_;
  std::vector<Step> steps_;
};

}  // namespace changes::samples

// What a switch must know beyond the engine's survey: which server each member runs, and how
// Kubernetes and the keepers are before anything changes. Observe blocks; for one thread.
#pragma once

#include <map>
#include <nlohmann/json.hpp>
#include <string>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "engine/fleet.h"
#include "engine/survey.h"
#include "switchover/server.h"

namespace switchover {

struct Seen {
  // By the member's name. Only those that serve are in them.
  std::map<std::string, Server> servers;
  std::map<std::string, absl::Status> faults;  // of its metrics, or of its host's API server

  bool downgrading = false;
  nlohmann::json kubeadm_config;  // the ConfigMap; null if the cluster has none
  bool is_protected = false;      // by every keeper
  base::Duration now{0};
};

// Changes nothing.
absl::StatusOr<Seen> Observe(const engine::Fleet& fleet, const engine::Survey& survey,
                             const std::string& cluster);

// Whether it runs a daemon that backs up the cluster.
bool HasKeeper(const engine::Node& node, const std::string& cluster);

}  // namespace switchover

// A job must know every host of its cluster before it changes one, though the operator names only
// one. This finds the others, locks them all and reads them. Blocking; for one thread.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "catalog/inventory.h"
#include "config/config.h"
#include "engine/fleet.h"
#include "engine/host.h"
#include "engine/journal.h"

namespace engine {

// Where to look, and for what.
struct Where {
  // ssh destinations. A member on none of them is reached at the host of its peer URL, as the
  // user of the first.
  std::vector<std::string> hosts;
  std::map<std::string, std::string> named;  // destinations by member name
  std::vector<catalog::Member> members;      // by the backups; they count if no member responds
  std::set<std::string> gone;                // members that are left out, by name
  bool may_go_without = false;               // the command has --gone
  std::set<uint64_t> cluster_ids;            // not empty: any other is another cluster
  std::set<std::string> paths;               // more files and folders to read into Host::files
  std::string facts;  // a script that changes nothing, and calls `fact NAME VALUE` for Host::facts
};

struct Node {
  std::string name;  // of its member; for a host that no list has, its destination
  std::string destination;
  catalog::Member member;  // as listed; the id is 0 if no list has it
  Host host;               // `response` is not set if its member does not respond
  Setup setup;             // `service` and `keeper` are kUnknown if they are none of ours
  std::optional<config::Config> keeper;  // from setup.keeper_config, if that exists and parses
};

struct Survey {
  std::vector<Node> nodes;  // by name; at least one, and each was reached
  std::vector<catalog::Member> gone;
  uint64_t cluster_id = 0;            // 0: no member responds
  std::optional<Journal> unfinished;  // an earlier run of the same job
  std::string token;                  // that run's, else a new one; it is safe in file names
  int64_t generation = 0;             // of the job's newest journal
  std::vector<std::string> warnings;  // of other jobs that are unfinished
};

// Each error is one line that begins with the host. Unavailable: it is down, or slower than the
// timeout. AlreadyExists: somebody else has its lock, or it belongs to another cluster.
absl::StatusOr<Survey> Look(Fleet& fleet, const std::string& job, const Where& where);

// FailedPrecondition, naming the first node whose processor is not `wanted`: "amd64", "arm64".
absl::Status CheckArchitecture(const Survey& survey, const std::string& wanted,
                               const std::string& of_what);

}  // namespace engine

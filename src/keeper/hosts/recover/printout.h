// A plan for hands, with what a person must know before and after its steps. Its JSON is the file
// that `apply` reads. Plain values and pure functions, thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <variant>
#include <vector>

#include "recover/by_hand.h"
#include "restore/loss.h"

namespace recover {

// `latest` was requested while the cluster has a quorum: replace a member, do not restore.
struct ClusterAlive {
  size_t answering = 0;
  size_t endpoints = 0;
  std::string recover_command;
  std::string ctl_command;         // etcdctl for the members that respond
  std::vector<RunbookStep> steps;  // that replace the members which have failed
};
struct Recovery {
  Plan plan;
  Particulars particulars;
  catalog::Time seen{0};           // when the revision was written
  catalog::Time snapshot_time{0};  // users and roles are those of then
  restore::Loss loss;
  uint64_t bytes_to_fetch = 0;
  int64_t proof_revision = 0;
  std::string recover_command;
  std::string file;  // that also has the JSON; empty: none
};
using Printout = std::variant<ClusterAlive, Recovery>;

nlohmann::json PrintoutJson(const Printout& printout);
// For a Recovery, every line is a comment, blank or a shell command.
std::string PrintoutText(const Printout& printout);

}  // namespace recover

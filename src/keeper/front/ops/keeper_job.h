// A new key or store has to reach every keeper of every cluster that it concerns: one that is left
// out goes on with the old one. This is what `keys rotate` and `store move` share to that end.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "ops/host_job.h"
#include "ops/keeper_keys.h"
#include "ops/kit.h"

namespace ops {

struct KeepersRequest {
  HostsRequest hosts;
  // The cluster that the hosts' flags mean. Empty: each names a member of only one.
  std::string hosts_of;
};

struct KeepersResult {
  JobResult job;                 // of all clusters, one after the other
  std::optional<OpenedKit> kit;  // the one to use from now on, if the job came so far
};

struct KeeperJob {
  std::string name;
  std::string facts;       // see engine::Where
  bool is_urgent = false;  // a keeper that was not found, or a cluster that fails, stops no other
  // `keepers` are the nodes that have one. The plan has its table already, and `only_by_hand`.
  std::function<absl::Status(const Context&, const engine::Survey&,
                             const std::vector<engine::Node>& keepers, engine::Plan*)>
      plan;
  // Whether the unfinished run was of this request, so that the clusters before it are done. If it
  // is empty, those are planned again.
  std::function<bool(const Context&, const engine::Survey&)> continues;
  // Told of a cluster that an urgent job leaves out, and on which another job may be working.
  std::function<void(const std::string& cluster, const absl::Status& why)> leave_alone;
  // For a cluster whose members are all --gone: the plan's summary, and the work that is left. If
  // they are empty, such a cluster is refused.
  std::string summary_without_hosts;
  std::function<absl::Status(const Context&, const engine::Progress&)> run_without_hosts;
};

// Checks the hosts of all clusters, and shows all plans, before it changes the first. After an
// interruption it goes on with the cluster at which it was. An urgent job leaves out each cluster
// that fails a check, and fails after it has changed the others.
absl::StatusOr<JobResult> RunKeeperJob(const std::vector<Context>& clusters,
                                       const KeepersRequest& request, const KeeperJob& job);

// kUnsafe if the stores have lately heard of a keeper that has not stopped.
absl::Status CheckNoKeeperRuns(const Context& context);

FoundKeeper FoundKeeperOf(const engine::Node& node);

// Writes `more` and the change, restarts the keeper, and waits until it backs up the cluster. No
// copy of a replaced file stays.
absl::Status ChangeKeeper(const engine::Doing& doing, const engine::Node& node,
                          const std::string& cluster, const KeeperChange& change,
                          std::vector<engine::Put> more = {}, bool await_backups = true);

// The keepers of members that are --gone would keep the cluster at risk by their silence. One that
// starts again counts again. The context's kit can sign.
absl::Status RetireKeepersOf(const Context& context, const std::vector<catalog::Member>& gone,
                             const engine::Progress& say);

// Tells the operator at once of a kit that must be saved: a later step may fail.
void TellOfKit(const engine::Progress& say, const OpenedKit& kit);

// "--keeper FILE" for each of them, as comments and words of the command that needs no ssh.
std::string ByHandText(const std::string& command, const std::vector<engine::Node>& keepers);

}  // namespace ops

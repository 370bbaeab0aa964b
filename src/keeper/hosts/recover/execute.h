// Carries out a plan on the hosts. Blocking; one thread, which starts one for each host.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "drill/report.h"
#include "engine/steps.h"
#include "recover/fleet.h"
#include "recover/judge.h"
#include "recover/plan.h"

namespace recover {

// What the stores have for the plan's restore point.
struct StoredPoint {
  int64_t revision = 0;
  catalog::Time seen{0};
  std::string lost;             // for people
  int64_t safe_revision = 0;    // that no client has seen
  int64_t newest_revision = 0;  // of the old cluster, restorable or not
  catalog::Timeline replaces;
  int64_t revisions_after = 0;  // that the backups have, on any timeline
};

struct StoreReader {
  std::function<absl::StatusOr<StoredPoint>()> reload;
  // Builds and verifies the db file of the point that `reload` returned last.
  std::function<absl::Status(const std::string& path)> build;
};

using engine::Progress;

// What can be checked without changing anything: AlreadyExists while a member runs at an address
// that was declared gone, and ResourceExhausted if a host lacks room for data of this size.
absl::Status Preflight(const Fleet& fleet, const Plan& plan, uint64_t db_bytes);

// AlreadyExists if a host of `members` reaches a server at one of the seats.
absl::Status CheckGone(const Fleet& fleet, const std::vector<Member>& members,
                       const std::vector<Seat>& gone);

struct Executed {
  std::vector<drill::Phase> steps;
  base::Duration waited_for_services{
      0};                // until the kubelet or systemd had stopped or started them
  absl::Status keepers;  // why one could not be started
};
// Keeps `plan->journal` as the hosts have it. After an error the same command can be run again.
// Aborted if a member that it started has other data than the cluster: decide anew.
// Calls `before_keepers` once the cluster serves, before any keeper is started; its error ends the
// run.
absl::StatusOr<Executed> Execute(const Fleet& fleet, const Observations& seen,
                                 const StoreReader& stores, const Judge& judge,
                                 const Progress& progress,
                                 absl::FunctionRef<absl::Status()> before_keepers, Plan* plan);

// Tells the hosts that nothing is left to finish.
absl::Status Finish(const Fleet& fleet, Plan* plan);

}  // namespace recover

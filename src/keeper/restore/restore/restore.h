// A restore from its plan to a member's data directory. destination.h says where it is built.
// Blocking; one thread.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/files.h"
#include "base/random.h"
#include "catalog/inventory.h"
#include "catalog/plan.h"
#include "cluster/membership.h"
#include "repository/fetch.h"
#include "restore/build.h"
#include "restore/owner.h"

namespace restore {

struct Plan {
  Materials materials;
  std::string point;   // the revision as --to takes it
  catalog::Seen seen;  // when the revision wanted came
  // The error bar of a moment: the newest revision that may have been there too; and whether the
  // clock showed that moment twice. See catalog::RestorePoint.
  int64_t possibly = 0;
  bool shown_twice = false;
  int64_t revisions_after = 0;
  base::Duration time_after{0};
  uint64_t bytes_to_fetch = 0;
  // A revision that no client has seen: SafeRevision of loss.h.
  int64_t safe_revision = 0;
  catalog::Timeline replaces;  // the current one; see catalog::RestoreMark
};
// Pure.
Plan MakePlan(const catalog::Inventory& inventory, const catalog::RestorePoint& point,
              base::Duration lease_ttl_default, catalog::Time now);

struct Options {
  // See Directories in destination.h.
  std::string data_dir;
  std::string wal_dir;
  std::string move_old_to;
  std::optional<Owner> owner;

  // What is empty comes from the backup: see CompleteMember in members.h.
  std::string name;
  std::string initial_cluster;  // empty: this member alone
  std::string token;            // empty: a new one
  std::string peer_urls;

  bool bump = true;
  int64_t bump_to = 0;  // 0: plan.safe_revision, or its CommonRevision for several members
  bool unproven = false;
  bool for_inspection = false;  // see PrepareForInspection in database.h
  // Called with the new cluster's id once the member is built; an error ends the restore.
  std::function<absl::Status(uint64_t cluster_id)> before_publishing;
};

struct Report {
  BuiltDb built;
  std::string data_dir, name, token, initial_cluster, peer_urls;
  uint64_t cluster_id = 0;
  size_t member_count = 0;                // of the new cluster
  std::vector<cluster::Member> recorded;  // the members of the old one
  bool auth_enabled = false;              // in the backup
  int64_t bumped_to = 0;                  // 0: the revision was kept
  std::vector<repository::BadCopy> bad_copies;
  base::Duration took{0};
};

// The ids of a cluster of several members depend on the restored data as well as on the token, so
// members that were restored to different data never form one cluster.
//
// Errors: BuildDb's; CheckDirectories'; InvalidArgument for a member
// that is not in its cluster or a bump below the revision; unless `unproven` is set,
// CheckFitToServe's.
absl::StatusOr<Report> Run(base::Files& files, base::Clock& clock, base::Random& random,
                           repository::Fetcher& fetcher, const Plan& plan, const Options& options,
                           const BuildObserver& observer);

// All members of a new cluster from one db file, for hosts that cannot read the stores.
struct NewCluster {
  std::string db_path;
  std::vector<cluster::Member> members;
  std::string token;
  int64_t bump_to = 0;
  catalog::Timeline replaces;
};
struct NewClusterIds {
  uint64_t cluster_id = 0;
  std::vector<uint64_t> member_ids;
};
// Makes the data directory `data_dir`, which must not exist, of the member at `index`.
absl::StatusOr<NewClusterIds> MakeMember(base::Files& files, base::Clock& clock,
                                         const NewCluster& cluster, size_t index,
                                         const std::string& data_dir);

// A cluster token that was never used.
std::string NewToken(base::Clock& clock, base::Random& random);

// Whether an error of Run says that a proof failed or is missing, rather than that something is
// damaged.
bool IsUnproven(const absl::Status& status);

}  // namespace restore

// The plan for recovering a whole cluster: what all hosts must agree on, and what each host needs.
// Plain values and pure functions, but for ReadHostBundles; thread-safe.
#pragma once

#include <cstdint>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "bundle/static_pods.h"
#include "catalog/bundles.h"
#include "catalog/inventory.h"
#include "catalog/plan.h"
#include "cluster/membership.h"
#include "repository/fetch.h"
#include "restore/loss.h"

namespace restore {

// What `apply` needs: the same on every host.
struct Agreement {
  std::string cluster;
  catalog::Timeline timeline;
  int64_t revision = 0;
  int64_t bump_to = 0;
  std::string token;
  std::string initial_cluster;
  uint64_t state = 0;  // its digest, where two histories have the revision
};
nlohmann::json AgreementJson(const Agreement& agreement);
// The folder to which `apply` moves the old data: "before-TOKEN".
std::string OldDataName(const Agreement& agreement);

// The bundle of one host that goes with a restore point.
struct HostBundle {
  std::string name;
  std::string host;    // empty: not recorded
  std::string origin;  // for people
  // False for an older one, chosen because the newest is incomplete or cannot decrypt the restored
  // values.
  bool newest = true;
  std::vector<std::string> undecryptable;  // what it cannot decrypt, a line each
  std::string unread;                      // why it could not be opened; empty: it was
  std::vector<bundle::StaticPod> pods;
};
// The host's newest whole bundle that can decrypt what `point` holds; see catalog::BundlesToTry.
// Blocking.
HostBundle ReadHostBundle(repository::Fetcher& fetcher, const catalog::HostBundles& host,
                          const catalog::RestorePoint& point);
// The same for each host.
std::vector<HostBundle> ReadHostBundles(repository::Fetcher& fetcher,
                                        const catalog::Inventory& inventory,
                                        const catalog::RestorePoint& point);

struct MemberPlan {
  std::string name;
  std::vector<std::string> peer_urls;
  std::vector<std::string> client_urls;
  std::string data_dir;
  std::string wal_dir;  // empty: inside the data directory
  std::string owner;    // empty: `apply` finds out
  std::string bundle;   // of its host; empty: none is known to be
  // The static pods of its host, by absolute path. Empty: it is started in another way.
  std::string etcd_manifest;
  std::vector<std::string> other_manifests;
};

// What was typed; empty: not given.
struct HostFlags {
  std::string data_dir;
  std::string wal_dir;
  std::string owner;
};

// Matches members with bundles, by the etcd manifest in each or else by host name. Directories come
// from the flags, else from that manifest, else /var/lib/etcd. Client URLs that a member lacks are
// those of `endpoints` on its host. InvalidArgument where a flag contradicts a manifest.
absl::StatusOr<std::vector<MemberPlan>> PlanMembers(const std::vector<cluster::Member>& members,
                                                    const std::vector<HostBundle>& bundles,
                                                    const std::vector<std::string>& endpoints,
                                                    const HostFlags& flags);

// Once every member has a bundle, the others are of hosts and state directories that are gone.
std::vector<HostBundle> BundlesInUse(std::vector<HostBundle> bundles,
                                     const std::vector<MemberPlan>& members);

struct RecoveryPlan {
  Agreement agreement;
  catalog::Time seen{0};           // when the revision was written
  catalog::Time snapshot_time{0};  // users and roles are those of then
  Loss loss;
  bool rollback = false;  // the cluster is healthy
  std::vector<MemberPlan> members;
  std::vector<HostBundle> bundles;
  std::vector<std::string> undecryptable;  // of all bundles together
  uint64_t bytes_to_fetch = 0;
  int64_t proof_revision = 0;
};
nlohmann::json PlanJson(const RecoveryPlan& plan);

// What `apply` reads of a plan file or of an AgreementJson.
struct PlanFile {
  Agreement agreement;
  std::vector<MemberPlan> members;  // name, peer_urls, and the directories and owner where stated
};
inline constexpr size_t kPlanBytesMax = size_t{1} << 20;
// InvalidArgument names what is missing.
absl::StatusOr<PlanFile> ParsePlan(std::string_view text);

}  // namespace restore

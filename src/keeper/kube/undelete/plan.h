// What an undelete creates, and in which order. Pure; needs no API server.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "kube/helm.h"
#include "kube/names.h"
#include "kube/selector.h"
#include "undelete/versions.h"

namespace undelete {

struct Selection {
  // What was asked for. With each comes what its deletion took along: the contents of a namespace,
  // the resources of a CRD, and the dependents of an owner.
  std::vector<kube::ObjectKey> roots;
  kube::Selector selector;  // roots that do not match are left out
  kube::Release release;    // if it has a name, so are those that do not belong to it
  // Left out, with their contents and their pods. The namespace is ignored; no name: all of a type.
  std::vector<kube::ObjectKey> excluded;
  bool by_name = false;  // the user named the root, rather than describing a set
  bool revert = false;   // roots that exist are overwritten
  bool prune = false;    // and what was added since is deleted
  bool replace = false;  // and what is immutable is deleted and created again
  int64_t revision = 0;  // of the state; 0 if each object has its own

  // By selector and release. An object that cannot be read matches if it might.
  bool Matches(const kube::ObjectKey& key, const Version& version, const Reader& read) const;
  bool Excludes(const kube::ObjectKey& key) const;
};

enum class Action {
  kCreate,
  kRebind,  // a volume that is still there is reserved for its restored claim
  kRevert,
  kKeep,  // it exists, and is left as it is
  kSkip,
  kFail,
  kReplace,  // deleted and created again, because it cannot be changed
  kPrune,
  kRetain,   // a volume gets the reclaim policy Retain until it is bound again
  kRelease,  // a terminating object is let go
};
const char* ActionName(Action action);

// What happens, or happened, to one object.
struct Item {
  kube::ObjectKey key;
  Action action = Action::kSkip;
  std::string detail;  // kSkip and kFail: why. Not escaped; never holds the data of a Secret
  std::string diff;    // kRevert and kReplace: a unified diff with Secrets hidden
  absl::StatusCode error = absl::StatusCode::kOk;  // kFail
  bool consequence = false;                        // kFail: only because another object failed
  bool notable = false;                            // kSkip: named, however many there are
};

struct Report {
  std::vector<Item> items;
  std::vector<std::string> warnings;  // not escaped
};

struct Step {
  enum class Role {
    kSelected,
    kPrerequisite,  // the namespace or CRD of a selected object; created only if it is missing
    kVolume,        // the volume of a selected claim
    kPart,          // of a workload that is reverted by name; matters only if that is missing
  };

  kube::ObjectKey key;
  Role role = Role::kSelected;
  bool named = false;     // by the user
  bool revert = false;    // overwrite it if it exists
  bool protobuf = false;  // it has fields that only protobuf can carry
  std::string uid;        // the one that it had
  int64_t written = 0;    // the revision at which this version was written
  int64_t at = 0;         // an --at that selects it
  int64_t finished = 0;   // the later revision at which this Job or pod did; it is not created
  Json original;          // as it was stored
  Json object;            // to be created; its owner references still have the old UIDs
  Json status;            // to be written after its creation; null: none
  bool has_dependents = false;
  bool retained = false;  // a volume whose reclaim policy was Retain when it was removed
  int rank = 0;           // see RankOf
  int wave = 0;           // steps of one wave do not depend on each other

  // A workload's parts are the ReplicaSets, revisions and pods from which its controller learns
  // what runs. They are created first, and only while none of their `workloads` exists.
  std::vector<kube::ObjectKey> parts;
  std::vector<kube::ObjectKey> workloads;
  bool awaits_pods = false;                  // those of its parts that were ready must be so again
  bool dispensable = false;                  // of a part: its workload runs the same without it
  std::vector<kube::ObjectKey> former_pods;  // of a StatefulSet or Job; they are not restored
  std::set<std::string> pod_versions;        // see VersionOfPod: what it ran, or was about to

  // What the object that may be replaced owns today, besides what its controller makes again.
  std::vector<kube::ObjectKey> live_dependents;
  bool owns_storage = false;

  std::vector<std::string> caveats;  // warnings for the case that it is created
  std::string revert_caveat;         // one for the case that its spec is overwritten
};

// An object that the reverted state did not have.
struct Surplus {
  kube::ObjectKey key;
  std::string api_version;
  std::string uid;
  std::string detail;
  bool prune = false;
  std::optional<kube::ObjectKey> workload;  // of a pod: it must have seen the revert first
};

struct Plan {
  std::vector<Step> steps;                        // by wave
  std::vector<Surplus> surplus;                   // in the order of deletion
  std::map<std::string, kube::ObjectKey> owners;  // of the steps' objects, by their old UID
  std::string cluster_uid;                        // that of kube-system; empty: unknown
  Report left_out;                                // skipped and unreadable objects; warnings
};

// `versions` holds the whole cluster as it was before the deletion.
Plan MakePlan(const Versions& versions, const Selection& selection, const Reader& read);

// What the plan does if everything that it selects is missing.
Report Preview(const Plan& plan);
Item ItemOf(const Surplus& surplus);
// The item of a step that is `finished`.
Item FinishedItem(const Step& step);

// The claim that a volume names; its name is empty if there is none.
kube::ObjectKey ClaimOfVolume(const Json& volume);
// Whether its storage outlives its claim.
bool IsRetained(const Json& volume);

}  // namespace undelete

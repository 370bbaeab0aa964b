// What an undelete creates, and in which order. Pure; needs no API server.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "kube/names.h"
#include "kube/selector.h"
#include "undelete/versions.h"

namespace undelete {

struct Selection {
  // What was asked for. With each comes what its deletion took along: the contents of a namespace,
  // the resources of a CRD, and the dependents of an owner.
  std::vector<kube::ObjectKey> roots;
  kube::Selector selector;  // roots that do not match are left out
  bool by_name = false;     // the user named the root, rather than describing a set
  bool revert = false;      // roots that exist are overwritten
};

enum class Action {
  kCreate,
  kRebind,  // a volume that is still there is reserved for its restored claim
  kRevert,
  kKeep,  // it exists, and is left as it is
  kSkip,
  kFail,
};
const char* ActionName(Action action);

// What happens, or happened, to one object.
struct Item {
  kube::ObjectKey key;
  Action action = Action::kSkip;
  std::string detail;  // kSkip and kFail: why. Not escaped; never holds the data of a Secret
  std::string diff;    // kRevert: a unified diff with Secrets hidden
  absl::StatusCode error = absl::StatusCode::kOk;  // kFail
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
  };

  kube::ObjectKey key;
  Role role = Role::kSelected;
  bool named = false;     // by the user
  bool revert = false;    // overwrite it if it exists
  bool protobuf = false;  // it has fields that only protobuf can carry
  std::string uid;        // the one that it had
  Json original;          // as it was stored
  Json object;            // to be created; its owner references still have the old UIDs
  int wave = 0;           // steps of one wave do not depend on each other
};

struct Plan {
  std::vector<Step> steps;                        // by wave
  std::map<std::string, kube::ObjectKey> owners;  // of the steps' objects, by their old UID
  std::string cluster_uid;                        // that of kube-system; empty: unknown
  Report left_out;                                // skipped and unreadable objects; warnings
};

// `versions` holds the whole cluster as it was before the deletion.
Plan MakePlan(const Versions& versions, const Selection& selection, const Reader& read);

// What the plan does if everything that it selects is missing.
Report Preview(const Plan& plan);

// The claim that a volume names; its name is empty if there is none.
kube::ObjectKey ClaimOfVolume(const Json& volume);
// Whether its storage outlives its claim.
bool IsRetained(const Json& volume);

}  // namespace undelete

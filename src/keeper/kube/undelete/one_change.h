// Reverts one change of an object, and keeps the later ones.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "kube/names.h"
#include "undelete/api.h"
#include "undelete/plan.h"
#include "undelete/versions.h"

namespace undelete {

struct Unmade {
  Json object;  // with the fields of the change as they were before it
  // The paths of those fields that no longer have the change's value, and so are left as they are.
  std::vector<std::string> touched;
  bool done = true;  // each field of the change is as it was before it
};
// Leaves the status alone, and of the metadata all but labels and users' annotations. Items of a
// list go by their names if they have any; other lists count as one field. Pure; thread-safe.
Unmade UnmakeChange(const Json& before, const Json& after, const Json& current);

struct OneChange {
  struct Later {
    int64_t revision = 0;
    Json object;  // null: it was deleted
  };
  kube::ObjectKey key;
  Json before;
  Json after;
  std::vector<Later> later;  // the versions that the backups have, oldest first
  int64_t unchecked = 0;     // how many versions between those are not among them
};
// The report has one item. That fails with Aborted if a later change has touched the same field.
// Without an `api`, the newest version in the backups stands for the live one. Blocking.
Report RevertOneChange(const OneChange& change, Api* api, bool dry_run);

}  // namespace undelete

// Where a new permission goes in a role. The order of permissions with the same key is part of the
// replicated state: a grant replaces the first of them if its range is the same, and is added
// otherwise. etcd appends and calls Go's sort.Sort, which is not stable, so this reproduces the
// order that its algorithm (pattern-defeating quicksort) gives. Pure function, thread-safe.
#pragma once

#include <vector>

#include "auth/records.h"

namespace auth {

// `permissions` is sorted by key before and after.
void InsertPermission(Permission permission, std::vector<Permission>* permissions);

}  // namespace auth

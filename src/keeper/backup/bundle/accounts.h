// The owners of a bundle's files by name: the same account has another number on another host.
// Reads this machine's accounts; thread-safe.
#pragma once

#include "bundle/tar.h"

namespace bundle {

// Sets `user` and `group` from the numbers, unless those are root's or nobody's.
void NameOwners(Entry* entry);
// Sets the numbers from the names. A name that this machine lacks becomes root.
void NumberOwners(Entry* entry);

}  // namespace bundle

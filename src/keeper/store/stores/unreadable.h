// Marks the error of a file that opens but cannot be read, as on a bad sector. Reading an object
// back takes that for damage. Other readers see a store that fails, so that a passing error does
// not make them replace a store's id or doubt its logs. Pure functions.
#pragma once

#include "base/status_mark.h"

namespace stores {

inline constexpr base::StatusMark kUnreadable{"engram-keeper/unreadable"};

}  // namespace stores

// Marks the error of a file that opens but cannot be read, as on a bad sector. Reading an object
// back takes that for damage. Other readers see a store that fails, so that a passing error does
// not make them replace a store's id or doubt its logs. Pure functions.
#pragma once

#include "absl/status/status.h"
#include "absl/strings/cord.h"

namespace stores {

inline constexpr char kUnreadablePayload[] = "engram-keeper/unreadable";

inline absl::Status MarkUnreadable(absl::Status status) {
  status.SetPayload(kUnreadablePayload, absl::Cord());
  return status;
}

inline bool IsUnreadable(const absl::Status& status) {
  return status.GetPayload(kUnreadablePayload).has_value();
}

}  // namespace stores

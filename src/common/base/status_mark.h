// Marks on an error that tell callers its kind, so that none matches its text. Pure functions.
#pragma once

#include "absl/status/status.h"
#include "absl/strings/cord.h"
#include "base/status.h"

namespace base {

struct StatusMark {
  const char* name;

  absl::Status On(absl::Status status) const {
    status.SetPayload(name, absl::Cord());
    return status;
  }
  bool IsOn(const absl::Status& status) const { return status.GetPayload(name).has_value(); }
};

}  // namespace base

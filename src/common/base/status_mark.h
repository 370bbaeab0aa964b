// Marks on an error that tell callers its kind, so that none matches its text. Pure functions.
#pragma once

#include <string_view>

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
  // As base::Annotate, which drops every mark, but keeps this one.
  absl::Status Annotate(const absl::Status& status, std::string_view context) const {
    const absl::Status annotated = base::Annotate(status, context);
    return IsOn(status) ? On(annotated) : annotated;
  }
};

}  // namespace base

// Issues a certificate anew for another host, or because it has expired. Thread-safe.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/clock.h"

namespace bundle {

struct Reissue {
  // From the old to the new: common names, DNS names and IP addresses.
  std::map<std::string, std::string> names;
  std::vector<std::string> authorities;  // PEM texts, each with a certificate and its key
  base::Duration now{0};
  bool renew = false;  // also if it expires within a day
};

// `text` with its first certificate replaced by one that has the new names, the same key, and a
// year to live. Unchanged if it has no certificate, or that of a CA, or none of the old names.
// FailedPrecondition if none of the authorities issued it, or that one has expired too.
absl::StatusOr<std::string> ReissueCertificate(const std::string& text, const Reissue& reissue);

}  // namespace bundle

// Tells whether a bundle is out of date. Pure function, thread-safe.
#pragma once

#include <map>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "base/sha256.h"

namespace bundle {

using Digests = std::map<std::string, base::Digest>;  // by path

// Of the files whose old version would not fit the rest of the cluster: static pods that are not
// stopped, kubeconfigs, encryption configurations, certificates and keys. Other files may change
// all the time.
absl::StatusOr<Digests> SetupDigests(std::string_view tar);

}  // namespace bundle

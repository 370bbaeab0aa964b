// The replicated state that HashKV does not cover (auth, leases, members, alarms), as a set with
// one fingerprint for each item. Pure functions.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "mvcc/backend.h"

namespace repair {

using Fingerprints = std::vector<uint64_t>;  // strictly ascending

// Equal for equal state, whether etcd or Engram wrote the file. DataLoss for an item that cannot be
// decoded.
absl::StatusOr<Fingerprints> FingerprintsOf(const mvcc::ReadView& view);

std::string EncodeFingerprints(const Fingerprints& fingerprints);
absl::StatusOr<Fingerprints> DecodeFingerprints(std::string_view bytes);

// Whether `state` can lie between two states of another member: it has every item that both have,
// and none that neither has. This state has no history, so members cannot report it for one index.
bool LiesBetween(const Fingerprints& state, const Fingerprints& before, const Fingerprints& after);

}  // namespace repair

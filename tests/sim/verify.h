// Whether a member holds what a model holds. Each error says what differs. Call between two
// entries.
#pragma once

#include "absl/status/status.h"
#include "base/clock.h"
#include "base/files.h"
#include "base/random.h"
#include "member/member.h"
#include "sim/model.h"

namespace sim {

// Revision, compact revision, keys, leases with their keys, and auth.
absl::Status CompareState(member::Member& member, const Model& model);
// Some old revisions, and HashKV.
absl::Status CompareHistory(member::Member& member, const Model& model, base::Random& random);
// Unless a compaction is running: what had to be removed is gone, and nothing else.
absl::Status CompareRecords(member::Member& member, const Model& model);
// The structure of a db file that no process has open.
absl::Status CheckDbFile(base::Files& disk, const std::string& path, base::Clock& clock);

}  // namespace sim

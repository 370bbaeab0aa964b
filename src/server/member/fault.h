// What is wrong with a member's data. Whatever finds out marks its error with it, and only the
// supervisor acts on that (replace/supervisor.h). Pure functions.
#pragma once

#include <cstdint>
#include <optional>

#include "absl/status/status.h"

namespace member {

enum class Fault : uint8_t {
  kDamagedDb,   // checksums prove it
  kUnusableDb,  // it cannot be read, or does not belong to the log
  kWrongDb,     // it opens, but the peers or the member's own log contradict it
  kDamagedLog,  // or it ends before the db
  kLostLog,     // the cluster knows more of the log than the member
  kRemoved,     // the files are those of an id that was removed
  kDisputedDb,  // it has received the db of a member that is disputed, and has not installed it
  kLostPeers,   // a majority has lost its data, and a person has chosen this member to go on
};
inline constexpr Fault kFaults[] = {Fault::kDamagedDb,  Fault::kUnusableDb, Fault::kWrongDb,
                                    Fault::kDamagedLog, Fault::kLostLog,    Fault::kRemoved,
                                    Fault::kDisputedDb, Fault::kLostPeers};

// OK stays OK.
absl::Status WithFault(Fault fault, absl::Status error);
// Empty for an error that says nothing about the data.
std::optional<Fault> FaultOf(const absl::Status& error);

// Marks a DataLoss, and appends what an operator can do. Any other status stays as it is.
absl::Status AsUnusableDb(const absl::Status& status);
absl::Status AsDamagedLog(const absl::Status& status);

}  // namespace member

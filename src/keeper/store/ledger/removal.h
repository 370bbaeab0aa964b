// The one function that deletes from a store. Each caller says why the name may go, and what can be
// checked of that is checked here once more. Blocking; any thread.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "absl/status/status.h"
#include "catalog/inventory.h"
#include "ledger/load.h"
#include "stores/store.h"

namespace ledger {

// Copies of the audit log lie in "<cluster>=audit/": beside the cluster's folder, in which `verify`
// would report what no log records. No cluster's name has a '='.
inline constexpr std::string_view kAuditFolderEnding = "=audit/";
// So do the keepers' verdicts and the results of drills.
inline constexpr std::string_view kVerdictsFolderEnding = "=verdicts/";
inline constexpr std::string_view kDrillsFolderEnding = "=drills/";

namespace evidence {

// Retention lets `object` go, with its sidecars and the copies under its former names.
// `read_back` replace it, and were read back from every store that has it. Only a drill's report,
// or an object without an intact copy, needs none.
struct Expired {
  const catalog::Object& object;
  const std::vector<const catalog::Object*>& read_back;
};
// What `object` holds lies in `read_back` now, a roll-up or a rewrapped copy in the same store.
struct Moved {
  const catalog::Object& object;
  std::string_view read_back;
};
// The chunk's records after `floor` are in these other chunks, which were read from the same store.
struct InOtherChunks {
  const std::vector<SeqRange>& read_back;
  uint64_t floor = 0;
};
// `known`'s checkpoint and its parent were read back from the same store, and take the place of the
// chunk, retired log or older checkpoint.
struct Checkpointed {
  const Catalog& known;
};
// The name holds wrong bytes or none. These are the right ones, and are put in their place at once.
struct Rewritten {
  const stores::Content& content;
  stores::Store* through = nullptr;  // the same store, where other credentials write
};
// This writer put the roll-up, and was interrupted before a record of `known` stated it.
struct NeverRecorded {
  const Catalog& known;
};
// The head of this generation (heads.h) was read back from the same store. The one before it stays
// for listings that lag, and `head.json` for good.
struct LaterHead {
  uint64_t read_back = 0;
  bool Replaces(std::string_view name) const;
};
// A record in one of the three folders above, whose name begins with a time. A longer one of the
// same writer was read back from the same store, or it has expired.
struct DatedRecord {
  std::string_view read_back;
  std::string_view kept_from;  // as base::CompactUtc writes it
};

}  // namespace evidence

using Evidence = std::variant<evidence::Expired, evidence::Moved, evidence::InOtherChunks,
                              evidence::Checkpointed, evidence::Rewritten, evidence::NeverRecorded,
                              evidence::LaterHead, evidence::DatedRecord>;

// Internal, with nothing deleted, where the evidence does not cover the name.
absl::Status Remove(stores::Store& store, const std::string& name, const Evidence& evidence,
                    const stores::Deadline& deadline);

// The manifest and index of an object, in the order in which they go: before it, so that a deleted
// object is not taken for a missing one.
std::vector<std::string> SidecarsOf(const catalog::Object& object);

}  // namespace ledger

// Where the head of a log lies. A bucket may keep every version of an object, and refuse more than
// 1,000, while a head is signed 1,440 times a day. So heads are numbered, and each name takes
// kHeadsOfName of them: `head.json`, then `head-<generation>.json`. The first head of a name is
// also the last of the one before, so that removing the newest name still shows. Blocking; any
// thread.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "ledger/log.h"

namespace ledger {

inline constexpr uint64_t kHeadsOfName = 400;

std::string HeadName(const Place& place, uint64_t generation);
// Nothing for any other name than a head's.
std::optional<uint64_t> HeadGeneration(std::string_view name);
// The highest among the names, or that a store lists; 0 if there is none.
uint64_t NewestHeadGeneration(const std::vector<std::string>& names);
absl::StatusOr<uint64_t> ListHeadGeneration(stores::Store& store, const Place& place,
                                            const stores::Deadline& deadline);

struct StoredHead {
  uint64_t generation = 0;  // the newest that is known to have begun
  absl::StatusOr<std::string> bytes;
  absl::StatusOr<Head> head;  // with the error of `bytes`, if that has one
};
// The newest head, which is in that generation or a later one.
StoredHead ReadNewestHead(stores::Store& store, const Place& place, uint64_t generation,
                          const std::vector<vault::VerifyingKey>& trusted,
                          const NextDeadline& deadline);

// `bytes` is the head with that number.
absl::Status WriteHead(stores::Store& store, const Place& place, uint64_t number,
                       std::string_view bytes, const stores::Deadline& deadline);

}  // namespace ledger

// What a job cannot observe when it is run again, from any machine, it notes on every host.
// Plain values and pure functions, thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"

namespace engine {

inline constexpr char kJournalFolder[] = "/var/lib/engram-recovery/jobs";

struct Journal {
  std::string job;         // "protect", "keys rotate"
  int64_t generation = 0;  // the highest one on any host counts
  bool done = false;
  std::string token;
  std::string by;                                // who began it, and when
  std::map<std::string, std::string> peer_urls;  // the first one of each member, by name
  std::map<std::string, std::string> notes;      // the job's own
};

std::string JournalPath(std::string job);
std::string JournalText(const Journal& journal);
// InvalidArgument if it is none, or larger than 1 MiB.
absl::StatusOr<Journal> ParseJournal(std::string_view text);

}  // namespace engine

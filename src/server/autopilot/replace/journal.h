// The durable record of a member's replacements. It lies outside the member directory, so it
// survives them. Plain values; the file functions block.
#pragma once

#include <cstddef>
#include <cstdint>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/files.h"

namespace replace {

enum class Cause : uint8_t {
  kEmpty,    // there is no log, and no db that was in use
  kDamaged,  // the files cannot be started from
  kLostLog,  // the cluster knows more of the log than the member
  kRemoved,  // the files are those of an id that was removed
  kNew,      // it is a pod that the cluster does not list, so nothing is replaced
};
// For the journal, logs and metrics.
std::string_view CauseName(Cause cause);

inline constexpr base::Duration kDay = std::chrono::hours(24);
inline constexpr size_t kPeerUrlsMax = 64;

struct Replacement {
  base::Duration time{};  // wall clock, whole seconds
  Cause cause = Cause::kEmpty;
  uint64_t cluster_id = 0;
  uint64_t old_id = 0;  // that this member removes; 0 if it found an unused id waiting
  uint64_t new_id = 0;  // 0 until it is known
  bool promote = false;
  bool done = false;
  friend bool operator==(const Replacement&, const Replacement&) = default;
};

struct Journal {
  std::set<std::string> peer_urls;        // of the other members, at the last step
  std::vector<Replacement> replacements;  // oldest first
  friend bool operator==(const Journal&, const Journal&) = default;

  // Whether this member is known to have belonged to a cluster.
  bool has_past() const { return !peer_urls.empty() || !replacements.empty(); }
  // The one under way, or null.
  const Replacement* pending() const;
  // Those begun in the last day, without Cause::kNew. A time in the future counts.
  size_t CountRecent(base::Duration now) const;
  // Forgets the oldest beyond ten.
  void Append(const Replacement& replacement);
};

// Whether `url` is a valid peer URL that a journal can hold.
bool IsUsableUrl(std::string_view url);

std::string EncodeJournal(const Journal& journal);
// FailedPrecondition for anything that EncodeJournal does not produce.
absl::StatusOr<Journal> DecodeJournal(std::string_view text);

// The folder of the journal, and of member directories that were moved aside.
std::string ReplacedDir(const std::string& data_dir);
std::string JournalPath(const std::string& data_dir);
// A missing file is an empty journal.
absl::StatusOr<Journal> ReadJournal(base::Files& files, const std::string& data_dir);
absl::Status WriteJournal(base::Files& files, const std::string& data_dir, const Journal& journal);

}  // namespace replace

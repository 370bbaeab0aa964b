// Times and revisions as people type them. Thread-safe.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "base/clock.h"

namespace text {

// A time zone: how far its clocks are ahead of UTC at a time since 1970.
using Zone = absl::FunctionRef<std::chrono::seconds(std::chrono::seconds)>;
// This host's, by TZ or /etc/localtime.
std::chrono::seconds LocalOffset(std::chrono::seconds time);

// Reads a time of at most 100 bytes between 1970 and 2261:
//
//   now
//   10m ago, 1h30m ago, 10 minutes ago
//   @1798223019                           seconds since 1970
//   2026-12-25T18:23:39.5Z                seconds are optional; a blank may stand for the T
//   20261225T182339Z                      as in the names of backups
//   2026-12-25                            the start of that day
//   18:23                                 the last time that clocks showed it
//   yesterday 14:00, today                without a time of day, the start of that day
//   tuesday, tue 14:00                    the last time that clocks showed it
//
// The zone is Z, UTC, +05:30, +0530 or +05; without one it is `zone`. InvalidArgument for anything
// else, and for a local time that a change of daylight saving time skips or repeats.
absl::StatusOr<base::Duration> ParseTime(std::string_view typed, base::Duration now, Zone zone);

// ParseTime in this host's zone. A time that needs the zone is InvalidArgument if TZ names one
// whose file is not installed, for which the C library would silently use UTC.
absl::StatusOr<base::Duration> ParseLocalTime(std::string_view typed, base::Duration now);

// "2026-12-25 23:53:39 +05:30 (2026-12-25T18:23:39Z)".
std::string TimeWithZone(base::Duration time, Zone zone);

// Reads a decimal revision; nothing when `typed` is no number. InvalidArgument, with the decimal
// value, for 16 digits that may have been copied from a backup's name, where they are hexadecimal.
absl::StatusOr<std::optional<int64_t>> ParseRevision(std::string_view typed);

struct NamedRevision {
  int64_t revision = 0;
  uint64_t digest = 0;  // 0 if none was typed
};
// As ParseRevision, for REVISION[@DIGEST]. Also InvalidArgument if a revision has a bad digest.
absl::StatusOr<std::optional<NamedRevision>> ParseNamedRevision(std::string_view typed);

}  // namespace text

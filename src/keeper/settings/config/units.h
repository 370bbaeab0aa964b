// Durations, sizes and rates as people write them. Pure functions, thread-safe.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/clock.h"

namespace config {

// "500ms", "1h30m", "7 days", "1y": a unit after each number, short or spelled out, in any case,
// the larger units first. A day has 24 hours, a month ("mo") 30 days, a year 365. nullopt for
// anything else, a sign, more than 100 years, and "M", which may be minutes or months.
std::optional<base::Duration> ParseDuration(std::string_view text);
// The shortest form that ParseDuration reads back: "7d", "1h30m", "0s".
std::string DurationText(base::Duration d);

// "64MiB", "1.5 GiB", "10Gi", "10MB", "10G", "1000000", in any case. As in Kubernetes, units with
// an i are powers of 1024 and the others of 1000; a plain number is bytes.
std::optional<uint64_t> ParseSize(std::string_view text);
// The largest binary unit that divides it: "64MiB", "1000B", "0B".
std::string SizeText(uint64_t bytes);

// A size a second: "20MiB/s". nullopt for "20Mb/s", which may mean bits.
std::optional<uint64_t> ParseRate(std::string_view text);
std::string RateText(uint64_t bytes_per_second);

// true, yes, on; false, no, off; in any case.
std::optional<bool> ParseBool(std::string_view text);

// Of ASCII letters.
std::string LowerCase(std::string_view text);

}  // namespace config

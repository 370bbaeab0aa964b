// Sizes, durations, times and counts as messages and tables show them. Pure functions, thread-safe.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/clock.h"

namespace text {

// "1.2 GiB", "402 MiB", "17 B".
std::string SizeText(uint64_t bytes);
// "0.8 s", "1 m 52 s", "3 h 2 m", "7 d".
std::string SpanText(base::Duration span);
// "2026-08-10 02:14:06Z", or "-" for 0.
std::string TimeText(base::Duration wall);
// "214,882".
std::string CountText(uint64_t count);
// "1 key", "1,200 keys". Give `plural` where it is not `singular` with an s.
std::string Counted(uint64_t count, std::string_view singular, std::string_view plural = {});

}  // namespace text

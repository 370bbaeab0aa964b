#include "text/format.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cmath>
#include <iterator>

#include "base/time_text.h"

namespace text {

std::string SizeText(uint64_t bytes) {
  constexpr const char* kUnits[] = {"B", "KiB", "MiB", "GiB", "TiB", "PiB"};
  double value = static_cast<double>(bytes);
  size_t unit = 0;
  while (value >= 1024 && unit + 1 < std::size(kUnits)) {
    value /= 1024;
    ++unit;
  }
  if (unit == 0) return fmt::format("{} B", bytes);
  return value < 10 ? fmt::format("{:.1f} {}", value, kUnits[unit])
                    : fmt::format("{:.0f} {}", value, kUnits[unit]);
}

std::string SpanText(base::Duration span) {
  const double seconds = std::chrono::duration<double>(span).count();
  if (seconds < 10) return fmt::format("{:.1f} s", std::max(0.0, seconds));
  const int64_t s = std::llround(seconds);
  if (s < 60) return fmt::format("{} s", s);
  if (s < 3600) {
    return s % 60 == 0 ? fmt::format("{} m", s / 60) : fmt::format("{} m {} s", s / 60, s % 60);
  }
  if (s < 48 * 3600) {
    return s / 60 % 60 == 0 ? fmt::format("{} h", s / 3600)
                            : fmt::format("{} h {} m", s / 3600, s / 60 % 60);
  }
  return fmt::format("{} d", s / 86400);
}

std::string TimeText(base::Duration wall) {
  if (wall == base::Duration(0)) return "-";
  std::string text = base::Rfc3339(wall, 0);
  text[10] = ' ';
  return text;
}

std::string CountText(uint64_t count) {
  std::string digits = std::to_string(count);
  for (size_t at = digits.size(); at > 3; at -= 3) digits.insert(at - 3, ",");
  return digits;
}

std::string Counted(uint64_t count, std::string_view singular, std::string_view plural) {
  if (count == 1) return fmt::format("1 {}", singular);
  if (plural.empty()) return fmt::format("{} {}s", CountText(count), singular);
  return fmt::format("{} {}", CountText(count), plural);
}

}  // namespace text

#include "text/times.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <charconv>
#include <cstdlib>
#include <ctime>
#include <fstream>
#include <regex>
#include <set>

#include "base/bytes.h"
#include "base/status.h"
#include "base/time_text.h"
#include "text/escape.h"

namespace text {
namespace {

using std::chrono::seconds;

constexpr size_t kTimeBytesMax = 100;
constexpr seconds kDay = std::chrono::hours(24);
constexpr std::string_view kWeekdays = "thu fri sat sun mon tue wed";  // from 1970-01-01 on
constexpr double kSecondsMax = 9.2e9;  // what nanoseconds since 1970 can hold

absl::Status InvalidTime(std::string_view typed, std::string_view advice) {
  return base::MakeStatus(absl::StatusCode::kInvalidArgument, "invalid time \"{}\": {}",
                          Escape(typed.substr(0, kTimeBytesMax)), advice);
}

std::string OffsetText(seconds offset) {
  const int64_t minutes = std::abs(offset.count()) / 60;
  return fmt::format("{}{:02}:{:02}", offset.count() < 0 ? '-' : '+', minutes / 60, minutes % 60);
}

// Without surrounding blanks, in lower case.
std::string Folded(std::string_view typed) {
  std::string out(typed);
  out.erase(out.find_last_not_of(" \t\r\n") + 1);
  out.erase(0, out.find_first_not_of(" \t"));
  for (char& c : out) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
  return out;
}

// "1h30m ago", "1 hour 30 minutes ago".
std::optional<base::Duration> ReadAgo(std::string left, base::Duration now) {
  static const std::regex kPart(
      R"(^(\d+(?:\.\d+)?) *(s(?:ec(?:ond)?s?)?|m(?:in(?:ute)?s?)?|h(?:(?:ou)?rs?)?|d(?:ays?)?|w(?:eeks?)?)(?![a-z]),? *)");
  double total = 0;
  std::smatch part;
  bool any = false;
  while (std::regex_search(left, part, kPart)) {
    constexpr double kUnitSeconds[] = {1, 60, 3600, 86400, 7 * 86400};
    total += std::strtod(part.str(1).c_str(), nullptr) *
             kUnitSeconds[std::string_view("smhdw").find(part.str(2)[0])];
    left = part.suffix().str();
    any = true;
  }
  if (!any || left != "ago" || total > kSecondsMax) return std::nullopt;
  const auto span = std::chrono::round<base::Duration>(std::chrono::duration<double>(total));
  return span <= now ? std::optional(now - span) : std::nullopt;
}

// "@1798223019.5".
std::optional<base::Duration> ReadEpoch(const std::string& typed) {
  static const std::regex kEpoch(R"(@(\d{1,10})(?:\.(\d+))?)");
  std::smatch parts;
  if (!std::regex_match(typed, parts, kEpoch)) return std::nullopt;
  const int64_t whole = std::stoll(parts.str(1));
  if (static_cast<double>(whole) > kSecondsMax) return std::nullopt;
  return seconds(whole) + base::Duration(std::stoll((parts.str(2) + "000000000").substr(0, 9)));
}

// What a clock and a calendar show.
struct ClockReading {
  std::string date;  // "2026-12-25"; empty: not given
  std::string time;  // "18:23:39.5"
  std::optional<seconds> offset;
  std::string day;  // instead of a date: "today", "yesterday", or a weekday as in kWeekdays
};

std::optional<ClockReading> ReadClock(const std::string& typed) {
  // Go prints the zone's name behind the offset.
  static const std::string kZone =
      R"( *(?:(z|utc|gmt)|([+-])([01]\d|2[0-3])(?::?([0-5]\d))?(?: [a-z]{3,5})?)?)";
  static const std::regex kExtended(
      R"((?:(\d{4})-(\d\d)-(\d\d)(?:t| +|$))?(?:(\d\d?):(\d\d)(?::(\d\d(?:\.\d+)?))?)?)" + kZone);
  static const std::regex kCompact(R"((\d{4})(\d\d)(\d\d)t(\d\d)(\d\d)(\d\d)?)" + kZone);
  std::smatch m;
  if (!std::regex_match(typed, m, kExtended) && !std::regex_match(typed, m, kCompact)) {
    return std::nullopt;
  }
  if (!m[1].matched && !m[4].matched) return std::nullopt;

  ClockReading reading{.time = fmt::format("{:0>2}:{:0>2}:{:0>2}", m.str(4), m.str(5), m.str(6))};
  if (m[1].matched) reading.date = fmt::format("{}-{}-{}", m.str(1), m.str(2), m.str(3));
  if (m[7].matched) reading.offset = seconds(0);
  if (m[8].matched) {
    const int minutes = std::stoi(m.str(9)) * 60 + std::stoi("0" + m.str(10));
    reading.offset = std::chrono::minutes(m.str(8) == "-" ? -minutes : minutes);
  }
  return reading;
}

// "yesterday 14:00", "tuesday".
std::optional<ClockReading> ReadNamedDay(const std::string& typed) {
  static const std::regex kNamedDay(
      "(?:(today|yesterday)|((?:mon|fri|sun)(?:day)?|"
      "tue(?:sday)?|wed(?:nesday)?|thu(?:rsday)?|sat(?:urday)?))(?: +(.+))?");
  std::smatch m;
  if (!std::regex_match(typed, m, kNamedDay)) return std::nullopt;
  std::optional<ClockReading> reading = ReadClock(m[3].matched ? m.str(3) : "00:00");
  if (!reading.has_value() || !reading->date.empty()) return std::nullopt;
  reading->day = m[1].matched ? m.str(1) : m.str(2).substr(0, 3);
  return reading;
}

// How long before `today`, which has the reading's time of day, the reading is.
base::Duration DaysBack(const ClockReading& reading, base::Duration today, base::Duration now) {
  if (reading.day.empty()) return today > now ? kDay : seconds(0);
  if (reading.day == "today" || reading.day == "yesterday") {
    return reading.day == "today" ? seconds(0) : kDay;
  }
  const auto weekday = static_cast<int64_t>(kWeekdays.find(reading.day) / 4);
  const int64_t days = (today / kDay + 7 - weekday) % 7;
  return kDay * (days == 0 && today > now ? 7 : days);
}

// The offsets with which clocks of `zone` show `shown`: none in a skipped hour, two in a repeated
// one.
std::set<seconds> OffsetsShowing(base::Duration shown, Zone zone) {
  const seconds whole = std::chrono::floor<seconds>(shown);
  std::set<seconds> offsets;
  for (const seconds offset : {zone(whole - kDay), zone(whole + kDay)}) {
    if (zone(whole - offset) == offset) offsets.insert(offset);
  }
  return offsets;
}

absl::StatusOr<base::Duration> Resolve(std::string_view typed, const ClockReading& reading,
                                       base::Duration now, Zone zone) {
  const base::Duration shown_now =
      now + (reading.offset ? *reading.offset : zone(std::chrono::floor<seconds>(now)));
  const std::string date =
      reading.date.empty() ? base::Rfc3339(shown_now, 0).substr(0, 10) : reading.date;
  std::optional<base::Duration> shown = base::ParseRfc3339(date + "T" + reading.time + "Z");
  if (!shown) return InvalidTime(typed, "there is no such date or time of day");
  if (reading.date.empty()) *shown -= DaysBack(reading, *shown, shown_now);
  if (reading.offset) return *shown - *reading.offset;

  const std::set<seconds> offsets = OffsetsShowing(*shown, zone);
  if (offsets.empty()) {
    return InvalidTime(typed, "local clocks skipped it; add a zone, such as Z or +02:00");
  }
  if (offsets.size() > 1) {
    return InvalidTime(typed,
                       fmt::format("local clocks showed it twice; add {} or {}",
                                   OffsetText(*offsets.rbegin()), OffsetText(*offsets.begin())));
  }
  return *shown - *offsets.begin();
}

// Whether the C library understands this value of TZ: a rule such as "CET-1CEST", or a zone file.
bool IsKnownZone(std::string zone) {
  static const std::regex kNeedsNoFile(
      R"(|(Etc/)?(UTC|UCT|GMT|Z|Zulu|Universal)|/etc/localtime|([A-Za-z]{3,}|<[-+\w]{3,}>)[-+]?\d.*)");
  if (zone.starts_with(':')) zone.erase(0, 1);
  if (zone.size() <= kTimeBytesMax && std::regex_match(zone, kNeedsNoFile)) return true;
  const char* folder = std::getenv("TZDIR");
  if (folder == nullptr || *folder == '\0') folder = "/usr/share/zoneinfo";
  std::string magic(4, '\0');
  std::ifstream(zone.starts_with('/') ? zone : fmt::format("{}/{}", folder, zone))
      .read(magic.data(), 4);
  return magic == "TZif";
}

}  // namespace

seconds LocalOffset(seconds time) {
  const std::time_t at = time.count();
  std::tm local{};
  return seconds(::localtime_r(&at, &local) == nullptr ? 0 : local.tm_gmtoff);
}

absl::StatusOr<base::Duration> ParseTime(std::string_view typed, base::Duration now, Zone zone) {
  if (typed.size() <= kTimeBytesMax) {
    const std::string folded = Folded(typed);
    if (folded == "now") return now;
    if (const auto time = base::ParseRfc3339(typed)) return *time;
    if (const auto time = ReadAgo(folded, now)) return *time;
    if (const auto time = ReadEpoch(folded)) return *time;
    if (const auto reading = ReadClock(folded)) return Resolve(typed, *reading, now, zone);
    if (const auto reading = ReadNamedDay(folded)) return Resolve(typed, *reading, now, zone);
  }
  return InvalidTime(
      typed,
      R"(use 2026-08-10T02:14:06Z, "2026-08-10 02:14", 02:14, "yesterday 14:00", "10m ago" or now)");
}

absl::StatusOr<base::Duration> ParseLocalTime(std::string_view typed, base::Duration now) {
  bool needs_zone = false;
  absl::StatusOr<base::Duration> time = ParseTime(typed, now, [&](seconds at) {
    needs_zone = true;
    return LocalOffset(at);
  });
  const char* zone = std::getenv("TZ");
  if (!needs_zone || zone == nullptr || IsKnownZone(zone)) return time;
  return InvalidTime(typed, fmt::format("TZ is \"{}\", but this host has no such time zone; add a "
                                        "zone such as Z or +02:00, or install tzdata",
                                        Escape(zone)));
}

std::string TimeWithZone(base::Duration time, Zone zone) {
  const seconds offset = zone(std::chrono::floor<seconds>(time));
  const std::string local = base::Rfc3339(time + offset, 0);
  return fmt::format("{} {} {} ({})", local.substr(0, 10), local.substr(11, 8), OffsetText(offset),
                     base::Rfc3339(time, 0));
}

absl::StatusOr<std::optional<int64_t>> ParseRevision(std::string_view typed) {
  const auto read = [&](int radix) -> std::optional<int64_t> {
    int64_t value = 0;
    const auto [end, error] =
        std::from_chars(typed.data(), typed.data() + typed.size(), value, radix);
    if (error != std::errc() || end != typed.data() + typed.size()) return std::nullopt;
    return value;
  };
  if (typed.empty() || typed[0] == '-') return std::optional<int64_t>();
  const std::optional<int64_t> decimal = read(10);
  const std::optional<int64_t> hex = read(16);
  if (typed.size() != 16 || typed[0] != '0' || !hex || hex == decimal) return decimal;
  return base::MakeStatus(
      absl::StatusCode::kInvalidArgument,
      "{} is ambiguous: the names of backups have revisions in hexadecimal; write {} for that "
      "one{}",
      typed, *hex, decimal ? fmt::format(", or {} without the zeros", *decimal) : "");
}

absl::StatusOr<std::optional<NamedRevision>> ParseNamedRevision(std::string_view typed) {
  const size_t at = typed.find('@');
  ASSIGN_OR_RETURN(const std::optional<int64_t> revision, ParseRevision(typed.substr(0, at)));
  if (!revision.has_value()) return std::optional<NamedRevision>();
  NamedRevision named{.revision = *revision};
  if (at != std::string_view::npos &&
      (!base::ParseHex16(typed.substr(at + 1), &named.digest) || named.digest == 0)) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "\"{}\" is not REVISION@DIGEST, with 16 hex digits", Escape(typed));
  }
  return std::optional(named);
}

}  // namespace text

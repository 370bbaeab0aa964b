// Reads the alarms that a member lists among the errors of its Status response. Thread-safe.
#pragma once

#include <charconv>
#include <compare>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace cluster {

// Among those errors while a peer has other data, and no majority tells which is right.
inline constexpr std::string_view kDisputedError = "engram: disputed";

struct RaisedAlarm {
  uint64_t member_id = 0;  // 0 if the alarm names none
  std::string type;

  bool is_corrupt() const { return type == "CORRUPT"; }
  friend auto operator<=>(const RaisedAlarm&, const RaisedAlarm&) = default;
};

// Reads an error such as "memberID:7 alarm:NOSPACE". Returns nothing for any other error.
inline std::optional<RaisedAlarm> AlarmInError(std::string_view error) {
  constexpr std::string_view kMember = "memberID:";
  constexpr std::string_view kAlarm = "alarm:";
  const size_t at = error.find(kAlarm);
  if (at == std::string_view::npos) return std::nullopt;
  const std::string_view type = error.substr(at + kAlarm.size());
  RaisedAlarm alarm{.type = std::string(type.substr(0, type.find(' ')))};
  if (error.starts_with(kMember))
    std::from_chars(error.data() + kMember.size(), error.data() + error.size(), alarm.member_id);
  return alarm;
}

}  // namespace cluster

#include "catalog/suspicion_cause.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <utility>

namespace catalog {
namespace {

// Empty if `text` lacks `marker`. An object's name has no blank.
std::string_view WordAfter(std::string_view text, std::string_view marker) {
  const size_t at = text.find(marker);
  if (at == std::string_view::npos) return {};
  text.remove_prefix(at + marker.size());
  return text.substr(0, text.find(' '));
}

// 0 if it is none.
template <typename Number>
Number NumberIn(std::string_view word, int radix) {
  Number number = 0;
  std::from_chars(word.data(), word.data() + word.size(), number, radix);
  return number;
}

// `stored` may end with " (members OWN and OTHER disagree: ...)".
cause::Dispute DisputeWithSnapshot(std::string_view stored, std::string_view name,
                                   int64_t revision) {
  const std::string_view members =
      stored.substr(std::min(stored.find(" (members "), stored.size()));
  return {.with_snapshot = std::string(name),
          .with_member = NumberIn<uint64_t>(WordAfter(members, " and "), 16),
          .revision = revision};
}

using NamedCauses = std::array<std::pair<std::string_view, SuspicionCause>, 7>;
const NamedCauses& AllCauses() {
  static const NamedCauses all = {{{"break", cause::Break{}},
                                   {"keys lost", cause::KeysLost{}},
                                   {"salvage", cause::Salvage{}},
                                   {"dispute", cause::Dispute{}},
                                   {"corrupt source", cause::CorruptSource{}},
                                   {"distrusted", cause::Distrusted{}},
                                   {"follows", cause::Follows{}}}};
  return all;
}

}  // namespace

std::string_view CauseName(const SuspicionCause& cause) {
  for (const auto& [name, one] : AllCauses()) {
    if (one.index() == cause.index()) return name;
  }
  return "unknown";
}

SuspicionCause CauseNamed(std::string_view name) {
  for (const auto& [known, cause] : AllCauses()) {
    if (known == name) return cause;
  }
  return cause::Unknown{};
}

SuspicionCause ParseSuspicion(std::string_view stored) {
  if (stored.empty()) return cause::None{};
  if (stored == kCorruptAlarm) return cause::CorruptSource{};
  if (stored == kSalvaged) return cause::Salvage{};
  if (stored.starts_with(kDistrusted)) return cause::Distrusted{};
  if (stored.starts_with(kFollowsSuspect)) return cause::Follows{};
  if (stored.starts_with(kHistoryBroke) || stored.starts_with("it does not continue timeline "))
    return cause::Break{};
  // These may begin with a user's prefix, so they come before the disputes.
  if (stored.ends_with(" are gone") || stored.ends_with(" more prefixes")) return cause::KeysLost{};
  if (stored.starts_with("HashKV at revision ")) {
    const std::string_view other = WordAfter(stored, " in ");
    return other == "the" || other.empty() ? cause::Dispute{}
                                           : DisputeWithSnapshot(stored, other, 0);
  }
  // Without a revision at which they still agreed, it is not known since when they differ.
  const bool dated = stored.starts_with("revision ");
  const std::string_view other = dated || stored.starts_with("the state at revision ")
                                     ? WordAfter(stored, " is not what ")
                                     : std::string_view();
  if (other.empty()) return cause::Unknown{};
  if (other == "the") return cause::Dispute{.with_archive = true};
  return DisputeWithSnapshot(stored, other,
                             dated ? NumberIn<int64_t>(WordAfter(stored, "revision "), 10) : 0);
}

}  // namespace catalog

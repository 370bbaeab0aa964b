#include "catalog/suspicion_cause.h"

namespace catalog {
namespace {

// Empty if `text` lacks `marker`. An object's name has no blank.
std::string_view WordAfter(std::string_view text, std::string_view marker) {
  const size_t at = text.find(marker);
  if (at == std::string_view::npos) return {};
  text.remove_prefix(at + marker.size());
  return text.substr(0, text.find(' '));
}

}  // namespace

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
    return cause::Dispute{.with_snapshot = other == "the" ? std::string_view() : other};
  }
  const std::string_view other =
      stored.starts_with("revision ") ? WordAfter(stored, " is not what ") : std::string_view();
  if (other.empty()) return cause::Unknown{};
  return other == "the" ? cause::Dispute{.with_archive = true}
                        : cause::Dispute{.with_snapshot = other};
}

}  // namespace catalog

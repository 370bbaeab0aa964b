// Why a snapshot is suspect, as a type, so that no decision depends on the words of a message.
// Stores of formats 1 and 2 have only the sentence; this is the only place that reads it. Pure
// functions, thread-safe.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <variant>

namespace catalog {

// The stored texts that others build on.
inline constexpr std::string_view kCorruptAlarm = "the member that sent it has a CORRUPT alarm";
inline constexpr std::string_view kSalvaged =
    "the member's db was salvaged, which drops the keys of damaged pages";
inline constexpr std::string_view kDistrusted = "not trusted, because members disagreed: ";
inline constexpr std::string_view kFollowsSuspect = "it follows a suspect snapshot: ";
inline constexpr std::string_view kHistoryBroke =
    "the cluster's history broke, and not by a restore of engram-keeper: ";

namespace cause {
struct None {};
struct Break {};
struct KeysLost {};
struct Salvage {};
// It differs from other data of the cluster. Which side is wrong is not known.
struct Dispute {
  bool with_archive = false;
  std::string with_snapshot;  // its name; empty for the archive or a member's HashKV
  uint64_t with_member = 0;   // who sent that snapshot; 0: the same member, or unknown
  int64_t revision = 0;       // the first that differs from that snapshot; 0: unknown
};
// The cluster itself has found that its source differs.
struct CorruptSource {};
// It was a side of a dispute that a person accepted. It raises no alarm, but proves nothing, and is
// restored only where no other snapshot serves.
struct Distrusted {};
// It carries on the alarm of an earlier snapshot.
struct Follows {};
// Of a later release, for example. It counts like a break.
struct Unknown {};
}  // namespace cause

using SuspicionCause =
    std::variant<cause::None, cause::Break, cause::KeysLost, cause::Salvage, cause::Dispute,
                 cause::CorruptSource, cause::Distrusted, cause::Follows, cause::Unknown>;

SuspicionCause ParseSuspicion(std::string_view stored);

// As format 3 stores it, without the fields of a dispute. A name of a later release is Unknown.
std::string_view CauseName(const SuspicionCause& cause);
SuspicionCause CauseNamed(std::string_view name);

}  // namespace catalog

// When autopilot refuses growth, compacts and defragments. Pure functions, thread-safe.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>

#include "base/clock.h"
#include "mvcc/usage_table.h"
#include "space/timeline.h"

namespace space {

using PrefixSet = std::set<std::string, std::less<>>;

// Such as the renewal of a Lease object, or the registration of a process.
inline constexpr int64_t kSmallWriteBytes = 4096;
// An update that adds no more than this to a value is not growth.
inline constexpr int64_t kSmallGrowthBytes = 512;

// How full a store is, in bytes of the db file. The limit is the quota. Free disk space is no
// limit: it is a fact of one host, and compactions and refusals affect the whole cluster.
struct Fill {
  int64_t limit = 1;
  int64_t used = 0;
  int64_t data = 0;  // what would still be used without history

  int64_t history() const { return used - data; }
  int64_t free() const { return limit - used; }
  int64_t room() const { return limit - data; }
};

// --- refusing growth ---

struct Refusals {
  PrefixSet prefixes;
  PrefixSet pooled;  // whose growth adds up to that of a parent in `prefixes`
  // The most live bytes that each prefix had before growth counted.
  std::map<std::string, int64_t, std::less<>> usual_bytes;
  // When each prefix was first seen with its present number of writes.
  struct Written {
    int64_t writes = 0;
    base::Duration time{};
  };
  std::map<std::string, Written, std::less<>> written;

  bool any() const { return !prefixes.empty(); }
};

// Whether the store is so full that growth counts. If not, the caller resets each prefix's growth.
bool CountsGrowth(const Fill& fill, const Refusals& now);
// Each prefix may grow by a share of the room that is left. Returns those that have used it up.
// One that only returns to its usual size may take half of the room instead. None is refused unless
// another writer of the last hour needs the room.
Refusals NextRefusals(const Fill& fill, std::span<const mvcc::PrefixUsage> rows,
                      const Refusals& now, base::Duration time);

// What is known of a prefix's growth, and cannot be read from the db. It outlasts a restart and the
// receipt of a snapshot, after which the meter counts from zero.
struct Counted {
  int64_t base_bytes = 0;  // its live bytes before that growth
  int64_t growth_bytes = 0;
  int64_t usual_bytes = 0;  // see Refusals
  bool refused = false;
  bool written = false;  // within the last hour

  friend bool operator==(const Counted&, const Counted&) = default;
};
using CountedPrefixes = std::map<std::string, Counted, std::less<>>;

CountedPrefixes CountedOf(std::span<const mvcc::PrefixUsage> rows, const Refusals& refusals,
                          base::Duration time);
// Returns the refusals to go on from after a restart.
Refusals RefusalsOf(const CountedPrefixes& counted, base::Duration time);
// Adds to each row the growth from before the meter's start, less what was deleted since.
void AddEarlierGrowth(const CountedPrefixes& earlier, std::span<mvcc::PrefixUsage> rows);

// --- compacting ---

// How urgent a compaction is. The leader acts first, so that members seldom both propose one.
enum class Pressure : uint8_t { kNone, kLeaderActs, kAnyMemberActs, kCritical };
Pressure PressureOf(const Fill& fill);

// Returns how long even the fastest writers would need to cause any pressure.
base::Duration TimeToPressure(const Fill& fill);

// Returns the prefixes whose writes wait for a compaction: those with much of the history, if the
// pressure is critical.
PrefixSet PrefixesToDelay(const Fill& fill, std::span<const mvcc::PrefixUsage> rows);

// Whether a write that has waited in vain for a compaction still leaves room for other prefixes.
// `earlier_bytes` are those of such writes that `fill` may not show yet.
bool AdmitsOverdue(const Fill& fill, int64_t earlier_bytes, int64_t bytes);

struct CompactionFacts {
  Fill fill;
  int64_t compact_revision = 0;
  int64_t removed_bytes = 0;  // of all the history that the timeline has seen
  // Every watcher has been sent all events up to here, on the members that have said so.
  int64_t watched_revision = 0;
  bool knows_all_watchers = false;
  base::Duration now{};
  base::Duration election_timeout{};
};
// Returns the lowest revision that frees enough, or the highest that the watchers allow; nothing
// if that frees too little.
std::optional<int64_t> RevisionToCompact(const CompactionFacts& facts, const Timeline& timeline);

// --- defragmenting ---

struct FileFacts {
  int64_t file_bytes = 0;
  int64_t used_bytes = 0;
  int64_t disk_free_bytes = 0;
  int64_t file_quota_bytes = -1;  // negative unless the quota counts free pages too
  int64_t limit_bytes = INT64_MAX;
  // An estimate of the new file. Compactions leave pages half empty, and those count as used.
  int64_t packed_bytes = INT64_MAX;
  int64_t data_bytes = 0;  // see Fill
};
bool GainsFromDefragmentation(const FileFacts& facts);
// Whether it gains, and the disk has room for the copy.
bool ShouldDefragment(const FileFacts& facts);

struct Defragmented {
  int64_t file_bytes = 0;  // before
  base::Duration time{};
  base::Duration pause{};  // until the next one may start
};
// The pause doubles for as long as the file is as large again soon after it.
Defragmented NextDefragmented(const std::optional<Defragmented>& last, int64_t file_bytes,
                              base::Duration now);
// When the pause after `last` ends. It is short if partly empty pages fill the store.
base::Duration PauseEnd(const Defragmented& last, const FileFacts& facts);

}  // namespace space

#include "space/policy.h"

#include <algorithm>
#include <map>
#include <string_view>
#include <utility>
#include <vector>

#include "mvcc/disk_reserve.h"

namespace space {
namespace {

constexpr int64_t kGrowthCountsFromPercent = 88;
constexpr int64_t kRefusalsEndBelowPercent = 85;
constexpr int64_t kSharesOfRoom = 5;
constexpr base::Duration kWriterGoneAfter = std::chrono::hours(1);
// In election timeouts: history that is always kept, and the lag of a watcher that keeps up.
constexpr int kYoungHistory = 1;
constexpr int kWatcherPatience = 10;

constexpr int64_t kReclaimedBytesMin = 8 << 20;
constexpr base::Duration kDefragmentPauseMin = std::chrono::minutes(1);
constexpr base::Duration kDefragmentPauseMax = std::chrono::hours(24);
constexpr base::Duration kUrgentDefragmentPauseMax = std::chrono::minutes(10);
// A file that needs longer than this after a pause to grow back does so in normal use.
constexpr base::Duration kRoutineRegrowthTime = std::chrono::minutes(15);
constexpr int64_t kPackingCountsFromPercent = 80;  // before any growth is refused

bool DataReaches(const Fill& fill, int64_t percent) {
  return fill.data >= fill.limit / 100 * percent;
}

// Less than this is neither a cause nor worth a compaction.
int64_t NoticeableBytes(const Fill& fill) { return std::max<int64_t>(fill.limit / 200, 64 << 10); }

// History may take half of the room that the data leaves, and fill four fifths of the store.
int64_t FreeBytesWantedMax(const Fill& fill) { return fill.limit / 5; }
int64_t FreeBytesWanted(const Fill& fill) {
  return std::min(FreeBytesWantedMax(fill), fill.room() / 2);
}

// These cover keys that have nothing in common.
bool IsCatchAll(std::string_view prefix) {
  return prefix.empty() || prefix == mvcc::kKubernetesPrefix;
}

// An application has a first directory of its own, and Kubernetes a writer for each resource.
std::string_view WriterOf(std::string_view prefix) {
  const std::string_view parent = mvcc::ParentPrefix(prefix);
  return IsCatchAll(parent) ? prefix : parent;
}

// make-mirror writes its position with the keys that it copies.
constexpr std::string_view kMirrorPositions("\0engram-mirror/", 15);

bool HasOtherWriter(std::string_view prefix, const Refusals& refusals, base::Duration time) {
  return std::ranges::any_of(refusals.written, [time, writer = WriterOf(prefix)](const auto& row) {
    return time - row.second.time < kWriterGoneAfter && WriterOf(row.first) != writer &&
           !row.first.starts_with(kMirrorPositions);
  });
}

// Returns how much of its `share` a prefix has used. Growth up to its usual size is discounted, and
// not free: others may have taken the room since, and a deleted runaway may start again.
int64_t CountedGrowth(const mvcc::UsageCounts& counts, int64_t usual_bytes, const Fill& fill,
                      int64_t share) {
  const double discount =
      static_cast<double>(share) / static_cast<double>(std::max(fill.room(), share));
  return std::max(std::min(counts.growth_bytes, counts.live_bytes - usual_bytes),
                  static_cast<int64_t>(static_cast<double>(counts.growth_bytes) * discount));
}

// Partly empty pages count against the quota, and only a defragmentation frees them.
bool IsFilledByLoosePages(const FileFacts& facts) {
  return facts.data_bytes >= facts.limit_bytes / 100 * kPackingCountsFromPercent &&
         facts.used_bytes - facts.packed_bytes >= facts.limit_bytes / 20;
}

}  // namespace

bool CountsGrowth(const Fill& fill, const Refusals& now) {
  return DataReaches(fill, now.any() ? kRefusalsEndBelowPercent : kGrowthCountsFromPercent);
}

Refusals NextRefusals(const Fill& fill, std::span<const mvcc::PrefixUsage> rows,
                      const Refusals& now, base::Duration time) {
  Refusals next;
  const bool counts_growth = CountsGrowth(fill, now);
  for (const auto& [prefix, counts] : rows) {
    const auto known = now.usual_bytes.find(prefix);
    const int64_t usual =
        known == now.usual_bytes.end() ? counts.live_bytes - counts.growth_bytes : known->second;
    next.usual_bytes[prefix] = counts_growth ? usual : std::max(usual, counts.live_bytes);

    // Writes from before this member's start have no time, and count as made then.
    const auto last = now.written.find(prefix);
    if (counts.writes + counts.uncompacted_writes == 0 && last == now.written.end()) continue;
    const bool idle = last != now.written.end() && last->second.writes == counts.writes;
    next.written[prefix] = {counts.writes, idle ? last->second.time : time};
  }
  if (!counts_growth) return next;

  const int64_t share = std::max(fill.room() / kSharesOfRoom, NoticeableBytes(fill));
  struct Growth {
    int64_t bytes = 0;
    std::vector<std::pair<std::string_view, int64_t>> pooled;
  };
  std::map<std::string_view, Growth> growths;
  for (const mvcc::PrefixUsage& row : rows) {
    const int64_t bytes = CountedGrowth(row.counts, next.usual_bytes[row.prefix], fill, share);
    // A writer may spread its keys over many prefixes, each of them small.
    const std::string_view parent = mvcc::ParentPrefix(row.prefix);
    const bool pooled = bytes < share / 2 && !IsCatchAll(parent);
    Growth& growth = growths[pooled ? parent : row.prefix];
    growth.bytes += bytes;
    if (pooled && bytes > 0) growth.pooled.emplace_back(row.prefix, bytes);
  }
  for (const auto& [prefix, growth] : growths) {
    if (IsCatchAll(prefix) || growth.bytes < (now.prefixes.contains(prefix) ? share / 2 : share))
      continue;
    if (!HasOtherWriter(prefix, next, time)) continue;
    next.prefixes.emplace(prefix);
    // Those far below the mean are not the cause.
    for (const auto& [child, bytes] : growth.pooled) {
      if (bytes >= growth.bytes / std::ssize(growth.pooled) / 2) next.pooled.emplace(child);
    }
  }
  return next;
}

CountedPrefixes CountedOf(std::span<const mvcc::PrefixUsage> rows, const Refusals& refusals,
                          base::Duration time) {
  CountedPrefixes counted;
  for (const auto& [prefix, counts] : rows) {
    counted[prefix] = {.base_bytes = counts.live_bytes - counts.growth_bytes,
                       .growth_bytes = counts.growth_bytes};
  }
  for (const auto& [prefix, bytes] : refusals.usual_bytes) counted[prefix].usual_bytes = bytes;
  for (const std::string& prefix : refusals.prefixes) counted[prefix].refused = true;
  for (const auto& [prefix, last] : refusals.written)
    counted[prefix].written = time - last.time < kWriterGoneAfter;
  return counted;
}

Refusals RefusalsOf(const CountedPrefixes& counted, base::Duration time) {
  Refusals refusals;
  for (const auto& [prefix, known] : counted) {
    refusals.usual_bytes[prefix] = known.usual_bytes;
    if (known.refused) refusals.prefixes.insert(prefix);
    if (known.written) refusals.written[prefix] = {.time = time};
  }
  return refusals;
}

void AddEarlierGrowth(const CountedPrefixes& earlier, std::span<mvcc::PrefixUsage> rows) {
  for (auto& [prefix, counts] : rows) {
    const auto known = earlier.find(prefix);
    if (known == earlier.end()) continue;
    const int64_t lowest_since = counts.live_bytes - counts.growth_bytes;
    counts.growth_bytes += std::max<int64_t>(
        std::min(lowest_since - known->second.base_bytes, known->second.growth_bytes), 0);
  }
}

Pressure PressureOf(const Fill& fill) {
  const int64_t wanted = FreeBytesWanted(fill);
  if (fill.history() < NoticeableBytes(fill) || fill.free() >= wanted) return Pressure::kNone;
  if (fill.free() < wanted / 2) return Pressure::kCritical;
  return fill.free() < wanted / 4 * 3 ? Pressure::kAnyMemberActs : Pressure::kLeaderActs;
}

base::Duration TimeToPressure(const Fill& fill) {
  constexpr int64_t kBytesPerMillisecondMax = 1 << 20;
  const int64_t bytes = std::max<int64_t>(fill.free() - FreeBytesWantedMax(fill), 0);
  return std::chrono::milliseconds(std::min<int64_t>(bytes / kBytesPerMillisecondMax, INT32_MAX));
}

PrefixSet PrefixesToDelay(const Fill& fill, std::span<const mvcc::PrefixUsage> rows) {
  PrefixSet prefixes;
  if (PressureOf(fill) != Pressure::kCritical) return prefixes;
  for (const mvcc::PrefixUsage& row : rows) {
    if (row.counts.stored_history_bytes() >= fill.history() / 8) prefixes.insert(row.prefix);
  }
  return prefixes;
}

bool AdmitsOverdue(const Fill& fill, int64_t earlier_bytes, int64_t bytes) {
  return bytes <= kSmallWriteBytes ||
         fill.free() - earlier_bytes - bytes >= FreeBytesWanted(fill) / 8;
}

std::optional<int64_t> RevisionToCompact(const CompactionFacts& facts, const Timeline& timeline) {
  const Fill& fill = facts.fill;
  const Pressure pressure = PressureOf(fill);
  if (pressure == Pressure::kNone) return std::nullopt;

  const int64_t old = timeline.RevisionAt(facts.now - kWatcherPatience * facts.election_timeout);
  int64_t allowed = facts.watched_revision;
  if (!facts.knows_all_watchers) allowed = std::min(allowed, old);
  if (pressure == Pressure::kCritical) allowed = std::max(allowed, old);
  allowed =
      std::min(allowed, timeline.RevisionAt(facts.now - kYoungHistory * facts.election_timeout));

  const int64_t wanted =
      std::max(FreeBytesWanted(fill) / 2 * 3 - fill.free(), NoticeableBytes(fill));
  // Where the timeline only estimates, the last compaction may have removed less than it says.
  const int64_t behind = std::max(facts.removed_bytes, timeline.HistoryAt(facts.compact_revision));
  const int64_t revision = std::min(allowed, timeline.RevisionWith(behind + wanted));
  const int64_t freed = timeline.HistoryAt(revision) - facts.removed_bytes;
  if (revision <= facts.compact_revision || freed < NoticeableBytes(fill) / 2) return std::nullopt;
  return revision;
}

bool GainsFromDefragmentation(const FileFacts& facts) {
  if (IsFilledByLoosePages(facts)) return true;
  const int64_t needed = std::min(facts.used_bytes, facts.packed_bytes);
  const int64_t reclaimed = facts.file_bytes - needed;
  if (facts.file_quota_bytes >= 0 && facts.file_bytes >= facts.file_quota_bytes / 10 * 9 &&
      reclaimed >= facts.file_quota_bytes / 10) {
    return true;
  }
  return reclaimed >= std::max(std::min(kReclaimedBytesMin, facts.limit_bytes / 3), needed / 2);
}

bool ShouldDefragment(const FileFacts& facts) {
  return GainsFromDefragmentation(facts) &&
         facts.disk_free_bytes >= facts.used_bytes + mvcc::kDiskReserveBytes;
}

Defragmented NextDefragmented(const std::optional<Defragmented>& last, int64_t file_bytes,
                              base::Duration now) {
  const bool in_vain = last.has_value() && file_bytes >= last->file_bytes / 4 * 3 &&
                       now - last->time < last->pause + kRoutineRegrowthTime;
  return {.file_bytes = file_bytes,
          .time = now,
          .pause = in_vain ? std::min(2 * last->pause, kDefragmentPauseMax) : kDefragmentPauseMin};
}

base::Duration PauseEnd(const Defragmented& last, const FileFacts& facts) {
  return last.time + (IsFilledByLoosePages(facts) ? std::min(last.pause, kUrgentDefragmentPauseMax)
                                                  : last.pause);
}

}  // namespace space

#include "changes/index.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstring>
#include <set>
#include <unordered_map>
#include <utility>

#include "base/crc32c.h"
#include "base/sha256.h"
#include "base/status.h"
#include "base/wire.h"
#include "changes/noise.h"

namespace changes {
namespace {

// Part of every tag. Raise it when the encoding or the rules of counting change.
constexpr int kIndexVersion = 1;
// An hour with more events is split, which bounds a file at about 4 MiB.
constexpr uint64_t kHourEventsMax = 1'000'000;

// A file is `repeated Summary summary = 1`:
//   Summary { uint64 tag = 1; repeated Minute minute = 2; bytes key_hashes = 3; }
//   Minute  { uint64 minute = 1; uint64 changes = 2; uint64 deletions = 3; }
// NAME.keys has a summary for each piece. NAME.counts has one for the whole hour, without keys.
std::string FileName(const std::vector<catalog::Piece>& hour, std::string_view ending) {
  return fmt::format("{:016x}.{}", hour.front().first, ending);
}

uint64_t TagOf(std::span<const catalog::Piece> pieces) {
  base::Sha256Stream stream;
  for (const catalog::Piece& piece : pieces) {
    stream.Update(fmt::format("{} {} {} {}\n", kIndexVersion, piece.segment->stored_sha256,
                              piece.first, piece.last));
  }
  uint64_t tag = 0;
  std::memcpy(&tag, stream.Finish().data(), sizeof(tag));
  return tag | 1;
}

void AddMinutes(const Minutes& from, Minutes* to) {
  for (const auto& [minute, counts] : from) {
    MinuteCounts& sum = (*to)[minute];
    sum.changes += counts.changes;
    sum.deletions += counts.deletions;
  }
}

Minutes MinutesOf(const std::vector<PieceSummary>& summaries) {
  Minutes minutes;
  for (const PieceSummary& summary : summaries) AddMinutes(summary.minutes, &minutes);
  return minutes;
}

bool MayHold(const PieceSummary& summary, uint32_t hash) {
  size_t low = 0, high = summary.key_hashes.size() / sizeof(hash);
  while (low < high) {
    const size_t middle = low + (high - low) / 2;
    uint32_t found = 0;
    std::memcpy(&found, summary.key_hashes.data() + middle * sizeof(hash), sizeof(hash));
    if (found == hash) return true;
    if (found < hash) {
      low = middle + 1;
    } else {
      high = middle;
    }
  }
  return summary.tag == 0;
}

absl::StatusOr<PieceSummary> ReadPiece(const FetchSegment& fetch, const catalog::Piece& piece) {
  PieceSummary summary{.tag = TagOf({&piece, 1})};
  std::vector<uint32_t> hashes;
  RETURN_IF_ERROR(ForEachEvent(fetch, piece, [&](const Event& event) {
    hashes.push_back(base::Crc32c(0, event.kv.key));
    MinuteCounts& counts =
        summary.minutes[std::chrono::floor<std::chrono::minutes>(event.time).count()];
    ++counts.changes;
    if (event.deleted && SubjectOf(event.kv.key).churn == Churn::kNone) ++counts.deletions;
  }));

  std::sort(hashes.begin(), hashes.end());
  hashes.erase(std::unique(hashes.begin(), hashes.end()), hashes.end());
  for (const uint32_t hash : hashes) {
    summary.key_hashes.append(reinterpret_cast<const char*>(&hash), sizeof(hash));
  }
  return summary;
}

bool DecodeMinute(std::string_view bytes, Minutes* minutes) {
  int64_t minute = 0;
  MinuteCounts counts;
  base::wire::Reader reader(bytes);
  while (reader.Next()) {
    if (reader.field() == 1) minute = static_cast<int64_t>(reader.varint());
    if (reader.field() == 2) counts.changes = reader.varint();
    if (reader.field() == 3) counts.deletions = reader.varint();
  }
  (*minutes)[minute] = counts;
  return reader.ok();
}

bool DecodeSummary(std::string_view bytes, PieceSummary* summary) {
  base::wire::Reader reader(bytes);
  while (reader.Next()) {
    if (reader.field() == 1) summary->tag = reader.varint();
    if (reader.field() == 2 && !DecodeMinute(reader.bytes(), &summary->minutes)) return false;
    if (reader.field() == 3) summary->key_hashes = reader.bytes();
  }
  return reader.ok() && summary->key_hashes.size() % sizeof(uint32_t) == 0;
}

std::vector<PieceSummary> LoadSummaries(const Cache& cache, const std::string& name) {
  return DecodeSummaries(cache.Load(name).value_or("")).value_or(std::vector<PieceSummary>());
}

}  // namespace

std::string EncodeSummaries(std::span<const PieceSummary> summaries) {
  std::string out;
  for (const PieceSummary& summary : summaries) {
    std::string message;
    base::wire::AppendUint(&message, 1, summary.tag);
    for (const auto& [minute, counts] : summary.minutes) {
      std::string fields;
      base::wire::AppendUint(&fields, 1, static_cast<uint64_t>(minute));
      base::wire::AppendNonZero(&fields, 2, counts.changes);
      base::wire::AppendNonZero(&fields, 3, counts.deletions);
      base::wire::AppendBytes(&message, 2, fields);
    }
    base::wire::AppendNonEmpty(&message, 3, summary.key_hashes);
    base::wire::AppendBytes(&out, 1, message);
  }
  return out;
}

std::optional<std::vector<PieceSummary>> DecodeSummaries(std::string_view bytes) {
  std::vector<PieceSummary> summaries;
  base::wire::Reader reader(bytes);
  while (reader.Next()) {
    if (!DecodeSummary(reader.bytes(), &summaries.emplace_back())) return std::nullopt;
  }
  if (!reader.ok()) return std::nullopt;
  return summaries;
}

Index::Index(const std::vector<catalog::Piece>& pieces, FetchSegment fetch, const Cache& cache)
    : fetch_(std::move(fetch)), cache_(cache) {
  std::chrono::hours current{0};
  uint64_t event_count = 0;
  for (const catalog::Piece& piece : pieces) {
    const auto hour = std::chrono::floor<std::chrono::hours>(piece.segment->first_seen.to);
    if (hours_.empty() || hour != current || event_count >= kHourEventsMax) {
      hours_.emplace_back();
      current = hour;
      event_count = 0;
    }
    hours_.back().push_back(piece);
    event_count += piece.segment->events;
  }
}

absl::StatusOr<std::vector<PieceSummary>> Index::Summarize(const Hour& hour, bool store_counts) {
  std::unordered_map<uint64_t, PieceSummary> cached;
  for (PieceSummary& summary : LoadSummaries(cache_, FileName(hour, "keys"))) {
    const uint64_t tag = summary.tag;
    cached.emplace(tag, std::move(summary));
  }

  std::vector<PieceSummary> summaries;
  bool read_any = false, whole = true;
  for (const catalog::Piece& piece : hour) {
    if (auto node = cached.extract(TagOf({&piece, 1}))) {
      summaries.push_back(std::move(node.mapped()));
      continue;
    }
    absl::StatusOr<PieceSummary> read = ReadPiece(fetch_, piece);
    if (absl::IsDataLoss(read.status())) {
      warning_.Update(read.status());
      whole = false;
      summaries.emplace_back();
      continue;
    }
    RETURN_IF_ERROR(read.status());
    summaries.push_back(*std::move(read));
    read_any = true;
  }

  if (read_any) warning_.Update(cache_.Store(FileName(hour, "keys"), EncodeSummaries(summaries)));
  if (whole && (read_any || store_counts)) {
    const PieceSummary counts{.tag = TagOf(hour), .minutes = MinutesOf(summaries)};
    warning_.Update(cache_.Store(FileName(hour, "counts"), EncodeSummaries({&counts, 1})));
  }
  return summaries;
}

absl::StatusOr<Activity> Index::CountPerMinute(absl::FunctionRef<bool()> may_go_on) {
  Activity activity;
  for (auto hour = hours_.rbegin(); hour != hours_.rend(); ++hour) {
    const std::vector<PieceSummary> counts = LoadSummaries(cache_, FileName(*hour, "counts"));
    if (counts.size() == 1 && counts[0].tag == TagOf(*hour)) {
      AddMinutes(counts[0].minutes, &activity.minutes);
    } else if (may_go_on()) {
      ASSIGN_OR_RETURN(const auto summaries, Summarize(*hour, /*store_counts=*/true));
      AddMinutes(MinutesOf(summaries), &activity.minutes);
    } else {
      ++activity.hours_pending;
    }
  }
  RemoveUnusedFiles();
  return activity;
}

absl::Status Index::ForEachRangeWith(const std::vector<std::string>& keys, OnRange each) {
  std::vector<uint32_t> hashes;
  hashes.reserve(keys.size());
  for (const std::string& key : keys) hashes.push_back(base::Crc32c(0, key));

  RemoveUnusedFiles();
  for (auto hour = hours_.rbegin(); hour != hours_.rend(); ++hour) {
    ASSIGN_OR_RETURN(const auto summaries, Summarize(*hour, /*store_counts=*/false));
    for (size_t i = hour->size(); i-- > 0;) {
      const auto held = [&](uint32_t hash) { return MayHold(summaries[i], hash); };
      if (std::ranges::none_of(hashes, held)) continue;
      ASSIGN_OR_RETURN(const bool go_on, each({(*hour)[i].first, (*hour)[i].last}));
      if (!go_on) return absl::OkStatus();
    }
  }
  return absl::OkStatus();
}

void Index::RemoveUnusedFiles() {
  std::set<std::string> names;
  for (const Hour& hour : hours_) {
    names.insert(FileName(hour, "keys"));
    names.insert(FileName(hour, "counts"));
  }
  warning_.Update(cache_.KeepOnly(names));
}

}  // namespace changes

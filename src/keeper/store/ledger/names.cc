#include "ledger/names.h"

#include <fmt/format.h>

#include <algorithm>
#include <sstream>

#include "base/bytes.h"
#include "base/files.h"
#include "base/sha256.h"
#include "base/time_text.h"

namespace ledger {
namespace {

constexpr std::string_view kLogPart = "/log/";
constexpr std::string_view kChunkEnding = ".jsonl";
constexpr size_t kSeqDigits = 16;
constexpr std::string_view kManifestsPart = "manifests/";
constexpr std::string_view kManifestEnding = ".manifest";
constexpr std::string_view kIndexEnding = ".index";
constexpr std::string_view kCheckpointsPart = "/checkpoints/";
// A keeper of format 2 deletes old checkpoints by their names, also those that it cannot read. It
// does not know this ending, and its own checkpoints never outrank those with such a generation.
constexpr std::string_view kCheckpointEnding = ".jsonl.3.zst";
constexpr uint64_t kFirstGeneration = uint64_t{3} << 60;
constexpr std::string_view kFormat2CheckpointEnding = ".jsonl.zst";
constexpr std::string_view kSegmentsPart = "/archive/live/";
constexpr std::string_view kTrimmed = "trimmed";

// The length of "<cluster>/<timeline>/<writer>/" in a name; 0 when it has fewer parts.
size_t FolderBytes(std::string_view name) {
  size_t end = 0;
  for (int part = 0; part < 3; ++part) {
    end = name.find('/', end) + 1;
    if (end == 0) break;
  }
  return end;
}

// One flat folder, so that the folders of data objects hold nothing else.
std::string SidecarName(std::string_view object, std::string_view ending) {
  const size_t folder = FolderBytes(object);
  std::string file(object.substr(folder));
  std::replace(file.begin(), file.end(), '/', '_');
  return fmt::format("{}{}{}{}", object.substr(0, folder), kManifestsPart, file, ending);
}

// The number with which the name goes on after `part`.
std::optional<uint64_t> NumberAfter(std::string_view name, std::string_view part) {
  const size_t at = name.find(part);
  uint64_t number = 0;
  if (at == std::string_view::npos) return std::nullopt;
  if (!base::ParseHex16(name.substr(at + part.size(), kSeqDigits), &number)) return std::nullopt;
  return number <= uint64_t{INT64_MAX} ? std::optional(number) : std::nullopt;
}

}  // namespace

std::string LocalLogPath(const std::string& dir, const Place& place) {
  return base::JoinPath(
      dir, fmt::format("{}.{}.{}.jsonl", place.cluster, place.timeline.Name(), place.writer));
}

std::vector<SeqRange> Uncovered(const SeqRange& within, std::vector<SeqRange> ranges) {
  std::sort(ranges.begin(), ranges.end(),
            [](const SeqRange& a, const SeqRange& b) { return a.first < b.first; });
  std::vector<SeqRange> gaps;
  uint64_t have = within.first - 1;
  for (const SeqRange& range : ranges) {
    if (range.first > within.last) break;
    if (range.first - 1 > have) gaps.push_back({have + 1, range.first - 1});
    have = std::max(have, range.last);
  }
  if (have < within.last) gaps.push_back({have + 1, within.last});
  return gaps;
}

void AddToRuns(uint64_t seq, std::vector<SeqRange>* runs) {
  if (runs->empty() || runs->back().last + 1 != seq) runs->push_back({seq, seq});
  runs->back().last = seq;
}

std::string LogFolder(const Place& place) { return fmt::format("{}{}", place.Folder(), kLogPart); }

std::string ChunkName(const Place& place, SeqRange range) {
  return fmt::format("{}{:016x}-{:016x}{}", LogFolder(place), range.first, range.last,
                     kChunkEnding);
}

std::string HeadName(const Place& place) { return LogFolder(place) + "head.json"; }

std::string DecisionsFolder(const Place& place) { return place.Folder() + "/decisions/"; }

std::string DecisionsName(const Place& place, SeqRange range) {
  return fmt::format("{}{:016x}-{:016x}{}", DecisionsFolder(place), range.first, range.last,
                     kChunkEnding);
}

std::string ManifestName(std::string_view object) { return SidecarName(object, kManifestEnding); }
std::string IndexName(std::string_view object) { return SidecarName(object, kIndexEnding); }

std::optional<std::string> ObjectOfSidecar(std::string_view name) {
  const size_t folder = FolderBytes(name);
  std::string_view file = name.substr(folder);
  if (folder == 0 || !file.starts_with(kManifestsPart)) return std::nullopt;
  file.remove_prefix(kManifestsPart.size());
  if (file.find('/') != std::string_view::npos) return std::nullopt;
  if (!file.ends_with(kManifestEnding) && !file.ends_with(kIndexEnding)) return std::nullopt;
  std::string path(file.substr(0, file.rfind('.')));
  std::replace(path.begin(), path.end(), '_', '/');
  return std::string(name.substr(0, folder)) + path;
}

std::string BlockName(std::string_view roll_up, uint64_t offset) {
  return fmt::format("{}#{}", roll_up, offset);
}

bool IsSegmentName(std::string_view name) {
  return name.find(kSegmentsPart) != std::string_view::npos;
}

std::optional<int64_t> FirstRevisionOf(std::string_view name) {
  const std::optional<uint64_t> number = NumberAfter(name, kSegmentsPart);
  return number.has_value() ? std::optional(static_cast<int64_t>(*number)) : std::nullopt;
}

std::string StoreIdName(std::string_view cluster) { return fmt::format("{}/store.json", cluster); }

std::string CheckpointsFolder(std::string_view cluster) {
  return fmt::format("{}{}", cluster, kCheckpointsPart);
}

std::string CheckpointName(std::string_view cluster, uint64_t generation, std::string_view writer,
                           Time at) {
  return fmt::format("{}{:016x}-{}-{}{}", CheckpointsFolder(cluster), kFirstGeneration | generation,
                     writer, base::CompactUtc(at), kCheckpointEnding);
}

std::optional<uint64_t> GenerationOf(std::string_view name) {
  if (!name.ends_with(kCheckpointEnding) && !name.ends_with(kFormat2CheckpointEnding))
    return std::nullopt;
  if (name.find('/') != name.find(kCheckpointsPart)) return std::nullopt;
  return NumberAfter(name, kCheckpointsPart);
}

bool IsLedgerName(std::string_view cluster, std::string_view name) {
  const std::string_view file = name.substr(FolderBytes(name));
  return file.starts_with("log/") || (file.starts_with("decisions/") && ChunkRange(name)) ||
         GenerationOf(name).has_value() || name == StoreIdName(cluster);
}

std::string EncodeTrimMark(const TrimMark& mark) {
  const Beginning& began = mark.beginning;
  return fmt::format("{} {} {} {} {} {:d}\n", kTrimmed, mark.seq, mark.sha256, began.at.count(),
                     began.follows.has_value() ? began.follows->Name() : "-", began.blind);
}

std::optional<TrimMark> ParseTrimMark(std::string_view head) {
  if (!head.starts_with(kTrimmed)) return std::nullopt;
  std::istringstream words{std::string(head.substr(kTrimmed.size()))};
  TrimMark mark;
  int64_t at = 0;
  std::string follows;
  words >> mark.seq >> mark.sha256 >> at >> follows >> mark.beginning.blind;
  mark.beginning.at = Time(at);
  mark.beginning.follows = catalog::Timeline::Parse(follows);

  const std::string line = EncodeTrimMark(mark);
  base::Digest digest{};
  if (!head.starts_with(line) || !base::ParseDigest(mark.sha256, &digest)) return std::nullopt;
  mark.bytes = line.size();
  return mark;
}

std::optional<SeqRange> ChunkRange(std::string_view name) {
  const size_t slash = name.rfind('/');
  const std::string_view file = slash == std::string_view::npos ? name : name.substr(slash + 1);
  if (file.size() != 2 * kSeqDigits + 1 + kChunkEnding.size() || file[kSeqDigits] != '-' ||
      !file.ends_with(kChunkEnding)) {
    return std::nullopt;
  }
  SeqRange range;
  if (!base::ParseHex16(file.substr(0, kSeqDigits), &range.first) ||
      !base::ParseHex16(file.substr(kSeqDigits + 1, kSeqDigits), &range.last) || range.first < 1 ||
      range.last < range.first) {
    return std::nullopt;
  }
  return range;
}

}  // namespace ledger

// Blocks: runs of segments in a roll-up that the catalog lists as one. See manifest.h.
#include <algorithm>
#include <chrono>
#include <utility>

#include "base/sha256.h"
#include "base/status.h"
#include "ledger/manifest.h"
#include "ledger/names.h"

namespace ledger {
namespace {

// Only the times at a block's ends are in the catalog, so no block hides a long pause.
constexpr Time kBlockPauseMax = std::chrono::minutes(10);

bool Adjacent(const catalog::Object& before, const catalog::Object& next) {
  return next.container_offset == before.container_offset + before.stored_bytes &&
         next.first_revision - 1 == before.last_revision;
}

// A clock that was set back ends a block, as it ends a segment.
bool ContinuesBlock(const catalog::Object& before, const catalog::Object& next) {
  return Adjacent(before, next) && next.writer == before.writer && next.run == before.run &&
         next.rights == before.rights && next.recipients == before.recipients &&
         next.first_seen.from >= before.first_seen.from && next.first_seen.from != Time(0) &&
         next.first_seen.to >= before.last_seen.to &&
         next.first_seen.to - before.last_seen.to <= kBlockPauseMax;
}

// With the digest of its first segment.
catalog::Object BlockOf(const std::string& roll_up, std::span<const catalog::Object> run) {
  const catalog::Object& first = run.front();
  catalog::Object block{.kind = catalog::Kind::kSegment,
                        .name = BlockName(roll_up, first.container_offset),
                        .timeline = first.timeline,
                        .writer = first.writer,
                        .stored_sha256 = first.stored_sha256,
                        .recipients = first.recipients,
                        .first_revision = first.first_revision,
                        .last_revision = run.back().last_revision,
                        .first_seen = first.first_seen,
                        .last_seen = run.back().last_seen,
                        .previous_sha256 = first.previous_sha256,
                        .container_offset = first.container_offset,
                        .segments = static_cast<uint32_t>(run.size()),
                        .run = first.run,
                        .state_before = first.state_before,
                        .state = run.back().state,
                        .rights = first.rights};
  for (const catalog::Object& segment : run) {
    block.plain_bytes += segment.plain_bytes;
    block.stored_bytes += segment.stored_bytes;
    block.events += segment.events;
  }
  return block;
}

bool HoldsIntact(std::string_view bytes, std::span<const catalog::Object> run) {
  for (const catalog::Object& segment : run) {
    const std::string_view own = bytes.substr(0, segment.stored_bytes);
    if (base::DigestToHex(base::Sha256(own)) != segment.stored_sha256) return false;
    bytes.remove_prefix(own.size());
  }
  return bytes.empty();
}

// Those of `segments`, which are by container_offset, that make up the block; empty: none do.
template <typename T, typename Get>
std::span<T> RunOfBlock(const catalog::Object& block, std::span<T> segments, Get get) {
  const auto first = std::partition_point(segments.begin(), segments.end(), [&](const T& segment) {
    return get(segment).container_offset < block.container_offset;
  });
  if (static_cast<size_t>(segments.end() - first) < block.segments || !block.IsBlock()) return {};
  const std::span<T> run(first, block.segments);
  for (size_t i = 1; i < run.size(); ++i) {
    if (!Adjacent(get(run[i - 1]), get(run[i]))) return {};
  }
  const catalog::Object &front = get(run.front()), &back = get(run.back());
  const bool fits =
      front.container_offset == block.container_offset &&
      back.container_offset + back.stored_bytes == block.container_offset + block.stored_bytes &&
      front.first_revision == block.first_revision && back.last_revision == block.last_revision;
  return fits ? run : std::span<T>();
}

// Gives `to` the state of `from`, which lies at or before it in the same roll-up.
void CopyState(const catalog::Object& from, catalog::Object* to) {
  to->container = from.container;
  to->stores = from.stores;
  to->damaged = from.damaged;
  to->reread = from.reread;
  to->rewrapped = from.rewrapped;
  to->pruned = from.pruned;
  to->pruned_at = from.pruned_at;
  to->held = from.held;
  for (auto& [store, extent] : to->held)
    extent.offset += to->container_offset - from.container_offset;
}

}  // namespace

absl::StatusOr<std::vector<catalog::Object>> MakeBlocks(const std::string& roll_up,
                                                        std::span<const catalog::Object> segments,
                                                        ReadRange read) {
  std::vector<catalog::Object> blocks;
  while (!segments.empty()) {
    size_t count = 1;
    for (uint64_t plain = segments[0].plain_bytes; count < segments.size(); ++count) {
      plain += segments[count].plain_bytes;
      if (count == kBlockSegmentsMax || plain > kBlockPlainBytesMax) break;
      if (!ContinuesBlock(segments[count - 1], segments[count])) break;
    }
    const std::span<const catalog::Object> run = segments.first(count);
    segments = segments.subspan(count);

    catalog::Object block = BlockOf(roll_up, run);
    std::string bytes;
    if (count > 1) {
      ASSIGN_OR_RETURN(bytes, read(block.container_offset, block.stored_bytes));
    }
    if (count > 1 && HoldsIntact(bytes, run)) {
      block.stored_sha256 = base::DigestToHex(base::Sha256(bytes));
      blocks.push_back(std::move(block));
    } else {
      for (size_t i = 0; i < count; ++i) blocks.push_back(BlockOf(roll_up, run.subspan(i, 1)));
    }
  }
  return blocks;
}

std::optional<std::vector<catalog::Object>> Unfold(const catalog::Object& block,
                                                   std::span<const catalog::Object> index) {
  const std::span<const catalog::Object> run = RunOfBlock(
      block, index, [](const catalog::Object& segment) -> const auto& { return segment; });
  if (run.empty()) return std::nullopt;
  std::vector<catalog::Object> segments(run.begin(), run.end());
  for (catalog::Object& segment : segments) CopyState(block, &segment);
  return segments;
}

std::optional<catalog::Object> Fold(const catalog::Object& block,
                                    std::span<const catalog::Object* const> segments) {
  const std::span<const catalog::Object* const> run = RunOfBlock(
      block, segments, [](const catalog::Object* segment) -> const auto& { return *segment; });
  if (run.empty()) return std::nullopt;
  catalog::Object folded = block;
  CopyState(*run.front(), &folded);

  for (const catalog::Object* segment : run) {
    catalog::Object expected{.container_offset = segment->container_offset};
    CopyState(*run.front(), &expected);
    const bool alike = segment->container == expected.container &&
                       segment->stores == expected.stores && segment->damaged == expected.damaged &&
                       segment->held == expected.held && segment->recipients == block.recipients;
    const bool held = std::all_of(segment->stores.begin(), segment->stores.end(),
                                  [&](const std::string& s) { return segment->held.contains(s); });
    const bool plain = !segment->pruned && !segment->pinned && segment->note.empty() &&
                       segment->suspect.empty() && segment->proofs.empty();
    if (!alike || !held || !plain) return std::nullopt;
    folded.reread = std::min(folded.reread, segment->reread);
    folded.rewrapped = std::max(folded.rewrapped, segment->rewrapped);
  }
  return folded;
}

}  // namespace ledger

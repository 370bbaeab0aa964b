#include "changes/archive.h"

#include <limits>

#include "base/status.h"
#include "catalog/windows.h"

namespace changes {

std::vector<catalog::Piece> ArchivedPieces(const catalog::Inventory& inventory,
                                           const catalog::Timeline& timeline) {
  return catalog::Cover(catalog::PartsOf(inventory, timeline).segments,
                        {1, std::numeric_limits<int64_t>::max() - 1});
}

absl::Status ForEachEvent(const events::RevisionView& revision, OnEvent each) {
  for (const events::EventView& event : revision.events) {
    ASSIGN_OR_RETURN(const mvcc::KeyValue kv, mvcc::DecodeKeyValue(event.key_value));
    each({.revision = revision.revision,
          .time = revision.seen_to,
          .deleted = event.tombstone,
          .kv = kv});
  }
  return absl::OkStatus();
}

absl::Status ForEachEvent(const FetchSegment& fetch, const catalog::Piece& piece, OnEvent each) {
  ASSIGN_OR_RETURN(const std::string bytes, fetch(*piece.segment));
  const auto read = events::ReadSegment(bytes, [&](const events::RevisionView& revision) {
    const bool wanted = revision.revision >= piece.first && revision.revision <= piece.last;
    return wanted ? ForEachEvent(revision, each) : absl::OkStatus();
  });
  return base::Annotate(read.status(), piece.segment->name);
}

}  // namespace changes

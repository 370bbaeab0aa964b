#include "catalog/reach.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "catalog/breaks.h"
#include "catalog/coverage.h"

namespace catalog {

bool OpensFor(const Object& object, std::span<const std::string> recipients) {
  return object.recipients.empty() ||
         std::ranges::find_first_of(*object.recipients, recipients) != object.recipients->end();
}

Parts Only(Parts parts, absl::FunctionRef<bool(const Object&)> wanted) {
  const auto unwanted = [&](const Object* object) { return !wanted(*object); };
  std::erase_if(parts.fulls, unwanted);
  std::erase_if(parts.segments, unwanted);
  return parts;
}

int64_t NewestRestorable(const Parts& parts) {
  const std::vector<Range> ranges = Restorable(parts.fulls, Archived(parts.segments));
  return ranges.empty() ? 0 : ranges.back().last;
}

std::optional<RestorePoint> Replan(const Inventory& inventory, const Parts& parts,
                                   RestorePoint point) {
  const Object* base = ChooseBase(parts, Archived(parts.segments), point.revision);
  const Suspects suspects(inventory);
  if (base == nullptr || (!suspects.MayBeWrong(*point.base) && suspects.MayBeWrong(*base)) ||
      (!suspects.Has(*point.base) && suspects.Has(*base))) {
    return std::nullopt;
  }
  point.base = base;
  point.base_is_above = base->last_revision > point.revision;
  point.segments.clear();
  if (base->last_revision < point.revision) {
    point.segments =
        Cover(parts.segments, {.first = base->last_revision + 1, .last = point.revision});
  }
  point.bytes_to_fetch = base->stored_bytes;
  for (const Piece& piece : point.segments) point.bytes_to_fetch += piece.segment->stored_bytes;
  return point;
}

}  // namespace catalog

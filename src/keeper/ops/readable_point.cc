#include "ops/readable_point.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <string>
#include <vector>

#include "catalog/coverage.h"
#include "catalog/reach.h"

namespace ops {
namespace {

// Tells whether an object is in one of the reader's stores and opens with its identities. A reader
// without any identity only plans.
class IsReadable {
 public:
  explicit IsReadable(const Backups& backups) : stores_(backups.cluster().stores) {
    for (const vault::Identity& identity : backups.keys().identities) {
      recipients_.push_back(identity.recipient().ToString());
    }
  }
  bool Opens(const catalog::Object& object) const {
    return recipients_.empty() || catalog::OpensFor(object, recipients_);
  }
  bool operator()(const catalog::Object& object) const {
    const auto has = [&](const std::string& store) { return object.stores.contains(store); };
    return Opens(object) && std::ranges::any_of(stores_, has);
  }

 private:
  const std::vector<std::string>& stores_;
  std::vector<std::string> recipients_;
};

template <typename Predicate>
bool AllObjectsOf(const catalog::RestorePoint& point, const Predicate& holds) {
  return holds(*point.base) && std::ranges::all_of(point.segments, [&](const catalog::Piece& p) {
           return holds(*p.segment);
         });
}

}  // namespace

catalog::RestorePoint ReadablePoint(const Context& context, const Backups& backups,
                                    const catalog::RestorePoint& point) {
  const IsReadable readable(backups);
  if (AllObjectsOf(point, readable)) return point;
  const catalog::Parts parts =
      catalog::Only(catalog::PartsOf(backups.inventory(), point.timeline), readable);
  const char* lack = AllObjectsOf(point, [&](const auto& o) { return readable.Opens(o); })
                         ? "missing from the given stores"
                         : "encrypted for other recipients";

  if (const std::optional<catalog::RestorePoint> other = catalog::Replan(parts, point)) {
    if (other->base != point.base) {
      context.messages.Warn(fmt::format(
          "some backups are {}: revision {} is built from {} instead, with that snapshot's users "
          "and roles",
          lack, point.revision, other->base->name));
    }
    return *other;
  }
  int64_t nearest = 0;
  for (const catalog::Range& range :
       catalog::Restorable(parts.fulls, catalog::Archived(parts.segments))) {
    if (range.last < point.revision) nearest = range.last;
  }
  if (nearest > 0) {
    context.messages.Warn(
        fmt::format("revision {} needs backups that are {}; the newest earlier revision without "
                    "them is {}. --identity and --store can be repeated",
                    point.revision, lack, nearest));
  }
  return point;
}

catalog::Piece ReadableRefinement(const Backups& backups, const catalog::RestorePoint& point) {
  const IsReadable readable(backups);
  const catalog::Piece& piece = *point.refine;
  // Another keeper's segment may have the times of a clock that is behind.
  if (readable(*piece.segment) || point.clocks_differ_by > catalog::Time(0)) return piece;
  const catalog::Parts parts =
      catalog::Only(catalog::PartsOf(backups.inventory(), point.timeline), readable);
  const std::vector<catalog::Piece> pieces =
      catalog::Cover(parts.segments, {.first = piece.first, .last = piece.last});
  return !pieces.empty() && pieces.front().first == piece.first ? pieces.front() : piece;
}

}  // namespace ops

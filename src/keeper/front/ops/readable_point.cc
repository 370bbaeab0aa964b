#include "ops/readable_point.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "catalog/coverage.h"
#include "catalog/reach.h"
#include "catalog/timetable.h"
#include "vault/file_keys.h"

namespace ops {
namespace {

// Tells whether an object is in one of the reader's stores and opens with its identities. A reader
// without any identity only plans.
class IsReadable {
 public:
  explicit IsReadable(const Backups& backups)
      : stores_(backups.cluster().stores),
        recipients_(vault::RecipientsOpenedBy(backups.keys().identities)) {}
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

  if (const std::optional<catalog::RestorePoint> other =
          catalog::Replan(backups.inventory(), parts, point)) {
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

int64_t NewestDelivered(const Context& context, const Backups& backups,
                        const catalog::RestorePoint& latest) {
  const auto delivered = [&](const catalog::Object& o) {
    return !backups.catalog().undelivered.contains(o.name);
  };
  const catalog::Parts parts = catalog::PartsOf(backups.inventory(), latest.timeline);
  int64_t newest = AllObjectsOf(latest, delivered)
                       ? 0
                       : catalog::NewestRestorable(catalog::Only(parts, delivered));
  if (newest == 0) newest = latest.revision;

  int64_t backed_up = latest.revision;
  for (const catalog::Object* segment : parts.segments)
    backed_up = std::max(backed_up, segment->last_revision);
  if (newest < backed_up) {
    context.messages.Warn(
        fmt::format("`latest` is revision {}, although the backups go on to {}: what follows it "
                    "has not reached the given stores, or was lost there. If another store has it, "
                    "add that with --store",
                    newest, backed_up));
  }
  return newest;
}

std::vector<Witness> WitnessesOf(const Backups& backups, const catalog::RestorePoint& point,
                                 catalog::Time time) {
  const IsReadable readable(backups);
  const auto can_read = [&](const catalog::Object& o) {
    return readable(o) && (o.recipients.empty() || !backups.keys().identities.empty());
  };
  std::map<std::string, Witness> by_writer;
  std::set<std::string> date_it_earlier;
  const catalog::Parts parts = catalog::PartsOf(backups.inventory(), point.timeline);
  for (const catalog::Object* segment : parts.segments) {
    if (segment->first_revision > point.revision) break;
    const bool holds = segment->last_revision >= point.revision;
    const bool had_begun = segment->first_seen.to <= time;
    if (holds && had_begun) date_it_earlier.insert(*segment->writer);
    if (!can_read(*segment)) continue;
    if (had_begun) by_writer[*segment->writer].of_time = segment;
    if (holds && segment->last_seen.from > time + catalog::kClocksApart)
      by_writer[*segment->writer].of_revision = segment;
  }

  std::vector<Witness> witnesses;
  for (auto& [writer, witness] : by_writer) {
    if (witness.of_revision == nullptr || date_it_earlier.size() == date_it_earlier.count(writer))
      continue;
    if (witness.of_time == nullptr) witness.of_time = witness.of_revision;
    witnesses.push_back(witness);
  }
  return witnesses;
}

}  // namespace ops

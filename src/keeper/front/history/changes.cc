#include "history/changes.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <limits>
#include <nlohmann/json.hpp>
#include <optional>
#include <unordered_set>
#include <utility>
#include <variant>

#include "base/status.h"
#include "base/time_text.h"
#include "catalog/timetable.h"
#include "config/units.h"
#include "history/context.h"
#include "history/objects.h"
#include "history/opening.h"
#include "history/records.h"
#include "ops/command_target.h"
#include "restore/past.h"
#include "text/escape.h"
#include "text/format.h"

namespace history {
namespace {

// A range of changes; each end is either a time or a revision.
struct ChangeRange {
  catalog::Time since = catalog::Time::min();
  catalog::Time until = catalog::Time::max();
  int64_t first = 0;
  int64_t last = std::numeric_limits<int64_t>::max();

  bool Overlaps(const catalog::Range& revisions, catalog::Time from, catalog::Time to) const {
    // If the clock was set back, `to` is the earlier one.
    return revisions.last >= first && revisions.first <= last && std::max(from, to) >= since &&
           std::min(from, to) <= until;
  }
  bool Overlaps(const catalog::Piece& piece) const {
    return Overlaps({piece.first, piece.last}, piece.segment->first_seen.to,
                    piece.segment->last_seen.to);
  }
  bool Holds(const changes::Event& event) const {
    return Overlaps({event.revision, event.revision}, event.time, event.time);
  }
};

absl::Status SetRangeEnd(const Context& context, const std::string& typed, const char* flag,
                         catalog::Time* time, int64_t* revision) {
  if (typed.empty() || typed == "latest") return absl::OkStatus();
  ASSIGN_OR_RETURN(const catalog::Target target, ParseRangeEnd(context, typed, flag));
  if (const auto* given = std::get_if<int64_t>(&target)) *revision = *given;
  if (const auto* given = std::get_if<catalog::Time>(&target)) *time = *given;
  return absl::OkStatus();
}

absl::StatusOr<ChangeRange> ParseChangeRange(const Context& context,
                                             const ChangesRequest& request) {
  ChangeRange range;
  RETURN_IF_ERROR(SetRangeEnd(context, request.since, "--since", &range.since, &range.first));
  RETURN_IF_ERROR(SetRangeEnd(context, request.until, "--until", &range.until, &range.last));
  if (range.since > range.until || range.first > range.last) {
    return Failure(kUsage, fmt::format("--since {} is after --until {}",
                                       text::Escape(request.since), text::Escape(request.until)));
  }
  range.until = EndOfShownSecond(range.until);
  return range;
}

std::function<bool(const kube::ObjectKey&)> ChangeFilter(const Context& context,
                                                         const ChangesRequest& request) {
  if (request.ns.empty() && request.kind.empty()) return nullptr;
  std::optional<kube::Resource> builtin;
  if (auto found = kube::FindResource(request.kind, {}); found.ok()) builtin = *std::move(found);
  if (!request.kind.empty() && !builtin.has_value()) {
    context.messages.Note(fmt::format(
        "\"{}\" is not a built-in kind; it is taken for the plural name of a custom resource",
        text::Escape(request.kind)));
  }
  return [builtin, kind = config::LowerCase(request.kind),
          ns = request.ns](const kube::ObjectKey& object) {
    if (!ns.empty() && (object.IsNamespace() ? object.name : object.ns) != ns) return false;
    if (builtin.has_value()) return object.Is(builtin->group, builtin->plural);
    return kind.empty() || kind == object.resource || kind + "s" == object.resource ||
           kind == object.resource + "." + object.group;
  };
}

// Oldest first: from the first to the last timeline that has changes in the range, or was current
// at one of its ends.
absl::StatusOr<std::vector<catalog::Timeline>> TimelinesOfChanges(const Backups& backups,
                                                                  const ChangesRequest& request,
                                                                  const ChangeRange& range) {
  const catalog::Inventory& inventory = backups.inventory();
  auto all = TimelinesToRead(backups, request.timeline);
  if (absl::IsNotFound(all.status())) return WithExit(kGap, all.status());
  RETURN_IF_ERROR(all.status());
  size_t first = all->size(), last = 0;
  catalog::Time next_began = catalog::Time::max();
  for (size_t i = all->size(); i-- > 0;) {
    const catalog::Timetable times(inventory, (*all)[i]);
    const catalog::Time began = i == 0 ? catalog::Time::min() : times.begin().value_or(next_began);
    const bool was_current = range.first == 0 && range.last == ChangeRange().last &&
                             began <= range.until && next_began >= range.since;
    if (was_current ||
        std::ranges::any_of(changes::ArchivedPieces(inventory, (*all)[i]),
                            [&](const catalog::Piece& piece) { return range.Overlaps(piece); })) {
      first = i;
      last = std::max(last, i);
    }
    next_began = std::min(next_began, began);
  }
  if (first == all->size()) return std::vector{all->back()};
  return std::vector(all->begin() + static_cast<std::ptrdiff_t>(first),
                     all->begin() + static_cast<std::ptrdiff_t>(last) + 1);
}

// Fills in what of the range the archive does not cover. Call it for the oldest timeline first.
void FindArchiveGaps(const catalog::Inventory& inventory, const catalog::Timeline& timeline,
                     const catalog::Parts& parts, const std::vector<catalog::Piece>& pieces,
                     const ChangeRange& range, ChangesResult* result) {
  int64_t revision = pieces.empty() ? parts.fulls.front()->last_revision : pieces[0].first - 1;
  catalog::Time time =
      pieces.empty() ? parts.fulls.front()->last_seen.to : pieces[0].segment->first_seen.from;
  if (result->archived_from == catalog::Time(0)) result->archived_from = time;
  const auto reach = [&](int64_t last_missing, catalog::Time to) {
    if (last_missing <= revision || !range.Overlaps({revision + 1, last_missing}, time, to)) return;
    result->gaps.push_back({.first_revision = revision + 1,
                            .last_revision = last_missing,
                            .from = time,
                            .to = to,
                            .why = "not in the archive"});
  };
  for (const catalog::Piece& piece : pieces) {
    reach(piece.first - 1, piece.segment->first_seen.to);
    revision = piece.last;
    time = piece.segment->last_seen.to;
  }

  // The newest segments may be damaged or missing. A snapshot that is merely ahead of the open
  // segment is no gap, and neither is a time in which the cluster was idle.
  result->archived_until = time;
  result->archived_revision = revision;
  const auto watched = inventory.watched.find(timeline);
  if (watched == inventory.watched.end()) return;
  reach(watched->second.first, watched->second.second);
  if (watched->second.first <= revision)
    result->archived_until = std::max(time, watched->second.second);
}

// Reads the events of a range twice: to learn whose previous versions are needed, and to fold them.
class ChangeReader {
 public:
  ChangeReader(const Context& context, repository::Fetcher& fetcher, const Opening& opening,
               const std::vector<catalog::Piece>& pieces, changes::Folder& folder)
      : context_(context), fetcher_(fetcher), opening_(opening), pieces_(pieces), folder_(folder) {}

  absl::Status Read(const catalog::Parts& parts, const ChangeRange& range, ChangesResult* result) {
    RETURN_IF_ERROR(Scan(range, nullptr, [&](const changes::Event& event) { Survey(event); }));
    if (!needed_.empty()) RETURN_IF_ERROR(PrimeFolder(parts));
    needed_.clear();
    return Scan(range, result, [&](const changes::Event& event) { folder_.Add(event); });
  }

 private:
  // Damaged segments are skipped, and become gaps of `result` if there is one.
  absl::Status Scan(const ChangeRange& range, ChangesResult* result, changes::OnEvent each) {
    for (const changes::Event& event : opening_.events) {
      if (range.Holds(event)) each(event);
    }
    const changes::FetchSegment fetch = SegmentFetcher(context_, fetcher_);
    for (const catalog::Piece& piece : pieces_) {
      if (range.Overlaps(piece)) fetcher_.Expect(*piece.segment);
    }
    for (const catalog::Piece& piece : pieces_) {
      if (!range.Overlaps(piece)) continue;
      const absl::Status read =
          changes::ForEachEvent(fetch, piece, [&](const changes::Event& event) {
            if (range.Holds(event)) each(event);
          });
      if (!absl::IsDataLoss(read)) {
        RETURN_IF_ERROR(read);
      } else if (result != nullptr) {
        result->outcome.Update(read);
        result->gaps.push_back({.first_revision = piece.first,
                                .last_revision = piece.last,
                                .from = piece.segment->first_seen.to,
                                .to = piece.segment->last_seen.to,
                                .why = "the segment is damaged"});
      }
    }
    return absl::OkStatus();
  }

  void Survey(const changes::Event& event) {
    if (first_revision_ == 0) first_revision_ = event.revision;
    if (needed_.size() + created_.size() >= changes::FoldOptions().keys_max) return;
    const size_t hash = std::hash<std::string_view>()(event.kv.key);
    if (needed_.contains(hash) || created_.contains(hash)) return;
    if (folder_.NeedsPrevious(event)) {
      needed_.insert(hash);
    } else if (changes::SubjectOf(event.kv.key).object.has_value()) {
      created_.insert(hash);
    }
  }

  // From the last snapshot before the range, or else the first one, and the segments after it.
  absl::Status PrimeFolder(const catalog::Parts& parts) {
    const auto prime = [&](const changes::Event& event) {
      if (event.deleted || event.revision >= first_revision_) return;
      if (needed_.contains(std::hash<std::string_view>()(event.kv.key))) folder_.Prime(event.kv);
    };
    const catalog::Object* base = parts.fulls.empty() ? nullptr : parts.fulls.front();
    for (const catalog::Object* snapshot : parts.fulls) {
      if (snapshot->last_revision < first_revision_) base = snapshot;
    }

    ChangeRange before{.last = first_revision_ - 1};
    if (base != nullptr) {
      const absl::Status read = ForEachSnapshotRecord(context_, fetcher_, *base, prime);
      if (!read.ok()) {
        context_.messages.Warn(
            fmt::format("status updates may be listed as changes: {}", base::Message(read)));
      }
      if (base->last_revision < first_revision_) before.first = base->last_revision + 1;
    }
    return Scan(before, nullptr, prime);
  }

  const Context& context_;
  repository::Fetcher& fetcher_;
  const Opening& opening_;
  const std::vector<catalog::Piece>& pieces_;
  changes::Folder& folder_;
  int64_t first_revision_ = 0;
  // Hashes of keys: those that existed before the range, and those that need no previous version.
  std::unordered_set<size_t> needed_, created_;
};

void WarnOfUnknownChanges(const Context& context, const ChangeRange& range,
                          const ChangesResult& result) {
  for (const catalog::Gap& gap : result.gaps) {
    context.messages.Warn(fmt::format("the changes of revisions {}–{} ({} to {}) are unknown: {}",
                                      gap.first_revision, gap.last_revision,
                                      text::TimeText(gap.from), text::TimeText(gap.to), gap.why));
  }
  if (const changes::Folded& folded = result.totals; folded.undecrypted > 0) {
    context.messages.Warn(fmt::format("{} could not be decrypted, such as {}",
                                      text::Counted(folded.undecrypted, "value"),
                                      text::Escape(base::Message(folded.why_undecrypted))));
  }
  if (range.first == 0 && range.since < result.archived_from) {
    context.messages.Note("the archive begins at " + text::TimeText(result.archived_from));
  }
  // The stores learn of an idle cluster once a minute.
  const base::Duration slack = std::chrono::minutes(2) + context.cluster.policy.segment_every;
  if (range.last <= result.archived_revision || range.until <= result.archived_until) return;
  const std::string end = EndOfChangesText(result.archived_revision, result.archived_until);
  if (std::min(range.until, context.env.clock.Wall()) > result.archived_until + slack) {
    context.messages.Warn(end);
  } else {
    context.messages.Note(end);
  }
}

nlohmann::json ChangedKeyJson(const std::string& key) {
  nlohmann::json out = {{"name", changes::NameOf(key)}};
  restore::PutBytes(out, "key", key);
  return out;
}

nlohmann::json ChangeEntryJson(const ChangesResult::Part& part, const changes::Entry& entry) {
  nlohmann::json out = {{"change", changes::ActionName(entry.action)},
                        {"timeline", part.timeline.Name()},
                        {"what", changes::WhatOf(entry)},
                        {"time", base::Rfc3339(entry.first_time)},
                        {"last_time", base::Rfc3339(entry.last_time)},
                        {"revision", entry.first_revision},
                        {"last_revision", entry.last_revision}};
  if (!entry.IsBurst()) restore::PutBytes(out, "key", entry.key);
  const std::string& some_key = entry.IsBurst() ? entry.members.front().key : entry.key;
  if (const std::optional<kube::ObjectKey> object = kube::ParseKey(some_key)) {
    out["namespace"] = object->ns;
    if (!entry.IsBurst()) out["object"] = kube::TypeAndName(*object);
  }
  if (entry.action == changes::Action::kChanged) out["updates"] = entry.updates;
  if (entry.began_earlier) out["began_earlier"] = true;
  if (part.InSnapshotOnly(entry)) out["in_snapshot_only"] = true;
  if (!entry.detail.empty()) out["detail"] = entry.detail;
  if (std::string undo = part.UndoCommand(entry); !undo.empty()) {
    out["undo"] = std::move(undo);
  }
  if (entry.member_count == 0) return out;

  out["count"] = entry.member_count;
  for (const changes::Member& member : entry.members) {
    out["members"].push_back(ChangedKeyJson(member.key));
  }
  for (const auto& [type, count] : entry.types) {
    out["resources"][type.second + (type.first.empty() ? "" : "." + type.first)] = count;
  }
  return out;
}

void AddToTotals(const changes::Folded& folded, changes::Folded* totals) {
  totals->omitted += folded.omitted;
  totals->events += folded.events;
  totals->hidden.heartbeats += folded.hidden.heartbeats;
  totals->hidden.status += folded.hidden.status;
  totals->hidden.controlled += folded.hidden.controlled;
  totals->undecrypted += folded.undecrypted;
  totals->why_undecrypted.Update(folded.why_undecrypted);
}

void KeepNewestChanges(size_t limit, ChangesResult* result) {
  for (ChangesResult::Part& part : result->parts) {
    const size_t kept = std::min(limit, part.entries.size());
    result->totals.omitted += part.entries.size() - kept;
    part.entries.resize(kept);
    limit -= kept;
  }
}

}  // namespace

std::string ChangesResult::Part::UndoCommand(const changes::Entry& entry) const {
  const std::optional<kube::ObjectKey> first =
      entry.IsBurst() ? kube::ParseKey(entry.members.front().key) : std::nullopt;
  if (!InSnapshotOnly(entry) || !first.has_value() || entry.action == changes::Action::kCreated)
    return changes::UndoCommand(target, entry);
  // Undelete finds a range of deletions only in the archive.
  const std::string at = fmt::format(" --at {}", entry.first_revision - 1);
  return first->ns.empty()
             ? changes::CommandLine(target, "export", "-A" + at)
             : changes::CommandLine(target, "undelete", "-n " + text::ShellQuote(first->ns) + at);
}

absl::StatusOr<ChangesResult> Changes(const Context& context, const Backups& backups,
                                      const ChangesRequest& request) {
  if (request.limit == 0 || request.limit > kChangesLimitMax) {
    return Failure(kUsage, fmt::format("--limit: use a number from 1 to {}", kChangesLimitMax));
  }
  const catalog::Inventory& inventory = backups.inventory();
  ASSIGN_OR_RETURN(const ChangeRange range, ParseChangeRange(context, request));
  ASSIGN_OR_RETURN(const auto timelines, TimelinesOfChanges(backups, request, range));
  RecordingFetcher fetcher(context, backups);
  ASSIGN_OR_RETURN(ObjectReader reader,
                   ObjectReader::Open(context, backups,
                                      {.encryption_config_file = request.encryption_config_file}));
  const changes::FoldOptions options{.filter = ChangeFilter(context, request),
                                     .deletions_only = request.deletions_only,
                                     .all = request.all,
                                     .entries_max = request.limit};

  ChangesResult result;
  std::vector<std::string> without_archive;
  for (const catalog::Timeline& timeline : timelines) {
    ChangesResult::Part part{timeline, InTimeline(ops::TargetOf(context), inventory, timeline)};
    if (!result.parts.empty()) {
      part.break_before = BreakBetween(inventory, result.parts.front().timeline, timeline);
    }
    const catalog::Parts parts = catalog::PartsOf(inventory, timeline);
    const std::vector<catalog::Piece> pieces = changes::ArchivedPieces(inventory, timeline);
    if (pieces.empty() && (parts.fulls.empty() || !inventory.watched.contains(timeline))) {
      without_archive.push_back(timeline.Name());
    } else {
      const auto wanted = [&](const catalog::Range& revisions, catalog::Time from,
                              catalog::Time to) { return range.Overlaps(revisions, from, to); };
      ASSIGN_OR_RETURN(const Opening opening,
                       ReadOpening(context, backups, fetcher, timeline, wanted));
      if (!opening.events.empty()) part.snapshot_until = opening.events.back().revision;
      result.gaps.insert(result.gaps.end(), opening.gaps.begin(), opening.gaps.end());
      FindArchiveGaps(inventory, timeline, parts, pieces, range, &result);
      changes::Folder folder(
          options, [&](const mvcc::KeyValue& kv) { return reader.Decrypt(kv.key, kv.value); });
      RETURN_IF_ERROR(
          ChangeReader(context, fetcher, opening, pieces, folder).Read(parts, range, &result));
      changes::Folded folded = folder.Finish();
      AddToTotals(folded, &result.totals);
      part.entries = std::move(folded.entries);
    }
    result.parts.insert(result.parts.begin(), std::move(part));
    KeepNewestChanges(request.limit, &result);
  }
  if (without_archive.size() == timelines.size()) {
    return Failure(kGap,
                   "no changes are archived yet: the daemon stores them every segment_every, if it "
                   "runs and the policy sets that; `diff` compares two snapshots");
  }
  for (const std::string& name : without_archive) {
    context.messages.Warn(fmt::format("the changes of timeline {} are not archived", name));
  }
  WarnOfUnknownChanges(context, range, result);
  return result;
}

nlohmann::json ToJson(const ChangesResult& result) {
  nlohmann::json entries = nlohmann::json::array(), gaps = entries, breaks = entries;
  for (const ChangesResult::Part& part : result.parts) {
    for (const changes::Entry& entry : part.entries)
      entries.push_back(ChangeEntryJson(part, entry));
    if (!part.break_before.has_value()) continue;
    breaks.push_back(ToJson(*part.break_before));
    breaks.back()["position"] = entries.size();
  }
  for (const catalog::Gap& gap : result.gaps) {
    gaps.push_back({{"first_revision", gap.first_revision},
                    {"last_revision", gap.last_revision},
                    {"from", base::Rfc3339(gap.from)},
                    {"to", base::Rfc3339(gap.to)},
                    {"why", gap.why}});
  }
  const changes::Hidden& hidden = result.totals.hidden;
  return {{"cluster", result.parts.front().target.cluster},
          {"timeline", result.parts.front().timeline.Name()},
          {"changes", std::move(entries)},
          {"breaks", std::move(breaks)},
          {"omitted", result.totals.omitted},
          {"events", result.totals.events},
          {"hidden",
           {{"leases_and_events", hidden.heartbeats},
            {"status", hidden.status},
            {"controlled", hidden.controlled}}},
          {"gaps", std::move(gaps)},
          {"archived_from", base::Rfc3339(result.archived_from)},
          {"archived_until", base::Rfc3339(result.archived_until)}};
}

std::string HiddenText(const changes::Hidden& hidden) {
  std::vector<std::string> kinds;
  if (hidden.heartbeats > 0) kinds.emplace_back("leases and events");
  if (hidden.status > 0) kinds.emplace_back("status");
  if (hidden.controlled > 0) kinds.emplace_back("objects that controllers manage");
  if (kinds.empty()) return "";
  return fmt::format("{} of {} not shown", text::Counted(hidden.total(), "update"),
                     fmt::join(kinds, ", "));
}

}  // namespace history

#include "history/deletions.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>
#include <utility>
#include <variant>
#include <vector>

#include "base/status.h"
#include "base/time_text.h"
#include "catalog/breaks.h"
#include "catalog/timetable.h"
#include "catalog/windows.h"
#include "changes/archive.h"
#include "changes/noise.h"
#include "events/segment.h"
#include "history/context.h"
#include "history/histories.h"
#include "history/records.h"
#include "history/timelines.h"
#include "kube/diff.h"
#include "mvcc/key_value.h"
#include "ops/command_target.h"
#include "text/escape.h"
#include "text/format.h"
#include "undelete/revert.h"
#include "undelete/rules.h"

namespace history {
namespace {

// Of one object, at a time.
constexpr size_t kVersionsReadMax = 500;
// How often the search steps back from an object to a deletion that began earlier.
constexpr int kStepsBackMax = 20;
// How long before a namespace or CRD the deletion of its contents may be the same mistake.
constexpr auto kLeadTime = std::chrono::minutes(5);
constexpr const char* kDefaultSince = "1h ago";

// Events, leases and pods are most of a cluster, and matter only in the namespace concerned.
std::optional<kube::ObjectKey> RelevantObject(const ObjectReader& reader,
                                              const ObjectFilter& filter,
                                              std::string_view etcd_key) {
  std::optional<kube::ObjectKey> key = reader.ParseKey(etcd_key);
  if (!key.has_value()) return key;
  const bool whole_namespace =
      filter.resource.has_value() && filter.resource->plural == "namespaces";
  const std::string& ns = whole_namespace ? filter.name : filter.ns;
  const bool asked_for = filter.resource.has_value() && filter.Matches(*key);
  const bool heartbeat = key->Is("", "events") || key->Is("coordination.k8s.io", "leases");
  const bool elsewhere = (heartbeat || (key->Is("", "pods") && !ns.empty())) && key->ns != ns;
  return elsewhere && !asked_for ? std::nullopt : key;
}

class DeletionFinder {
 public:
  DeletionFinder(const Context& context, const Backups& backups, const UndeleteRequest& request,
                 ObjectReader& reader, UndeleteResult* result)
      : context_(context),
        backups_(backups),
        request_(request),
        reader_(reader),
        read_(VersionReader(reader)),
        result_(result) {}

  absl::StatusOr<Deletions> Find() && {
    ASSIGN_OR_RETURN(timeline_, FindTimeline(backups_, request_.timeline));
    int64_t at = 0;
    if (!request_.at.empty()) {
      ASSIGN_OR_RETURN(const catalog::RestorePoint point, TypedPoint(request_.at, "--at"));
      timeline_ = point.timeline;
      at = point.revision;
      typed_ = point;
    }
    if (!request_.until.empty()) {
      ASSIGN_OR_RETURN(until_, ParseRangeEnd(context_, request_.until, "--until"));
      if (request_.timeline.empty()) TakeTimelineOfUntil();
    }
    ASSIGN_OR_RETURN(filter_, reader_.Resolve(request_.query, timeline_));
    RETURN_IF_ERROR(SetSelection());
    const bool by_name = found_.selection.by_name;

    if (!request_.since.empty() || (!by_name && at == 0)) {
      RETURN_IF_ERROR(FindInRange());
    } else if (by_name) {
      RETURN_IF_ERROR(FindNamed(filter_.Key(), at));
    } else {
      RETURN_IF_ERROR(LoadState(at));
      SelectRoots([](const undelete::Version&) { return true; });
    }
    if (!request_.release.empty()) RETURN_IF_ERROR(CheckReleaseIsKnown());
    return std::move(found_);
  }

 private:
  // `latest` is refused during an alarm unless the timeline is named, and a mass deletion is the
  // commonest cause of one.
  absl::StatusOr<catalog::RestorePoint> TypedPoint(const std::string& typed,
                                                   const char* flag) const {
    return FindPoint(context_, backups_,
                     {.at = typed,
                      .timeline = typed == "latest" ? timeline_.Name() : request_.timeline,
                      .flag = flag});
  }

  // A range that ends before a recovery lies in an earlier timeline.
  void TakeTimelineOfUntil() {
    const auto* const time = std::get_if<catalog::Time>(&until_);
    if (time == nullptr) return;
    for (const catalog::TimelineWindows& one : catalog::FindWindows(backups_.inventory())) {
      if (!one.windows.empty() && one.windows.front().from <= *time) timeline_ = one.timeline;
    }
  }

  absl::Status SetSelection() {
    undelete::Selection& selection = found_.selection;
    selection = {.selector = filter_.selector,
                 .by_name = !filter_.name.empty(),
                 .revert = request_.revert,
                 .prune = request_.prune,
                 .replace = request_.replace};
    if (!request_.release.empty()) {
      if (filter_.ns.empty())
        filter_.ns = request_.query.ns.empty() ? "default" : request_.query.ns;
      selection.release = {filter_.ns, request_.release};
    }
    for (const std::string& typed : request_.excluded) {
      const absl::StatusOr<ObjectFilter> one = reader_.Resolve({.name = typed}, timeline_);
      RETURN_IF_ERROR(base::Annotate(one.status(), "--exclude"));
      if (!one->resource.has_value()) return Failure(kUsage, "--exclude: give TYPE or TYPE/NAME");
      selection.excluded.push_back({one->resource->group, one->resource->plural, "", one->name});
    }
    return absl::OkStatus();
  }

  absl::Status LoadState(int64_t revision) {
    ASSIGN_OR_RETURN(const catalog::RestorePoint point,
                     typed_.has_value() && typed_->revision == revision
                         ? *typed_
                         : FindPoint(context_, backups_, revision, timeline_));
    ASSIGN_OR_RETURN(found_.versions, LoadVersions(context_, backups_, point, reader_, filter_));
    found_.loaded_revision = found_.selection.revision = revision;
    result_->first_revision = result_->last_revision = revision;
    return absl::OkStatus();
  }

  // Or --prune would take all of it for added.
  absl::Status CheckReleaseIsKnown() const {
    const kube::Release& release = found_.selection.release;
    for (const auto& [key, version] : found_.versions) {
      const auto record = kube::ParseReleaseRecord(key);
      if (record.has_value() && record->release == release) return absl::OkStatus();
    }
    return Failure(kUsage,
                   text::Escape(fmt::format(
                       "namespace {} had no Helm release {} at revision {}: check the name, "
                       "--namespace and --at",
                       release.ns, release.name, found_.loaded_revision)));
  }

  void SelectRoots(absl::FunctionRef<bool(const undelete::Version&)> wanted) {
    found_.selection.roots.clear();
    for (const auto& [key, version] : found_.versions) {
      if (found_.InScope(key) && wanted(version)) found_.selection.roots.push_back(key);
    }
  }

  // Up to `last_revision`; 0: all.
  absl::StatusOr<std::vector<restore::Change>> ChangesOf(const kube::ObjectKey& key,
                                                         int64_t last_revision) {
    restore::HistoryQuery query{
        .timeline = timeline_, .keys = {reader_.EtcdKey(key)}, .values_max = kVersionsReadMax};
    if (last_revision != 0) query.last_revision = last_revision;
    const std::string etcd_key = reader_.EtcdKey(key);

    // Retention keeps dozens of snapshots from before the archive. A recent deletion needs none.
    query.snapshots_from = StartOfNewestArchive();
    ASSIGN_OR_RETURN(restore::Histories histories, LoadHistories(context_, backups_, query));
    const restore::Change* deletion = NewestDeletion(key, histories[etcd_key]);
    if (query.snapshots_from != 0 &&
        (deletion == nullptr || deletion->revision < query.snapshots_from)) {
      query.snapshots_from = 0;
      ASSIGN_OR_RETURN(histories, LoadHistories(context_, backups_, query));
    }
    return std::move(histories[etcd_key]);
  }

  // The first revision after the archive's last gap; 0 if there is no archive.
  int64_t StartOfNewestArchive() const {
    const std::vector<catalog::Range> archived =
        catalog::Archived(catalog::PartsOf(backups_.inventory(), timeline_).segments);
    return archived.empty() ? 0 : archived.back().first;
  }

  // A namesake may have been created and deleted after the deletion that the user means.
  void WarnOfEarlierDeletion(const kube::ObjectKey& key, std::vector<restore::Change> changes,
                             int64_t began) const {
    std::erase_if(changes, [&](const restore::Change& change) { return change.revision >= began; });
    const restore::Change* earlier = NewestDeletion(key, changes);
    if (earlier == nullptr) return;
    context_.messages.Warn(fmt::format(
        "{} was also deleted at {}, and created again; --at {} restores the earlier one",
        text::Escape(kube::DisplayName(key)), text::TimeText(earlier->seen.to),
        earlier->revision - 1));
  }

  bool IsDeleting(const kube::ObjectKey& key, const restore::Change& change) const {
    return change.deleted ||
           (change.value.has_value() &&
            undelete::IsTerminating(read_, key, {*change.value, change.revision}));
  }

  // The change with which the newest deletion began; nullptr if there is none.
  const restore::Change* NewestDeletion(const kube::ObjectKey& key,
                                        const std::vector<restore::Change>& changes) const {
    size_t i = changes.size();
    while (i > 0 && !IsDeleting(key, changes[i - 1])) --i;
    if (i == 0) return nullptr;
    while (i > 1 && !changes[i - 2].deleted && IsDeleting(key, changes[i - 2])) --i;
    return &changes[i - 1];
  }

  // The object itself, its namespace, its CRD or an owner, if the loaded state has it terminating.
  std::optional<kube::ObjectKey> TerminatingAncestor(const kube::ObjectKey& key) const {
    std::vector<kube::ObjectKey> candidates;
    for (const auto& parent :
         {undelete::NamespaceOf(key), undelete::CrdOf(key), std::optional(key)}) {
      if (parent.has_value() && found_.versions.contains(*parent)) candidates.push_back(*parent);
    }
    const auto own = found_.versions.find(key);
    const auto object = own == found_.versions.end()
                            ? absl::NotFoundError("")
                            : read_(key, own->second, {.metadata_only = true});
    if (object.ok()) {
      for (const nlohmann::json& owner : kube::ListAt(object->json, "metadata.ownerReferences")) {
        const std::string name = kube::TextAt(owner, "name");
        for (const auto& [other, version] : found_.versions) {
          if (other.name != name || !(other.ns.empty() || other.ns == key.ns)) continue;
          const auto namesake = read_(other, version, {.metadata_only = true});
          if (namesake.ok() && kube::At(namesake->json, "metadata.uid") == kube::At(owner, "uid")) {
            candidates.push_back(other);
          }
        }
      }
    }
    for (const kube::ObjectKey& candidate : candidates) {
      if (undelete::IsTerminating(read_, candidate, found_.versions.at(candidate)))
        return candidate;
    }
    return std::nullopt;
  }

  // Loads the state before `began`, or before the earlier deletion that led to it, but not before
  // the revision at which the object was `created`.
  absl::Status LoadStateBefore(const kube::ObjectKey& key, const restore::Change& began,
                               int64_t created) {
    result_->deletion = {began.revision, began.seen.to};
    RETURN_IF_ERROR(
        base::Annotate(LoadState(began.revision - 1),
                       fmt::format("the deletion began at revision {}", began.revision)));
    for (int i = 0; i < kStepsBackMax; ++i) {
      const std::optional<kube::ObjectKey> cause = TerminatingAncestor(key);
      if (!cause.has_value()) break;
      ASSIGN_OR_RETURN(const auto changes, ChangesOf(*cause, result_->first_revision));
      const restore::Change* earlier = NewestDeletion(*cause, changes);
      if (earlier == nullptr || earlier->revision <= created ||
          !IsRestorable(earlier->revision - 1))
        break;
      result_->deletion = {earlier->revision, earlier->seen.to};
      RETURN_IF_ERROR(LoadState(earlier->revision - 1));
    }
    return absl::OkStatus();
  }

  bool IsRestorable(int64_t revision) const {
    const auto point = backups_.FindPoint(revision, timeline_);
    return point.ok() && std::holds_alternative<catalog::RestorePoint>(*point);
  }

  absl::Status FindNamed(const kube::ObjectKey& key, int64_t at) {
    const std::string name = text::Escape(kube::DisplayName(key));
    found_.selection.roots = {key};
    if (at != 0) {
      RETURN_IF_ERROR(LoadState(at));
      const auto version = found_.versions.find(key);
      if (version != found_.versions.end() &&
          !undelete::IsTerminating(read_, key, version->second)) {
        return absl::OkStatus();
      }
    }

    ASSIGN_OR_RETURN(const std::vector<restore::Change> changes, ChangesOf(key, at));
    // What was deleted before a recovery is in no later timeline.
    const std::vector<catalog::Timeline>& all = backups_.inventory().timelines;
    for (auto earlier = std::ranges::find(all, timeline_);
         changes.empty() && at == 0 && request_.timeline.empty() && earlier != all.begin();) {
      if (catalog::IsUnaccepted(backups_.inventory(), *--earlier) ||
          catalog::OutlivedBy(backups_.inventory(), timeline_).contains(earlier->Name()))
        continue;
      timeline_ = *earlier;
      context_.messages.Note(
          fmt::format("looking for {} in the earlier timeline {}", name, timeline_.Name()));
      return FindNamed(key, at);
    }
    if (changes.empty()) {
      const std::string what = at == 0 ? name : fmt::format("{} up to revision {}", name, at);
      if (all.size() > 1 && (at != 0 || !request_.timeline.empty())) {
        return Failure(
            kUsage,
            fmt::format("timeline {} holds no version of {}: check the name and --namespace. For "
                        "the time before a restore, give a --timeline that `windows` names",
                        timeline_.Name(), what));
      }
      return Failure(
          kUsage,
          fmt::format("the backups hold no version of {}: check the name and --namespace", what));
    }
    const bool alive = !IsDeleting(key, changes.back());
    if (request_.revert && alive && at == 0) return FindRevertTarget(key, changes);
    const restore::Change* began = NewestDeletion(key, changes);
    if (began == nullptr || (alive && at != 0)) {
      return Failure(
          kGap, fmt::format(
                    "the backups hold no deletion of {}; its last version is of revision {} ({}). "
                    "If it is gone, restore that with --at {}",
                    name, changes.back().revision, text::TimeText(changes.back().seen.to),
                    NewestPointWith(changes.back().revision)));
    }
    found_.alive_again = alive;
    WarnOfEarlierDeletion(key, changes, began->revision);
    int64_t created = 0;
    for (const restore::Change& change : changes) {
      if (change.version == 1 && change.revision < began->revision) created = change.revision;
    }
    RETURN_IF_ERROR(LoadStateBefore(key, *began, created));
    if (key.IsNamespace() || key.IsCrd()) WarnOfContentsDeletedFirst(key, began->seen.to);
    if (found_.versions.contains(key)) return absl::OkStatus();
    return Failure(kGap,
                   fmt::format("the backups do not hold {} as it was before its deletion", name));
  }

  // `kubectl delete -f` and `helm uninstall` delete objects before their namespace or CRD. The
  // state that is loaded lacks those.
  void WarnOfContentsDeletedFirst(const kube::ObjectKey& head, catalog::Time began) const {
    const std::string name = text::Escape(kube::DisplayName(head));
    std::set<kube::ObjectKey> missing;
    int64_t since = 0;
    const auto examine = [&](const changes::Event& event) {
      if (!event.deleted || event.revision > result_->first_revision ||
          event.time < began - kLeadTime)
        return;
      const std::optional<kube::ObjectKey> key = reader_.ParseKey(event.kv.key);
      // What went with an earlier namesake is another matter.
      if (key == head) missing.clear();
      if (!key.has_value() || found_.versions.contains(*key) ||
          (undelete::NamespaceOf(*key) != head && undelete::CrdOf(*key) != head) ||
          changes::SubjectOf(kube::EtcdKey(*key)).churn != changes::Churn::kNone) {
        return;
      }
      if (missing.empty()) since = event.revision;
      missing.insert(*key);
    };

    RecordingFetcher fetcher(context_, backups_);
    std::vector<catalog::Piece> pieces = changes::ArchivedPieces(backups_.inventory(), timeline_);
    std::erase_if(pieces, [&](const catalog::Piece& piece) {
      return piece.first > result_->first_revision ||
             piece.segment->last_seen.to < began - kLeadTime;
    });
    fetcher.Expect(pieces);
    for (const catalog::Piece& piece : pieces) {
      const absl::Status read =
          changes::ForEachEvent(SegmentFetcher(context_, fetcher), piece, examine);
      if (read.ok()) continue;
      return context_.messages.Warn(
          fmt::format("objects that were deleted just before {} may be missing from the plan: {}",
                      name, base::Message(read)));
    }
    if (missing.empty()) return;
    changes::CommandTarget target = ops::TargetOf(context_);
    if (!request_.kubeconfig.empty()) target.kubeconfig = request_.kubeconfig;
    for (const auto& [flag, value] : {std::pair("--context", request_.kube_context),
                                      std::pair("--timeline", request_.timeline)}) {
      if (!value.empty()) target.flags.insert(target.flags.end(), {flag, value});
    }
    const std::string arguments = fmt::format("{}{} --since {}", head.IsNamespace() ? "-n " : "",
                                              text::ShellQuote(head.name), since);
    context_.messages.Warn(
        fmt::format("{} object(s), such as {}, were deleted just before {} and are not in this "
                    "plan; `{}` restores them too",
                    missing.size(), text::Escape(kube::DisplayName(*missing.begin())), name,
                    changes::CommandLine(target, "undelete", arguments)));
  }

  // The end of the first window of restore points that reaches `revision`.
  int64_t NewestPointWith(int64_t revision) const {
    for (const catalog::Window& window :
         catalog::FindWindows(backups_.inventory(), timeline_).windows) {
      if (window.last_revision >= revision) return window.last_revision;
    }
    return revision;
  }

  // Null if it cannot be read.
  nlohmann::json ObjectOf(const kube::ObjectKey& key, const restore::Change& change) const {
    if (change.deleted || !change.value.has_value()) return nullptr;
    auto object = read_(key, {*change.value, change.revision}, {});
    return object.ok() ? std::move(object->json) : nlohmann::json();
  }

  // The state before the newest change that a revert would not keep anyway.
  absl::Status FindRevertTarget(const kube::ObjectKey& key,
                                const std::vector<restore::Change>& changes) {
    const std::string name = text::Escape(kube::DisplayName(key));
    const restore::Change& newest = changes.back();
    const auto current = read_(key, {newest.value.value_or(""), newest.revision}, {});
    RETURN_IF_ERROR(base::Annotate(current.status(), name));
    found_.newest_metadata = kube::At(current->json, "metadata");

    // The newest states: the first version of each, and its revision.
    std::vector<std::pair<nlohmann::json, int64_t>> states;
    for (size_t i = changes.size(); i-- > 0 && states.size() < 3;) {
      nlohmann::json object = ObjectOf(key, changes[i]);
      if (object.is_null()) break;
      if (states.empty() || !undelete::HaveSameSettings(key, object, states.back().first)) {
        states.emplace_back();
      }
      states.back() = {std::move(object), changes[i].revision};
    }
    if (const restore::Change* deletion = NewestDeletion(key, changes);
        states.size() < 2 && deletion != nullptr) {
      return Failure(kUsage, fmt::format("{} has not changed since it was created again; --at {} "
                                         "reverts it to the one that was deleted",
                                         name, deletion->revision - 1));
    }
    if (states.size() < 2) {
      return Failure(kGap,
                     fmt::format("the backups hold no recent change of {}: `history` shows its "
                                 "versions, and --at selects one",
                                 name));
    }
    // Or running the command twice would bring the mistake back.
    if (states.size() == 3 && undelete::HaveSameSettings(key, states[2].first, current->json)) {
      context_.messages.Note(
          fmt::format("the last change of {} undid the one before it, so it is kept; "
                      "--at {} reverts it all the same",
                      name, states[0].second - 1));
      return LoadState(newest.revision);
    }
    return LoadState(states[0].second - 1);
  }

  // One plan cannot join the states of two timelines.
  bool WarnOfBreakInRange(const catalog::Target& since) const {
    const auto timelines = TimelinesToRead(backups_, request_.timeline);
    const auto* const time = std::get_if<catalog::Time>(&since);
    if (!timelines.ok() || time == nullptr) return false;
    const auto own = std::ranges::find(*timelines, timeline_);
    if (own == timelines->begin() || own == timelines->end()) return false;
    const Break found = BreakBetween(backups_.inventory(), *std::prev(own), timeline_);
    if (found.before.time < *time) return false;
    context_.messages.Warn(fmt::format(
        "this plan begins at a {}; for the deletions before it, run again with --until {}",
        BreakText(found), base::Rfc3339(found.before.time)));
    return true;
  }

  // The first and the last revision of --since and --until.
  absl::StatusOr<catalog::Range> TypedRange() {
    const std::string since = request_.since.empty() ? kDefaultSince : request_.since;
    ASSIGN_OR_RETURN(const catalog::Target from, ParseRangeEnd(context_, since, "--since"));
    const std::vector<catalog::Window> windows =
        catalog::FindWindows(backups_.inventory(), timeline_).windows;
    if (windows.empty()) return Failure(kGap, "there are no backups that can be restored");
    catalog::Range range{windows.front().first_revision + 1, windows.back().last_revision};

    // A time outside of the backups stands for their first or last revision.
    const auto revision_at = [&](catalog::Time time) -> absl::StatusOr<catalog::RestorePoint> {
      if (time <= windows.front().from)
        return catalog::RestorePoint{.revision = windows.front().first_revision};
      if (time >= windows.back().to)
        return catalog::RestorePoint{.revision = windows.back().last_revision};
      auto point = FindPoint(context_, backups_, time, timeline_);
      if (point.ok()) ops::NoteErrorBar(context_, *point);
      return point;
    };
    int64_t first = range.last;
    if (const auto* revision = std::get_if<int64_t>(&from)) first = *revision;
    if (const auto* time = std::get_if<catalog::Time>(&from)) {
      ASSIGN_OR_RETURN(const catalog::RestorePoint point, revision_at(*time));
      first = *time < windows.front().from ? 0 : point.revision + 1;
    }
    const std::vector<catalog::Range> archived =
        catalog::Archived(catalog::PartsOf(backups_.inventory(), timeline_).segments);
    if (archived.empty()) {
      return Failure(kGap, "no changes are archived: use --at for what existed at a restore point");
    }
    range.first = std::max(range.first, archived.front().first);
    if (first < range.first && !WarnOfBreakInRange(from)) {
      context_.messages.Note(fmt::format(
          "the archive begins at revision {}; earlier deletions are not known", range.first));
    }
    range.first = std::max(range.first, first);
    const std::string end = EndOfChangesText(range.last, windows.back().to);
    if (range.first > range.last) return Failure(kGap, "--since is too late: " + end);

    if (request_.until.empty()) {
      context_.messages.Note(end);
      return range;
    }
    const catalog::Target& to = until_;
    if (const auto* revision = std::get_if<int64_t>(&to)) {
      if (*revision > range.last) context_.messages.Warn(end + ": run again in a moment");
      range.last = std::min(range.last, *revision);
    }
    if (const auto* time = std::get_if<catalog::Time>(&to)) {
      ASSIGN_OR_RETURN(const catalog::RestorePoint point, revision_at(EndOfShownSecond(*time)));
      range.last = std::max(point.revision, point.possibly);
      if (*time > windows.back().to) context_.messages.Note(end);
    }
    if (range.last < range.first)
      return Failure(kUsage, "no revision lies between --since and --until");
    return range;
  }

  // Loads the state at `base_revision`, and follows the archive up to the end of `range`.
  absl::Status TrackDeletions(int64_t base_revision, const catalog::Range& range) {
    const catalog::Parts parts = catalog::PartsOf(backups_.inventory(), timeline_);
    const catalog::Range needed{base_revision + 1, range.last};
    if (const auto gaps = catalog::Subtract({needed}, catalog::Archived(parts.segments));
        !gaps.empty()) {
      return Failure(
          kGap, fmt::format("the archive lacks the changes of revisions {} to {}: use --since {}, "
                            "or --at for all that existed at one restore point",
                            gaps.back().first, gaps.back().last, gaps.back().last + 1));
    }
    RETURN_IF_ERROR(LoadState(base_revision));
    removals_.clear();
    undelete::DeletionTracker tracker(std::move(found_.versions), read_);
    RecordingFetcher fetcher(context_, backups_);
    const std::vector<catalog::Piece> pieces = catalog::Cover(parts.segments, needed);
    fetcher.Expect(pieces);
    for (const catalog::Piece& piece : pieces) {
      ASSIGN_OR_RETURN(const std::string bytes, fetcher.FetchBytes(*piece.segment));
      RETURN_IF_ERROR(
          events::ReadSegment(bytes, [&](const events::RevisionView& view) -> absl::Status {
            if (view.revision < piece.first || view.revision > piece.last) return absl::OkStatus();
            for (const events::EventView& event : view.events) {
              ASSIGN_OR_RETURN(const mvcc::KeyValue kv, mvcc::DecodeKeyValue(event.key_value));
              const std::optional<kube::ObjectKey> key = RelevantObject(reader_, filter_, kv.key);
              if (key.has_value() && event.tombstone) {
                tracker.Remove(*key, view.revision);
                if (undelete::HoldsData(*key) && filter_.Matches(*key))
                  removals_[*key].push_back(view.revision);
              }
              if (key.has_value() && !event.tombstone) tracker.Put(*key, kv.value, view.revision);
            }
            return absl::OkStatus();
          }).status());
    }
    found_.versions = std::move(tracker).Finish();
    found_.selection.revision = 0;
    SelectRoots([&](const undelete::Version& version) {
      return std::max(version.deletion_began, version.removed) >= range.first;
    });
    return absl::OkStatus();
  }

  void WarnOfRepeatedDeletions() {
    std::erase_if(removals_, [](const auto& removal) { return removal.second.size() < 2; });
    if (removals_.empty()) return;
    const auto& [key, revisions] = *removals_.begin();
    context_.messages.Warn(
        fmt::format("{} object(s) were deleted more than once, such as {}; the last of each is "
                    "restored, and --until {} selects the first of this one",
                    removals_.size(), text::Escape(kube::DisplayName(key)), revisions.front()));
  }

  absl::Status FindInRange() {
    ASSIGN_OR_RETURN(const catalog::Range range, TypedRange());
    int64_t base_revision = range.first - 1;
    RETURN_IF_ERROR(TrackDeletions(base_revision, range));

    // A deletion that ended in the range may have begun before it.
    restore::HistoryQuery query{.timeline = timeline_,
                                .last_revision = base_revision,
                                .values_max = kVersionsReadMax,
                                .snapshots_from = StartOfNewestArchive()};
    for (const kube::ObjectKey& key : found_.selection.roots) {
      if (!key.Is("", "pods") && undelete::IsTerminating(read_, key, found_.versions.at(key))) {
        query.keys.insert(reader_.EtcdKey(key));
      }
    }
    if (!query.keys.empty()) {
      ASSIGN_OR_RETURN(const restore::Histories histories,
                       LoadHistories(context_, backups_, query));
      for (const auto& [key, changes] : histories) {
        const restore::Change* began =
            NewestDeletion(reader_.ParseKey(key).value_or(kube::ObjectKey()), changes);
        if (began != nullptr && IsRestorable(began->revision - 1)) {
          base_revision = std::min(base_revision, began->revision - 1);
        }
      }
    }
    if (base_revision < range.first - 1) RETURN_IF_ERROR(TrackDeletions(base_revision, range));
    WarnOfRepeatedDeletions();
    result_->range = true;
    result_->first_revision = range.first;
    result_->last_revision = range.last;
    return absl::OkStatus();
  }

  const Context& context_;
  const Backups& backups_;
  const UndeleteRequest& request_;
  ObjectReader& reader_;
  const undelete::Reader read_;
  UndeleteResult* const result_;
  std::optional<catalog::RestorePoint> typed_;  // with its history
  catalog::Target until_;
  std::map<kube::ObjectKey, std::vector<int64_t>> removals_;  // of objects with data, in a range
  Deletions found_;
  catalog::Timeline& timeline_ = found_.timeline;
  ObjectFilter& filter_ = found_.filter;
};

}  // namespace

bool Deletions::InScope(const kube::ObjectKey& key) const {
  if (selection.release.name.empty()) return filter.Matches(key);
  return filter.Matches({key.group, key.resource, filter.ns, key.name});
}

absl::StatusOr<undelete::Versions> LoadVersions(const Context& context, const Backups& backups,
                                                const catalog::RestorePoint& point,
                                                const ObjectReader& reader,
                                                const ObjectFilter& filter) {
  ASSIGN_OR_RETURN(const OpenedPoint opened, OpenPoint(context, backups, point));
  ASSIGN_OR_RETURN(auto state, opened.db.State([&](std::string_view key) {
    return RelevantObject(reader, filter, key).has_value();
  }));
  undelete::Versions versions;
  for (auto& [key, entry] : state) {
    versions[reader.ParseKey(key).value_or(kube::ObjectKey())] = {.value = std::move(entry.value),
                                                                  .revision = entry.mod_revision};
  }
  return versions;
}

undelete::Reader VersionReader(ObjectReader& reader) {
  return [&reader](const kube::ObjectKey& key, const undelete::Version& version,
                   const kube::DecodeOptions& options) {
    return reader.Read(key, version.value, version.revision, options);
  };
}

absl::StatusOr<Deletions> FindDeletions(const Context& context, const Backups& backups,
                                        const UndeleteRequest& request, ObjectReader& reader,
                                        UndeleteResult* result) {
  return DeletionFinder(context, backups, request, reader, result).Find();
}

}  // namespace history

#include "history/past.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>
#include <utility>

#include "base/status.h"
#include "base/time_text.h"
#include "catalog/coverage.h"
#include "catalog/windows.h"
#include "history/histories.h"
#include "history/opening.h"
#include "history/versions.h"
#include "kube/diff.h"
#include "ops/command_target.h"
#include "text/escape.h"
#include "text/format.h"

namespace history {
namespace {

using KeyEntries = std::map<std::string, restore::Entry>;

struct FoundPoint {
  catalog::Timeline timeline;
  OpenedPoint opened;

  int64_t revision() const { return opened.db.revision(); }
};

absl::StatusOr<FoundPoint> FindAndOpen(const Context& context, const Backups& backups,
                                       const PointRequest& request) {
  ASSIGN_OR_RETURN(const catalog::RestorePoint point, FindPoint(context, backups, request));
  ASSIGN_OR_RETURN(OpenedPoint opened, OpenPoint(context, backups, point));
  return FoundPoint{point.timeline, std::move(opened)};
}

absl::StatusOr<KeyEntries> KeysWithPrefix(const FoundPoint& point, const std::string& prefix) {
  return point.opened.db.State([&](std::string_view key) { return key.starts_with(prefix); });
}

absl::StatusOr<KeyEntries> ObjectsMatching(const FoundPoint& point, const ObjectReader& reader,
                                           const ObjectFilter& filter) {
  return point.opened.db.State([&](std::string_view etcd_key) {
    const std::optional<kube::ObjectKey> key = reader.ParseKey(etcd_key);
    return key.has_value() && filter.Matches(*key);
  });
}

bool MayNameObject(const std::string& name) {
  return !name.starts_with('/') && std::count(name.begin(), name.end(), '/') == 1;
}

// The object that TYPE/NAME stands for. Nothing if it is no such name and may be an etcd key.
absl::StatusOr<std::optional<kube::ObjectKey>> ObjectNamed(
    ObjectReader& reader, const ObjectQuery& query, const catalog::Timeline& timeline,
    const std::vector<const OpenedPoint*>& points) {
  if (!MayNameObject(query.name)) {
    if (query.ns.empty()) return std::optional<kube::ObjectKey>();
    return Failure(kUsage, fmt::format("--namespace goes with TYPE/NAME, such as deployment/web, "
                                       "not with \"{}\"",
                                       text::Escape(query.name)));
  }
  const absl::StatusOr<ObjectFilter> filter = reader.Resolve(query, timeline, points);
  if (absl::IsNotFound(filter.status()) && query.ns.empty())
    return std::optional<kube::ObjectKey>();
  RETURN_IF_ERROR(filter.status());
  return std::optional(filter->Key());
}

// Objects that cannot be read do not stop the others.
class ReadFailures {
 public:
  explicit ReadFailures(const Context& context) : context_(context) {}

  void Add(const absl::Status& status) {
    context_.messages.Warn(std::string(base::Message(status)));
    first_.Update(status);
    ++count_;
  }
  absl::Status Outcome() const {
    if (first_.ok()) return first_;
    return Failure(ExitOf(first_), text::Counted(count_, "stored value") + " could not be read");
  }

 private:
  const Context& context_;
  absl::Status first_;
  size_t count_ = 0;
};

// Deletions and changes in the order of keys, then creations.
std::vector<Difference> DifferingKeys(const KeyEntries& before, const KeyEntries& after) {
  std::vector<Difference> differences;
  for (const auto& [key, entry] : before) {
    const auto later = after.find(key);
    if (later == after.end()) {
      differences.push_back({"deleted", key, entry.mod_revision});
    } else if (later->second != entry) {
      differences.push_back({"changed", key, later->second.mod_revision});
    }
  }
  for (const auto& [key, entry] : after) {
    if (!before.contains(key)) differences.push_back({"created", key, entry.mod_revision});
  }
  return differences;
}

void NoteBreakBetween(const Context& context, const Backups& backups, const catalog::Timeline& a,
                      const catalog::Timeline& b) {
  if (a == b) return;
  const std::vector<catalog::Timeline> order = catalog::TimelinesOf(backups.inventory());
  const bool forward = std::ranges::find(order, a) < std::ranges::find(order, b);
  context.messages.Note(
      "the two points are on either side of a " +
      BreakText(BreakBetween(backups.inventory(), forward ? a : b, forward ? b : a)));
}

absl::StatusOr<DiffResult> DiffKeys(const Context& context, const Backups& backups,
                                    const DiffRequest& request) {
  DiffResult result;
  KeyEntries states[2];
  catalog::Timeline timelines[2];
  for (size_t i = 0; i < 2; ++i) {
    ASSIGN_OR_RETURN(const FoundPoint point,
                     FindAndOpen(context, backups, i == 0 ? request.from : request.to));
    ASSIGN_OR_RETURN(states[i], KeysWithPrefix(point, request.prefix));
    (i == 0 ? result.from_revision : result.to_revision) = point.revision();
    timelines[i] = point.timeline;
  }
  NoteBreakBetween(context, backups, timelines[0], timelines[1]);
  result.differences = DifferingKeys(states[0], states[1]);
  if (result.differences.empty()) {
    context.messages.Note(states[0].empty()
                              ? fmt::format("no key matches the prefix \"{}\" at either point",
                                            text::Escape(request.prefix))
                              : "no key differs");
  }
  return result;
}

// Null where the state does not have it.
absl::StatusOr<nlohmann::json> ShownIn(ObjectReader& reader, const KeyEntries& state,
                                       const kube::ObjectKey& key) {
  const auto entry = state.find(reader.EtcdKey(key));
  if (entry == state.end()) return nlohmann::json();
  return reader.Show(key, entry->second.value, entry->second.mod_revision);
}

absl::StatusOr<DiffResult> DiffObjects(const Context& context, const Backups& backups,
                                       const DiffRequest& request, const ObjectQuery& query) {
  ASSIGN_OR_RETURN(ObjectReader reader, ObjectReader::Open(context, backups, request.options));
  ASSIGN_OR_RETURN(const FoundPoint from, FindAndOpen(context, backups, request.from));
  ASSIGN_OR_RETURN(const FoundPoint to, FindAndOpen(context, backups, request.to));
  NoteBreakBetween(context, backups, from.timeline, to.timeline);
  ASSIGN_OR_RETURN(const ObjectFilter filter,
                   reader.Resolve(query, to.timeline, {&from.opened, &to.opened}));
  ASSIGN_OR_RETURN(const KeyEntries old_state, ObjectsMatching(from, reader, filter));
  ASSIGN_OR_RETURN(const KeyEntries new_state, ObjectsMatching(to, reader, filter));

  DiffResult result{.from_revision = from.revision(), .to_revision = to.revision()};
  ReadFailures failures(context);
  for (Difference& difference : DifferingKeys(old_state, new_state)) {
    const kube::ObjectKey key = reader.ParseKey(difference.key).value_or(kube::ObjectKey());
    difference.object = key;
    auto before = ShownIn(reader, old_state, key);
    auto after = ShownIn(reader, new_state, key);
    if (!before.ok() || !after.ok()) {
      failures.Add(before.ok() ? after.status() : before.status());
    } else if ((!before->is_null() && filter.selector.Matches(*before)) ||
               (!after->is_null() && filter.selector.Matches(*after))) {
      reader.Conceal(*before, *after);
      if (difference.change == "changed")
        difference.summary = kube::Summary(kube::Compare(*before, *after));
      difference.diff = kube::UnifiedDiff(*before, *after);
    } else {
      continue;
    }
    result.differences.push_back(std::move(difference));
  }
  if (result.differences.empty()) {
    context.messages.Note(old_state.empty() && new_state.empty()
                              ? "no object matches at either point"
                              : "no object differs");
  }
  result.outcome = failures.Outcome();
  return result;
}

// Fills the entries from `changes`, which come with the values of the newest `limit` + 1.
void DescribeVersions(const Context& context, ObjectReader& reader, const HistoryRequest& request,
                      const kube::ObjectKey& key, std::vector<restore::Change> changes,
                      HistoryResult* result) {
  const size_t first = changes.size() - std::min(changes.size(), request.limit);
  result->more = first > 0;
  ReadFailures failures(context);
  nlohmann::json previous;  // null: absent or unreadable
  for (size_t i = first - std::min<size_t>(first, 1); i < changes.size(); ++i) {
    restore::Change& change = changes[i];
    absl::StatusOr<nlohmann::json> current = nlohmann::json();
    if (!change.deleted) current = reader.Show(key, change.value.value_or(""), change.revision);
    change.value.reset();
    HistoryEntry entry{.change = change};

    const bool created = !change.deleted && change.version == 1;
    nlohmann::json before = created ? nlohmann::json() : std::move(previous);
    previous = current.value_or(nlohmann::json());
    if (i < first) continue;
    if (!current.ok()) {
      failures.Add(current.status());
      entry.summary = "(cannot be read)";
    } else if (created || !before.is_null()) {
      SetAuthor(i > 0 ? &changes[i - 1] : nullptr, before, *current, &entry);
      reader.Conceal(before, *current);
      if (!created && !change.deleted) {
        const std::vector<kube::FieldChange> fields = kube::Compare(before, *current);
        entry.summary = kube::Summary(fields);
        entry.routine = std::ranges::all_of(fields, &kube::FieldChange::IsRoutine);
      }
      if (!created && kube::At(before, "metadata.deletionTimestamp").is_null() &&
          !kube::At(*current, "metadata.deletionTimestamp").is_null()) {
        entry.summary = "deletion began";
      }
      if (request.with_diffs) entry.diff = kube::UnifiedDiff(before, *current);
    }
    result->entries.push_back(std::move(entry));
  }
  result->outcome = failures.Outcome();
}

void MarkSnapshotVersions(const catalog::Inventory& inventory, const catalog::Timeline& timeline,
                          std::vector<HistoryEntry>* entries) {
  const std::vector<catalog::Range> archived =
      catalog::Archived(catalog::PartsOf(inventory, timeline).segments);
  for (HistoryEntry& entry : *entries) {
    entry.in_snapshot_only = !catalog::Contains(archived, entry.change.revision);
  }
}

// Where to find what is missing at `point`; empty if the backups know of no deletion before.
std::string DeletionHint(const Context& context, const Backups& backups, const FoundPoint& point,
                         const std::string& etcd_key,
                         const std::optional<kube::ObjectKey>& object) {
  // The hint is not worth reading old snapshots, or failing for.
  auto histories = LoadHistories(context, backups,
                                 {.timeline = point.timeline,
                                  .keys = {etcd_key},
                                  .last_revision = point.revision(),
                                  .snapshots_from = point.revision()});
  if (!histories.ok()) return "";
  if ((*histories)[etcd_key].empty()) {
    return point.timeline == catalog::TimelinesOf(backups.inventory()).front()
               ? ""
               : "; `history` also looks before the last break in history";
  }
  const restore::Change& last = (*histories)[etcd_key].back();
  if (!last.deleted) return "";
  return fmt::format(
      ": it was deleted at {}; --at {} shows it{}", text::TimeText(last.seen.to), last.revision - 1,
      object.has_value() ? fmt::format(", and `{}` shows how to bring it back",
                                       changes::CommandLine(ops::TargetOf(context), "undelete",
                                                            kube::ShellName(*object)))
                         : "");
}

void AddObjectName(const kube::ObjectKey& key, nlohmann::json& json) {
  json["object"] = kube::TypeAndName(key);
  json["namespace"] = key.ns;
}

}  // namespace

absl::StatusOr<GetResult> Get(const Context& context, const Backups& backups,
                              const GetRequest& request) {
  ASSIGN_OR_RETURN(const FoundPoint point, FindAndOpen(context, backups, request.point));
  const auto entries_of = [&](const std::string& wanted) {
    return point.opened.db.State([&](std::string_view key) { return key == wanted; });
  };
  GetResult result{.revision = point.revision(), .key = request.name};
  ASSIGN_OR_RETURN(ObjectReader reader, ObjectReader::Open(context, backups, request.options));
  if (request.ns.empty()) {
    ASSIGN_OR_RETURN(KeyEntries literal, entries_of(request.name));
    if (!literal.empty()) {
      result.entry = std::move(literal.begin()->second);
      if (!reader.Withholds(request.name, result.entry.value)) return result;
      return Failure(kUsage, fmt::format("{} is a Secret, so its value is hidden; --show-secrets "
                                         "shows it, and is audited",
                                         text::Escape(request.name)));
    }
  }

  ASSIGN_OR_RETURN(
      const std::optional<kube::ObjectKey> key,
      ObjectNamed(reader, {request.name, request.ns}, point.timeline, {&point.opened}));
  if (key.has_value()) {
    result.key = reader.EtcdKey(*key);
    result.object_key = key;
    ASSIGN_OR_RETURN(const KeyEntries stored, entries_of(result.key));
    ASSIGN_OR_RETURN(result.object, ShownIn(reader, stored, *key));
  }
  if (result.object.is_null()) {
    return Failure(
        kUsage,
        fmt::format("{} was not there at revision {}{}",
                    text::Escape(key.has_value() ? kube::DisplayName(*key) : request.name),
                    result.revision, DeletionHint(context, backups, point, result.key, key)));
  }
  nlohmann::json none;
  reader.Conceal(result.object, none);
  return result;
}

nlohmann::json ToJson(const GetResult& result) {
  if (!result.object.is_null()) return result.object;
  nlohmann::json json = {{"create_revision", result.entry.create_revision},
                         {"mod_revision", result.entry.mod_revision},
                         {"version", result.entry.version},
                         {"lease", result.entry.lease},
                         {"revision", result.revision}};
  restore::PutBytes(json, "key", result.key);
  restore::PutBytes(json, "value", result.entry.value);
  return json;
}

absl::Status ExportKeys(const Context& context, const Backups& backups, const PointRequest& point,
                        const std::string& prefix, const ObjectOptions& options,
                        absl::FunctionRef<void(const std::string&, const restore::Entry&)> each) {
  ASSIGN_OR_RETURN(ObjectReader reader, ObjectReader::Open(context, backups, options));
  ASSIGN_OR_RETURN(const FoundPoint found, FindAndOpen(context, backups, point));
  ASSIGN_OR_RETURN(KeyEntries state, KeysWithPrefix(found, prefix));
  if (state.empty()) {
    context.messages.Note(fmt::format("no key matches the prefix \"{}\" at revision {}",
                                      text::Escape(prefix), found.revision()));
  }
  for (auto& [key, entry] : state) {
    if (reader.Withholds(key, entry.value)) {
      reader.TellOfHiding();
      entry.value.clear();
      entry.value_hidden = true;
    }
    each(key, entry);
  }
  return absl::OkStatus();
}

absl::Status ExportObjects(const Context& context, const Backups& backups,
                           const ExportRequest& request,
                           absl::FunctionRef<void(const kube::ObjectKey&, nlohmann::json)> each) {
  ASSIGN_OR_RETURN(ObjectReader reader, ObjectReader::Open(context, backups, request.options));
  ASSIGN_OR_RETURN(const FoundPoint point, FindAndOpen(context, backups, request.point));
  ASSIGN_OR_RETURN(const ObjectFilter filter,
                   reader.Resolve(request.query, point.timeline, {&point.opened}));
  ASSIGN_OR_RETURN(const KeyEntries state, ObjectsMatching(point, reader, filter));

  ReadFailures failures(context);
  bool any = false;
  for (const auto& [etcd_key, entry] : state) {
    const kube::ObjectKey key = reader.ParseKey(etcd_key).value_or(kube::ObjectKey());
    auto object = reader.Show(key, entry.value, entry.mod_revision);
    if (!object.ok()) {
      failures.Add(object.status());
    } else if (filter.selector.Matches(*object)) {
      nlohmann::json none;
      reader.Conceal(*object, none);
      each(key, *std::move(object));
      any = true;
    }
  }
  if (!any && failures.Outcome().ok()) {
    context.messages.Note(fmt::format("no object matches at revision {}", point.revision()));
  }
  return failures.Outcome();
}

absl::StatusOr<DiffResult> Diff(const Context& context, const Backups& backups,
                                const DiffRequest& request) {
  return request.query.has_value() ? DiffObjects(context, backups, request, *request.query)
                                   : DiffKeys(context, backups, request);
}

nlohmann::json ToJson(const DiffResult& result) {
  nlohmann::json json = nlohmann::json::array();
  for (const Difference& difference : result.differences) {
    nlohmann::json one = {{"change", difference.change}, {"revision", difference.revision}};
    restore::PutBytes(one, "key", difference.key);
    if (difference.object.has_value()) {
      AddObjectName(*difference.object, one);
      one["summary"] = difference.summary;
      one["diff"] = difference.diff;
    }
    json.push_back(std::move(one));
  }
  return json;
}

absl::StatusOr<HistoryResult> History(const Context& context, const Backups& backups,
                                      const HistoryRequest& request,
                                      const catalog::Timeline& timeline) {
  if (request.limit == 0 || request.limit > kHistoryLimitMax) {
    return Failure(kUsage, fmt::format("--limit: use a number from 1 to {}", kHistoryLimitMax));
  }
  ObjectOptions options = request.options;
  options.show_managed_fields = true;  // for SetAuthor; summaries and diffs omit them
  ASSIGN_OR_RETURN(ObjectReader reader, ObjectReader::Open(context, backups, options));
  const bool may_be_key = !request.object.has_value() && request.ns.empty();
  restore::HistoryQuery query{.timeline = timeline};
  if (request.until != 0) query.last_revision = request.until;
  restore::Histories histories;
  if (may_be_key) query.keys = {request.name};

  // With a built-in type, one pass over the backups serves both readings of the name. Looking for
  // a CRD takes a pass of its own, which an etcd key is spared.
  const bool builtin =
      MayNameObject(request.name) &&
      kube::FindResource(request.name.substr(0, request.name.find('/')), {}).ok() &&
      !request.name.ends_with('/');
  if (may_be_key && !builtin && request.limit_keys) {
    query.values_max = request.limit + 1;
    ASSIGN_OR_RETURN(histories, LoadNewestHistories(context, backups, query, request.name));
  } else if (may_be_key && !builtin) {
    ASSIGN_OR_RETURN(histories, LoadHistories(context, backups, query));
  }
  std::optional<kube::ObjectKey> object = request.object;
  if (!object.has_value() && histories.empty()) {
    ASSIGN_OR_RETURN(object, ObjectNamed(reader, {request.name, request.ns}, timeline, {}));
  }
  if (object.has_value()) {
    const std::string key = reader.EtcdKey(*object);
    query.keys.insert(key);
    query.values_max = request.limit + 1;
    ASSIGN_OR_RETURN(histories, LoadNewestHistories(context, backups, query, key));
    // The pass may have ended early, and an etcd key is shown whole.
    if (may_be_key && builtin && histories[key].size() >= query.values_max) {
      ASSIGN_OR_RETURN(restore::Histories literal,
                       LoadHistories(context, backups,
                                     {.timeline = timeline,
                                      .keys = {request.name},
                                      .last_revision = query.last_revision}));
      if (!literal.empty()) histories = std::move(literal);
    }
  }

  HistoryResult result{.key = request.name};
  if (object.has_value() && !(may_be_key && histories.contains(request.name)))
    result = {.key = reader.EtcdKey(*object), .object = object};
  std::vector<restore::Change>& changes = histories[result.key];
  const int64_t taken_over = DropTakenOver(context, backups, timeline, result.key, &changes);
  if (result.object.has_value()) {
    DescribeVersions(context, reader, request, *result.object, std::move(changes), &result);
  } else {
    for (restore::Change& change : changes) {
      change.value.reset();
      result.entries.push_back({.change = std::move(change)});
    }
  }
  MarkSnapshotVersions(backups.inventory(), timeline, &result.entries);
  AddDeletionsBeforeNamesakes(backups, timeline, &result);
  if (request.until == 0) AddDeletionBetweenSnapshots(context, backups, timeline, &result);
  SetPointsBefore(backups.inventory(), timeline, &result);
  for (HistoryEntry& entry : result.entries) {
    entry.timeline = timeline;
    entry.taken_over = entry.change.revision == taken_over;
    // The earlier timeline has those.
    if (entry.taken_over) entry.skipped = 0;
  }
  return result;
}

const char* ChangeName(const restore::Change& change) {
  return change.deleted ? "deleted" : change.version == 1 ? "created" : "changed";
}

nlohmann::json ToJson(const HistoryResult& result) {
  nlohmann::json json = nlohmann::json::array();
  for (const HistoryEntry& entry : result.entries) {
    const restore::Change& change = entry.change;
    json.push_back({{"revision", change.revision},
                    {"not_before", base::Rfc3339(change.seen.from)},
                    {"not_after", base::Rfc3339(change.seen.to)},
                    {"change", ChangeName(change)},
                    {"bytes", change.bytes},
                    {"lease", change.lease},
                    {"timeline", entry.timeline.Name()}});
    for (const Break& one : entry.breaks_after) json.back()["breaks_after"].push_back(ToJson(one));
    if (result.object.has_value()) json.back()["summary"] = entry.summary;
    if (!entry.diff.empty()) json.back()["diff"] = entry.diff;
    if (entry.routine) json.back()["routine"] = true;
    if (entry.in_snapshot_only) json.back()["in_snapshot_only"] = true;
    if (entry.taken_over) json.back()["taken_over"] = true;
    if (!entry.manager.empty()) json.back()["manager"] = entry.manager;
    if (entry.skipped > 0) json.back()["skipped"] = entry.skipped;
  }
  return json;
}

}  // namespace history

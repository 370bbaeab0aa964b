#include "changes/fold.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>

#include "base/status.h"
#include "kube/decrypter.h"
#include "kube/diff.h"
#include "kube/helm.h"
#include "kube/object.h"
#include "kube/secrets.h"

namespace changes {
namespace {

// A group ends after so long without an event.
constexpr base::Duration kBurstPause = std::chrono::seconds(10);
constexpr base::Duration kSeriesPause = std::chrono::minutes(1);
// A burst of fewer objects is listed object by object.
constexpr uint64_t kBurstMin = 4;
constexpr size_t kOpenGroupsMax = 10'000;
constexpr size_t kTypesMax = 200;
constexpr size_t kKeysPutMax = 100;

bool IsHead(const Subject& subject) {
  return subject.object.has_value() && (subject.object->IsNamespace() || subject.object->IsCrd());
}

// What an event is grouped by, within one action.
std::string ScopeOf(std::string_view key, const Subject& subject) {
  if (!subject.object.has_value()) return "key " + std::string(key.substr(0, key.find('/', 1)));
  const kube::ObjectKey& object = *subject.object;
  if (object.IsCrd()) return "crd " + object.name;
  return "ns " + (object.IsNamespace() ? object.name : object.ns);
}

void AddMember(const Event& event, const Subject& subject, bool began_earlier, Entry* entry) {
  ++entry->member_count;
  if (entry->members.size() < kMembersMax) {
    entry->members.push_back(
        {std::string(event.kv.key), event.revision, event.time, began_earlier});
  }
  if (!subject.object.has_value()) return;
  const std::pair type(subject.object->group, subject.object->resource);
  if (entry->types.size() < kTypesMax || entry->types.contains(type)) ++entry->types[type];
}

Entry EntryOf(Action action, const Member& member) {
  return {.action = action,
          .first_revision = member.revision,
          .last_revision = member.revision,
          .first_time = member.time,
          .last_time = member.time,
          .key = member.key,
          .began_earlier = member.began_earlier};
}

std::string DetailOf(const std::string& before, const std::string& after) {
  absl::StatusOr<kube::Object> from = kube::Decode(before), to = kube::Decode(after);
  if (!to.ok()) return "cannot be read: " + std::string(base::Message(to.status()));
  if (!from.ok()) {
    return "the version before cannot be read: " + std::string(base::Message(from.status()));
  }
  kube::HideSecrets(from->json, to->json);
  return kube::Summary(kube::Compare(from->json, to->json));
}

}  // namespace

const char* ActionName(Action action) {
  return action == Action::kCreated   ? "created"
         : action == Action::kChanged ? "changed"
                                      : "deleted";
}

Folder::Folder(FoldOptions options, Decrypt decrypt)
    : options_(std::move(options)), decrypt_(std::move(decrypt)) {}

std::optional<Subject> Folder::Select(std::string_view key) const {
  Subject subject = SubjectOf(key);
  if (!options_.filter) return subject;
  const std::optional<kube::ObjectKey> object =
      subject.churn == Churn::kHeartbeat ? kube::ParseKey(key) : subject.object;
  if (!object.has_value() || !options_.filter(*object)) return std::nullopt;
  return subject;
}

bool Folder::NeedsPrevious(const Event& event) const {
  if (!event.deleted && event.kv.version == 1) return false;
  const std::optional<Subject> subject = Select(event.kv.key);
  return subject.has_value() && subject->object.has_value();
}

Folder::Version Folder::VersionOf(const Subject& subject, const mvcc::KeyValue& kv) {
  Version version{.create_revision = kv.create_revision, .number = kv.version};
  std::string_view plain = kv.value;
  absl::StatusOr<std::string> decrypted;
  if (kube::IsEncrypted(plain)) {
    // Without the key every update differs, so it is listed.
    decrypted = decrypt_(kv);
    version.decrypted = decrypted.status();
    if (decrypted.ok()) plain = *decrypted;
  }
  version.traits = TraitsOf(*subject.object, plain);
  if (kube::ParseReleaseRecord(*subject.object).has_value()) {
    const auto record = kube::Decode(plain, {.metadata_only = true});
    if (record.ok()) version.release_status = kube::ReleaseStatus(*subject.object, record->json);
  }

  const bool listed = options_.all || subject.churn == Churn::kNone || version.traits.standalone;
  if (listed && !options_.deletions_only &&
      value_bytes_ + plain.size() <= options_.value_bytes_max) {
    value_bytes_ += plain.size();
    version.value = Value(new std::string(plain), [this](const std::string* value) {
      value_bytes_ -= value->size();
      delete value;
    });
  }
  return version;
}

void Folder::Remember(std::string_view key, Version version) {
  std::string name(key);
  if (versions_.size() < options_.keys_max || versions_.contains(name)) {
    versions_.insert_or_assign(std::move(name), std::move(version));
  }
}

void Folder::Prime(const mvcc::KeyValue& kv) {
  const Subject subject = SubjectOf(kv.key);
  if (subject.object.has_value()) Remember(kv.key, VersionOf(subject, kv));
}

void Folder::Add(const Event& event) {
  const std::optional<Subject> subject = Select(event.kv.key);
  if (!subject.has_value()) return;
  ++result_.events;
  if (subject->churn == Churn::kHeartbeat && !options_.all) {
    ++result_.hidden.heartbeats;
    return;
  }
  const bool crowded = open_.size() >= kOpenGroupsMax;
  if (crowded || std::chrono::abs(event.time - swept_) >= std::chrono::seconds(1)) {
    CloseIdle(event.time, /*all=*/crowded);
  }

  std::optional<Version> previous;
  if (auto node = versions_.extract(std::string(event.kv.key))) previous = std::move(node.mapped());
  if (event.deleted) return AddTombstone(event, *subject, previous);
  // After a gap in the archive, what is remembered may not be the version before this one.
  if (previous.has_value() && (previous->create_revision != event.kv.create_revision ||
                               previous->number + 1 != event.kv.version)) {
    previous.reset();
  }
  AddPut(event, *subject, previous);
}

void Folder::AddPut(const Event& event, const Subject& subject,
                    const std::optional<Version>& previous) {
  const bool created = event.kv.version == 1;
  Version version = subject.object.has_value() ? VersionOf(subject, event.kv) : Version();
  const Value before = previous.has_value() ? previous->value : nullptr;
  const bool routine = subject.churn == Churn::kControlled && !version.traits.standalone;
  if (!version.decrypted.ok() && result_.undecrypted++ == 0) {
    result_.why_undecrypted = base::Annotate(
        version.decrypted, kube::DisplayName(subject.object.value_or(kube::ObjectKey())));
  }

  if (options_.all) {
    const Member member{std::string(event.kv.key), event.revision, event.time};
    Keep({EntryOf(created ? Action::kCreated : Action::kChanged, member), before, version.value});
  } else if (version.traits.terminating) {
    // An object with finalizers is deleted when it gets its deletionTimestamp.
    version.deletion_listed = previous.has_value() && previous->deletion_listed;
    if (version.deletion_listed) {
      ++result_.hidden.status;
    } else if (routine && !InTerminatingHead(event, subject)) {
      ++result_.hidden.controlled;
    } else {
      AddDeletion(event, subject, !previous.has_value() || previous->traits.terminating);
      version.deletion_listed = true;
    }
  } else if (routine) {
    ++result_.hidden.controlled;
  } else if (AddReleaseChange(event, subject, version, previous)) {
    // It is listed or counted.
  } else if (created) {
    AddCreation(event, subject);
  } else if (previous.has_value() && previous->traits.content == version.traits.content) {
    ++result_.hidden.status;
  } else {
    AddChange(event, before, version.value);
  }
  if (!subject.object.has_value()) return NotePlainPut(event, subject);
  Remember(event.kv.key, std::move(version));
}

// False if the event is nothing that Helm does to its records.
bool Folder::AddReleaseChange(const Event& event, const Subject& subject, const Version& version,
                              const std::optional<Version>& previous) {
  const std::string& status = version.release_status;
  if (status.empty()) return false;
  const bool pending = status.starts_with("pending-");
  const bool is_new = !previous.has_value() || previous->release_status != status;
  const bool begins = event.kv.version == 1 ? pending : is_new && status == "uninstalling";
  if (!begins) {
    const bool routine = previous.has_value() && (is_new || pending);
    if (routine) ++result_.hidden.status;
    return routine;
  }
  const Action action = !pending                      ? Action::kDeleted
                        : status == "pending-install" ? Action::kCreated
                                                      : Action::kChanged;
  Entry entry = EntryOf(action, {std::string(event.kv.key), event.revision, event.time});
  entry.of_release = true;
  if (action == Action::kChanged) {
    entry.detail =
        fmt::format("{}, revision {}", status == "pending-rollback" ? "rollback" : "upgrade",
                    kube::ParseReleaseRecord(*subject.object)->number);
  }
  Keep({std::move(entry)});
  return true;
}

// A burst of deletions of plain keys is undone from the revision before its first one, so it cannot
// take in a key that was written after that.
void Folder::NotePlainPut(const Event& event, const Subject& subject) {
  const std::string scope = DeletionScope(event, subject);
  const auto burst = open_.find(scope);
  if (burst == open_.end()) return;
  burst->second.keys_put.emplace(event.kv.key);
  if (burst->second.keys_put.size() > kKeysPutMax) Close(scope);
}

void Folder::AddTombstone(const Event& event, const Subject& subject,
                          const std::optional<Version>& previous) {
  const bool terminating = previous.has_value() && previous->traits.terminating;
  const bool standalone = previous.has_value() && previous->traits.standalone;
  if (options_.all) {
    Keep({EntryOf(Action::kDeleted,
                  {std::string(event.kv.key), event.revision, event.time, terminating})});
  } else if (previous.has_value() && previous->deletion_listed) {
    // The end of a deletion that is listed already.
    const std::string scope = DeletionScope(event, subject);
    if (!open_.contains(scope)) return;
    Entry& entry = Touch(scope, Action::kDeleted, event);
    if (entry.key == event.kv.key) entry.terminating = false;
  } else if (subject.churn == Churn::kControlled && !standalone &&
             !InTerminatingHead(event, subject)) {
    ++result_.hidden.controlled;
  } else {
    AddDeletion(event, subject, terminating);
  }
}

void Folder::AddChange(const Event& event, const Value& before, const Value& after) {
  const std::string scope = "changed " + std::string(event.kv.key);
  const bool first = !open_.contains(scope);
  Entry& entry = Touch(scope, Action::kChanged, event);
  Group& group = open_[scope];
  group.after = after;
  if (first) {
    entry.key = event.kv.key;
    group.before = before;
  } else {
    ++entry.updates;
  }
}

void Folder::AddCreation(const Event& event, const Subject& subject) {
  const std::string scope = ScopeOf(event.kv.key, subject);
  if (IsHead(subject)) {
    Close("deleted " + scope);
    Close("created " + scope);
  }
  Entry& entry = Touch("created " + scope, Action::kCreated, event);
  if (IsHead(subject)) {
    entry.key = event.kv.key;
  } else {
    AddMember(event, subject, false, &entry);
  }
}

void Folder::AddDeletion(const Event& event, const Subject& subject, bool began_earlier) {
  Close("changed " + std::string(event.kv.key));
  const std::string scope = DeletionScope(event, subject);
  if (!IsHead(subject)) {
    const auto burst = open_.find(scope);
    if (burst != open_.end() && burst->second.keys_put.contains(std::string(event.kv.key)))
      Close(scope);
    return AddMember(event, subject, began_earlier, &Touch(scope, Action::kDeleted, event));
  }

  // What was deleted before a head began to terminate is another event. A head that just
  // disappears, or whose beginning was not seen, adopts it.
  if (!event.deleted && !began_earlier) Close(scope);
  Entry& entry = Touch(scope, Action::kDeleted, event);
  entry.key = event.kv.key;
  entry.began_earlier = began_earlier;
  entry.terminating = !event.deleted;
}

std::string Folder::DeletionScope(const Event& event, const Subject& subject) const {
  if (subject.object.has_value() && !subject.object->group.empty()) {
    std::string of_crd = "deleted crd " + subject.object->resource + "." + subject.object->group;
    if (open_.contains(of_crd)) return of_crd;
  }
  return "deleted " + ScopeOf(event.kv.key, subject);
}

bool Folder::InTerminatingHead(const Event& event, const Subject& subject) const {
  const auto group = open_.find(DeletionScope(event, subject));
  return group != open_.end() && !group->second.entry.key.empty();
}

Entry& Folder::Touch(const std::string& scope, Action action, const Event& event) {
  const auto [group, fresh] = open_.try_emplace(scope);
  Entry& entry = group->second.entry;
  if (fresh) entry = EntryOf(action, {"", event.revision, event.time});
  entry.last_revision = event.revision;
  entry.last_time = event.time;
  return entry;
}

void Folder::Close(const std::string& scope) {
  if (auto node = open_.extract(scope)) Emit(std::move(node.mapped()));
}

void Folder::CloseIdle(catalog::Time now, bool all) {
  swept_ = now;
  for (auto at = open_.begin(); at != open_.end();) {
    const Entry& entry = at->second.entry;
    const base::Duration pause = entry.action == Action::kChanged ? kSeriesPause : kBurstPause;
    if (all || (!entry.terminating && std::chrono::abs(now - entry.last_time) > pause)) {
      Emit(std::move(at->second));
      at = open_.erase(at);
    } else {
      ++at;
    }
  }
}

void Folder::Emit(Group group) {
  if (!group.entry.IsBurst() || group.entry.member_count >= kBurstMin) {
    return Keep(std::move(group));
  }
  for (const Member& member : group.entry.members) Keep({EntryOf(group.entry.action, member)});
}

void Folder::Keep(Group group) {
  if (options_.deletions_only && group.entry.action != Action::kDeleted) return;
  const int64_t revision = group.entry.first_revision;
  closed_.emplace(revision, std::move(group));
  if (closed_.size() <= options_.entries_max) return;
  closed_.erase(closed_.begin());
  ++result_.omitted;
}

Folded Folder::Finish() {
  CloseIdle(swept_, /*all=*/true);
  for (auto at = closed_.rbegin(); at != closed_.rend(); ++at) {
    Group& group = at->second;
    if (group.before != nullptr && group.after != nullptr) {
      group.entry.detail = DetailOf(*group.before, *group.after);
    }
    result_.entries.push_back(std::move(group.entry));
  }
  closed_.clear();
  return std::move(result_);
}

}  // namespace changes

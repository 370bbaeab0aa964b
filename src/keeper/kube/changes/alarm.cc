#include "changes/alarm.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <nlohmann/json.hpp>
#include <utility>

#include "base/log.h"
#include "base/status.h"
#include "changes/noise.h"
#include "text/format.h"

namespace changes {
namespace {

constexpr base::Duration kAlarmWindow = std::chrono::minutes(1);
constexpr base::Duration kRestartTimeMax = std::chrono::minutes(5);
constexpr size_t kAlarmsMax = 5;
constexpr size_t kScopesMax = 100;
constexpr size_t kHeadsNamed = 3;
constexpr size_t kTerminatingMax = 10'000;
constexpr size_t kLeasedMax = 1'000'000;
constexpr uint64_t kFollowedMax = 2'000;
constexpr const char* kPlainKeys = "*";

// The same in every build, because it is saved. Never 0, and below 2^63.
uint64_t FollowedHash(std::string_view key) {
  uint64_t hash = 0xcbf29ce484222325;
  for (const char c : key) hash = (hash ^ static_cast<unsigned char>(c)) * 0x100000001b3;
  return (hash >> 1) | 1;
}

std::string NamespaceKey(const std::string& name) {
  return kube::EtcdKey({.resource = "namespaces", .name = name});
}

std::string CrdKey(const kube::ObjectKey& object) {
  return kube::EtcdKey({.group = "apiextensions.k8s.io",
                        .resource = "customresourcedefinitions",
                        .name = object.resource + "." + object.group});
}

nlohmann::json AlarmJson(const MassDeletion& alarm) {
  return {{"timeline", alarm.timeline},
          {"first_revision", alarm.revisions.first},
          {"last_revision", alarm.revisions.last},
          {"began", alarm.began.count()},
          {"ended", alarm.ended.count()},
          {"objects", alarm.objects},
          {"scopes", alarm.scopes},
          {"heads", alarm.heads},
          {"followed", alarm.followed},
          {"missing", alarm.missing}};
}

template <typename T>
bool ReadCount(const nlohmann::json& value, T* out) {
  if (!value.is_number_unsigned() || value.get<uint64_t>() >= uint64_t{1} << 63) return false;
  *out = value.get<T>();
  return true;
}

template <typename T>
bool ReadCounts(const nlohmann::json& object, std::map<std::string, T>* out) {
  if (!object.is_object()) return false;
  for (auto at = object.begin(); at != object.end(); ++at) {
    if (!ReadCount(at.value(), &(*out)[at.key()])) return false;
  }
  return true;
}

bool ReadAlarm(nlohmann::json& saved, MassDeletion* alarm) {
  int64_t began = 0, ended = 0;
  if (!saved.is_object() || !saved["timeline"].is_string() ||
      !ReadCount(saved["first_revision"], &alarm->revisions.first) ||
      !ReadCount(saved["last_revision"], &alarm->revisions.last) ||
      !ReadCount(saved["began"], &began) || !ReadCount(saved["ended"], &ended) ||
      !ReadCount(saved["objects"], &alarm->objects) ||
      !ReadCounts(saved["scopes"], &alarm->scopes) || !ReadCounts(saved["heads"], &alarm->heads)) {
    return false;
  }
  // Earlier releases saved neither.
  if (saved["missing"].is_array() && ReadCount(saved["followed"], &alarm->followed)) {
    for (const nlohmann::json& value : saved["missing"]) {
      uint64_t hash = 0;
      if (!ReadCount(value, &hash)) return false;
      alarm->missing.insert(hash);
    }
  }
  alarm->timeline = saved["timeline"].get<std::string>();
  alarm->began = catalog::Time(began);
  alarm->ended = catalog::Time(ended);
  return true;
}

}  // namespace

std::string AlarmText(const MassDeletion& alarm) {
  const auto plain = alarm.scopes.find(kPlainKeys);
  const bool keys = plain != alarm.scopes.end() && plain->second == alarm.objects;
  std::string out = fmt::format("{} {} were deleted at {}", text::CountText(alarm.objects),
                                keys ? "keys" : "objects", text::TimeText(alarm.began));
  size_t named = 0;
  for (const auto& [key, revision] : alarm.heads) {
    if (named == kHeadsNamed) return out + fmt::format(" and {} more", alarm.heads.size() - named);
    out += (named++ == 0 ? ", with " : ", ") + NameOf(key);
  }
  if (alarm.heads.empty() && alarm.scopes.size() == 1 &&
      kube::ParseKey(alarm.scopes.begin()->first)) {
    out += ", in " + NameOf(alarm.scopes.begin()->first);
  }
  return out;
}

std::vector<std::string> UndoCommands(const CommandTarget& target, const MassDeletion& alarm) {
  const bool by_head = alarm.heads.size() <= kHeadsNamed;
  std::vector<std::string> commands;
  for (const auto& [key, revision] : alarm.heads) {
    if (!by_head) break;
    const std::optional<kube::ObjectKey> head = kube::ParseKey(key);
    if (head.has_value() && revision > alarm.revisions.first) {
      // The state before its own deletion lacks what went first, as with `kubectl delete -f`.
      commands.push_back(UndeleteHeadRangeCommand(target, alarm.revisions, *head));
    } else {
      // Without --at: after a restart, the watch may have missed the beginning of the deletion.
      commands.push_back(UndeleteCommand(target, key, 0));
    }
  }

  uint64_t objects = 0, keys = 0;
  std::vector<std::string> scopes;
  for (const auto& [scope, count] : alarm.scopes) {
    if (scope == kPlainKeys) {
      keys = count;
    } else if (!by_head || !alarm.heads.contains(scope)) {
      objects += count;
      scopes.push_back(scope);
    }
  }
  // A few other deletions in the same minute are most likely somebody else's, and meant.
  if (objects > 0 && objects >= alarm.objects / 4) {
    const auto only = scopes.size() == 1 ? kube::ParseKey(scopes[0]) : std::nullopt;
    commands.push_back(UndeleteRangeCommand(
        target, alarm.revisions, only.has_value() && only->IsNamespace() ? only->name : ""));
  }
  if (commands.empty() || (keys > 0 && keys >= alarm.objects / 4)) {
    commands.push_back(ExportCommand(target, alarm.revisions.first - 1, ""));
  }
  return commands;
}

std::string AlarmsPath(const std::string& state_dir, const std::string& cluster) {
  return fmt::format("{}/mass-deletions/{}.json", state_dir, cluster);
}

absl::StatusOr<std::vector<MassDeletion>> ParseAlarms(std::string_view text) {
  nlohmann::json saved = nlohmann::json::parse(text, nullptr, /*allow_exceptions=*/false);
  if (!saved.is_array()) return absl::DataLossError("not a list of alarms");
  std::vector<MassDeletion> alarms;
  for (nlohmann::json& one : saved) {
    if (!ReadAlarm(one, &alarms.emplace_back()))
      return absl::DataLossError("an alarm is malformed");
  }
  return alarms;
}

absl::StatusOr<std::vector<MassDeletion>> LoadAlarms(base::Files& files, const std::string& path,
                                                     catalog::Time now, base::Duration age) {
  const absl::StatusOr<std::string> saved = base::ReadFile(files, path);
  if (absl::IsNotFound(saved.status())) return std::vector<MassDeletion>();
  RETURN_IF_ERROR(saved.status());
  absl::StatusOr<std::vector<MassDeletion>> alarms = ParseAlarms(*saved);
  RETURN_IF_ERROR(base::Annotate(alarms.status(), path));
  std::erase_if(*alarms, [&](const MassDeletion& alarm) {
    return std::chrono::abs(now - alarm.ended) >= age;
  });
  return alarms;
}

DeletionWatch::DeletionWatch(base::Files& files, std::string path, uint32_t threshold)
    : files_(files), path_(std::move(path)), threshold_(threshold) {
  auto saved = LoadAlarms(files_, path_, catalog::Time(0), base::Duration::max());
  if (!saved.ok()) {
    LOG_WARN("earlier mass-deletion alarms are lost", {"error", saved.status()});
    unsaved_ = true;
    return;
  }
  alarms_ = *std::move(saved);
  if (alarms_.empty()) return;
  timeline_ = alarms_.back().timeline;
  revision_ = alarms_.back().revisions.last;
  resumed_until_ = revision_ + int64_t{threshold_};
}

void DeletionWatch::OnRevision(const catalog::Timeline& timeline,
                               const events::RevisionView& revision) {
  if (threshold_ == 0) return;
  const base::MutexLock lock(mutex_);
  if (std::string name = timeline.Name(); name != timeline_) {
    timeline_ = std::move(name);
    revision_ = resumed_until_ = 0;
    recent_.clear();
    terminating_.clear();
    leased_.clear();
  }
  if (revision.revision <= revision_) return;
  revision_ = revision.revision;

  const absl::Status read =
      ForEachEvent(revision, [&](const Event& event) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
        event.deleted ? OnDelete(event) : OnPut(event);
      });
  if (!read.ok()) LOG_WARN("cannot count a revision's deletions", {"error", read});
  if (!std::exchange(raised_, false)) return;
  LOG_WARN("mass deletion", {"timeline", timeline_}, {"what", AlarmText(alarms_.back())});
  Save().IgnoreError();  // stays unsaved, and Flush reports why
}

void DeletionWatch::OnPut(const Event& event) {
  const Subject subject = SubjectOf(event.kv.key);
  if (subject.churn != Churn::kNone) return;
  const size_t hash = std::hash<std::string_view>()(event.kv.key);
  if (event.kv.lease == 0) {
    leased_.erase(hash);
  } else if (leased_.size() < kLeasedMax) {
    leased_.insert(hash);
  }

  if (event.kv.version == 1) {
    const uint64_t key_hash = FollowedHash(event.kv.key);
    for (MassDeletion& alarm : alarms_) {
      if (alarm.missing.erase(key_hash) > 0) unsaved_ = true;
    }
  }

  if (!subject.object.has_value() || !(subject.object->IsNamespace() || subject.object->IsCrd())) {
    return;
  }
  if (!TraitsOf(*subject.object, event.kv.value).terminating) {
    terminating_.erase(std::string(event.kv.key));
  } else if (terminating_.size() < kTerminatingMax) {
    terminating_.emplace(event.kv.key, event.revision);
  }
}

void DeletionWatch::OnDelete(const Event& event) {
  const Subject subject = SubjectOf(event.kv.key);
  if (subject.churn == Churn::kHeartbeat) return;
  if (leased_.erase(std::hash<std::string_view>()(event.kv.key)) > 0) return;
  Deletion deletion{.revision = event.revision, .time = event.time, .scope = kPlainKeys};
  if (subject.churn == Churn::kNone) deletion.key_hash = FollowedHash(event.kv.key);
  if (!subject.object.has_value()) return Count(std::move(deletion));

  const kube::ObjectKey& object = *subject.object;
  const bool head = object.IsNamespace() || object.IsCrd();
  if (head) {
    deletion.scope = event.kv.key;
  } else if (!object.group.empty() && terminating_.contains(CrdKey(object))) {
    deletion.scope = CrdKey(object);
  } else {
    deletion.scope = object.ns.empty() ? "" : NamespaceKey(object.ns);
  }
  const auto terminating = terminating_.find(deletion.scope);
  deletion.of_head = head || terminating != terminating_.end();
  if (terminating != terminating_.end()) {
    deletion.head_revision = terminating->second;
    if (head) terminating_.erase(terminating);
  }
  if (subject.churn == Churn::kNone || deletion.of_head) Count(std::move(deletion));
}

void DeletionWatch::Count(Deletion deletion) {
  // The stragglers of a namespace, however slowly they go.
  if (deletion.head_revision > 0 && !alarms_.empty() && alarms_.back().timeline == timeline_) {
    const auto head = alarms_.back().heads.find(deletion.scope);
    if (head != alarms_.back().heads.end() && head->second == deletion.head_revision) {
      AddToAlarm(&deletion);
    }
  }
  // After a restart the window is empty, but the burst that it interrupted goes on.
  if (!deletion.in_alarm && deletion.revision <= resumed_until_ &&
      std::chrono::abs(deletion.time - alarms_.back().ended) <= kRestartTimeMax) {
    AddToAlarm(&deletion);
  }
  recent_.push_back(std::move(deletion));
  if (recent_.size() > threshold_) recent_.pop_front();
  unexamined_ = std::min(unexamined_ + 1, recent_.size());
  if (recent_.size() < threshold_ ||
      std::chrono::abs(recent_.back().time - recent_.front().time) > kAlarmWindow) {
    return;
  }

  for (; unexamined_ > 0; --unexamined_) {
    Deletion& recent = recent_[recent_.size() - unexamined_];
    if (recent.in_alarm) continue;
    if (alarms_.empty() || alarms_.back().timeline != timeline_ ||
        std::chrono::abs(recent.time - alarms_.back().ended) > kAlarmWindow) {
      if (alarms_.size() >= kAlarmsMax) alarms_.erase(alarms_.begin());
      alarms_.push_back({.timeline = timeline_,
                         .revisions = {recent.revision, recent.revision},
                         .began = recent.time});
      raised_ = true;
    }
    AddToAlarm(&recent);
  }
}

void DeletionWatch::AddToAlarm(Deletion* deletion) {
  MassDeletion& alarm = alarms_.back();
  deletion->in_alarm = true;
  unsaved_ = true;
  ++alarm.objects;
  if (deletion->key_hash != 0 && alarm.followed < kFollowedMax &&
      alarm.missing.insert(deletion->key_hash).second) {
    ++alarm.followed;
  }
  alarm.ended = std::max(alarm.ended, deletion->time);
  alarm.revisions.last = std::max(alarm.revisions.last, deletion->revision);

  const bool fits = alarm.scopes.size() < kScopesMax || alarm.scopes.contains(deletion->scope);
  ++alarm.scopes[fits ? deletion->scope : ""];
  if (fits && deletion->of_head) alarm.heads.emplace(deletion->scope, deletion->head_revision);
}

absl::Status DeletionWatch::Save() {
  nlohmann::json saved = nlohmann::json::array();
  for (const MassDeletion& alarm : alarms_) saved.push_back(AlarmJson(alarm));
  RETURN_IF_ERROR(base::MakeDirectoriesDurably(files_, base::DirName(path_), 0700));
  RETURN_IF_ERROR(base::WriteFileAtomically(
      files_, path_, saved.dump(-1, ' ', true, nlohmann::json::error_handler_t::replace) + "\n",
      0600));
  unsaved_ = false;
  return absl::OkStatus();
}

absl::Status DeletionWatch::Flush() {
  const base::MutexLock lock(mutex_);
  return unsaved_ ? Save() : absl::OkStatus();
}

std::vector<MassDeletion> DeletionWatch::alarms() const {
  const base::MutexLock lock(mutex_);
  return alarms_;
}

}  // namespace changes

#include "repository/verdict_recorder.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "base/check.h"
#include "base/log.h"
#include "base/sha256.h"
#include "base/status.h"
#include "ledger/json.h"
#include "ledger/signed.h"
#include "repository/named_records.h"

namespace repository {
namespace {

constexpr base::Duration kNoteLateMax = std::chrono::seconds(2);
// A longer pause ends the diary, since readers look for silence only between diaries.
constexpr base::Duration kPauseInDiaryMax = std::chrono::minutes(2);
// A verdict that flaps, or a store that fails, costs a request so often at most.
constexpr base::Duration kVerdictWritesApart = std::chrono::seconds(5);
// StorageGRID refuses the 1,001st version of an object.
constexpr int kWritesOfCopyMax = 900;
constexpr size_t kSpansOfDiaryMax = 128;
constexpr size_t kCauseTextBytesMax = 1000;
constexpr size_t kCausesMax = 32;
// Keeps a diary below the size that a store replaces.
constexpr size_t kRecordsOfDiaryMax = 4000;
// A store that is down for longer than these last does not get the oldest.
constexpr size_t kUndeliveredDiariesMax = 64;

// A report knows only a span's worst RPO, not its time, so spans are kept short. The RPO of a
// cluster at risk may grow all the time.
bool BeginsNewPeriod(const VerdictSpan& span, catalog::Time now) {
  const base::Duration period = std::chrono::hours(span.causes.empty() ? 24 : 1);
  return span.from / period != now / period;
}

}  // namespace

absl::StatusOr<std::unique_ptr<VerdictRecorder>> VerdictRecorder::Open(const Repository& backups,
                                                                       std::string host,
                                                                       base::Duration note_every) {
  ASSIGN_OR_RETURN(WriterKeys keys, LoadWriterKeys(backups.env(), backups.config()));
  ASSIGN_OR_RETURN(std::string writer, WriterId(backups.env(), backups.config().state_dir));
  std::unique_ptr<VerdictRecorder> recorder(new VerdictRecorder(
      backups, std::move(host), std::move(writer), std::move(keys), note_every));
  recorder->LoadUndelivered();
  return recorder;
}

std::string VerdictRecorder::UndeliveredPath() const {
  return base::JoinPath(backups_.config().state_dir, backups_.cluster().name + "=verdicts.jsonl");
}

void VerdictRecorder::LoadUndelivered() {
  base::Files& files = backups_.env().files;
  const base::MutexLock file_lock(file_mutex_);
  const base::MutexLock lock(mutex_);
  for (const std::string& name : backups_.cluster().stores)
    targets_[name] = {.store = OpenStoreLate(backups_.env(), backups_.config(), name)};
  file_exists_ = base::Exists(files, UndeliveredPath());
  if (!file_exists_) return;
  const absl::StatusOr<std::string> lines = base::ReadFile(files, UndeliveredPath());
  absl::Status failure = lines.status();
  std::string_view rest = lines.ok() ? *lines : std::string_view();
  while (const std::optional<std::string_view> line = ledger::TakeLine(&rest)) {
    absl::StatusOr<Diary> diary = DecodeDiary(*line, {});
    failure.Update(diary.status());
    if (diary.ok()) entries_[next_number_++] = {.diary = *std::move(diary)};
  }
  if (!failure.ok()) {
    LOG_WARN("verdicts that no store got are lost", {"file", UndeliveredPath()},
             {"error", failure});
  }
}

void VerdictRecorder::Begin(catalog::Time from) {
  // A state directory that was put back gets a new id once the daemon has seen the stores.
  writer_ = WriterId(backups_.env(), backups_.config().state_dir).value_or(writer_);
  if (entries_.size() >= kUndeliveredDiariesMax) entries_.erase(entries_.begin());
  open_ = &entries_[next_number_++].diary;
  *open_ = {.writer = writer_, .host = host_, .spans = {{.from = from, .to = from}}};
}

void VerdictRecorder::Note(NotedVerdict verdict) {
  if (verdict.causes.size() > kCausesMax) verdict.causes.resize(kCausesMax);
  for (Cause& cause : verdict.causes) cause.text = cause.text.substr(0, kCauseTextBytesMax);
  const base::MutexLock lock(mutex_);
  if (stopped_) return;
  const catalog::Time now = backups_.env().clock.Wall();

  bool changed = true;
  if (open_ == nullptr || now < open_->to() || now - open_->to() > kPauseInDiaryMax) {
    Begin(now);
  } else {
    VerdictSpan& last = open_->spans.back();
    const bool paused = now - last.to > note_every_ + kNoteLateMax;
    changed = !std::ranges::equal(last.causes, verdict.causes, {}, &Cause::kind, &Cause::kind);
    if (!paused && !(changed && last.causes.empty())) last.to = now;
    if (!paused && !changed && last.worst_rpo.has_value())
      last.worst_rpo = std::max(last.worst_rpo, verdict.rpo);
    const bool new_timeline = !open_->timeline.empty() && open_->timeline != verdict.timeline;
    const bool new_members =
        !open_->members.empty() && !verdict.members.empty() && open_->members != verdict.members;
    if (new_timeline || new_members || paused || changed || BeginsNewPeriod(last, now) ||
        last.worst_rpo.has_value() != verdict.rpo.has_value()) {
      const catalog::Time from = paused ? now : last.to;
      // No span lasts over a day, so the diary ends within kDiaryLastsMax.
      const bool full = open_->spans.size() == kSpansOfDiaryMax ||
                        now - open_->from() > kDiaryLastsMax - std::chrono::hours(25);
      if (new_timeline || new_members || full) {
        Begin(from);
      } else {
        open_->spans.push_back({.from = from});
      }
    }
  }
  VerdictSpan& span = open_->spans.back();
  CHECK(span.from <= now);
  span.to = now;
  span.worst_rpo = std::max(span.worst_rpo, verdict.rpo);
  span.causes = std::move(verdict.causes);
  open_->timeline = std::move(verdict.timeline);
  if (!verdict.members.empty() && open_->members != verdict.members) {
    open_->members = std::move(verdict.members);
    changed = true;
  }
  open_->rpo = verdict.rpo;
  if (verdict.failed_drill.has_value() && failed_drill_ != verdict.failed_drill->began) {
    failed_drill_ = verdict.failed_drill->began;
    open_->failed_drills.push_back(*verdict.failed_drill);
  }
  for (auto& [name, target] : targets_) target.has_news = target.has_news || changed;
  NameRecords();
}

void VerdictRecorder::NoteRecords(const std::string& store, const std::set<std::string>& names) {
  const base::MutexLock lock(mutex_);
  targets_.at(store).records.insert(names.begin(), names.end());
  NameRecords();
}

void VerdictRecorder::NameRecords() {
  if (open_ == nullptr) return;
  for (auto& [store, target] : targets_) {
    std::set<std::string>& named = entries_.rbegin()->second.records[store];
    while (!target.records.empty() && named.size() < kRecordsOfDiaryMax) {
      const std::string name = target.records.extract(target.records.begin()).value();
      target.has_news = target.has_news || !named.contains(name);
      AddRecordName(name, &named);
    }
  }
}

void VerdictRecorder::Stop() {
  const base::MutexLock lock(mutex_);
  stopped_ = true;
  if (open_ != nullptr) std::exchange(open_, nullptr)->stopped = true;
}

absl::Status VerdictRecorder::Deliver(const std::string& store,
                                      const ledger::NextDeadline& deadline) {
  struct Work {
    uint64_t number;
    Diary diary;
    Copies copies;
    bool ended;
  };
  std::vector<Work> works;
  std::shared_ptr<stores::Store> opened;
  {
    const base::MutexLock lock(mutex_);
    Target& target = targets_.at(store);
    const base::Duration now = backups_.env().clock.Monotonic();
    const base::Duration pause = target.has_news ? kVerdictWritesApart : kVerdictEvery;
    if (!stopped_ && target.tried_at.has_value() && now - *target.tried_at < pause)
      return absl::OkStatus();
    for (auto& [number, entry] : entries_) {
      const Copies& copies = entry.stores[store];
      if (copies.complete) continue;
      works.push_back({number, entry.diary, copies, &entry.diary != open_});
      works.back().diary.records = entry.records[store];
    }
    if (works.empty()) return absl::OkStatus();
    target.tried_at = now;
    target.has_news = false;
    opened = target.store;
  }

  absl::Status written;
  for (Work& work : works) {
    if (written.ok())
      written = Write(store, *opened, work.diary, work.ended, deadline, &work.copies);
  }
  {
    const base::MutexLock lock(mutex_);
    targets_.at(store).failing = !written.ok();
    for (Work& work : works) {
      const auto entry = entries_.find(work.number);
      if (entry == entries_.end()) continue;
      std::map<std::string, Copies>& copies = entry->second.stores;
      copies[store] = std::move(work.copies);
      const auto has_all = [&](const std::string& name) { return copies[name].complete; };
      if (std::ranges::all_of(backups_.cluster().stores, has_all)) entries_.erase(entry);
    }
  }
  written.Update(SaveUndelivered());
  return written;
}

absl::Status VerdictRecorder::Write(const std::string& name, stores::Store& store,
                                    const Diary& diary, bool ended,
                                    const ledger::NextDeadline& deadline, Copies* copies) const {
  ASSIGN_OR_RETURN(const nlohmann::json line,
                   EncodeDiary(diary, keys_.seal, backups_.env().random));
  const std::string new_name =
      backups_.cluster().name + std::string(ledger::kVerdictsFolderEnding) + DiaryCopyName(diary);
  const auto begin_copy = [&] {
    if (!copies->names.empty() && copies->names.back() == new_name) return false;
    copies->names.push_back(new_name);
    copies->began = diary.to();
    copies->writes = 0;
    return true;
  };
  std::string bytes;
  const auto replace = [&] {
    ++copies->writes;
    bytes = ledger::SignJson(kVerdictsKind, copies->names.back(), line, keys_.signing);
    return store.Replace(copies->names.back(), bytes, deadline());
  };
  // The last copy has a new name, so that `copy` brings it to a store that has an earlier one.
  if (ended || copies->names.empty() || copies->writes >= kWritesOfCopyMax ||
      diary.to() - copies->began >= kDiaryCopyLastsMax) {
    begin_copy();
  }
  absl::Status replaced = replace();
  // A bucket that lets nothing be overwritten gets a new name each time. If it has this one, it has
  // the diary up to this second.
  if (absl::IsAlreadyExists(replaced) && begin_copy()) replaced = replace();
  if (!absl::IsAlreadyExists(replaced)) RETURN_IF_ERROR(replaced);
  copies->complete = ended;

  // While the diary goes on, the copy before stays too: a listing may not show the newest yet.
  const size_t kept = ended ? 1 : 2;
  // A daemon that stops has no time for this.
  if (!replaced.ok() || diary.stopped || copies->names.size() <= kept) return absl::OkStatus();
  const std::string newest = copies->names.back();
  RETURN_IF_ERROR(
      stores::VerifyObject(store, newest, bytes.size(), base::Sha256(bytes), deadline()));
  const auto first_kept = copies->names.end() - static_cast<ptrdiff_t>(kept);
  const std::vector<std::string> replaced_names(copies->names.begin(), first_kept);
  copies->names.erase(copies->names.begin(), first_kept);
  return DeleteRecords(backups_, name, replaced_names, {.read_back = newest});
}

absl::Status VerdictRecorder::SaveUndelivered() {
  base::Files& files = backups_.env().files;
  const base::MutexLock file_lock(file_mutex_);
  std::vector<Diary> diaries;
  {
    const base::MutexLock lock(mutex_);
    const bool fails =
        std::ranges::any_of(targets_, [](const auto& target) { return target.second.failing; });
    if (!fails && !file_exists_) return absl::OkStatus();
    for (const auto& [number, entry] : entries_) {
      const bool ended = &entry.diary != open_;
      if (fails || ended) diaries.push_back(entry.diary);
    }
  }
  if (diaries.empty()) {
    return std::exchange(file_exists_, false) ? files.Remove(UndeliveredPath()) : absl::OkStatus();
  }
  std::string lines;
  for (const Diary& diary : diaries) {
    ASSIGN_OR_RETURN(const nlohmann::json line, EncodeDiary(diary, {}, backups_.env().random));
    lines += ledger::JsonLine(line) + "\n";
  }
  RETURN_IF_ERROR(base::WriteFileAtomically(files, UndeliveredPath(), lines, 0600));
  file_exists_ = true;
  return absl::OkStatus();
}

}  // namespace repository

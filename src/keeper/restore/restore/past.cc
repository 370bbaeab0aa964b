#include "restore/past.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <nlohmann/json.hpp>
#include <utility>

#include "base/base64.h"
#include "base/status.h"
#include "base/utf8.h"
#include "bolt/db.h"
#include "catalog/timetable.h"
#include "catalog/windows.h"
#include "events/segment.h"
#include "mvcc/key_value.h"
#include "restore/build.h"
#include "restore/restore.h"
#include "snapshot/inspect.h"
#include "snapshot/records.h"
#include "vault/crypto.h"

namespace restore {
namespace {

// Removes a scratch file that holds secrets in the clear.
class ScratchFile {
 public:
  ScratchFile(base::Files& files, base::Random& random, const std::string& dir)
      : files_(files), path_(base::JoinPath(dir, fmt::format("{:016x}.db", random.Next()))) {}
  ~ScratchFile() {
    // Of a process that is killed it stays; `dir` is the keeper's own, 0700.
    files_.Remove(path_).IgnoreError();
  }
  const std::string& path() const { return path_; }

 private:
  base::Files& files_;
  const std::string path_;
};

}  // namespace

void PutBytes(nlohmann::json& out, const std::string& name, const std::string& bytes) {
  if (base::IsUtf8(bytes)) {
    out[name] = bytes;
  } else {
    out[name + "_base64"] = base::EncodeBase64(bytes);
  }
}

std::string EntryLine(const std::string& key, const Entry& entry) {
  nlohmann::json out;
  PutBytes(out, "key", key);
  if (entry.value_hidden) {
    out["value_hidden"] = true;
  } else {
    PutBytes(out, "value", entry.value);
  }
  out["create_revision"] = entry.create_revision;
  out["mod_revision"] = entry.mod_revision;
  out["version"] = entry.version;
  if (entry.lease != 0) out["lease"] = entry.lease;
  return out.dump();
}

struct Moment::Impl {
  Impl(base::Files& files, base::Random& random, const std::string& dir)
      : file(files, random, dir) {}
  ScratchFile file;
  int64_t revision = 0;
  std::string caveat;
  snapshot::OpenedDb db;  // goes before file
};

Moment::Moment() = default;
Moment::Moment(Moment&&) noexcept = default;
Moment& Moment::operator=(Moment&&) noexcept = default;
Moment::~Moment() = default;

absl::StatusOr<Moment> Moment::Open(base::Files& files, base::Clock& clock, base::Random& random,
                                    repository::Fetcher& fetcher,
                                    const catalog::Inventory& inventory,
                                    const catalog::RestorePoint& point, const std::string& dir) {
  RETURN_IF_ERROR(base::MakeDirectories(files, dir, 0700));
  Moment moment;
  moment.impl_ = std::make_unique<Impl>(files, random, dir);
  const Plan plan = MakePlan(inventory, point, std::chrono::minutes(1), clock.Wall());
  const std::string& path = moment.impl_->file.path();
  ASSIGN_OR_RETURN(const VerifiedDb built,
                   BuildDb(files, clock, fetcher, plan.materials, path, {}));
  if (!built.IsExact()) moment.impl_->caveat = built.ProofText();
  moment.impl_->revision = point.revision;
  ASSIGN_OR_RETURN(moment.impl_->db,
                   snapshot::OpenChecked(files, clock, path, {.verify_trailer = false}));
  return moment;
}

int64_t Moment::revision() const { return impl_->revision; }
const std::string& Moment::caveat() const { return impl_->caveat; }
const std::string& Moment::path() const { return impl_->file.path(); }

absl::StatusOr<std::map<std::string, Entry>> Moment::State(
    absl::FunctionRef<bool(std::string_view key)> wanted) const {
  std::map<std::string, Entry> state;
  RETURN_IF_ERROR(snapshot::ForEachRecord(
      *impl_->db.tx, [&](const snapshot::KeyRecord& record) -> absl::Status {
        if (!wanted(record.user_key)) return absl::OkStatus();
        if (record.revision.tombstone || record.value.empty()) {
          state.erase(std::string(record.user_key));
          return absl::OkStatus();
        }
        ASSIGN_OR_RETURN(const mvcc::KeyValue kv, mvcc::DecodeKeyValue(record.value));
        state[std::string(kv.key)] = {.value = std::string(kv.value),
                                      .create_revision = kv.create_revision,
                                      .mod_revision = kv.mod_revision,
                                      .version = kv.version,
                                      .lease = kv.lease};
        return absl::OkStatus();
      }));
  return state;
}

namespace {

// Gathers the changes of some keys, each once, from whatever holds it.
class HistoryGatherer {
 public:
  HistoryGatherer(base::Files& files, base::Clock& clock, base::Random& random,
                  repository::Fetcher& fetcher, const HistoryQuery& query, const std::string& dir)
      : files_(files),
        clock_(clock),
        random_(random),
        fetcher_(fetcher),
        query_(query),
        dir_(dir) {}

  // Its rows came at any time up to it: when, `times` tells closest.
  absl::Status TakeFull(const catalog::Object& full, const catalog::Timetable& times) {
    const ScratchFile file(files_, random_, dir_);
    RETURN_IF_ERROR(fetcher_.Fetch(full, [&]() -> absl::StatusOr<std::unique_ptr<vault::Sink>> {
      ASSIGN_OR_RETURN(auto out,
                       files_.Open(file.path(), {.write = true, .create = true, .truncate = true}));
      return std::make_unique<repository::OwnFileSink>(std::move(out), nullptr);
    }));
    // The signed digest, which the fetcher has checked, covers the snapshot's own.
    ASSIGN_OR_RETURN(const snapshot::OpenedDb db,
                     snapshot::OpenChecked(files_, clock_, file.path(), {.verify_trailer = false}));
    return snapshot::ForEachRecord(*db.tx, [&](const snapshot::KeyRecord& record) -> absl::Status {
      if (!Wanted(record.user_key) || record.value.empty()) return absl::OkStatus();
      const int64_t revision = record.revision.revision.main;
      return Take(revision, record.revision.tombstone, record.value, times.Of(revision));
    });
  }

  absl::Status TakeSegment(const catalog::Object& segment) {
    ASSIGN_OR_RETURN(const std::string bytes, fetcher_.FetchBytes(segment));
    return events::ReadSegment(
               bytes,
               [&](const events::RevisionView& revision) -> absl::Status {
                 for (const events::EventView& event : revision.events) {
                   std::string_view key;
                   if (!mvcc::DecodeKey(event.key_value, &key)) {
                     return absl::DataLossError("an event's key-value is malformed");
                   }
                   if (!Wanted(key)) continue;
                   RETURN_IF_ERROR(Take(revision.revision, event.tombstone, event.key_value,
                                        {revision.seen_from, revision.seen_to}));
                 }
                 return absl::OkStatus();
               })
        .status();
  }

  Histories Finish() && {
    Histories histories;
    for (auto& [key, known] : keys_) {
      for (auto& [revision, change] : known.changes) histories[key].push_back(std::move(change));
    }
    return histories;
  }

 private:
  struct KeyChanges {
    std::map<int64_t, Change> changes;
    std::set<int64_t> with_value;
  };

  bool Wanted(std::string_view key) const {
    return query_.keys.contains(key) || (!query_.prefix.empty() && key.starts_with(query_.prefix));
  }

  absl::Status Take(int64_t revision, bool tombstone, std::string_view key_value,
                    catalog::Seen seen) {
    if (revision > query_.last_revision) return absl::OkStatus();
    ASSIGN_OR_RETURN(const mvcc::KeyValue kv, mvcc::DecodeKeyValue(key_value));
    KeyChanges& known = keys_[std::string(kv.key)];
    const auto [at, is_new] =
        known.changes.emplace(revision, Change{.revision = revision,
                                               .seen = seen,
                                               .deleted = tombstone,
                                               .create_revision = kv.create_revision,
                                               .version = kv.version,
                                               .lease = kv.lease,
                                               .bytes = kv.value.size()});
    // What is known more closely stays.
    if (!is_new && seen.to - seen.from < at->second.seen.to - at->second.seen.from) {
      at->second.seen = seen;
    }
    if (is_new) at->second.value_hash = std::hash<std::string_view>()(kv.value);
    if (!is_new || query_.values_max == 0) return absl::OkStatus();

    at->second.value = kv.value;
    known.with_value.insert(revision);
    if (known.with_value.size() > query_.values_max) {
      known.changes.at(*known.with_value.begin()).value.reset();
      known.with_value.erase(known.with_value.begin());
    }
    return absl::OkStatus();
  }

  base::Files& files_;
  base::Clock& clock_;
  base::Random& random_;
  repository::Fetcher& fetcher_;
  const HistoryQuery& query_;
  const std::string& dir_;
  std::map<std::string, KeyChanges> keys_;
};

bool MayHoldChanges(const catalog::Object& segment, const HistoryQuery& query) {
  if (segment.first_revision > query.last_revision) return false;
  if (!query.only.has_value()) return true;
  const auto next = std::partition_point(
      query.only->begin(), query.only->end(),
      [&](const catalog::Range& range) { return range.last < segment.first_revision; });
  return next != query.only->end() && next->first <= segment.last_revision;
}

}  // namespace

absl::StatusOr<Histories> HistoriesOf(base::Files& files, base::Clock& clock, base::Random& random,
                                      repository::Fetcher& fetcher,
                                      const catalog::Inventory& inventory,
                                      const HistoryQuery& query, const std::string& dir) {
  RETURN_IF_ERROR(base::MakeDirectories(files, dir, 0700));
  const catalog::Parts parts = catalog::PartsOf(inventory, query.timeline);
  HistoryGatherer gatherer(files, clock, random, fetcher, query, dir);
  // A full is opened only where it holds revisions that neither a segment nor a later full has.
  const std::vector<catalog::Range> archived = catalog::Archived(parts.segments);
  const catalog::Timetable times(inventory, query.timeline);
  for (size_t i = 0; i < parts.fulls.size(); ++i) {
    const catalog::Object& full = *parts.fulls[i];
    const bool last = i + 1 == parts.fulls.size();
    const bool in_archive =
        i > 0 && catalog::Covers(archived, {parts.fulls[i - 1]->last_revision + 1,
                                            std::max(parts.fulls[i - 1]->last_revision + 1,
                                                     full.last_revision)});
    const bool in_next =
        !last && i > 0 && parts.fulls[i + 1]->compact_revision <= parts.fulls[i - 1]->last_revision;
    if (in_archive || in_next || full.last_revision < query.snapshots_from) continue;
    RETURN_IF_ERROR(base::Annotate(gatherer.TakeFull(full, times), full.name));
  }
  for (const catalog::Object* segment : parts.segments) {
    if (MayHoldChanges(*segment, query)) fetcher.Expect(*segment);
  }
  for (const catalog::Object* segment : parts.segments) {
    if (!MayHoldChanges(*segment, query)) continue;
    RETURN_IF_ERROR(base::Annotate(gatherer.TakeSegment(*segment), segment->name));
  }
  return std::move(gatherer).Finish();
}

}  // namespace restore

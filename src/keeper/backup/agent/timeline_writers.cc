#include "agent/timeline_writers.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/status.h"
#include "repository/guard_names.h"
#include "repository/notes.h"
#include "repository/reserving_files.h"
#include "repository/writer.h"

namespace agent {
namespace {

absl::StatusOr<uint64_t> HighestBundleNumberIn(base::Files& files, const std::string& spool) {
  uint64_t highest = 0;
  if (!base::Exists(files, spool)) return highest;
  ASSIGN_OR_RETURN(const std::vector<std::string> names, files.List(spool));
  for (const std::string& name : names) {
    if (name.find(".tar.zst") == std::string::npos) continue;
    highest = std::max(highest, catalog::NumberOfBundle({.name = name}));
  }
  return highest;
}

}  // namespace

absl::Status TimelineWriters::Open(bool needs_a_store) {
  std::vector<repository::OpenedStore> stores = context_.backups.Connect();
  const auto readable = repository::Readable(stores);
  if (needs_a_store) RETURN_IF_ERROR(readable.status());
  std::string id = writer_id();
  if (id.empty()) {
    ASSIGN_OR_RETURN(
        id, repository::ProvenWriterId(context_.env, context_.config, context_.cluster,
                                       readable.value_or(std::vector<ledger::ReadableStore>())));
  }
  {
    const base::MutexLock lock(mutex_);
    stores_ = std::move(stores);
    writer_id_ = std::move(id);
  }
  return ResumeSpools();
}

absl::Status TimelineWriters::ResumeSpools() {
  base::Files& files = context_.env.files;
  const std::string spool = context_.PathOf(repository::kSpoolName);
  if (!base::Exists(files, spool)) return absl::OkStatus();
  ASSIGN_OR_RETURN(const std::vector<std::string> names, files.List(spool));
  for (const std::string& name : names) {
    const auto timeline = catalog::Timeline::Parse(name);
    if (!timeline.has_value()) continue;
    ASSIGN_OR_RETURN(const auto objects, files.List(SpoolOf(*timeline)));
    if (!objects.empty()) RETURN_IF_ERROR(Of(*timeline).status());
  }
  return absl::OkStatus();
}

std::string TimelineWriters::writer_id() const {
  const base::MutexLock lock(mutex_);
  return writer_id_;
}

std::string TimelineWriters::SpoolOf(const catalog::Timeline& timeline) const {
  return base::JoinPath(context_.PathOf(repository::kSpoolName), timeline.Name());
}

bool TimelineWriters::HasSpool(const catalog::Timeline& timeline) const {
  return base::Exists(context_.env.files, SpoolOf(timeline));
}

absl::StatusOr<std::shared_ptr<TimelineWriter>> TimelineWriters::Of(
    const catalog::Timeline& timeline) {
  const base::MutexLock lock(mutex_);
  CHECK(!writer_id_.empty());
  if (const auto open = writers_.find(timeline); open != writers_.end()) return open->second;

  const repository::Environment& env = context_.env;
  auto writer = std::make_shared<TimelineWriter>();
  const ledger::Place place{
      .cluster = context_.cluster.name, .timeline = timeline, .writer = writer_id_};
  ASSIGN_OR_RETURN(writer->log, context_.backups.OpenLog(place, context_.keys.signing));
  std::vector<depot::NamedStore> stores;
  stores.reserve(stores_.size());
  for (const repository::OpenedStore& store : stores_) {
    stores.push_back({store.name, store.store != nullptr ? store.store
                                                         : repository::OpenStoreLate(
                                                               env, context_.config, store.name)});
  }
  const depot::Options options{.spool_dir = SpoolOf(timeline),
                               .spool_bytes_max = context_.config.spool_bytes_max,
                               .keep_free_bytes = repository::KubeletShareOfDisk(context_.Dir()),
                               .threads = env.threads};
  ASSIGN_OR_RETURN(const uint64_t spooled, HighestBundleNumberIn(env.files, options.spool_dir));
  bundle_number_ = std::max(bundle_number_, spooled);
  ASSIGN_OR_RETURN(writer->depot, depot::Depot::Open(env.files, env.clock, options,
                                                     std::move(stores), *writer->log));
  writers_[timeline] = writer;
  return writer;
}

absl::StatusOr<std::shared_ptr<TimelineWriter>> TimelineWriters::Started(
    const catalog::Timeline& timeline, const std::string& why) {
  const base::MutexLock lock(start_mutex_);
  ASSIGN_OR_RETURN(auto writer, Of(timeline));
  if (writer->log->last_seq() > 0) return writer;
  RETURN_IF_ERROR(writer->depot->Note(
      {repository::OpeningOf(context_.cluster, timeline, context_.keys.signing, why)}));
  writer->depot->SignHeads();
  return writer;
}

void TimelineWriters::CloseUnused() {
  const base::MutexLock lock(mutex_);
  std::erase_if(writers_, [](const auto& entry) {
    return entry.second.use_count() == 1 && entry.second->depot->spool_bytes() == 0;
  });
}

void TimelineWriters::StepUploads() {
  const base::MutexLock lock(mutex_);
  for (const auto& [timeline, writer] : writers_) writer->depot->Step();
}

std::string TimelineWriters::NewName(TimelineWriter& writer, std::string_view stem,
                                     std::string_view ending, uint64_t number_min) {
  const uint64_t records = writer.log->last_seq();
  const std::string folder = writer.log->place().Folder();
  const base::MutexLock lock(mutex_);
  // The log grows only once a store has the object before this one.
  uint64_t& number = last_numbers_[folder + std::string(ending)];
  number = std::max({number + 1, records, number_min});
  for (;; ++number) {
    std::string name = fmt::format("{}/{}-{}{}{}", folder, stem, number, ending,
                                   context_.keys.seal.recipients.empty() ? "" : ".age");
    if (!base::Exists(context_.env.files, writer.depot->NewPath(name))) return name;
  }
}

uint64_t TimelineWriters::NextBundleNumber() {
  const int64_t seconds = context_.env.clock.Wall() / std::chrono::seconds(1);
  const base::MutexLock lock(mutex_);
  bundle_number_ = std::max(bundle_number_ + 1, static_cast<uint64_t>(seconds));
  return bundle_number_;
}

void TimelineWriters::OnStored(const catalog::Inventory& stored) {
  const base::MutexLock lock(mutex_);
  for (const catalog::Object& object : stored.objects) {
    if (object.kind == catalog::Kind::kBundle)
      bundle_number_ = std::max(bundle_number_, catalog::NumberOfBundle(object));
  }
}

absl::Status TimelineWriters::WaitStored(const std::string& name, base::Duration timeout) {
  const std::optional<ledger::Place> place = ledger::Place::OfName(name);
  CHECK(place.has_value());
  ASSIGN_OR_RETURN(const auto writer, Of(place->timeline));
  size_t opened = 0;
  absl::Status unopened;
  std::vector<repository::OpenedStore> stores;
  {
    const base::MutexLock lock(mutex_);
    stores = stores_;
  }
  // One that was away at the start may be back.
  if (std::ranges::any_of(stores, [](const auto& one) { return one.store == nullptr; }))
    stores = context_.backups.Connect();
  for (const repository::OpenedStore& store : stores) {
    if (store.store != nullptr) {
      ++opened;
      continue;
    }
    unopened.Update(base::MakeStatus(absl::StatusCode::kUnavailable, "store {}: {}", store.name,
                                     base::Message(store.status)));
  }
  if (opened == 0) return unopened;

  RETURN_IF_ERROR(writer->depot->WaitStored(name, opened, timeout));
  writer->depot->SignHeads();
  return unopened;
}

}  // namespace agent

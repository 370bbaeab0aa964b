// For tests: a keeper with the production spool, housekeeper and pruning, on stores and a disk in
// memory. The cluster is a counter: revision N puts the value "value N".
#pragma once

#include <fmt/format.h>

#include <atomic>
#include <cstdlib>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/testing.h"
#include "base/time_text.h"
#include "depot/depot.h"
#include "depot/sealed_file.h"
#include "events/segment.h"
#include "maintenance/housekeeper.h"
#include "maintenance/prune.h"
#include "maintenance/repair.h"
#include "maintenance/verify.h"
#include "repository/notes.h"
#include "repository/repository.h"
#include "stores/decorators.h"
#include "stores/testing/manual_time.h"
#include "stores/testing/memory_store.h"
#include "support/memory_files.h"

namespace maintenance {

// Refuses every change once `*changes_left` is used up, as if the process had been killed.
class KillableStore final : public stores::Decorator {
 public:
  KillableStore(const base::Clock& clock, int64_t* changes_left)
      : Decorator(std::make_unique<stores::MemoryStore>(clock)), left_(*changes_left) {}
  absl::Status Put(std::string_view name, const stores::Content& content,
                   const stores::Deadline& deadline) override {
    return --left_ < 0 ? Killed() : Decorator::Put(name, content, deadline);
  }
  absl::Status Replace(std::string_view name, std::string_view bytes,
                       const stores::Deadline& deadline) override {
    return --left_ < 0 ? Killed() : Decorator::Replace(name, bytes, deadline);
  }
  absl::Status Delete(std::string_view name, const stores::Deadline& deadline) override {
    return --left_ < 0 ? Killed() : Decorator::Delete(name, deadline);
  }

 private:
  static absl::Status Killed() { return absl::UnavailableError("killed"); }
  int64_t& left_;
};

class World : public testing::Test, public repository::Backends {
 protected:
  using Bytes = std::map<std::string, std::string>;  // by name or path
  struct Saved {
    std::map<std::string, Bytes> stores;
    Bytes state;
    int64_t revision = 0;
  };
  static constexpr std::chrono::seconds kSpan{10};

  World()
      : key_(vault::SigningKey::Generate(random_)), identity_(vault::Identity::Generate(random_)) {
    base::SetLogLevel(base::LogLevel::kError);
    config_.state_dir = "/state";
    config_.signing_key_file = "/sign";
    config_.encryption = {.recipients = {identity_.recipient().ToString()},
                          .identity_file = "/identity"};
    config_.clusters.push_back(
        {.name = "prod",
         .policy = {.roll_ups = {kSpan, 2 * kSpan}, .adopt_after = std::chrono::hours(24)}});
    AddStore("a");
    NewDisk({});
  }

  absl::StatusOr<std::shared_ptr<stores::Store>> OpenStore(const config::Store& store) override {
    return stores_.at(store.path);
  }
  capture::Network& network() override { std::abort(); }

  repository::Environment env() {
    return {
        .files = *files_, .clock = clock_, .random = random_, .backends = this, .threads = false};
  }
  config::Cluster& cluster() { return config_.clusters[0]; }
  stores::Deadline Soon() const { return stores::Deadline::In(clock_, std::chrono::hours(1)); }

  // Its path stays what its name is now.
  void AddStore(const std::string& name) {
    stores_[name] = std::make_shared<KillableStore>(clock_, &changes_left_);
    config_.stores.push_back({.name = name, .path = name});
    cluster().stores.push_back(name);
  }

  // --- the keeper ---

  void Kill() {
    depot_.reset();
    log_.reset();
  }
  absl::Status Start() {
    if (depot_ != nullptr) return absl::OkStatus();
    RETURN_IF_ERROR(base::MakeDirectoriesDurably(*files_, "/state", 0700));
    RETURN_IF_ERROR(
        base::WriteFileAtomically(*files_, "/state/writer", place_.writer + "\n", 0600));
    ASSIGN_OR_RETURN(log_, ledger::LogWriter::Open(*files_, clock_, "/state/logs", place_, key_));
    if (log_->last_seq() == 0) {
      RETURN_IF_ERROR(log_->Append(
          {repository::OpeningOf(cluster(), place_.timeline, key_, "test", follows_)}));
    }
    std::vector<depot::NamedStore> named;
    for (const config::Store& store : config_.stores)
      named.push_back({store.name, stores_.at(store.path)});
    ASSIGN_OR_RETURN(
        depot_, depot::Depot::Open(*files_, clock_, {.spool_dir = "/state/spool", .threads = false},
                                   std::move(named), *log_));
    return absl::OkStatus();
  }

  absl::Status Store(catalog::Object object, const std::string& plain) {
    RETURN_IF_ERROR(Start());
    object.timeline = place_.timeline;
    object.writer = place_.writer;
    object.last_revision = revision_;
    object.first_seen = object.last_seen = {clock_.Wall(), clock_.Wall()};
    const std::string path = depot_->NewPath(object.name);
    ASSIGN_OR_RETURN(const repository::WriterKeys keys, repository::LoadWriterKeys(env(), config_));
    ASSIGN_OR_RETURN(const vault::Sealed sealed,
                     depot::SealFile(*files_, random_, path, keys.seal,
                                     [&](vault::Sink& sink) { return sink.Write(plain); }));
    depot::SetSealed(sealed, &object);
    RETURN_IF_ERROR(depot_->Submit(object, path));
    return depot_->WaitStored(object.name, 0, std::chrono::seconds(1));
  }

  // It holds no earlier revision.
  absl::Status Snapshot() {
    const std::string name = fmt::format("{}/fulls/{:016x}.db.zst.age", place_.Folder(), revision_);
    return Store({.name = name, .compact_revision = revision_}, fmt::format("at {}", revision_));
  }

  // One segment for each change.
  absl::Status Change(int count, base::Duration every = std::chrono::seconds(3)) {
    for (int i = 0; i < count; ++i) {
      clock_.Advance(every);
      ++revision_;
      events::SegmentWriter writer(
          {.cluster = "prod", .cluster_id = 1, .first_revision = revision_});
      const std::string value = fmt::format("value {}", revision_);
      writer.Add({revision_, clock_.Wall(), clock_.Wall(), {{.key_value = value}}});
      RETURN_IF_ERROR(
          Store({.kind = catalog::Kind::kSegment,
                 .name = fmt::format("{0}/archive/live/{1:016x}-{1:016x}-{2}.seg", place_.Folder(),
                                     revision_, base::CompactUtc(clock_.Wall())),
                 .first_revision = revision_,
                 .events = 1},
                writer.Finish({})));
    }
    return absl::OkStatus();
  }

  absl::Status Housekeep(int passes = 1) {
    RETURN_IF_ERROR(Start());
    const auto open = [&](const catalog::Timeline& timeline)
        -> absl::StatusOr<std::shared_ptr<ledger::LogWriter>> {
      return ledger::LogWriter::Open(*files_, clock_, "/state/logs",
                                     {"prod", timeline, place_.writer}, key_);
    };
    Housekeeper housekeeper(
        repository::Repository::Of(env(), config_, cluster()), "/state/container",
        [&] { return log_; }, open, &cancelled_, [](base::Duration) { return false; });
    for (int pass = 0; pass < passes; ++pass) RETURN_IF_ERROR(housekeeper.Pass());
    return absl::OkStatus();
  }
  // Until nothing more is rolled up.
  absl::Status Settle() {
    clock_.Advance(3 * kSpan);
    return Housekeep(4);
  }

  absl::StatusOr<repository::Repository> Open(const repository::OpenOptions& options = {}) {
    return repository::Repository::Open(env(), config_, cluster(), options);
  }
  absl::Status Checkpoint() {
    clock_.Advance(std::chrono::seconds(1));
    ASSIGN_OR_RETURN(repository::Repository repository, Open());
    return CheckpointNow(repository).status();
  }
  absl::Status Note(const ledger::Fact& fact) {
    ASSIGN_OR_RETURN(const repository::Repository repository, Open());
    return repository.Note(place_.timeline, {fact});
  }

  // FailedPrecondition when retention is stopped.
  absl::Status PruneTo(base::Duration window) {
    ASSIGN_OR_RETURN(const repository::Repository repository, Open({.mark_missing = true}));
    const catalog::RetentionPlan plan = PlanPruning(clock_.Wall(), {}, {}, {.window = window},
                                                    repository.stores(), repository.catalog());
    if (!plan.stopped.empty()) return absl::FailedPreconditionError(plan.stopped);
    ASSIGN_OR_RETURN(const PruneResult result,
                     Prune(repository, plan, [&](const auto& timeline, const auto& facts) {
                       return repository.Note(timeline, facts);
                     }));
    if (!result.refused.empty()) return result.refused[0].second;
    return result.withheld.empty() ? absl::OkStatus() : absl::DataLossError(result.withheld);
  }

  // What `verify --all` complains of, a line each. It records the damage.
  std::vector<std::string> Complaints() {
    const auto repository = Open({.thorough = true});
    if (!repository.ok()) return {repository.status().ToString()};
    const VerifyResult result = Verify(clock_, random_, repository->catalog(),
                                       repository->readable(), {}, {.percent = 100}, nullptr);
    std::vector<std::string> lines = ledger::TextsOf(repository->catalog().findings);
    for (const repository::BadCopy& bad : result.bad) lines.push_back(bad.name);
    for (const Stranger& one : result.strangers)
      lines.push_back("unknown: " + one.name + " in store " + one.store);
    for (const auto& [timeline, facts] : result.facts) EXPECT_OK(repository->Note(timeline, facts));
    return lines;
  }

  // The revisions that the catalog offers. All that they need is fetched, and must be right.
  std::set<int64_t> Restorable(const repository::OpenOptions& options = {}) {
    std::set<int64_t> revisions;
    const auto repository = Open(options);
    EXPECT_OK(repository.status());
    if (!repository.ok()) return revisions;
    repository::Fetcher fetcher = repository->NewFetcher();
    std::map<const catalog::Object*, std::set<int64_t>> fetched;
    for (int64_t revision = 1; revision <= revision_; ++revision) {
      const auto found = repository->FindPoint(revision);
      const auto* point = found.ok() ? std::get_if<catalog::RestorePoint>(&*found) : nullptr;
      if (point == nullptr) continue;
      std::set<int64_t> have;
      std::vector<const catalog::Object*> needed = {point->base};
      for (const catalog::Piece& piece : point->segments) needed.push_back(piece.segment);
      for (const catalog::Object* object : needed) {
        if (!fetched.contains(object)) fetched[object] = RevisionsIn(fetcher, *object);
        have.insert(fetched[object].begin(), fetched[object].end());
      }
      for (int64_t n = point->base->last_revision; n <= revision; ++n) {
        EXPECT_TRUE(have.contains(n)) << "revision " << revision << " lacks " << n;
      }
      revisions.insert(revision);
    }
    return revisions;
  }

  static std::set<int64_t> Revisions(int64_t first, int64_t last) {
    std::set<int64_t> revisions;
    while (first <= last) revisions.insert(first++);
    return revisions;
  }

  // --- the stores and the disk ---

  Bytes Objects(const std::string& store = "a", std::string_view part = "") {
    Bytes objects;
    EXPECT_OK(stores::ForEachObject(
        *stores_.at(store), "", Soon(), [&](const auto& info) -> absl::Status {
          if (info.name.find(part) == std::string::npos) return absl::OkStatus();
          ASSIGN_OR_RETURN(objects[info.name],
                           stores::GetBytes(*stores_.at(store), info.name, info.bytes, Soon()));
          return absl::OkStatus();
        }));
    return objects;
  }
  void Remove(const std::string& name, const std::string& store = "a") {
    EXPECT_OK(stores_.at(store)->Delete(name, Soon()));
  }
  void Overwrite(const std::string& name, std::string_view bytes, const std::string& store = "a") {
    Remove(name, store);
    EXPECT_OK(stores_.at(store)->Put(name, stores::BytesContent(bytes), Soon()));
  }

  // A machine with the keys, and these files of the state directory.
  void NewDisk(const Bytes& state) {
    Kill();
    files_ = std::make_unique<test_support::MemoryFiles>();
    Bytes all = state;
    all["/sign"] = key_.ToSecret().view();
    all["/identity"] = identity_.ToSecret().view();
    for (const auto& [path, bytes] : all) {
      EXPECT_OK(base::MakeDirectoriesDurably(*files_, base::DirName(path), 0700));
      EXPECT_OK(base::WriteFileAtomically(*files_, path, bytes, 0600));
    }
  }
  Saved Save() {
    Saved saved{.revision = revision_};
    for (const auto& [name, store] : stores_) saved.stores[name] = Objects(name);
    for (const std::string& path : files_->AllPaths()) {
      const auto bytes = files_->Contents(path);
      if (path.starts_with("/state/") && bytes.ok()) saved.state[path] = *bytes;
    }
    return saved;
  }
  void Load(const Saved& saved) {
    NewDisk(saved.state);
    changes_left_ = INT64_MAX;
    revision_ = saved.revision;
    for (const auto& [store, objects] : saved.stores) {
      stores_[store] = std::make_shared<KillableStore>(clock_, &changes_left_);
      for (const auto& [name, bytes] : objects) Overwrite(name, bytes, store);
    }
  }

  base::SeededRandom random_{14};
  stores::ManualClock clock_;
  vault::SigningKey key_;
  vault::Identity identity_;
  config::Config config_;
  ledger::Place place_{"prod", {.cluster_id = 1, .number = 1}, "00000000000000aa"};
  std::optional<catalog::Timeline> follows_;
  int64_t revision_ = 1;
  int64_t changes_left_ = INT64_MAX;
  std::map<std::string, std::shared_ptr<stores::Store>> stores_;
  std::unique_ptr<test_support::MemoryFiles> files_;

 private:
  static std::set<int64_t> RevisionsIn(repository::Fetcher& fetcher,
                                       const catalog::Object& object) {
    std::set<int64_t> revisions;
    const absl::StatusOr<std::string> bytes = fetcher.FetchBytes(object);
    EXPECT_OK(bytes.status());
    if (!bytes.ok()) return revisions;
    if (object.kind == catalog::Kind::kFull) {
      EXPECT_EQ(*bytes, fmt::format("at {}", object.last_revision));
      return {object.last_revision};
    }
    EXPECT_OK(events::ReadSegment(*bytes, [&](const events::RevisionView& revision) {
                EXPECT_EQ(revision.events.at(0).key_value,
                          fmt::format("value {}", revision.revision));
                revisions.insert(revision.revision);
                return absl::OkStatus();
              }).status());
    return revisions;
  }

  std::atomic<bool> cancelled_ = false;
  std::shared_ptr<ledger::LogWriter> log_;
  std::unique_ptr<depot::Depot> depot_;
};

}  // namespace maintenance

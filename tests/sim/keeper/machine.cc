#include "machine.h"

#include <fmt/format.h>

#include <utility>

#include "agent/evidence.h"
#include "base/check.h"
#include "base/log.h"
#include "base/sha256.h"
#include "base/status.h"
#include "base/time_text.h"
#include "ledger/log.h"
#include "repository/writer.h"

namespace keeper_sim {

// Nothing gets through once the machine is dead. Files that are open by then fail by themselves.
class Machine::MortalFiles final : public base::Files {
 public:
  explicit MortalFiles(Machine& machine) : machine_(machine), disk_(machine.disk_) {}

  absl::StatusOr<std::unique_ptr<base::File>> Open(const std::string& path,
                                                   const base::OpenOptions& options) override {
    RETURN_IF_ERROR(machine_.Operate());
    // Folders are opened only to be locked, and the simulated disk locks only files.
    if (const auto info = disk_.Stat(path); info.ok() && info->is_directory) {
      return disk_.Open("/lock-of-" + base::BaseName(path), {.write = true, .create = true});
    }
    return disk_.Open(path, options);
  }
  absl::StatusOr<base::FileInfo> Stat(const std::string& path) override {
    if (path.empty()) return absl::NotFoundError("stat : no such file or directory");
    return disk_.Stat(path);
  }
  absl::StatusOr<std::vector<std::string>> List(const std::string& dir) override {
    return disk_.List(dir);
  }
  absl::Status MakeDirectory(const std::string& path, uint32_t mode) override {
    RETURN_IF_ERROR(machine_.Operate());
    return disk_.MakeDirectory(path, mode);
  }
  absl::Status Rename(const std::string& from, const std::string& to) override {
    RETURN_IF_ERROR(machine_.Operate());
    return disk_.Rename(from, to);
  }
  absl::Status Remove(const std::string& path) override {
    RETURN_IF_ERROR(machine_.Operate());
    const bool planted = machine_.site_.plant == Plant::kKeepScratch && path.ends_with(".db") &&
                         machine_.role_ == Role::kKeeper;
    return planted ? absl::OkStatus() : disk_.Remove(path);
  }
  absl::Status SyncDirectory(const std::string& dir) override {
    RETURN_IF_ERROR(machine_.Operate());
    return disk_.SyncDirectory(dir);
  }
  absl::StatusOr<uint64_t> FreeBytes(const std::string& path) override {
    return disk_.FreeBytes(path);
  }

 private:
  Machine& machine_;
  base::Files& disk_;
};

Machine::Machine(Site& site, Role role, uint64_t seed)
    : clock(site.time),
      site_(site),
      role_(role),
      seeds_(seed),
      random_(seeds_.Next()),
      files_(std::make_unique<MortalFiles>(*this)),
      network_(site.cluster, site.time, [this] { return Operate(); },
               {.stale_reads =
                    site.plant == (role == Role::kKeeper ? Plant::kStaleSource : Plant::kStaleLoss),
                .no_member_list = site.plant == Plant::kTrustClusterId}) {}

Machine::~Machine() = default;

repository::Environment Machine::env() {
  return {.files = *files_,
          .clock = clock,
          .random = random_,
          .backends = this,
          .host = this,
          .threads = false};
}

absl::StatusOr<bundle::Taken> Machine::TakeFiles(bundle::Sink sink) {
  RETURN_IF_ERROR(Operate());
  const base::Duration now = clock.Monotonic();
  if (site_.plant != Plant::kScheduledBundles || now >= key_read_until_) {
    key_read_ = cluster_->encryption_key();
    key_read_until_ = now + config.clusters.front().bundle.every;
  }
  const std::string text = fmt::format(
      "# {}\nkind: EncryptionConfiguration\nresources:\n- providers:\n  - aescbc:\n      keys:\n"
      "      - {{name: {}, secret: MDEyMzQ1Njc4OWFiY2RlZg==}}\n",
      kValueMark, key_read_);
  bundle::TarWriter tar(sink);
  RETURN_IF_ERROR(
      tar.Add({.path = config.clusters.front().bundle.paths.at(0).substr(1), .mode = 0600}, text));
  RETURN_IF_ERROR(tar.Finish());
  return bundle::Taken{.entries = 1, .files = 1, .bytes = text.size()};
}

ops::Context Machine::context() {
  if (messages_ == nullptr) {
    messages_ = std::make_unique<ops::Messages>([this](const ops::Message& message) {
      if (role_ == Role::kKeeper) LOG_DEBUG("operation", {"message", message.text});
    });
  }
  return {.env = env(),
          .config = config,
          .cluster = config.clusters.front(),
          .messages = *messages_,
          .trust_any_signer = role_ == Role::kRecovery};
}

void Machine::WriteSecret(const std::string& path, std::string_view text) {
  CHECK(base::MakeDirectoriesDurably(disk_, base::DirName(path), 0700).ok());
  CHECK(base::WriteFileAtomically(disk_, path, text, 0600).ok());
}

absl::StatusOr<std::shared_ptr<stores::Store>> Machine::OpenStore(const config::Store& store) {
  std::shared_ptr<stores::Store>& opened = stores_[store.path];
  if (opened != nullptr) return opened;
  const size_t index = std::stoul(store.path);
  std::unique_ptr<stores::Store> view = std::make_unique<BucketView>(
      *site_.buckets.at(index),
      BucketView::Options{
          .gate = [this] { return Operate(); },
          .may_take_time =
              [this] { return std::this_thread::get_id() == thread_ && !site_.checking; },
          .location = store.path,
          .sees_faults = role_ == Role::kKeeper,
          .own_clock = site_.stores_have_clocks ? &clock : nullptr});

  if (role_ == Role::kKeeper && site_.plant == Plant::kTrustAcknowledgement) {
    view = WithWriteCache(std::move(view), clock);
  } else if (role_ == Role::kKeeper && site_.plant == Plant::kGiveUpOnStore) {
    view = GivingUp(std::move(view));
  }
  opened = std::move(view);
  return opened;
}

agent::DrillResult Machine::Drill() {
  const agent::DrillResult result{.began = clock.Wall(), .passed = site_.drills_pass};
  // As in production, a drill whose report is lost does not count.
  if (result.passed) StoreDrillReport(result.began).IgnoreError();
  if (result.passed) ++site_.drills_passed;
  return result;
}

absl::Status Machine::StoreDrillReport(catalog::Time began) {
  const config::Cluster& cluster = config.clusters.front();
  ASSIGN_OR_RETURN(const auto backups, repository::Repository::Open(env(), config, cluster));
  const agent::StoreSummary summary = agent::SummarizeStores(backups);
  if (!summary.newest_snapshot.has_value()) return absl::NotFoundError("no snapshot");
  ASSIGN_OR_RETURN(const std::string writer,
                   repository::ProvenWriterId(env(), config, cluster, backups.readable()));
  const ledger::Place place{
      .cluster = cluster.name, .timeline = *summary.timeline, .writer = writer};
  constexpr std::string_view kReport = "{}";
  catalog::Object report;
  report.kind = catalog::Kind::kDrill;
  report.name = fmt::format("{}/drills/{}-{:08x}.json", place.Folder(), base::CompactUtc(began),
                            env().random.Next() & 0xffffffff);
  report.timeline = place.timeline;
  report.writer = writer;
  report.plain_bytes = report.stored_bytes = kReport.size();
  report.plain_sha256 = report.stored_sha256 = base::DigestToHex(base::Sha256(kReport));
  report.first_seen = report.last_seen = {began, began};
  report.note = "passed";
  report.tested = summary.tested.needed;
  return backups.Put(std::move(report), stores::BytesContent(kReport));
}

void Machine::StartDaemon() {
  if (daemon_ != nullptr) return;
  passes_at_failure_.reset();
  const auto drill = [this](const config::Cluster&, agent::Scheduler&) {
    if (!site_.drills_pass) passes_at_failure_ = site_.drills_passed;
    return std::optional(Drill());
  };
  auto created =
      agent::ClusterAgent::Create(env(), config, config.clusters.front(), {.run_drill = drill});
  if (created.ok()) daemon_ = *std::move(created);
  Recover();
}

void Machine::StopDaemon() {
  if (daemon_ == nullptr) return;
  daemon_->Stop();
  daemon_->RunDue();
  daemon_.reset();
  Recover();
}

void Machine::Step() {
  if (daemon_ == nullptr) return;
  daemon_->RunDue();
  if (Recover() || daemon_->report().state.fatal.ok()) return;
  // As the program exits, and its supervisor starts it again.
  StopDaemon();
  StartDaemon();
}

void Machine::DieAfter(uint64_t operations, bool power_cut) {
  operations_left_ = operations;
  power_cut_ = power_cut;
}

// Only the machine's own thread counts, so that a seed dies at the same operation each time.
absl::Status Machine::Operate() {
  if (site_.plant == Plant::kDamageSpreads && role_ == Role::kRecovery) {
    for (const auto& bucket : site_.buckets) {
      if (bucket->was_damaged()) return absl::DataLossError("planted: an object is damaged");
    }
  }
  const bool counts = std::this_thread::get_id() == thread_ && !site_.checking;
  if (counts && operations_left_ > 0 && --operations_left_ == 0) Die();
  return dead_ ? absl::UnavailableError("the machine is dead") : absl::OkStatus();
}

void Machine::Die() {
  dead_ = true;
  operations_left_ = 0;
  disk_.CrashAll(/*keep=*/!power_cut_);
}

void Machine::Kill() {
  Die();
  Recover();
}

bool Machine::Recover() {
  if (!dead_) return false;
  daemon_.reset();
  random_ = base::SeededRandom(seeds_.Next());
  dead_ = false;
  return true;
}

Machine::State Machine::CopyState() const {
  State state;
  for (const std::string& path : disk_.AllPaths()) {
    if (!path.starts_with(kStateDir)) continue;
    if (auto contents = disk_.Contents(path); contents.ok()) state[path] = *std::move(contents);
  }
  return state;
}

void Machine::ReplaceState(const State& state) {
  Kill();
  CHECK(base::RemoveTree(disk_, kStateDir).ok());
  CHECK(disk_.SyncDirectory(base::DirName(kStateDir)).ok());
  for (const auto& [path, contents] : state) disk_.Put(path, contents);
}

}  // namespace keeper_sim

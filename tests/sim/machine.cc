#include "sim/machine.h"

#include <algorithm>
#include <utility>

#include "base/status.h"
#include "member/lost_log.h"
#include "sim/clients.h"
#include "sim/cluster.h"
#include "sim/verify.h"
#include "support/db_edits.h"

namespace sim {

Machine::Machine(Cluster& cluster, size_t number, bool joins)
    : Machine(cluster, number, fmt::format("m{}", number),
              fmt::format("http://127.0.0.1:{}", 2000 + number),
              fmt::format("http://127.0.0.1:{}", 3000 + number), joins) {}

Machine::Machine(Cluster& cluster, size_t number, std::string name, std::string url,
                 std::string client_url, bool joins)
    : cluster_(cluster),
      world_(cluster.world()),
      number_(number),
      name_(std::move(name)),
      url_(std::move(url)),
      client_url_(std::move(client_url)),
      joins_(joins),
      clock_(world_) {}

Duration Machine::Due() {
  if (process_ == nullptr) return retired_ ? kNever : start_at_;
  if (process_->killed()) return process_->in_sync() ? kNever : world_.now();
  return MustEnd() ? world_.now() : process_->Due();
}

void Machine::Run() {
  if (process_ == nullptr) return Start();
  if (process_->killed()) return process_.reset();
  if (MustEnd()) return End();
  process_->Run();
  if (process_ != nullptr && !process_->started()) {
    if (const auto kind = process_->autopilot()->prepared()) OnPrepared(*kind);
    return;
  }
  CheckProcess();
}

bool Machine::ServesClients() const { return Clients::Serves(*this); }

void Machine::CheckProcess() {
  if (process() == nullptr || counts_as_failed_) return;
  member::Member& member = process_->member();
  const raft::Index index = member.backend().consistent_index();
  if (member.ReadNow() && index < cluster_.oracle().floor()) {
    world_.Fail("stale read: {} serves entry {} after {} was acknowledged", name_, index,
                cluster_.oracle().floor());
  }
  cluster_.OnApplied(member, index);
}

// --- starts ---

void Machine::Start() {
  const bool first_start = id_ == raft::kNoNode;
  if (joins_ && first_start && !cluster_.IsMember(*this)) return StartIn(milliseconds(200));
  VerifyDbFile();

  if (!std::exchange(starts_over_, false))
    supervision = {replace::Supervisor({.repairs = has_autopilot, .autopilot = has_autopilot})};
  ++run_;
  started_ = world_.now();
  process_ = std::make_unique<Process>(cluster_, *this);
  process_->Prepare(cluster_.OptionsFor(*this));
  if (!has_autopilot) Open();
}

void Machine::OnPrepared(const absl::StatusOr<replace::StartKind>& kind) {
  const bool founds = kind.ok() && *kind == replace::StartKind::kFirstStart &&
                      !process_->autopilot()->options().join_existing;
  cluster_.rules().OnPrepared(*this, founds);
  if (!kind.ok()) return Refuse(kind.status());
  if (*kind != replace::StartKind::kRestart) stopped_at_ = 0;
  if (*kind == replace::StartKind::kJoin) counts_as_failed_ = db_changed_ = false;
  Open();
}

bool Machine::StartsOver(const absl::Status& error) {
  const replace::Ending ending{.fault = member::FaultOf(error), .served = process_->serves()};
  if (supervision.supervisor.Refuses(ending)) return false;
  supervision.ending = ending;
  if (!lost_data_ && !db_changed_ && ending.fault != member::Fault::kRemoved)
    world_.Fail("{} finds a fault in intact files: {}", name_, base::Message(error));
  Crash(power_goes_at_end_ && disk_.failure_reached());
  starts_over_ = true;
  StartIn({});
  return true;
}

// The service manager tries again. If that never helps, the cluster does not settle.
void Machine::Refuse(const absl::Status& error) {
  refusal_ = base::Message(error);
  world_.Trace("{}: exits: {}", name_, refusal_);
  Crash(power_goes_at_end_);
  StartIn(seconds(1));
}

void Machine::OnRepair(const absl::Status& result) {
  world_.Trace("{}: repair: {}", name_, result.ToString());
  stopped_at_ = 0;
  // The rules allow a replacement only once a repair has failed.
  if (db_changed_) lost_data_ = !result.ok();
  cluster_.rules().OnStart(*this);
}

void Machine::OnServing() {
  if (!counts_as_failed_ && std::exchange(lost_data_, false)) cluster_.rules().OnReplaced(*this);
}

void Machine::Open() {
  if (const absl::Status started = process_->Start(); !started.ok())
    return OnStartFailed(started, /*first_start=*/id_ == raft::kNoNode);

  member::Member& member = process_->member();
  id_ = member.id();
  const raft::Index index = member.backend().consistent_index();
  world_.Trace("{}: started as {:x} at entry {}", name_, id_, index);
  if (index < stopped_at_)
    world_.Fail("{} stopped in order at entry {}, and starts at {}", name_, stopped_at_, index);
  const bool in_compaction = member.store().stats().compactions_running > 0;
  if (in_compaction) world_.Note(Count::kInterruptedCompactions);
  if (member.backend().used_index_file()) {
    world_.Note(Count::kIndexFileStarts);
    if (in_compaction) world_.Note(Count::kIndexFileCompactions);
    if (member.backend().skipped_audit()) world_.Note(Count::kSkippedAudits);
  } else if (index > 0) {
    world_.Note(Count::kFullLoads);
  }
  Verify(/*thorough=*/true);
}

void Machine::OnStartFailed(const absl::Status& error, bool first_start) {
  world_.Trace("{}: does not start: {}", name_, base::Message(error));
  if (StartsOver(error)) return;
  if (disk_faulty()) {
    world_.Note(Count::kFailedStarts);
    return Crash(power_goes_at_end_);
  }
  if (has_autopilot && lost_data_) return Refuse(error);
  // The others may be out of reach, or not know the new member yet.
  const std::string_view text = base::Message(error);
  const bool refused = text.starts_with("cannot fetch cluster info") ||
                       text.starts_with("error validating peerURLs") ||
                       text.starts_with("incompatible with current running cluster");
  if (lost_data_ && text.find("has already been bootstrapped") != std::string_view::npos) {
    if (!CopyDisk().empty()) world_.Fail("the refused start of {} has made files", name_);
    return Retire();
  }
  if (!refused || !(lost_data_ || (joins_ && first_start)))
    return world_.Fail("{} does not start: {}", name_, text);
  process_.reset();
  StartIn(milliseconds(500));
}

// --- ends ---

bool Machine::MustEnd() const {
  return !process_->fatal().ok() || process_->removed() ||
         (power_goes_at_once_ && disk_.failure_reached());
}

void Machine::End() {
  if (StartsOver(process_->fatal())) return;
  if (lost_data_ && member::IsLostLog(process_->fatal())) return Retire();
  if (!process_->fatal().ok() && !disk_faulty()) {
    return world_.Fail("{} ends itself on a healthy disk: {}", name_,
                       base::Message(process_->fatal()));
  }
  if (process_->removed()) {
    world_.Trace("{}: was removed", name_);
    if (!cluster_.MayBeRemoved(id_) && !cluster_.rules().IsGivenUp(id_))
      world_.Fail("{} ends as removed, and is not", name_);
    if (StartsOver(member::WithFault(member::Fault::kRemoved, absl::NotFoundError("removed"))))
      return;
    Crash(/*power_cut=*/false);
    start_at_ = kNever;
    return;
  }
  if (!power_goes_at_once_) world_.Note(full_ ? Count::kFullDisks : Count::kIoErrors);
  Crash(power_goes_at_end_);
}

void Machine::Crash(bool power_cut) {
  if (process_ == nullptr || process_->killed()) return;
  world_.Trace("{}: ends{} {}", name_, power_cut ? " with a power cut" : "",
               base::Message(process_->fatal()));
  if (process_->started() && power_cut) {
    if (process_->IsAheadOfWal()) world_.Note(Count::kPowerCutsAhead);
    if (process_->InCommit()) world_.Note(Count::kInterruptedCommits);
    if (process_->InDefragmentation()) world_.Note(Count::kInterruptedDefragmentations);
  }
  failure_reached_ = failure_reached();
  // A fault that was not reached yet waits for the next process.
  const bool stays_armed =
      armed_ && !disk_.failure_reached() && fail_in_ > disk_.ChangesSinceFailAt();
  const uint64_t changes_left = fail_in_ - disk_.ChangesSinceFailAt();

  process_->Kill();
  if (power_cut) {
    world_.Note(Count::kPowerCuts);
    disk_.Crash(world_.random());
    world_.Note(Count::kTornPages, disk_.TornWrites(kDbPath));
  } else {
    disk_.CrashAll(/*keep=*/true);
    cluster_.network().ReportDown(*this);
  }

  disk_.SetCapacity(~uint64_t{0});
  full_ = was_faulty_ = false;
  if (stays_armed) {
    FailDiskAt(changes_left, fail_once_, power_goes_at_end_);
  } else {
    armed_ = power_goes_at_once_ = power_goes_at_end_ = false;
  }
  StartIn(world_.Between(milliseconds(1), downtime_max));
}

void Machine::Stop() {
  if (process() == nullptr || process_->in_sync() || MustEnd()) return;
  world_.Trace("{}: stops", name_);
  const absl::Status stopped = process_->Stop();
  if (stopped.ok() && process_->fatal().ok()) {
    world_.Note(Count::kStops);
    stopped_at_ = process_->member().backend().consistent_index();
  } else if (!disk_faulty()) {
    return world_.Fail("{} does not stop: {}", name_, base::Message(stopped));
  }
  Crash(power_goes_at_end_ || world_.OneIn(2));  // nothing may be left to lose
}

// --- faults ---

void Machine::FailDiskAt(uint64_t n, bool once, bool power_cut) {
  was_faulty_ = disk_faulty();
  armed_ = true;
  fail_in_ = n;
  fail_once_ = once;
  power_goes_at_once_ = power_cut && !once;
  power_goes_at_end_ = power_cut;
  disk_.FailAt(n,
               power_goes_at_once_ ? absl::UnavailableError("the power is cut")
                                   : absl::InternalError("input/output error"),
               once);
}

void Machine::FillDisk(uint64_t bytes) {
  disk_.SetCapacity(disk_.used_bytes() + bytes);
  full_ = true;
}

void Machine::Heal() {
  failure_reached_ = failure_reached();
  was_faulty_ = disk_faulty();
  armed_ = power_goes_at_once_ = full_ = false;
  disk_.FailAt(0, absl::OkStatus());
  disk_.SetCapacity(~uint64_t{0});
  wal_sync_delay = wal_latency = {};
  quick_wal_syncs = 0;
  downtime_max = milliseconds(1);
  if (start_at_ != kNever) StartIn({});
  if (process() != nullptr) {
    process_->Resume();
  } else if (process_ == nullptr || process_->killed()) {
    was_faulty_ = false;
  }
}

// --- lost data, and the operator ---

DiskImage Machine::CopyDisk() const {
  DiskImage image;
  for (const std::string& path : disk_.AllPaths()) {
    if (auto contents = disk_.Contents(path); contents.ok()) image[path] = *std::move(contents);
  }
  return image;
}

void Machine::ReplaceDisk(const DiskImage& image, bool unnoticed) {
  world_.Trace("{}: {}", name_, image.empty() ? "is wiped" : "gets other files");
  if (const absl::Status removed = base::RemoveTree(disk_, kDataDir); !removed.ok())
    return world_.Fail("{} cannot be wiped: {}", name_, base::Message(removed));
  disk_.CrashAll(/*keep=*/true);
  for (const auto& [path, contents] : image) disk_.Put(path, contents);
  lost_data_ = true;
  starts_over_ = false;
  refusal_.clear();
  counts_as_failed_ = unnoticed;
  stopped_at_ = 0;
  StartIn(world_.Between({}, milliseconds(200)));
}

void Machine::ReturnDisk(const DiskImage& image) {
  ReplaceDisk(image, /*unnoticed=*/false);
  lost_data_ = false;
}

void Machine::ChangeValue(const std::string& value, bool fails_checksum) {
  world_.Trace("{}: a byte of its db changes", name_);
  std::string db = CopyDisk()[kDbPath];
  // Free pages hold earlier copies.
  for (size_t at = db.find(value); at != std::string::npos; at = db.find(value, at)) {
    db[at] ^= 1;
    db_changed_ = true;
  }
  if (!db_changed_) return world_.Fail("the db of {} lacks the value to be changed", name_);
  disk_.Put(kDbPath, fails_checksum ? db : test_support::WithoutChecksums(std::move(db)));
}

void Machine::OnDbAccepted() {
  world_.Note(Count::kStartChecks);
  world_.Trace("{}: passes its check", name_);
  // A snapshot may have replaced the db.
  if (!std::exchange(db_changed_, false)) return;
  lost_data_ = false;
  Verify(/*thorough=*/true);
}

void Machine::OnDbRefused(std::string_view witness) {
  world_.Trace("{}: its db is contradicted by {}", name_, witness);
  if (!may_be_wrong())
    return world_.Fail("{} has the right data, and exits on the word of {}", name_, witness);
  world_.Note(Count::kRefusedDbs);
  if (!StartsOver(member::WithFault(member::Fault::kWrongDb, absl::DataLossError("it differs"))))
    Retire();
}

void Machine::Readmit() {
  lost_data_ = counts_as_failed_ = false;
  Verify(/*thorough=*/true);
}

void Machine::Retire() {
  Crash(/*power_cut=*/false);
  retired_ = true;
}

// --- checks ---

void Machine::Verify(bool thorough) {
  if (may_be_wrong()) return;
  member::Member& member = process_->member();
  const raft::Index index = member.backend().consistent_index();
  if (!cluster_.oracle().Seek(replay_, index))
    return world_.Fail("{} has applied entry {}, which was never committed", name_, index);

  absl::Status same = CompareState(member, replay_.model);
  if (thorough && same.ok()) same = CompareHistory(member, replay_.model, world_.random());
  if (thorough && same.ok()) same = CompareRecords(member, replay_.model);
  if (!same.ok()) world_.Fail("{} at entry {}: {}", name_, index, base::Message(same));
}

void Machine::VerifyDbFile() {
  if (const absl::Status whole = CheckDbFile(disk_, kDbPath, clock_); !whole.ok())
    world_.Fail("the db file of {}: {}", name_, base::Message(whole));
}

}  // namespace sim

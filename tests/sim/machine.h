// A host with its disk and its clock. It runs one process after the other, as a service manager
// would, and checks each start and each end.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "sim/oracle.h"
#include "sim/process.h"
#include "sim/world.h"
#include "support/memory_files.h"

namespace sim {

inline constexpr char kDataDir[] = "/data";
inline constexpr char kDbPath[] = "/data/member/snap/db";

class Cluster;

using DiskImage = std::map<std::string, std::string>;  // path -> contents

class Machine : public Actor {
 public:
  // One that `joins` starts only once it was added to the cluster.
  Machine(Cluster& cluster, size_t number, bool joins);
  virtual ~Machine() = default;
  Machine(const Machine&) = delete;
  Machine& operator=(const Machine&) = delete;

  Duration Due() override;
  void Run() override;

  // --- faults ---
  // Without power, each unsynced write is kept, lost or torn.
  void Crash(bool power_cut);
  void Stop();
  // For good, without any check.
  virtual void Shutdown() { process_.reset(); }
  // The n-th change of the disk from now on fails; all later ones too, unless `once`. If that ends
  // the process, or at once if not `once`, the power goes with `power_cut`.
  void FailDiskAt(uint64_t n, bool once, bool power_cut);
  // The disk has room for `bytes` more.
  void FillDisk(uint64_t bytes);
  // Ends all of these, and stalls and pauses. A machine that is down starts at once.
  void Heal();
  void StartIn(Duration delay) { start_at_ = world_.now() + delay; }
  Duration wal_sync_delay{};
  uint64_t quick_wal_syncs = 0;  // between two that are delayed
  // About so long passes before each write of the WAL. Unlike delayed syncs, which nest on the
  // stack, those of several machines can overlap in any way.
  Duration wal_latency{};
  Duration downtime_max = seconds(3);

  // --- lost data, and the operator ---
  DiskImage CopyDisk() const;
  // Starts it, which must be down, on other files. From then on it may refuse or end for that
  // reason, and is retired if it does. `unnoticed`: a start cannot tell, which is a listed limit,
  // so it counts as failed until it is retired or readmitted.
  void ReplaceDisk(const DiskImage& image, bool unnoticed);
  // The same with the files that it had last, so nothing is lost.
  void ReturnDisk(const DiskImage& image);
  void Readmit();
  void Retire();
  bool retired() const { return retired_; }
  // No client uses it, and the oracle does not hear of it.
  bool counts_as_failed() const { return counts_as_failed_; }
  // Changes one byte of `value` in the db of this machine, which must be down. No client uses it
  // until its check at start accepts the db, and it is retired if that refuses.
  void ChangeValue(const std::string& value, bool fails_checksum = false);
  void OnDbAccepted();
  virtual void OnDbRefused(std::string_view witness);
  bool may_be_wrong() const { return counts_as_failed_ || db_changed_; }
  int64_t quota_bytes = 0;  // from its next start on
  bool rejoins = false;     // a founder that is started with `existing`
  bool forces_new_cluster = false;

  // --- autopilot ---
  bool has_autopilot = false;  // from its next start on
  // From ReplaceDisk until it has replaced itself, or is readmitted.
  bool lost_data() const { return lost_data_; }
  // Why a start last failed since then.
  const std::string& refusal() const { return refusal_; }
  void OnServing();
  void OnRepair(const absl::Status& result);
  Supervision supervision;

  // Compares the member with the model at its index; `thorough`: history and records too.
  void Verify(bool thorough);
  void VerifyDbFile();

  // A pod has a checker of its own, in place of the oracle and the rules.
  virtual bool is_pod() const { return false; }
  bool is_heard_by_oracle() const { return !counts_as_failed_ && !is_pod(); }
  virtual bool ServesClients() const;

  // The living process, or null.
  Process* process() const {
    return process_ != nullptr && process_->alive() ? process_.get() : nullptr;
  }
  // The same, if it is still the one that had this `run()`.
  Process* process(uint64_t of_run) const { return of_run == run_ ? process() : nullptr; }
  // Whether that process has met a fatal error, and is not killed yet.
  bool HasFailed(uint64_t of_run) const {
    return of_run == run_ && process_ != nullptr && !process_->killed() && !process_->fatal().ok();
  }
  uint64_t run() const { return run_; }
  Duration started() const { return started_; }
  size_t number() const { return number_; }
  const std::string& name() const { return name_; }
  const std::string& url() const { return url_; }
  const std::string& client_url() const { return client_url_; }
  raft::NodeId id() const { return id_; }  // once it has run
  bool joins() const { return joins_; }
  // Whether its disk has failed, or may have, since the process started.
  bool disk_faulty() const { return full_ || was_faulty_ || disk_.failure_reached(); }
  // Whether FailDiskAt's change was ever reached.
  bool failure_reached() const { return failure_reached_ || disk_.failure_reached(); }
  test_support::MemoryFiles& disk() { return disk_; }
  const test_support::MemoryFiles& disk() const { return disk_; }
  MachineClock& clock() { return clock_; }

  // The next revision that the watch client of this machine expects.
  int64_t watch_revision = 2;
  Duration watch_pauses_until{};

 protected:
  Machine(Cluster& cluster, size_t number, std::string name, std::string url,
          std::string client_url, bool joins);

  Cluster& cluster_;
  World& world_;
  raft::NodeId id_ = raft::kNoNode;
  uint64_t run_ = 0;
  Duration started_{};

 private:
  bool MustEnd() const;
  void End();
  void Start();
  void OnPrepared(const absl::StatusOr<replace::StartKind>& kind);
  void Open();
  // Asks the supervisor, as the server does within its process. False if it must exit.
  bool StartsOver(const absl::Status& error);
  void Refuse(const absl::Status& error);
  void OnStartFailed(const absl::Status& error, bool first_start);
  void CheckProcess();

  const size_t number_;
  const std::string name_;
  const std::string url_;
  const std::string client_url_;
  const bool joins_;
  test_support::MemoryFiles disk_;
  MachineClock clock_;
  Replay replay_;
  Duration start_at_{};
  raft::Index stopped_at_ = 0;  // what the db held at the last orderly stop

  bool lost_data_ = false;
  bool counts_as_failed_ = false;
  bool db_changed_ = false;
  bool retired_ = false;
  bool starts_over_ = false;  // the next start is within the same process of a server
  std::string refusal_;

  bool armed_ = false;
  uint64_t fail_in_ = 0;
  bool fail_once_ = false;
  bool power_goes_at_once_ = false;
  bool power_goes_at_end_ = false;
  bool full_ = false;
  bool was_faulty_ = false;
  bool failure_reached_ = false;

 protected:
  std::unique_ptr<Process> process_;  // it ends before the disk
};

}  // namespace sim

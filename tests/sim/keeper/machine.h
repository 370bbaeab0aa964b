// A simulated machine on which engram-keeper runs: its disk, clock, configuration and daemon, and
// its view of the stores and the cluster. It can be made to die at any file, store or network
// operation. One thread, apart from those that a call of the product starts and joins.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "agent/cluster_agent.h"
#include "bundle/take.h"
#include "config/config.h"
#include "model_cluster.h"
#include "model_network.h"
#include "model_store.h"
#include "ops/context.h"
#include "planted.h"
#include "repository/setup.h"
#include "support/memory_files.h"

namespace keeper_sim {

// What machines share.
struct Site {
  Site(uint64_t seed, Plant planted) : cluster(time, seed), plant(planted) {}

  stores::ManualClock time;
  ModelCluster cluster;
  std::vector<std::unique_ptr<Bucket>> buckets;  // a store's `path` is its index here
  bool stores_have_clocks = false;
  bool drills_pass = true;
  uint64_t drills_passed = 0;  // on any machine
  bool checking = false;       // time stands still, whatever is slow
  const Plant plant;
};

class ShiftedClock final : public base::Clock {
 public:
  explicit ShiftedClock(const base::Clock& time) : time_(time) {}
  base::Duration Monotonic() const override { return time_.Monotonic(); }
  base::Duration Wall() const override { return time_.Wall() + shift; }

  base::Duration shift{0};

 private:
  const base::Clock& time_;
};

// No real file system has it, should anything look there.
inline constexpr char kStateDir[] = "/simulated-machine/state";

class Machine final : private repository::Backends, private bundle::Host {
 public:
  enum class Role {
    kKeeper,
    kRecovery,  // only reads, and sees the stores without their passing faults
  };
  // `site` outlives it.
  Machine(Site& site, Role role, uint64_t seed);
  ~Machine() override;

  // Changed only while no daemon runs.
  config::Config config;
  std::string name;
  ShiftedClock clock;

  repository::Environment env();
  // For an operation. Its messages are dropped.
  ops::Context context();
  test_support::MemoryFiles& disk() { return disk_; }
  // From now on, its endpoints are those of this cluster.
  void MoveTo(ModelCluster& cluster) {
    cluster_ = &cluster;
    network_.MoveTo(cluster);
  }
  void WriteSecret(const std::string& path, std::string_view text);

  // Null while none runs.
  agent::ClusterAgent* daemon() { return daemon_.get(); }
  // Does nothing if one runs; may fail.
  void StartDaemon();
  void StopDaemon();
  // Runs the daemon's jobs that are due.
  void Step();
  // Restores nothing. If drills pass, it stores a report for the present set-up.
  agent::DrillResult Drill();
  // Whether the running daemon's last drill failed, and no keeper's has passed since.
  bool drill_failed_last() const { return passes_at_failure_ == site_.drills_passed; }

  // The machine dies at its `operations`-th operation from now. A power cut also loses what was not
  // synced.
  void DieAfter(uint64_t operations, bool power_cut);
  void Disarm() { operations_left_ = 0; }
  void Kill();
  // After anything that may have died: clears away the processes. Returns whether it had.
  bool Recover();

  // Path by path. They kill the daemon first.
  using State = std::map<std::string, std::string>;
  State CopyState() const;
  void ReplaceState(const State& state);

 private:
  absl::Status StoreDrillReport(catalog::Time began);

  class MortalFiles;
  absl::Status Operate();
  void Die();

  // repository::Backends
  absl::StatusOr<std::shared_ptr<stores::Store>> OpenStore(const config::Store& store) override;
  capture::Network& network() override { return network_; }

  // bundle::Host. Its one file is the encryption configuration of its cluster.
  std::string host_name() const override { return name; }
  absl::StatusOr<bundle::Taken> TakeFiles(bundle::Sink sink) override;

  Site& site_;
  const ModelCluster* cluster_ = &site_.cluster;
  const Role role_;
  const std::thread::id thread_ = std::this_thread::get_id();
  base::SeededRandom seeds_;
  // Seeded anew after a death, when another thread may have drawn more or less of it.
  base::SeededRandom random_;
  test_support::MemoryFiles disk_;
  const std::unique_ptr<MortalFiles> files_;
  ModelNetwork network_;
  std::map<std::string, std::shared_ptr<stores::Store>> stores_;  // by path
  std::unique_ptr<ops::Messages> messages_;

  // For Plant::kScheduledBundles.
  std::string key_read_;
  base::Duration key_read_until_{0};

  uint64_t operations_left_ = 0;  // 0: it will not die
  bool power_cut_ = false;
  std::atomic<bool> dead_ = false;
  std::optional<uint64_t> passes_at_failure_;
  std::unique_ptr<agent::ClusterAgent> daemon_;
};

}  // namespace keeper_sim

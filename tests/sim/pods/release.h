// What lies outside the pods, and one container's calls to it.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "pods/release.h"
#include "sim/world.h"

namespace sim {

class Cluster;
class PodMachine;

inline constexpr int kPods = 5;

pods::Names PodNames(int ordinal);

struct Outside {
  // Stores `changed` under a new version.
  void Store(pods::Record changed);

  // --- Kubernetes ---
  std::vector<PodMachine*> pods;  // by ordinal, also those that do not exist now
  int replicas = 0;
  int revision = 0;           // of the pod template
  bool has_password = false;  // in that template
  bool is_deleted = false;    // the namespace is being deleted, or is not made again yet
  std::optional<pods::Record> record;
  uint64_t versions = 0;

  // --- the bucket ---
  bool has_keeper = false;
  std::optional<std::string> backup;  // the newest, as a db file

  // --- faults ---
  bool is_faulty = false;  // calls are slow or fail now and then, and containers die of them
  Duration api_down_until{};
  Duration bucket_down_until{};
  Duration secret_unreadable_until{};
  Duration other_cluster_lives_until{};
};

// Each call takes time, and needs a fiber.
class SimRelease final : public pods::Release {
 public:
  SimRelease(Cluster& cluster, Outside& outside, PodMachine& pod);

  absl::StatusOr<int> Replicas() override;
  absl::StatusOr<std::optional<pods::Record>> ReadRecord() override;
  absl::Status WriteRecord(const pods::Record& record) override;
  pods::PeerStates Ask(const std::set<int>& ordinals) override;
  absl::StatusOr<pods::Backups> FindBackups() override;
  absl::Status Restore(const std::string& source, const std::string& dir) override;
  absl::StatusOr<std::optional<std::string>> RootPassword() override;
  absl::Status Pause(Duration duration) override;

 private:
  Duration Latency();
  absl::Status ReachApi();
  absl::Status ReachBucket();
  // Empty if no response comes.
  std::optional<absl::StatusOr<pods::PodState>> AskOne(int ordinal);

  Cluster& cluster_;
  World& world_;
  Outside& outside_;
  PodMachine& pod_;
};

}  // namespace sim

// One ordinal of the StatefulSet: its volume, its pod, and the kubelet that runs one container
// after the other. A container drives pods::Pod and its member as src/programs/engram does.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/log_output.h"
#include "pods/pod.h"
#include "replace/supervisor.h"
#include "sim/fiber.h"
#include "sim/machine.h"
#include "sim/pods/release.h"
#include "sim/sim_others.h"

namespace sim {

class PodChecker;

class PodMachine final : public Machine, private base::LogOutput {
 public:
  PodMachine(Cluster& cluster, Outside& outside, PodChecker& checker, int ordinal);

  Duration Due() override;
  void Run() override;
  void Shutdown() override { EndContainer(/*power_cut=*/false); }
  bool is_pod() const override { return true; }
  bool ServesClients() const override { return serves_ && process() != nullptr; }
  void OnDbRefused(std::string_view witness) override;

  // --- Kubernetes ---
  // From the present template.
  void Create(Duration pending);
  // SIGTERM. It exists until its container has ended.
  void Delete();
  // The same, and then its volume goes.
  void DeleteWithClaim();
  bool exists() const { return exists_; }
  bool is_terminating() const { return stop_at_ != kNever; }
  int ordinal() const { return static_cast<int>(number()); }
  int revision() const { return revision_; }
  bool has_password() const { return has_password_; }

  // --- faults ---
  void Kill(bool power_cut);
  // A kill within moments, or a power cut at one of the next changes of its disk.
  void DieSoon();
  // With its node.
  void LoseVolume();
  void EndFaults();
  // While the pod does not exist. A path without contents is a directory.
  using Volume = std::map<std::string, std::optional<test_support::MemoryFiles::Sparse>>;
  Volume CopyVolume();
  void PutBack(const Volume& volume);
  Duration cut_from_api_until{};
  Duration name_is_stale_until{};

  // Empty while no container runs.
  std::optional<pods::PodState> state() const;
  // The reason of the container's last log line about a wait, unless that is old.
  std::string_view logged_reason() const;

 private:
  struct Container;

  void StartContainer();
  void EndContainer(bool power_cut);
  void Wipe();
  bool MustStop() const;
  void Interrupt();
  bool Write(std::string_view line, base::LogLevel level) override;

  // --- in the container's fibers ---
  void Supervise();
  absl::Status StartMember();
  absl::Status AwaitLoss();
  void WatchMember();
  void HearFromPeers();
  void CloseMember();
  absl::Status Loss() const;

  Outside& outside_;
  PodChecker& checker_;
  bool exists_ = false;
  int uid_ = 0;
  int revision_ = 0;
  bool has_password_ = false;
  bool loses_claim_ = false;
  bool serves_ = false;
  Duration container_at_ = kNever;
  Duration stop_at_ = kNever;  // at the latest
  Duration dies_at_ = kNever;
  std::shared_ptr<Container> container_;
};

}  // namespace sim

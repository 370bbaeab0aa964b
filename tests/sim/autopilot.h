// The autopilot of one process: src/replace and src/space as they are, connected as the server
// connects them. What they log goes to the rules.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>

#include "base/metrics.h"
#include "member/member.h"
#include "mvcc/usage_meter.h"
#include "replace/cluster_record.h"
#include "replace/replace.h"
#include "replace/supervisor.h"
#include "sim/fiber.h"
#include "sim/model.h"
#include "sim/sim_others.h"
#include "space/pilot.h"

namespace sim {

// What outlasts the starts of a member within one process of the server.
struct Supervision {
  replace::Supervisor supervisor{replace::Policy()};
  std::optional<replace::Ending> ending = std::nullopt;  // for the fiber of the next start
};

class Autopilot {
 public:
  // Begins to prepare a start.
  Autopilot(Cluster& cluster, Machine& machine, member::MemberOptions options);

  Duration Due() const;
  void Run();
  void Kill() { fiber_->Cancel(); }

  // Set once the member may be opened with options(), or must not be.
  const std::optional<absl::StatusOr<replace::StartKind>>& prepared() const { return prepared_; }
  const member::MemberOptions& options() const { return options_; }
  // `member` is stopped before this object ends.
  void OnOpened(member::Member& member);
  // Whether the server would have opened its client port.
  bool serving() const { return serving_; }

  // These require an open member.
  space::Verdict Judge(const Op& put);
  space::OwnState own_state() const { return pilot_->own_state(); }

 private:
  absl::StatusOr<replace::StartKind> Prepare();
  absl::Status Repair();
  absl::Status Finish();
  void Tick();
  void UpdateRecord();
  void ListenForOwnCluster();

  Cluster& cluster_;
  Machine& machine_;
  member::MemberOptions options_;
  std::optional<absl::StatusOr<replace::StartKind>> prepared_;
  member::Member* member_ = nullptr;
  bool serving_ = false;
  Duration next_tick_{};
  replace::ClusterRecord recorded_;
  base::Metrics metrics_;
  mvcc::UsageMeter meter_;
  std::unique_ptr<space::Pilot> pilot_;
  std::unique_ptr<Fiber> fiber_;
  SimOthers others_{cluster_, machine_, fiber_};
};

}  // namespace sim

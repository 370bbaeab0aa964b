// The calls that a keeper makes, served by a ModelCluster as etcd serves them. One thread.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "capture/network.h"
#include "model_cluster.h"

namespace keeper_sim {

// Called before each thing that a process does to the world; an error takes its place.
using Gate = std::function<absl::Status()>;

// Bugs that are planted in what a keeper is told.
struct NetworkLies {
  bool stale_reads = false;     // every read is serializable
  bool no_member_list = false;  // as if the keeper did not call MemberList
};

class ModelNetwork final : public capture::Network {
 public:
  ModelNetwork(ModelCluster& cluster, const base::Clock& clock, Gate gate, NetworkLies lies = {})
      : cluster_(&cluster), clock_(clock), gate_(std::move(gate)), lies_(lies) {}

  // Later connections reach this cluster, at the same addresses.
  void MoveTo(ModelCluster& cluster) { cluster_ = &cluster; }

  absl::StatusOr<std::unique_ptr<client::Client>> Connect(client::Options options) override;
  void CallAll(size_t count, absl::FunctionRef<void(size_t)> call) override {
    for (size_t i = 0; i < count; ++i) call(i);
  }
  // Waiting for a quorum moves no other clock, so that a check leaves the world as it is.
  base::Duration Monotonic() const override { return clock_.Monotonic() + slept_; }
  void Sleep(base::Duration time) override { slept_ += time; }

 private:
  ModelCluster* cluster_;
  const base::Clock& clock_;
  const Gate gate_;
  const NetworkLies lies_;
  base::Duration slept_{0};
};

}  // namespace keeper_sim

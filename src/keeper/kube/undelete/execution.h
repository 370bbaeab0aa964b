// One run of a plan. Internal to this folder. Its methods are spread over the files execute*.cc, by
// the headings below.
//
// Steps are worked on wave after wave, and those of one wave in parallel. So a thread writes only
// the state of its own step, and may read those of other waves.
//
// Where a method returns a bool, false means that the object has to be read again.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/functional/function_ref.h"
#include "base/mutex.h"
#include "undelete/cluster.h"
#include "undelete/execute.h"
#include "undelete/volumes.h"
#include "undelete/webhooks.h"

namespace undelete {

// Of a read followed by a write that conflicts with somebody else's.
inline constexpr int kAttemptsMax = 50;
// How long a running controller is given to react.
inline constexpr auto kControllerWait = std::chrono::seconds(30);

// Whether the user, or a proxy on the way, may make no such write at all.
bool IsWriteDenied(const Response& response);

// Repeats `attempt` until it returns true.
absl::Status UntilDone(absl::FunctionRef<absl::StatusOr<bool>()> attempt);

struct StepState {
  Item item;
  absl::Status failure;
  bool visited = false;
  bool fresh = false;        // it did not exist, so nothing that it contains does
  bool replaced = false;     // it exists with another UID than it had
  bool revisit = false;      // it needs another pass
  bool vacated = false;      // it has been deleted to be replaced, and its parts come first
  bool unchecked = false;    // the dry run could not ask the API server about it
  bool data_lost = false;    // of a volume
  bool retained = false;     // of a volume: it has been given the policy Retain
  int not_found = 0;         // creations that found no CRD
  std::string lost_address;  // of a Service
  std::set<std::string> warnings;
};

class Execution {
 public:
  // The arguments outlive it.
  Execution(const Plan& plan, Api& api, const ExecuteOptions& options);
  Report Run() &&;

 private:
  // Owner references with today's UIDs.
  struct Owners {
    Json references = Json::array();
    bool complete = true;  // false: an owner of the plan does not exist yet
  };
  // An object that keeps a terminating one, or itself, from going.
  struct Holder {
    Target target;
    Json live;
  };

  // execute.cc: the passes.
  void ForEachStep(absl::FunctionRef<absl::Status(const Step&, StepState&)> work);
  void RestoreAll();
  absl::Status Restore(const Step& step, StepState& state);
  absl::StatusOr<bool> Attempt(const Step& step, const Json& live, Json& object, StepState& state);
  absl::Status NoteExisting(const Step& step, const Json& live, StepState& state);
  // Nullptr unless `key` is a step of another wave than `step`.
  const StepState* StateOf(const std::optional<kube::ObjectKey>& key, const Step& step) const;
  // Whether such a step has created `key`, or would in a dry run.
  bool IsFresh(const std::optional<kube::ObjectKey>& key, const Step& step) const;
  // Fails if the step of `key` has failed.
  absl::Status Require(const std::optional<kube::ObjectKey>& key, const Step& step,
                       StepState& state) const;
  // Whether a dry run was refused because the user may only read. The report then says so.
  bool MayNotCheck(const Response& response);
  std::string LiveUid(const kube::ObjectKey& key);
  void Note(const std::string& line);
  void Warn(std::string warning);
  void AddItem(Item item);
  Report MakeReport();

  // execute_create.cc: creation.
  absl::StatusOr<bool> Create(const Step& step, Json& object, StepState& state);
  absl::StatusOr<std::string> WhyNotNeeded(const Step& step);
  // Returns whether the Secret gets its old token back.
  absl::StatusOr<bool> FitTokenToAccount(const Step& step, Json& secret, StepState& state);
  absl::Status AwaitPods(const Step& step);
  absl::Status AwaitControllerCache(const Step& step);
  absl::StatusOr<bool> CheckCreation(const Step& step, const Json& sent, Json& object,
                                     StepState& state);
  absl::StatusOr<bool> Refused(const Step& step, const Response& response, Json& object,
                               StepState& state);
  absl::StatusOr<Owners> CurrentOwners(const Step& step, StepState& state);

  // execute_follow_up.cc: what cannot be part of a creation.
  Owners AdoptedOwners(const Json& live);
  absl::StatusOr<bool> FollowUp(const Step& step, Json live, StepState& state);
  absl::StatusOr<bool> RestoreStatus(const Step& step, Json& live, StepState& state);
  absl::StatusOr<bool> Link(const Step& step, Json& live, StepState& state);
  // Updates `live`.
  absl::StatusOr<bool> Patched(const Step& step, Json& live, Json patch);

  // execute_orphans.cc: what a new workload finds running. `replaced` is null, or the live object
  // whose dependents are about to be orphans.
  absl::Status WarnOfAdoptedVersions(const Step& step, const Json& workload, const Json& replaced,
                                     StepState& state);

  // execute_revert.cc: overwriting, replacing and pruning.
  absl::StatusOr<bool> Revert(const Step& step, const Json& live, const Json& object,
                              StepState& state);
  absl::StatusOr<bool> Replace(const Step& step, const Json& live, const absl::Status& refusal,
                               const Json& object, StepState& state);
  // For a reverted StatefulSet that is created anew, and adopts the pods that run.
  absl::Status LetAdoptedPodsRollBack(const Step& step, Json& set, StepState& state);
  // Between passes. Returns whether another one is needed.
  bool RevisitPartsOfVacated();
  void WarnIfDifferent(const Step& step, const Json& live, StepState& state) const;
  void Prune();
  absl::StatusOr<bool> PruneOne(const Surplus& surplus);

  // execute_volumes.cc: binding, and keeping data from being reclaimed.
  void WarnOfImminentReclaim(const Step& step, StepState& state);
  absl::StatusOr<VolumeDecision> DecideOn(const Step& step, const Json& live, StepState& state);
  absl::StatusOr<bool> Rebind(const Step& step, const Json& live, const VolumeDecision& decision,
                              StepState& state);
  void SecureVolumes();
  absl::Status SecureVolume(const Step& step, StepState& state);
  absl::Status Retain(const std::string& volume);
  absl::Status RestorePolicy(const Step& step, StepState& state);

  // execute_terminating.cc: objects that are still being deleted.
  // The object once it is not terminating, or null. In a dry run a terminating one counts as gone.
  absl::StatusOr<Json> Settled(const Target& target);
  absl::Status CheckFormerPods(const Step& step, StepState& state);
  absl::Status CheckCanGo(const Target& target, const Json& live);
  Deadline BeginWaiting(const Target& target, const Json& live);
  absl::StatusOr<std::vector<Holder>> ContentsOf(const Target& target, const Json& live);
  std::string WhatHolds(const Target& target, const Json& live);
  absl::Status Release(const Target& target, const Json& live);
  absl::Status ReleaseOne(const Holder& holder, bool orphan);
  absl::Status ReleaseEmptyNamespace(const Target& target, const Json& live);
  bool WasTerminating(const kube::ObjectKey& key);

  // execute_webhooks.cc: admission webhooks that do not respond.
  const std::vector<Webhook>& Webhooks();
  // Returns whether one keeps its own server from starting.
  bool NameWebhooksInTheWay();
  absl::StatusOr<bool> NameIfInTheWay(const Webhook& webhook, const std::vector<const Step*>& seen);
  void ExplainWebhookFailures();
  // Whether the refusal is that of a webhook whose Service is restored.
  bool WillBeServed(const std::string& refusal);

  const Plan& plan_;
  const ExecuteOptions& options_;
  Cluster cluster_;
  std::map<kube::ObjectKey, size_t> index_;  // into the plan's steps and states_
  std::vector<StepState> states_;
  // These change only between passes.
  bool has_admission_ = false;
  bool may_release_ = false;  // every volume of the plan is safe
  std::optional<std::vector<Webhook>> webhooks_;

  base::Mutex mutex_;
  std::map<kube::ObjectKey, std::string> live_uids_ ABSL_GUARDED_BY(mutex_);
  std::set<kube::ObjectKey> awaited_ ABSL_GUARDED_BY(mutex_);
  std::optional<Deadline> wait_until_ ABSL_GUARDED_BY(mutex_);  // from the first wait on
  // Of what happens besides the steps.
  std::map<std::pair<kube::ObjectKey, Action>, Item> items_ ABSL_GUARDED_BY(mutex_);
  std::set<std::string> warnings_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace undelete

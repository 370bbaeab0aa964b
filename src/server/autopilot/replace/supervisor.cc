#include "replace/supervisor.h"

namespace replace {

using member::Fault;

Action Next(const Ending& ending, const Policy& policy, const Attempts& attempts) {
  if (!ending.fault.has_value() || attempts.restarts >= kRestartsMax) return Action::kRefuse;
  if (ending.served && !policy.autopilot) return Action::kRefuse;
  const bool may_repair = policy.repairs && !attempts.repaired;
  const Action last_resort = policy.autopilot ? Action::kReplace : Action::kRefuse;
  switch (*ending.fault) {
    case Fault::kDamagedDb:
    case Fault::kUnusableDb:
      if (ending.served) return Action::kReopen;
      return may_repair ? Action::kRepairDb : last_resort;
    case Fault::kWrongDb:  // it may be the right one, unless a majority confirms another
      if (ending.served) return policy.repairs ? Action::kReopen : Action::kRefuse;
      return may_repair ? Action::kRepairDb : Action::kRefuse;
    case Fault::kDamagedLog:  // a repair goes on only if it proves the log intact and the db wrong
      return may_repair && !policy.autopilot ? Action::kRepairDb : last_resort;
    case Fault::kLostLog:
      return last_resort;
    case Fault::kRemoved:  // one that is removed while it serves has lost nothing
      return ending.served ? Action::kRefuse : last_resort;
    case Fault::kDisputedDb:  // the check at the next start keeps its clients away
    case Fault::kLostPeers:   // its pod makes the next start a cluster of one
      return policy.autopilot ? Action::kReopen : Action::kRefuse;
  }
  return Action::kRefuse;
}

bool Supervisor::Refuses(const Ending& ending) const {
  return Next(ending, policy_, attempts_) == Action::kRefuse;
}

Action Supervisor::OnEnd(const Ending& ending, absl::FunctionRef<bool()> repair) {
  Action action = Next(ending, policy_, attempts_);
  if (action == Action::kRepairDb) {
    attempts_ = {.repaired = true};
    if (repair()) return action;
    action = Next(ending, policy_, attempts_);
  }
  if (action == Action::kRefuse) return action;
  if (action == Action::kReplace) {
    loss_ = Cause::kDamaged;
    if (ending.fault == Fault::kLostLog) loss_ = Cause::kLostLog;
    if (ending.fault == Fault::kRemoved) loss_ = Cause::kRemoved;
  }
  awaits_repair_ = attempts_.repaired && loss_ == Cause::kDamaged;
  attempts_ = {.restarts = attempts_.restarts + 1};
  return action;
}

absl::StatusOr<StartKind> Supervisor::Prepare(base::Duration repair_pause, PrepareStep prepare) {
  std::optional<base::Duration> patience;
  if (loss_.has_value() && awaits_repair_) patience = repair_pause;
  absl::StatusOr<StartKind> kind = prepare(loss_, patience);
  if (kind.ok()) loss_.reset();
  return kind;
}

}  // namespace replace

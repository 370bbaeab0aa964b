// Every job on hosts goes the same way: look, plan, check, show, ask, note it in the journal, and
// take the steps. Blocking; one thread, which starts one for each host.
#pragma once

#include <functional>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "engine/fleet.h"
#include "engine/plan.h"
#include "engine/steps.h"
#include "engine/survey.h"

namespace engine {

struct Operator {
  bool print_only = false;  // no host is locked or changed
  // Is shown a plan or a step's question, and says whether to go on.
  std::function<bool(const std::string&)> confirm;
  Progress progress;
  std::function<void(const std::string&)> warn;
};

struct Job {
  std::string name;  // the command: "protect", "keys rotate"
  Where where;
  // Changes nothing, but may read more through the fleet before it calls its pure planner. It is
  // called again if the answer took a while, and then has to give the same steps.
  std::function<absl::StatusOr<Plan>(const Fleet&, const Survey&)> plan;
};

struct Outcome {
  enum class End {
    kNothingToDo,
    kPrinted,   // as asked
    kByHand,    // see Plan::only_by_hand
    kDeclined,  // at the plan, or at a step's question
    kFailed,
    kDone,
  };
  End end = End::kNothingToDo;
  Plan plan;                 // its Calls must not be run any more
  std::vector<Taken> taken;  // the steps that ended well
  absl::Status failure;      // of kFailed: the step, the member and why
};

// An error means that nothing was changed: those of Look() and of the planner, ResourceExhausted
// for a host without room, Aborted if the hosts changed while the plan was being read.
absl::StatusOr<Outcome> Run(Fleet& fleet, const Job& job, const Operator& person);

nlohmann::json OutcomeJson(const Outcome& outcome);

}  // namespace engine

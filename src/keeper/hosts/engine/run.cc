#include "engine/run.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "base/mutex.h"
#include "base/status.h"

namespace engine {
namespace {

// After a longer wait for the answer, the hosts are looked at again.
constexpr base::Duration kSurveyFreshFor = std::chrono::seconds(1);
constexpr uint64_t kJournalRoomBytes = uint64_t{1} << 20;

// The journal of one run, on all of its hosts. Thread-safe.
class JournalOnHosts {
 public:
  JournalOnHosts(const Fleet& fleet, const Job& job, const Survey& survey, const Progress& progress)
      : survey_(survey),
        writer_(fleet, progress, survey.token),
        journal_(survey.unfinished.value_or(Journal{.job = job.name,
                                                    .generation = survey.generation,
                                                    .token = survey.token,
                                                    .by = fleet.options().holder})) {
    for (const Node& node : survey.nodes) {
      if (!node.member.peer_urls.empty()) journal_.peer_urls[node.name] = node.member.peer_urls[0];
    }
  }

  absl::Status Record(const std::map<std::string, std::string>& notes, bool done) {
    const base::MutexLock lock(mutex_);
    for (const auto& [name, value] : notes) journal_.notes[name] = value;
    journal_.done = done;
    ++journal_.generation;
    const Put put{JournalPath(journal_.job), {.content = JournalText(journal_)}, /*replace=*/true};
    // A host is not asked for a larger file.
    RETURN_IF_ERROR(base::Annotate(ParseJournal(put.file.content).status(), "the journal"));
    std::vector<Task> tasks;
    tasks.reserve(survey_.nodes.size());
    for (const Node& node : survey_.nodes)
      tasks.push_back({node.name, node.destination, Write{.puts = {put}, .keep_old = false}});
    return writer_.Do(tasks);
  }

 private:
  const Survey& survey_;
  base::Mutex mutex_;
  Stepper writer_ ABSL_GUARDED_BY(mutex_);
  Journal journal_ ABSL_GUARDED_BY(mutex_);
};

void TakeSteps(const Fleet& fleet, const Operator& person, const std::string& token,
               JournalOnHosts& journal, Outcome* outcome) {
  const std::vector<Step>& steps = outcome->plan.steps;
  Stepper stepper(fleet, person.progress, token,
                  [&](const std::string& name, const std::string& value) {
                    return journal.Record({{name, value}}, /*done=*/false);
                  });
  bool declined = false;
  const auto ask = [&](size_t i) {
    declined = !steps[i].question.empty() && !person.confirm(steps[i].question + "\n");
    return declined ? absl::CancelledError("declined") : absl::OkStatus();
  };
  const absl::Status taken = stepper.TakeAll(steps, steps.size(), ask, &outcome->taken);
  if (declined) {
    outcome->end = Outcome::End::kDeclined;
    return;
  }
  outcome->failure = taken.ok() ? journal.Record({}, /*done=*/true) : taken;
  outcome->end = outcome->failure.ok() ? Outcome::End::kDone : Outcome::End::kFailed;
}

}  // namespace

absl::StatusOr<Outcome> Run(Fleet& fleet, const Job& job, const Operator& person) {
  // The steps may refer to the survey from which they were made.
  ASSIGN_OR_RETURN(const Survey first, Look(fleet, job.name, job.where));
  std::optional<Survey> second;
  Outcome outcome;
  Plan& plan = outcome.plan;
  ASSIGN_OR_RETURN(plan, job.plan(fleet, first));
  for (const std::string& warning : first.warnings) person.warn(warning);
  for (const std::string& warning : plan.warnings) person.warn(warning);
  if (plan.steps.empty()) {
    if (first.unfinished && !person.print_only && plan.only_by_hand.empty())
      RETURN_IF_ERROR(JournalOnHosts(fleet, job, first, person.progress).Record({}, /*done=*/true));
    return outcome;
  }
  if (person.print_only || !plan.only_by_hand.empty()) {
    outcome.end = person.print_only ? Outcome::End::kPrinted : Outcome::End::kByHand;
    return outcome;
  }
  for (const Node& node : first.nodes)
    plan.room.push_back({node.destination, kJournalFolder, kJournalRoomBytes});
  RETURN_IF_ERROR(CheckRoom(fleet, plan));

  const base::Duration shown = fleet.clock().Monotonic();
  if (!person.confirm(PlanText(plan))) {
    outcome.end = Outcome::End::kDeclined;
    return outcome;
  }
  if (fleet.clock().Monotonic() - shown > kSurveyFreshFor) {
    ASSIGN_OR_RETURN(second, Look(fleet, job.name, job.where));
    ASSIGN_OR_RETURN(Plan now, job.plan(fleet, *second));
    if (!now.only_by_hand.empty() ||
        !std::ranges::equal(now.steps, plan.steps, {}, &Step::title, &Step::title))
      return absl::AbortedError("the hosts have changed since the plan was made: run it again");
    plan = std::move(now);
  }
  const Survey& survey = second ? *second : first;
  JournalOnHosts journal(fleet, job, survey, person.progress);
  RETURN_IF_ERROR(journal.Record(plan.notes, /*done=*/false));
  TakeSteps(fleet, person, survey.token, journal, &outcome);
  return outcome;
}

nlohmann::json OutcomeJson(const Outcome& outcome) {
  constexpr const char* kEnds[] = {"nothing to do", "printed", "by hand",
                                   "declined",      "failed",  "done"};
  nlohmann::json out = PlanJson(outcome.plan);
  out["result"] = kEnds[static_cast<size_t>(outcome.end)];
  for (size_t i = 0; i < outcome.taken.size(); ++i)
    out["steps"][i]["seconds"] = std::chrono::duration<double>(outcome.taken[i].took).count();
  return out;
}

}  // namespace engine

// Takes the steps of a plan on locked hosts, and tells how far they are. Blocking; for one thread,
// which starts one for each host.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "base/clock.h"
#include "base/mutex.h"
#include "engine/fleet.h"
#include "engine/plan.h"

namespace engine {

// Is told a line for people; one at a time.
using Progress = std::function<void(const std::string&)>;

struct Taken {
  std::string title;
  base::Duration took{0};
};

class Stepper {
 public:
  // The references outlive it. `token` names the copies of replaced files.
  Stepper(const Fleet& fleet, const Progress& progress, std::string token,
          decltype(Doing::note) note = nullptr)
      : fleet_(fleet), progress_(progress), token_(std::move(token)), note_(std::move(note)) {}

  // In order, until one fails. Its error names the step and the member, and says how the undoing
  // went. `before` gets the index of each step, and ends the run with its own error. They are shown
  // as the first of `count`.
  absl::Status TakeAll(const std::vector<Step>& steps, size_t count,
                       absl::FunctionRef<absl::Status(size_t)> before, std::vector<Taken>* taken);
  // As the tasks of a step. The first error, with its member's name.
  absl::Status Do(const std::vector<Task>& tasks);

 private:
  absl::Status Take(const Step& step, size_t number, size_t count);
  absl::Status DoOne(const Task& task);
  void Say(const std::string& line);

  const Fleet& fleet_;
  const Progress& progress_;
  const std::string token_;
  const decltype(Doing::note) note_;
  base::Mutex mutex_;        // of progress_
  base::Duration began_{0};  // of the step
};

// ResourceExhausted if a disk lacks room for what the plan says, sends and writes.
absl::Status CheckRoom(const Fleet& fleet, const Plan& plan);

}  // namespace engine

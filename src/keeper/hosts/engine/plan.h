// A job on hosts must be shown before it runs, be printable for hands that cannot use ssh, and end
// the same however often it is cut off. So a job is a pure function from a Survey to this Plan,
// with steps only for what is not done yet. Plain values and pure functions, thread-safe.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <variant>
#include <vector>

#include "absl/status/status.h"
#include "engine/files.h"
#include "engine/fleet.h"

namespace engine {

// What a Call is given. It lasts as long as the call.
struct Doing {
  const Fleet& fleet;
  std::function<void(const std::string&)> say;  // a line of progress, under the task's name
  // Adds to the journal's notes, and returns once every host has them.
  std::function<absl::Status(const std::string& name, const std::string& value)> note;
};

// Each action can be cut off anywhere and repeated.

// A shell script, run as root under the lock. It can call `fail MESSAGE`, and has no input.
struct Script {
  std::string text;
};
// The same, repeated until it succeeds, for at most the timeout. It must change nothing.
struct Await {
  std::string text;
};
// Files, each written atomically. Their contents are never shown, and are on no command line.
struct Write {
  std::vector<Put> puts;
  bool keep_old = true;  // a replaced file stays as .NAME.before-TOKEN; false for old secrets
};
// A large file of this machine. It is in place only once it has arrived whole.
struct Send {
  std::string from, to;
  uint32_t mode = 0644;
};
// Work of this machine: a request to a member or a store, or a wait for one.
struct Call {
  std::function<absl::Status(const Doing&)> run;
  std::string by_hand;  // commands or # comments that do the same, a line each
};

struct Task {
  std::string name;         // of the member, for people; empty: it concerns no single one
  std::string destination;  // empty only for a Call
  std::variant<Script, Await, Write, Send, Call> action;
  std::string done;  // "started"; empty: its end is not shown
};

struct Step {
  std::string title;  // imperative: "Restart the keeper of node1"
  // Tasks with the same destination run in order, and different destinations at once.
  std::vector<Task> tasks;
  std::vector<Task> undo;  // run in the same way if a task fails; the job then ends with that error
  std::string question;    // not empty: the operator is told this, and asked again, before the step
};

// Room that a step takes. That for a Send is counted without this.
struct Room {
  std::string destination;
  std::string path;  // need not exist yet
  uint64_t bytes = 0;
};

struct Plan {
  std::string summary;                          // "Protect prod with 3 keepers."
  std::vector<std::vector<std::string>> found;  // a table, its heading first
  std::vector<std::string> warnings;
  std::vector<Room> room;
  std::vector<Step> steps;                   // empty: nothing is asked or written
  std::map<std::string, std::string> notes;  // for the journal; no secrets
  // Why this program must not carry it out, as on hosts that are neither kubeadm's nor have our
  // units. The steps are then printed.
  std::string only_by_hand;
};

// The summary, what was found, and the titles of the steps.
std::string PlanText(const Plan& plan);
// The steps as commands, with the host of each.
std::string CommandsText(const std::vector<Step>& steps);
nlohmann::json PlanJson(const Plan& plan);

}  // namespace engine

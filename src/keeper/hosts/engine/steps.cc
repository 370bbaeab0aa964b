#include "engine/steps.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <sstream>

#include "base/files.h"
#include "base/sha256.h"
#include "base/status.h"
#include "engine/scripts.h"
#include "text/format.h"

namespace engine {
namespace {

// For a file beside the one that it replaces, and for the blocks that both begin.
constexpr uint64_t kBytesForAFile = uint64_t{16} << 10;

absl::StatusOr<std::string> DigestOfFile(base::Files& files, const std::string& path) {
  ASSIGN_OR_RETURN(const auto file, files.Open(path, {}));
  base::Sha256Stream digest;
  std::string block(size_t{1} << 20, '\0');
  for (uint64_t at = 0;;) {
    ASSIGN_OR_RETURN(const size_t size, file->ReadAt(at, block.data(), block.size()));
    if (size == 0) return base::DigestToHex(digest.Finish());
    digest.Update(std::string_view(block).substr(0, size));
    at += size;
  }
}

struct Performer {
  const Doing& doing;
  const std::string& destination;
  const std::string& token;

  const Remote& remote() const { return doing.fleet.remote(destination); }
  // A script may itself wait for the timeout.
  Transfer Patiently() const {
    return {.timeout = doing.fleet.options().timeout + Transfer().timeout};
  }

  absl::Status operator()(const Script& script) const {
    return remote().Change(script.text, Patiently());
  }
  absl::Status operator()(const Await& await) const {
    return doing.fleet.Await([&] { return remote().Run(await.text, Patiently()).status(); });
  }
  absl::Status operator()(const Write& write) const {
    return remote().Change(kRunInput,
                           {.input = PutScript(write.puts, write.keep_old ? token : "")});
  }
  absl::Status operator()(const Send& send) const {
    ASSIGN_OR_RETURN(const std::string digest, DigestOfFile(doing.fleet.files(), send.from));
    return remote().Change(ReceiveScript(send.to, send.mode, digest),
                           {.input_file = send.from, .timeout = kCopyTimeout});
  }
  absl::Status operator()(const Call& call) const { return call.run(doing); }
};

absl::Status CheckRoomOfHost(const Remote& remote, const std::map<std::string, uint64_t>& needs) {
  std::vector<std::string> paths;
  paths.reserve(needs.size());
  for (const auto& [path, bytes] : needs) paths.push_back(path);
  ASSIGN_OR_RETURN(const std::string said, remote.Run(kRunInput, {.input = RoomScript(paths)}));
  std::istringstream lines(said);
  std::map<std::string, uint64_t> taken;  // by file system
  for (const auto& [path, bytes] : needs) {
    std::string disk;
    uint64_t free = 0;
    if (!(lines >> disk >> free))
      return absl::DataLossError("its response is cut short or garbled");
    taken[disk] += bytes;
    if (taken[disk] <= free) continue;
    return base::MakeStatus(absl::StatusCode::kResourceExhausted,
                            "the disk of {} has {} free, and needs {}: make room", path,
                            text::SizeText(free), text::SizeText(taken[disk]));
  }
  return absl::OkStatus();
}

}  // namespace

void Stepper::Say(const std::string& line) {
  const base::MutexLock lock(mutex_);
  progress_(line);
}

absl::Status Stepper::DoOne(const Task& task) {
  const auto say = [&](const std::string& what) {
    Say(task.name.empty() ? "      " + what
                          : fmt::format("      {}: {} ({})", task.name, what,
                                        text::SpanText(fleet_.clock().Monotonic() - began_)));
  };
  const Doing doing{.fleet = fleet_, .say = say, .note = note_};
  const absl::Status done = std::visit(Performer{doing, task.destination, token_}, task.action);
  if (done.ok() && !task.done.empty()) say(task.done);
  return task.name.empty() ? done : base::Annotate(done, task.name);
}

absl::Status Stepper::Do(const std::vector<Task>& tasks) {
  std::vector<std::string> places;
  for (const Task& task : tasks) {
    if (std::ranges::count(places, task.destination) == 0) places.push_back(task.destination);
  }
  const auto in_order = [&](size_t i) {
    for (const Task& task : tasks) {
      if (task.destination == places[i]) RETURN_IF_ERROR(DoOne(task));
    }
    return absl::OkStatus();
  };
  absl::Status first;
  for (const absl::Status& status : InParallel(places.size(), in_order)) first.Update(status);
  return first;
}

absl::Status Stepper::Take(const Step& step, size_t number, size_t count) {
  Say(fmt::format("[{}/{}] {}", number, count, step.title));
  began_ = fleet_.clock().Monotonic();
  absl::Status done = Do(step.tasks);
  if (done.ok() || step.undo.empty()) return done;
  Say(fmt::format("      undoing it: {}", base::Message(done)));
  const absl::Status undone = Do(step.undo);
  absl::Status told(done.code(), undone.ok()
                                     ? fmt::format("{}; the step was undone", base::Message(done))
                                     : fmt::format("{}; undoing it failed too: {}",
                                                   base::Message(done), base::Message(undone)));
  done.ForEachPayload(
      [&](absl::string_view mark, const absl::Cord& payload) { told.SetPayload(mark, payload); });
  return told;
}

absl::Status Stepper::TakeAll(const std::vector<Step>& steps, size_t count,
                              absl::FunctionRef<absl::Status(size_t)> before,
                              std::vector<Taken>* taken) {
  for (size_t i = 0; i < steps.size(); ++i) {
    RETURN_IF_ERROR(before(i));
    RETURN_IF_ERROR(base::Annotate(Take(steps[i], i + 1, count), fmt::format("step {}", i + 1)));
    taken->push_back({steps[i].title, fleet_.clock().Monotonic() - began_});
  }
  return absl::OkStatus();
}

absl::Status CheckRoom(const Fleet& fleet, const Plan& plan) {
  std::map<std::string, std::map<std::string, uint64_t>> needs;  // by destination and path
  for (const Room& room : plan.room) needs[room.destination][room.path] += room.bytes;
  for (const Step& step : plan.steps) {
    for (const Task& task : step.tasks) {
      if (const auto* const send = std::get_if<Send>(&task.action)) {
        ASSIGN_OR_RETURN(const auto file, fleet.files().Open(send->from, {}));
        ASSIGN_OR_RETURN(const uint64_t bytes, file->Size());
        needs[task.destination][base::DirName(send->to)] += bytes + kBytesForAFile;
      } else if (const auto* const write = std::get_if<Write>(&task.action)) {
        for (const Put& put : write->puts)
          needs[task.destination][base::DirName(put.path)] +=
              put.file.content.size() + kBytesForAFile;
      }
    }
  }
  const std::vector<std::pair<std::string, std::map<std::string, uint64_t>>> hosts(needs.begin(),
                                                                                   needs.end());
  absl::Status first;
  for (const absl::Status& status : InParallel(hosts.size(), [&](size_t i) {
         return base::Annotate(CheckRoomOfHost(fleet.remote(hosts[i].first), hosts[i].second),
                               hosts[i].first);
       })) {
    first.Update(status);
  }
  return first;
}

}  // namespace engine

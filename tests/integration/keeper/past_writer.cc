// Lets the keeper's own code write the records of past weeks, on a manual clock. test_report.py
// says what happened, in a line of JSON for each event, and gets an empty line when it is done.
#include <chrono>
#include <iostream>
#include <map>
#include <memory>
#include <nlohmann/json.hpp>
#include <string>

#include "base/check.h"
#include "base/status.h"
#include "config/load.h"
#include "repository/audit_copies.h"
#include "repository/drill_results.h"
#include "repository/recoveries.h"
#include "repository/verdict_recorder.h"

// In the place of libc's: nothing here has to survive a power cut.
extern "C" int fsync(int) { return 0; }
extern "C" int fdatasync(int) { return 0; }

namespace {

using nlohmann::json;
using std::chrono::seconds;

class ScriptedClock final : public base::Clock {
 public:
  base::Duration Monotonic() const override { return now; }
  base::Duration Wall() const override { return now; }
  base::Duration now{0};
};

struct Keeper {
  config::Config config;
  std::unique_ptr<repository::VerdictRecorder> recorder;  // null: it does not run
  repository::NotedVerdict verdict;
  bool rpo_grows = false;
  bool store_is_down = false;
};

class Past {
 public:
  absl::Status Apply(const json& event) {
    RETURN_IF_ERROR(RunUntil(seconds(event["at"].get<int64_t>())));
    const std::string what = event["do"], path = event["config"];
    Keeper& keeper = keepers_[path];
    if (keeper.config.clusters.empty()) {
      ASSIGN_OR_RETURN(const auto loaded, config::Load(env_.files, path));
      keeper.config = loaded.config;
    }
    const repository::Repository backups = BackupsOf(keeper);
    if (what == "start") {
      ASSIGN_OR_RETURN(keeper.recorder, repository::VerdictRecorder::Open(
                                            backups, event["host"], repository::kVerdictEvery));
    }
    if (what == "start" || what == "say") return Say(event, &keeper);
    if (what == "kill" || what == "stop") {
      if (what == "stop") keeper.recorder->Stop();
      RETURN_IF_ERROR(Deliver(keeper));
      keeper.recorder.reset();
      return absl::OkStatus();
    }
    if (what == "drill") {
      return repository::RecordDrill(backups, {.began = clock_.now,
                                               .passed = event["passed"],
                                               .rto = seconds(event["rto"].get<int64_t>()),
                                               .rpo = seconds(event["rpo"].get<int64_t>()),
                                               .revision = event["revision"]});
    }
    if (what == "restore") {
      return repository::Audit(env_, keeper.config, event["command"], repository::OutcomeOf(0),
                               {event["restored"], event["cluster"], event["action"]});
    }
    if (what == "recovery")
      return repository::RecordRecovery(backups, event["name"], event["report"]);
    if (what == "retire") {
      ASSIGN_OR_RETURN(const auto writer, repository::WriterId(env_, keeper.config.state_dir));
      return repository::RecordRetirement(backups, writer, seconds(event["last"].get<int64_t>()));
    }
    CHECK(what == "copy audit");
    return repository::CopyAudit(backups);
  }

 private:
  repository::Repository BackupsOf(const Keeper& keeper) {
    return repository::Repository::Of(env_, keeper.config, keeper.config.clusters.front());
  }

  static absl::Status Say(const json& event, Keeper* keeper) {
    keeper->verdict = {.timeline = event["timeline"], .rpo = seconds(event["rpo"].get<int64_t>())};
    for (const auto& [kind, text] : event["risks"].get<std::map<std::string, std::string>>())
      keeper->verdict.causes.push_back({catalog::RiskKindNamed(kind), text});
    keeper->rpo_grows = event["rpo_grows"];
    keeper->store_is_down = event["store_is_down"];
    keeper->recorder->Note(keeper->verdict);
    return absl::OkStatus();
  }

  absl::Status Deliver(const Keeper& keeper) {
    const absl::Status delivered = keeper.recorder->Deliver(
        keeper.config.clusters.front().stores.front(), BackupsOf(keeper).Deadlines());
    return keeper.store_is_down ? absl::OkStatus() : delivered;
  }

  // A daemon delivers every minute. Each delivery replaces the last, so most can be left out.
  absl::Status RunUntil(base::Duration end) {
    if (clock_.now == base::Duration(0)) clock_.now = end;
    while (clock_.now < end) {
      clock_.now += repository::kVerdictEvery;
      const bool delivers = clock_.now % std::chrono::hours(13) == base::Duration(0);
      for (auto& [path, keeper] : keepers_) {
        if (keeper.recorder == nullptr) continue;
        if (keeper.rpo_grows && keeper.verdict.rpo.has_value())
          *keeper.verdict.rpo += repository::kVerdictEvery;
        keeper.recorder->Note(keeper.verdict);
        if (delivers && clock_.now < end) RETURN_IF_ERROR(Deliver(keeper));
      }
    }
    return absl::OkStatus();
  }

  ScriptedClock clock_;
  const repository::Environment env_{base::PosixFiles(), clock_, base::SystemRandom()};
  std::map<std::string, Keeper> keepers_;  // by the path of its configuration
};

}  // namespace

int main() {
  Past past;
  for (std::string line; std::getline(std::cin, line);) {
    const absl::Status applied = past.Apply(json::parse(line));
    std::cout << applied.message() << '\n' << std::flush;
  }
  return 0;
}

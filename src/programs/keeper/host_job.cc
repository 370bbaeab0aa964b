#include "host_job.h"

#include <fmt/format.h>
#include <signal.h>
#include <unistd.h>

#include <cstdio>
#include <iostream>

#include "text/escape.h"

namespace keeper {
namespace {

// Standard output is left to the result if that is for a script.
void Tell(const Session& session, const std::string& lines) {
  std::FILE* const to = session.output == Output::kTable ? stdout : stderr;
  fmt::print(to, "{}", lines);
  (void)std::fflush(to);  // main() checks standard output
}

bool IsSet(const Session& session, const FlagSpec& flag) {
  return session.flags().Find(flag.name) != nullptr && session.flags().Bool(flag.name);
}

bool Confirm(const Session& session, const std::string& plan) {
  Tell(session, plan + "\n");
  if (IsSet(session, kJobYesFlag)) return true;
  if (::isatty(STDIN_FILENO) != 1) return false;
  Tell(session, "Go on? Type yes: ");
  std::string answer;
  return std::getline(std::cin, answer) && answer == "yes";
}

std::vector<std::string> ValuesIfAny(const Session& session, const FlagSpec& flag) {
  if (session.flags().Find(flag.name) == nullptr) return {};
  return AllValues(*session.invocation, flag.name);
}

}  // namespace

absl::StatusOr<ops::HostsRequest> HostsOfFlags(const Session& session) {
  const engramctl::FlagSet& flags = session.flags();
  ops::HostsRequest request{
      .person = {
          .print_only = IsSet(session, kPrintFlag),
          .confirm = [&session](const std::string& plan) { return Confirm(session, plan); },
          .progress =
              [&session](const std::string& line) { Tell(session, text::Escape(line) + "\n"); },
          .warn = [&session](const std::string& line) { session.messages.Warn(line); }}};
  if (!flags.String(kSshFlag.name).empty()) request.ssh = flags.String(kSshFlag.name);
  if (flags.Find(kJobTimeoutFlag.name) != nullptr)
    request.timeout = flags.Duration(kJobTimeoutFlag.name);
  if (request.timeout < std::chrono::seconds(1))
    return absl::InvalidArgumentError("give a --timeout of at least 1s");

  for (const std::string& name : ValuesIfAny(session, kGoneFlag)) request.gone.insert(name);
  for (const std::string& value : ValuesIfAny(session, kJobHostFlag)) {
    const size_t equals = value.find('=');
    const std::string name = value.substr(0, equals);
    if (equals == std::string::npos) {
      request.hosts.push_back(value);
    } else if (equals == 0 || equals + 1 == value.size()) {
      return absl::InvalidArgumentError(fmt::format("--host {}: give NAME=SSH-DESTINATION", value));
    } else if (request.gone.contains(name) ||
               !request.named.emplace(name, value.substr(equals + 1)).second) {
      return absl::InvalidArgumentError(
          fmt::format("--host {}: that member is named twice", value));
    }
  }
  // A pager that was closed must not end a job halfway.
  ::signal(SIGPIPE, SIG_IGN);
  return request;
}

int PrintJob(const Session& session, const absl::StatusOr<ops::JobResult>& result,
             const std::string& last_words, const nlohmann::json& more) {
  using End = engine::Outcome::End;
  if (!result.ok()) return Fail(result.status());
  const engine::Outcome& run = result->run;
  nlohmann::json json = engine::OutcomeJson(run);
  if (run.end == End::kDone || run.end == End::kNothingToDo) json.update(more);
  Print(session, json, [&]() -> std::string {
    if (run.end == End::kDone) return "\n" + last_words;
    if (run.end == End::kNothingToDo) return engine::PlanText(run.plan) + last_words;
    if (run.end != End::kPrinted && run.end != End::kByHand) return "";
    return engine::PlanText({.summary = run.plan.summary, .found = run.plan.found}) +
           engine::CommandsText(run.plan.steps);
  });
  return Fail(result->outcome);
}

}  // namespace keeper

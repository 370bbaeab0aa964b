// What the commands that work on hosts share: their flags, the question, progress and the result.
#pragma once

#include <nlohmann/json.hpp>
#include <string>

#include "absl/status/statusor.h"
#include "commands.h"
#include "ops/host_job.h"

namespace keeper {

inline constexpr FlagSpec kJobHostFlag = {
    .name = "host",
    .help = "[NAME=]SSH-DESTINATION: where a member is; the others are found (repeatable)"};
inline constexpr FlagSpec kGoneFlag = {
    .name = "gone", .help = "go on without this member, whose host is gone for good (repeatable)"};
inline constexpr FlagSpec kSshFlag = {
    .name = "ssh", .help = "the command that is given a destination and a command line to run"};
inline constexpr FlagSpec kJobYesFlag = {
    .name = "yes", .type = FlagType::kBool, .help = "carry out the plan without asking"};
inline constexpr FlagSpec kPrintFlag = {
    .name = "print", .type = FlagType::kBool, .help = "print the steps, and change nothing"};
inline constexpr FlagSpec kJobTimeoutFlag = {
    .name = "timeout",
    .type = FlagType::kDuration,
    .default_value = "5m",
    .help = "how long to wait for each thing that stops, starts or renews"};

// From those of these flags that the command has. Of the session, which outlives the result, it
// needs only `invocation` and `output`. Ignores SIGPIPE from here on.
absl::StatusOr<ops::HostsRequest> HostsOfFlags(const Session& session);

// Prints the error, the steps or the result, and returns the exit status. `last_words` and the
// fields of `more` are added if the job is done, or had nothing to do.
int PrintJob(const Session& session, const absl::StatusOr<ops::JobResult>& result,
             const std::string& last_words, const nlohmann::json& more = nlohmann::json::object());

}  // namespace keeper

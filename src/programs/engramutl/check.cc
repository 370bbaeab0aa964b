#include "snapshot/check.h"

#include <fmt/format.h>

#include "base/clock.h"
#include "base/files.h"
#include "base/status.h"
#include "commands.h"
#include "member/fault.h"
#include "member/stored_log.h"
#include "print.h"
#include "text.h"

namespace engramutl {
namespace {

constexpr FlagSpec kCheckFlags[] = {
    {.name = "wal-dir",
     .type = FlagType::kString,
     .help = "directory of the write-ahead log (default: DIR/member/wal)"}};

std::string JsonList(const std::vector<std::string>& texts) {
  std::string out;
  for (const std::string& text : texts)
    out += (out.empty() ? "" : ",") + engramctl::JsonString(text);
  return "[" + out + "]";
}

void AddVerdictOfAStart(const std::string& path, const std::string& wal_dir,
                        snapshot::CheckResult* result) {
  const member::MemberOptions options{.data_dir = path,
                                      .wal_dir = wal_dir,
                                      .files = &base::PosixFiles(),
                                      .clock = &base::SystemClock()};
  if (!base::Exists(*options.files, member::PathsOf(options).db)) return;  // a single file
  const absl::Status verdict = member::Inspect(options);
  if (member::FaultOf(verdict).has_value()) {
    result->findings.emplace_back(base::Message(verdict));
  } else if (!verdict.ok()) {
    result->facts.push_back(
        fmt::format("the checks of a start did not finish: {}", base::Message(verdict)));
  }
}

int RunCheck(const Invocation& invocation) {
  if (invocation.words.size() != 1) {
    return FailUsage(invocation,
                     fmt::format("accepts 1 arg(s), received {}", invocation.words.size()));
  }
  const std::string& format = invocation.flags->String("write-out");
  if (format != "simple" && format != "json") {
    return engramctl::Fail(engramctl::kExitBadFeature,
                           "check supports only the output formats simple and json");
  }
  auto result = snapshot::Check(
      base::PosixFiles(), base::SystemClock(), invocation.words[0],
      {.lock_timeout = LockTimeout(invocation), .wal_dir = invocation.flags->String("wal-dir")});
  if (!result.ok()) return FailWith(result.status());
  if (result->findings.empty())
    AddVerdictOfAStart(invocation.words[0], invocation.flags->String("wal-dir"), &*result);
  if (format == "json") {
    Emit(fmt::format("{{\"ok\":{},\"findings\":{},\"facts\":{}}}\n", result->findings.empty(),
                     JsonList(result->findings), JsonList(result->facts)));
  } else {
    std::string out;
    for (const std::string& fact : result->facts) out += fact + "\n";
    for (const std::string& finding : result->findings) out += "FINDING " + finding + "\n";
    if (result->findings.empty()) out += "OK\n";
    Emit(out);
  }
  if (result->findings.empty()) return engramctl::kExitOk;
  const size_t count = result->findings.size();
  return engramctl::Fail(engramctl::kExitError,
                         fmt::format("{} finding{}", count, count == 1 ? "" : "s"));
}

}  // namespace

Command CheckCommand() {
  return {.name = "check",
          .usage = "<data directory or file>",
          .summary = "Check a snapshot file, a db file or a data directory for damage",
          .flags = kCheckFlags,
          .run = RunCheck};
}

}  // namespace engramutl

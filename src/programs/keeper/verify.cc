// verify: whether the logs are intact, and the stores hold what the logs record.
#include "ops/verify.h"

#include <fmt/format.h>

#include "base/large_buffers.h"
#include "base/status.h"
#include "commands.h"
#include "each_cluster.h"
#include "ops/kit_source.h"

namespace keeper {
namespace {

constexpr FlagSpec kVerifyFlags[] = {
    {.name = "percent",
     .type = FlagType::kInt,
     .default_value = "0",
     .help = "the percentage of objects to read back"},
    {.name = "all", .type = FlagType::kBool, .help = "read back every object"},
    {.name = "deep", .type = FlagType::kBool, .help = "decrypt and decompress what is read back"},
    {.name = "acknowledge",
     .type = FlagType::kBool,
     .help = "repair the logs and accept what is lost for good, so that deletion resumes"},
    kTrustAnySigner,
};

std::string VerifyText(const ops::VerifyResult& result, bool deep) {
  std::string out;
  bool damaged = !result.log_findings.empty() || !result.empty.empty();
  for (const repository::BadCopy& copy : result.bad) {
    const bool unread = ops::WasNotRead(copy) || absl::IsPermissionDenied(copy.why);
    damaged = damaged || !unread;
    out += fmt::format("{:<10} {} in store {}: {}\n", unread ? "UNREAD" : "DAMAGED", copy.name,
                       copy.store, base::Message(copy.why));
  }
  const auto lines = [&](std::string_view label, const std::vector<std::string>& what,
                         std::string_view end = "") {
    for (const std::string& line : what) out += fmt::format("{:<10} {}{}\n", label, line, end);
  };
  lines("LOG", result.log_findings);
  lines("EMPTY", result.empty);
  for (const auto& [store, why] : result.unreachable)
    out += fmt::format("UNREAD     store {}: {}\n", store, why);
  lines("accepted", result.acknowledged);
  lines("unknown", result.unrecorded, ": no log records it");

  const char* const failed = damaged ? "DAMAGED" : "INCOMPLETE";
  return out + fmt::format("{:<10}  {}, {}, {} read back ({}{})\n",
                           result.outcome.ok() ? "ok" : failed, Counted(result.logs, "log"),
                           Counted(result.copies, "copy", "copies"), CountText(result.read_back),
                           SizeText(result.bytes_read), deep ? ", decrypted" : "");
}

absl::StatusOr<Shown> VerifyCluster(const Session& session) {
  const engramctl::FlagSet& flags = session.flags();
  if (flags.Bool("acknowledge") && session.words.empty() && session.config.clusters.size() > 1)
    return ops::Failure(kUsage, "--acknowledge needs the name of a cluster");
  Progress progress(session, "verify");
  const auto result =
      ops::Verify(session.context(), {.percent = flags.Bool("all") ? 100 : flags.Int("percent"),
                                      .deep = flags.Bool("deep"),
                                      .acknowledge = flags.Bool("acknowledge"),
                                      .on_progress = progress.Callback()});
  progress.Clear();
  RETURN_IF_ERROR(result.status());
  ops::WarnOfClustersThatTheKitLacks(session.context());
  return Shown{ops::ToJson(*result), VerifyText(*result, flags.Bool("deep")), result->outcome};
}

int RunVerify(const Invocation& invocation) {
  base::ReuseLargeBuffers();
  return RunForEachCluster(invocation, VerifyCluster);
}

}  // namespace

Command VerifyCommand() {
  return {.name = "verify",
          .usage = "[cluster]",
          .summary = "Read backups back from the stores, to find damage",
          .flags = kVerifyFlags,
          .run = RunVerify};
}

}  // namespace keeper

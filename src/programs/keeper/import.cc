// import: snapshots that etcdctl or k3s made, into the stores.
#include "ops/import.h"

#include <fmt/format.h>

#include <limits>

#include "base/large_buffers.h"
#include "commands.h"

namespace keeper {
namespace {

constexpr FlagSpec kImportFlags[] = {
    {.name = "timeout",
     .type = FlagType::kDuration,
     .default_value = "10m",
     .help = "how long to wait for the stores"},
};

std::string ImportText(const ops::ImportResult& result) {
  if (result.imported.empty()) return "";
  std::vector<std::vector<std::string>> rows = {{"FILE", "REVISION", "KEYS", "TIME", "RESULT"}};
  for (const ops::ImportResult::File& file : result.imported) {
    rows.push_back({file.path, std::to_string(file.object.last_revision),
                    CountText(file.object.key_count), TimeText(file.object.last_seen.to),
                    file.is_new ? "imported" : "already stored"});
  }
  return Table(rows) +
         fmt::format("Give `list`, `restore` and other commands the cluster name {}\n",
                     result.cluster);
}

int RunImport(const Invocation& invocation) {
  base::ReuseLargeBuffers();
  Session session;
  const int opened = Open(invocation, &session, std::numeric_limits<size_t>::max());
  if (opened != kOk) return opened;
  std::vector<std::string>& words = session.words;
  if (!words.empty()) session.cluster = session.config.FindCluster(words.front());
  if (session.cluster != nullptr) words.erase(words.begin());
  if (session.cluster == nullptr && session.config.clusters.size() == 1) {
    session.cluster = &session.config.clusters.front();
  }
  if (session.cluster == nullptr || words.empty()) {
    return Fail(kUsage, fmt::format("usage: {} {}", invocation.path, invocation.command->usage));
  }

  const auto result = ops::Import(session.context(),
                                  {.paths = words, .timeout = session.flags().Duration("timeout")});
  if (!result.ok()) return Fail(result.status());
  int code = kOk;
  for (const absl::Status& failure : result->failures) code = Fail(failure);
  Print(session, ops::ToJson(*result), [&] { return ImportText(*result); });
  return code;
}

}  // namespace

Command ImportCommand() {
  return {.name = "import",
          .usage = "[cluster] FILE...",
          .summary = "Import snapshot files of etcdctl or k3s into the stores",
          .flags = kImportFlags,
          .run = RunImport};
}

}  // namespace keeper

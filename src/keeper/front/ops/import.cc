#include "ops/import.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <nlohmann/json.hpp>
#include <set>
#include <utility>

#include "base/status.h"
#include "imports/import.h"
#include "restore/loss.h"

namespace ops {
namespace {

constexpr size_t kClusterNameBytesMax = 63;

// With their modification times, the oldest first.
absl::StatusOr<std::vector<std::pair<catalog::Time, std::string>>> FilesByAge(
    const std::vector<std::string>& paths, catalog::Time now) {
  std::vector<std::pair<catalog::Time, std::string>> files;
  for (const std::string& path : paths) {
    struct stat info {};
    const bool found = ::stat(path.c_str(), &info) == 0;
    if (!found || !S_ISREG(info.st_mode)) {
      return Failure(kUsage,
                     fmt::format("{}: {}", path, found ? "is not a file" : std::strerror(errno)));
    }
    const auto latest = std::chrono::duration_cast<std::chrono::seconds>(now).count();
    files.emplace_back(std::chrono::seconds(std::clamp<int64_t>(info.st_mtime, 1, latest)), path);
  }
  std::sort(files.begin(), files.end());
  return files;
}

}  // namespace

absl::StatusOr<ImportResult> Import(const Context& context, const ImportRequest& request) {
  ImportResult result{.cluster = imports::ImportedName(context.cluster.name)};
  if (result.cluster.size() > kClusterNameBytesMax ||
      context.config.FindCluster(result.cluster) != nullptr) {
    return Failure(kUsage,
                   fmt::format("imports are kept as `{}`, which is another cluster's name or "
                               "over 63 characters: rename a cluster",
                               result.cluster));
  }
  ASSIGN_OR_RETURN(const auto files, FilesByAge(request.paths, context.env.clock.Wall()));
  ASSIGN_OR_RETURN(Backups imports,
                   Backups::Open(context.env, context.config, context.cluster,
                                 {.mark_missing = true, .stored_as = result.cluster}));
  ledger::Catalog& known = imports.catalog();

  for (const auto& [time, path] : files) {
    auto imported = imports::ImportSnapshot(context.env, context.config, context.cluster,
                                            known.inventory, path, time, request.timeout);
    if (!imported.ok()) {
      result.failures.push_back(base::Annotate(imported.status(), path));
      const Exit exit = ExitOf(imported.status());
      if (exit == kUnreachable || exit == kKey) break;
      continue;
    }
    result.imported.push_back(
        {.path = path, .object = imported->object, .is_new = imported->is_new});
    // So that a second file with the same bytes is recognised.
    imported->object.stores =
        std::set<std::string>{context.cluster.stores.begin(), context.cluster.stores.end()};
    known.inventory.objects.push_back(std::move(imported->object));
  }
  return result;
}

nlohmann::json ToJson(const ImportResult& result) {
  nlohmann::json out = nlohmann::json::array();
  for (const ImportResult::File& file : result.imported) {
    out.push_back({{"file", file.path},
                   {"cluster", result.cluster},
                   {"name", file.object.name},
                   {"timeline", file.object.timeline.Name()},
                   {"revision", file.object.last_revision},
                   {"keys", file.object.key_count},
                   {"new", file.is_new}});
  }
  return out;
}

absl::StatusOr<int64_t> SafeRevisionAboveOwnBackups(const Context& context,
                                                    const Backups& backups) {
  const std::string& name = context.cluster.name;
  const std::string suffix = imports::ImportedName("");
  if (!name.ends_with(suffix) || name == suffix) return 0;
  const std::string owner = name.substr(0, name.size() - suffix.size());
  ASSIGN_OR_RETURN(const Backups own, backups.Read({.trust_any_signer = context.trust_any_signer,
                                                    .stored_as = owner}));
  if (own.inventory().objects.empty()) return 0;
  context.messages.Warn(fmt::format(
      "cluster {} has backups of its own, which the count of lost revisions omits", owner));
  return restore::SafeRevision(own.inventory(), context.env.clock.Wall());
}

}  // namespace ops

// import: snapshots that etcdctl or k3s made, into the stores.
#include "maintenance/import.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstring>
#include <limits>
#include <set>
#include <utility>

#include "base/status.h"
#include "commands.h"
#include "restore/loss.h"
#include "source.h"

namespace keeper {
namespace {

constexpr FlagSpec kImportFlags[] = {
    {.name = "timeout",
     .type = FlagType::kDuration,
     .default_value = "10m",
     .help = "how long the stores may take"},
};

// With their modification times, the oldest first.
absl::StatusOr<std::vector<std::pair<catalog::Time, std::string>>> FilesByAge(
    const std::vector<std::string>& paths, catalog::Time now) {
  std::vector<std::pair<catalog::Time, std::string>> files;
  for (const std::string& path : paths) {
    struct stat info {};
    const bool found = ::stat(path.c_str(), &info) == 0;
    if (!found || !S_ISREG(info.st_mode)) {
      return base::MakeStatus(absl::StatusCode::kInvalidArgument, "{}: {}", path,
                              found ? "is not a file" : std::strerror(errno));
    }
    const auto latest = std::chrono::duration_cast<std::chrono::seconds>(now).count();
    files.emplace_back(std::chrono::seconds(std::clamp<int64_t>(info.st_mtime, 1, latest)), path);
  }
  std::sort(files.begin(), files.end());
  return files;
}

// What the stores hold of the cluster's imports.
absl::StatusOr<ledger::Catalog> LoadImports(const Session& session) {
  ASSIGN_OR_RETURN(const auto keys, repository::LoadReaderKeys(session.env, session.config));
  ASSIGN_OR_RETURN(const auto stores, repository::Readable(repository::OpenStores(
                                          session.env, session.config, *session.cluster)));
  return ledger::LoadCatalog(session.env.clock, stores,
                             maintenance::ImportedName(session.cluster->name),
                             {.trusted = keys.trusted, .mark_missing = true});
}

int RunImport(const Invocation& invocation) {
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
  const std::string name = maintenance::ImportedName(session.cluster->name);
  if (name.size() > 63 || session.config.FindCluster(name) != nullptr) {
    return Fail(kUsage, fmt::format("imports are kept as `{}`, which is another cluster's name or "
                                    "over 63 characters: rename a cluster",
                                    name));
  }
  const auto files = FilesByAge(words, session.env.clock.Wall());
  if (!files.ok()) return Fail(files.status());
  auto known = LoadImports(session);
  if (!known.ok()) return Fail(known.status());

  int code = kOk;
  nlohmann::json json = nlohmann::json::array();
  std::vector<std::vector<std::string>> rows = {{"FILE", "REVISION", "KEYS", "TIME", "RESULT"}};
  for (const auto& [time, path] : *files) {
    auto result =
        maintenance::ImportSnapshot(session.env, session.config, *session.cluster, known->inventory,
                                    path, time, invocation.flags->Duration("timeout"));
    if (!result.ok()) {
      code = Fail(base::Annotate(result.status(), path));
      // One bad file does not hold up the others; a store that is down would fail them all.
      if (code == kUnreachable || code == kKey) break;
      continue;
    }
    catalog::Object& object = result->object;
    json.push_back({{"file", path},
                    {"cluster", name},
                    {"name", object.name},
                    {"timeline", object.timeline.Name()},
                    {"revision", object.last_revision},
                    {"keys", object.key_count},
                    {"new", result->is_new}});
    rows.push_back({path, std::to_string(object.last_revision), CountText(object.key_count),
                    MomentText(object.last_seen.to), result->is_new ? "imported" : "was there"});
    // So that a second file with the same bytes is recognised.
    object.stores =
        std::set<std::string>{session.cluster->stores.begin(), session.cluster->stores.end()};
    known->inventory.objects.push_back(std::move(object));
  }
  Print(session, json, [&] {
    if (json.empty()) return std::string();
    return Table(rows) +
           fmt::format("`list`, `restore` and the like read them as cluster {}\n", name);
  });
  return code;
}

}  // namespace

absl::StatusOr<int64_t> SafeRevisionAboveOwnBackups(const Session& session, const Known& known) {
  const std::string& name = session.cluster->name;
  const std::string suffix = maintenance::ImportedName("");
  if (!name.ends_with(suffix) || name == suffix) return 0;
  const std::string owner = name.substr(0, name.size() - suffix.size());
  ASSIGN_OR_RETURN(const ledger::Catalog own,
                   ledger::LoadCatalog(session.env.clock, known.readable, owner,
                                       {.trusted = known.keys.trusted,
                                        .trust_any_signer = known.trust_any_signer}));
  if (own.inventory.objects.empty()) return 0;
  Warn(fmt::format("cluster {} has backups of its own, which the count of lost revisions omits",
                   owner));
  return restore::SafeRevision(own.inventory, session.env.clock.Wall());
}

void NoteImports(const Session& session, Known* known) {
  if (session.cluster->name.ends_with(maintenance::ImportedName(""))) {
    return maintenance::OrderImportsByTime(&known->catalog.inventory);
  }
  if (session.invocation->command->name != "rewrap") return;
  const std::string name = maintenance::ImportedName(session.cluster->name);
  for (const ledger::ReadableStore& store : known->readable) {
    const auto any =
        store.store->List({.prefix = name + "/", .limit = 1},
                          stores::Deadline::In(session.env.clock, std::chrono::minutes(1)));
    if (any.ok() && any->empty()) continue;
    return Warn(
        fmt::format("imports are not covered: before an old identity is destroyed, also run "
                    "`engram-keeper keys rewrap {}`",
                    name));
  }
}

Command ImportCommand() {
  return {.name = "import",
          .usage = "[cluster] FILE...",
          .summary = "Take snapshots of etcdctl or k3s into the stores",
          .flags = kImportFlags,
          .run = RunImport};
}

}  // namespace keeper

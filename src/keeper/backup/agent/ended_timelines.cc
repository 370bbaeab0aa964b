#include "agent/ended_timelines.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <vector>

#include "base/log.h"
#include "base/status.h"
#include "ledger/signed.h"

namespace agent {
namespace {

constexpr std::string_view kEndedKind = "ended";

// No cluster's name has a '='.
std::string EndedFolder(const std::string& cluster) { return cluster + "=ended"; }

std::string EndedName(const repository::Repository& backups, const catalog::Timeline& timeline) {
  return base::JoinPath(EndedFolder(backups.cluster().name), timeline.Name() + ".json");
}

// The signature covers the name, which says all.
absl::Status CheckEnded(const repository::Repository& backups, stores::Store& store,
                        const std::string& name) {
  ASSIGN_OR_RETURN(const std::string bytes,
                   stores::GetBytes(store, name, stores::kReplaceBytesMax, backups.Deadlines()()));
  return ledger::SignedLine(kEndedKind, name, bytes, backups.catalog().trusted).status();
}

}  // namespace

absl::Status RecordEnded(const repository::Repository& backups, const catalog::Timeline& timeline) {
  ASSIGN_OR_RETURN(const repository::WriterKeys keys,
                   repository::LoadWriterKeys(backups.env(), backups.config()));
  const std::string name = EndedName(backups, timeline);
  const std::string bytes =
      ledger::SignJson(kEndedKind, name, {{"timeline", timeline.Name()}}, keys.signing);
  absl::Status first;
  for (const repository::OpenedStore& store : backups.Connect()) {
    first.Update(base::Annotate(
        store.status.ok() ? store.store->Replace(name, bytes, backups.Deadlines()()) : store.status,
        "store " + store.name));
  }
  return first;
}

std::string EndedInbox(const std::string& state_dir, const std::string& cluster) {
  return base::JoinPath(state_dir, EndedFolder(cluster));
}

absl::Status RecordEndedInbox(const repository::Repository& backups) {
  base::Files& files = backups.env().files;
  const std::string inbox = EndedInbox(backups.config().state_dir, backups.cluster().name);
  if (!base::Exists(files, inbox)) return absl::OkStatus();
  ASSIGN_OR_RETURN(const std::vector<std::string> names, files.List(inbox));
  absl::Status first;
  for (const std::string& name : names) {
    const std::optional<catalog::Timeline> timeline = catalog::Timeline::Parse(name);
    if (!timeline.has_value()) continue;  // it is still being written
    const absl::Status recorded = RecordEnded(backups, *timeline);
    first.Update(recorded.ok() ? files.Remove(base::JoinPath(inbox, name)) : recorded);
  }
  return first;
}

absl::StatusOr<std::set<catalog::Timeline>> ReadEnded(const repository::Repository& backups) {
  const std::vector<catalog::Timeline>& all = backups.inventory().timelines;
  std::set<catalog::Timeline> ended;
  // A recovery gives the cluster a new id.
  const auto has_first_id = [&](const auto& one) { return one.cluster_id == all[0].cluster_id; };
  if (std::ranges::all_of(all, has_first_id)) return ended;

  for (const ledger::ReadableStore& store : backups.readable()) {
    const auto is_it = [&](const auto& failed) { return failed.first == store.name; };
    if (std::ranges::any_of(backups.catalog().unreadable, is_it)) continue;
    for (const catalog::Timeline& timeline : all) {
      if (ended.contains(timeline)) continue;
      const std::string name = EndedName(backups, timeline);
      const absl::Status found = CheckEnded(backups, *store.store, name);
      if (absl::IsUnavailable(found) || absl::IsDeadlineExceeded(found))
        return base::Annotate(found, "store " + store.name);
      if (found.ok()) {
        ended.insert(timeline);
      } else if (!absl::IsNotFound(found)) {
        LOG_WARN("cannot tell whether a recovery has ended a timeline", {"store", store.name},
                 {"name", name}, {"error", found});
      }
    }
  }
  return ended;
}

}  // namespace agent

#include "recover/inspect.h"

#include <sstream>
#include <string>

#include "base/status.h"
#include "recover/equip.h"
#include "recover/scripts.h"

namespace recover {
namespace {

absl::Status CopyDataFolder(const Remote& remote, base::Files& files, const std::string& from,
                            const std::string& into, bool with_db = true) {
  RETURN_IF_ERROR(base::MakeDirectories(files, into, 0700));
  ASSIGN_OR_RETURN(const std::string listing, remote.Run(ListDataScript(from)));
  std::istringstream lines(listing);
  for (std::string name, rest; lines >> name && std::getline(lines, rest);) {
    if (name == "db" && !with_db) continue;
    const Transfer download{.output_file = base::JoinPath(into, base::BaseName(name)),
                            .timeout = kCopyTimeout};
    RETURN_IF_ERROR(remote.Run("cat " + Quote(base::JoinPath(from, name)), download).status());
  }
  return absl::OkStatus();
}

struct DataFolders {
  std::string member, snap, wal;
};
DataFolders FoldersOfData(const std::string& data_dir, const std::string& wal_dir = "") {
  return {.member = base::JoinPath(data_dir, "member"),
          .snap = base::JoinPath(data_dir, "member/snap"),
          .wal = wal_dir.empty() ? base::JoinPath(data_dir, "member/wal") : wal_dir};
}

// The db goes first, so that it is not ahead of the WAL.
absl::Status CopyMemberFiles(const Remote& remote, const Setup& setup, base::Files& files,
                             const std::string& data_dir) {
  const DataFolders own = FoldersOfData(setup.member.data_dir, setup.member.wal_dir);
  const DataFolders copy = FoldersOfData(data_dir);
  ASSIGN_OR_RETURN(const std::string before, remote.Run(ListDataScript(own.wal)));
  RETURN_IF_ERROR(CopyDataFolder(remote, files, own.member, copy.member));
  RETURN_IF_ERROR(CopyDataFolder(remote, files, own.snap, copy.snap));
  RETURN_IF_ERROR(CopyDataFolder(remote, files, own.wal, copy.wal));
  ASSIGN_OR_RETURN(const std::string after, remote.Run(ListDataScript(own.wal)));
  return before == after ? absl::OkStatus() : absl::AbortedError("its server is writing to them");
}

}  // namespace

absl::Status CopyLog(const Remote& remote, const Setup& setup, base::Files& files,
                     const std::string& data_dir) {
  const DataFolders own = FoldersOfData(setup.member.data_dir, setup.member.wal_dir);
  const DataFolders copy = FoldersOfData(data_dir);
  RETURN_IF_ERROR(CopyDataFolder(remote, files, own.snap, copy.snap, /*with_db=*/false));
  return CopyDataFolder(remote, files, own.wal, copy.wal);
}

std::vector<absl::Status> InspectLogs(const Fleet& fleet, const Judge& judge,
                                      const Placement& placement, Observations* seen) {
  const std::string copy = base::JoinPath(fleet.options().scratch_dir, "inspected");
  std::vector<absl::Status> failures;
  for (const Roster::Entry& entry : RosterOf(*seen, placement).entries) {
    Host& host = seen->hosts.at(entry.destination);
    const Setup setup = OwnSetup(host, entry.seat);
    if (!host.has_data || host.response || host.wal_open || !host.mismatch.empty() ||
        setup.service == Service::kUnknown)
      continue;
    absl::Status status =
        CopyMemberFiles(fleet.remote(entry.destination), setup, fleet.files(), copy);
    const absl::StatusOr<Verdict> verdict = status.ok() ? judge.inspect(copy) : status;
    if (verdict.ok() && *verdict == Verdict::kIntact && !host.running) host.supervised = false;
    if (verdict.ok()) host.log_unusable = *verdict == Verdict::kLogUnusable;
    status = verdict.status();
    status.Update(base::RemoveTree(fleet.files(), copy));
    if (!status.ok())
      failures.push_back(base::Annotate(status, entry.seat.name + ": its files are not checked"));
  }
  return failures;
}

}  // namespace recover

#include "recover/inspect.h"

#include <sstream>
#include <string>

#include "base/status.h"
#include "member/fault.h"
#include "member/stored_log.h"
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

member::DataPaths DataPathsOf(const Setup& setup) {
  return member::PathsOf({.data_dir = setup.member.data_dir, .wal_dir = setup.member.wal_dir});
}

// The db goes first, so that it is not ahead of the WAL.
absl::Status CopyMemberFiles(const Remote& remote, const Setup& setup,
                             const member::MemberOptions& to) {
  const member::DataPaths own = DataPathsOf(setup), copy = member::PathsOf(to);
  ASSIGN_OR_RETURN(const std::string before, remote.Run(ListDataScript(own.wal_dir)));
  RETURN_IF_ERROR(CopyDataFolder(remote, *to.files, own.member_dir, copy.member_dir));
  RETURN_IF_ERROR(CopyDataFolder(remote, *to.files, own.snap_dir, copy.snap_dir));
  RETURN_IF_ERROR(CopyDataFolder(remote, *to.files, own.wal_dir, copy.wal_dir));
  ASSIGN_OR_RETURN(const std::string after, remote.Run(ListDataScript(own.wal_dir)));
  return before == after ? absl::OkStatus() : absl::AbortedError("its server is writing to them");
}

}  // namespace

absl::Status CopyLog(const Remote& remote, const Setup& setup, const member::MemberOptions& to) {
  const member::DataPaths own = DataPathsOf(setup), copy = member::PathsOf(to);
  RETURN_IF_ERROR(
      CopyDataFolder(remote, *to.files, own.snap_dir, copy.snap_dir, /*with_db=*/false));
  return CopyDataFolder(remote, *to.files, own.wal_dir, copy.wal_dir);
}

std::vector<absl::Status> InspectLogs(const Fleet& fleet, const Placement& placement,
                                      Observations* seen) {
  const member::MemberOptions copy{
      .data_dir = base::JoinPath(fleet.options().scratch_dir, "inspected"),
      .files = &fleet.files(),
      .clock = &fleet.clock()};
  std::vector<absl::Status> failures;
  for (const Roster::Entry& entry : RosterOf(*seen, placement).entries) {
    Host& host = seen->hosts.at(entry.destination);
    const Setup setup = OwnSetup(host, entry.seat);
    if (!host.has_data || host.response || host.wal_open || !host.mismatch.empty() ||
        setup.service == Service::kUnknown)
      continue;
    absl::Status status = CopyMemberFiles(fleet.remote(entry.destination), setup, copy);
    if (status.ok()) status = member::Inspect(copy);
    if (status.ok() && !host.running) host.supervised = false;
    // With an intact log, a member may yet repair its db and lose nothing.
    if (const auto fault = member::FaultOf(status)) {
      host.log_unusable = fault == member::Fault::kDamagedLog || fault == member::Fault::kLostLog;
      status = absl::OkStatus();
    }
    status.Update(base::RemoveTree(fleet.files(), copy.data_dir));
    if (!status.ok())
      failures.push_back(base::Annotate(status, entry.seat.name + ": its files are not checked"));
  }
  return failures;
}

}  // namespace recover

// The directories into which a member is restored. Blocking; one thread.
//
// The member is built in a work folder on the same file system and renamed into place:
// <data_dir>.restoring where the data directory is missing, <data_dir>/.restoring where it exists,
// since it may be a mount point. A restore that fails or is killed leaves no member behind, and the
// next one to the same place clears its work folders. A WAL that was already moved into `wal_dir`
// counts as old data.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/files.h"
#include "restore/owner.h"

namespace restore {

// How the names of folders begin that hold what a restore replaced.
inline constexpr std::string_view kOldDataPrefix = "before-";

struct Directories {
  std::string data_dir;
  std::string wal_dir;  // empty: inside the member
  // An old member and its WAL files are moved to a folder of this name inside each directory, once
  // the new ones are built. Begins with kOldDataPrefix. Empty: the directories must be empty.
  std::string move_old_to;
  std::optional<Owner> owner;  // nothing: this process's user
};

// An empty file in a member that was restored with this `move_old_to`. It arrives with the member,
// so it tells the new one from the old one.
std::string RestoredMarker(const std::string& data_dir, const std::string& move_old_to);

// Whether a member can be restored there. lost+found and old data that was moved count as empty.
// AlreadyExists when something is in the way or a server has the old member open; InvalidArgument
// when the two directories do not fit together.
absl::Status CheckDirectories(base::Files& files, const Directories& directories);

class Destination {
 public:
  // Errors: CheckDirectories'; AlreadyExists while another restore is at work there.
  static absl::StatusOr<std::unique_ptr<Destination>> Open(base::Files& files,
                                                           const Directories& directories);
  ~Destination();  // removes the work folders

  // Where to build. None of these exists yet.
  std::string db_path() const;
  std::string built_data_dir() const;
  std::string built_wal_dir() const;  // empty without a WAL directory

  // Puts what was built into place, durably; the member's rename comes last.
  absl::Status Publish();

 private:
  class WorkFolder;
  Destination(base::Files& files, Directories directories);
  absl::Status Make(const std::string& dir);
  absl::Status ChangeOwners();
  absl::Status MoveOld(const std::string& dir, const std::vector<std::string>& names);
  absl::Status PublishWal();

  base::Files& files_;
  const Directories to_;
  bool in_place_ = false;  // the data directory exists
  std::unique_ptr<WorkFolder> work_;
  std::unique_ptr<WorkFolder> wal_work_;
  std::vector<std::string> made_;  // outermost first; removed again unless published
  bool published_ = false;
};

}  // namespace restore

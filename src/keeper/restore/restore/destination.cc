#include "restore/destination.h"

#include <algorithm>
#include <filesystem>
#include <system_error>
#include <utility>

#include "base/status.h"
#include "maintenance/cleanup.h"

namespace restore {
namespace {

constexpr char kWorkName[] = ".restoring";
constexpr char kMemberName[] = "member";

std::string ComparablePath(const std::string& path) {
  std::error_code error;
  const std::filesystem::path absolute = std::filesystem::absolute(path, error);
  return ((error ? std::filesystem::path(path) : absolute) / "").lexically_normal().string();
}

bool LiesIn(const std::string& path, const std::string& dir) {
  return !path.empty() && ComparablePath(path).starts_with(ComparablePath(dir));
}

Directories Normalized(Directories to) {
  for (std::string* dir : {&to.data_dir, &to.wal_dir}) {
    while (dir->size() > 1 && dir->ends_with('/')) dir->pop_back();
  }
  if (!to.wal_dir.empty() &&
      ComparablePath(to.wal_dir) == ComparablePath(base::JoinPath(to.data_dir, "member/wal"))) {
    to.wal_dir.clear();
  }
  return to;
}

// What is in `dir` and counts; nothing where it is missing.
absl::StatusOr<std::vector<std::string>> Occupants(base::Files& files, const std::string& dir) {
  if (dir.empty() || !base::Exists(files, dir)) return std::vector<std::string>();
  ASSIGN_OR_RETURN(const base::FileInfo info, files.Stat(dir));
  if (!info.is_directory) {
    return base::MakeStatus(absl::StatusCode::kAlreadyExists,
                            "{} exists already and is not a directory", dir);
  }
  ASSIGN_OR_RETURN(std::vector<std::string> names, files.List(dir));
  std::erase_if(names, [](const std::string& name) {
    return name == "lost+found" || name == kWorkName || name.starts_with(kOldDataPrefix);
  });
  return names;
}

absl::Status CheckEmpty(base::Files& files, const std::string& dir, const std::string& but) {
  ASSIGN_OR_RETURN(const auto names, Occupants(files, dir));
  for (const std::string& name : names) {
    if (LiesIn(but, base::JoinPath(dir, name))) continue;
    return base::MakeStatus(absl::StatusCode::kAlreadyExists,
                            "{} exists already and holds {}: choose another directory, or stop the "
                            "server and move the old data away",
                            dir, name);
  }
  return absl::OkStatus();
}

absl::Status CheckOldMember(base::Files& files, const Directories& to) {
  const std::string member = base::JoinPath(to.data_dir, kMemberName);
  if (!base::Exists(files, member)) return CheckEmpty(files, to.data_dir, to.wal_dir);
  if (base::Exists(files, RestoredMarker(to.data_dir, to.move_old_to))) {
    return base::MakeStatus(absl::StatusCode::kAlreadyExists, "{} is restored already",
                            to.data_dir);
  }

  const auto db = files.Open(base::JoinPath(member, "snap/db"), {});
  if (absl::IsNotFound(db.status())) return absl::OkStatus();
  RETURN_IF_ERROR(db.status());
  ASSIGN_OR_RETURN(const bool idle, (*db)->TryLock(base::LockKind::kFlockShared));
  if (!idle) {
    return base::MakeStatus(absl::StatusCode::kAlreadyExists,
                            "a server is running on {}: stop it first", to.data_dir);
  }
  if (to.wal_dir.empty() && !base::Exists(files, base::JoinPath(member, "wal"))) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "the member in {} keeps its WAL elsewhere: give --wal-dir",
                            to.data_dir);
  }
  return absl::OkStatus();
}

bool IsWalFile(const std::string& name) {
  return name.ends_with(".wal") || name.ends_with(".tmp") || name.ends_with(".broken");
}

}  // namespace

std::string RestoredMarker(const std::string& data_dir, const std::string& move_old_to) {
  return base::JoinPath(data_dir, "member/restored-" + move_old_to.substr(kOldDataPrefix.size()));
}

absl::Status CheckDirectories(base::Files& files, const Directories& directories) {
  const Directories to = Normalized(directories);
  if (!to.wal_dir.empty() && (LiesIn(to.data_dir, to.wal_dir) ||
                              LiesIn(to.wal_dir, base::JoinPath(to.data_dir, kMemberName)))) {
    return base::MakeStatus(
        absl::StatusCode::kInvalidArgument,
        "--wal-dir {} overlaps the member in {}: give it a directory of its own", to.wal_dir,
        to.data_dir);
  }
  if (to.move_old_to.empty()) {
    RETURN_IF_ERROR(CheckEmpty(files, to.data_dir, to.wal_dir));
    return CheckEmpty(files, to.wal_dir, "");
  }

  ASSIGN_OR_RETURN(const auto names, Occupants(files, to.wal_dir));
  const auto foreign = std::find_if_not(names.begin(), names.end(), IsWalFile);
  if (foreign != names.end()) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "--wal-dir {} holds {}, which is not part of a WAL", to.wal_dir,
                            *foreign);
  }
  return CheckOldMember(files, to);
}

// Removed however the restore ends.
class Destination::WorkFolder {
 public:
  // Made, or taken over from a restore that was killed. AlreadyExists while one is at work in it.
  static absl::StatusOr<std::unique_ptr<WorkFolder>> Take(base::Files& files,
                                                          const std::string& path) {
    constexpr char kLockName[] = "lock";
    RETURN_IF_ERROR(files.MakeDirectory(path, 0700));
    ASSIGN_OR_RETURN(auto lock, files.Open(base::JoinPath(path, kLockName),
                                           {.write = true, .create = true, .mode = 0600}));
    ASSIGN_OR_RETURN(const bool locked, lock->TryLock(base::LockKind::kFlockExclusive));
    ASSIGN_OR_RETURN(const bool in_place, lock->IsInPlace());
    if (!locked || !in_place) {
      return base::MakeStatus(absl::StatusCode::kAlreadyExists, "another restore is running in {}",
                              path);
    }
    ASSIGN_OR_RETURN(const auto left, files.List(path));
    for (const std::string& name : left) {
      if (name != kLockName) RETURN_IF_ERROR(base::RemoveTree(files, base::JoinPath(path, name)));
    }
    return std::unique_ptr<WorkFolder>(new WorkFolder(files, path, std::move(lock)));
  }
  ~WorkFolder() {
    // What stays is cleared by the next restore to this place.
    base::RemoveTree(files_, path_).IgnoreError();
  }
  std::string Path(std::string_view name) const { return base::JoinPath(path_, name); }

 private:
  WorkFolder(base::Files& files, const std::string& path, std::unique_ptr<base::File> lock)
      : files_(files), path_(path), lock_(std::move(lock)), on_signal_(path) {}

  base::Files& files_;
  const std::string path_;
  const std::unique_ptr<base::File> lock_;
  const maintenance::RemoveOnSignal on_signal_;
};

Destination::Destination(base::Files& files, Directories directories)
    : files_(files), to_(std::move(directories)) {}

Destination::~Destination() {
  work_.reset();
  wal_work_.reset();
  if (published_) return;
  // One that somebody else uses by now is not empty, and stays.
  for (auto dir = made_.rbegin(); dir != made_.rend(); ++dir) files_.Remove(*dir).IgnoreError();
}

absl::StatusOr<std::unique_ptr<Destination>> Destination::Open(base::Files& files,
                                                               const Directories& directories) {
  RETURN_IF_ERROR(CheckDirectories(files, directories));
  std::unique_ptr<Destination> self(new Destination(files, Normalized(directories)));
  const Directories& to = self->to_;
  if (!to.wal_dir.empty()) {
    RETURN_IF_ERROR(self->Make(to.wal_dir));
    ASSIGN_OR_RETURN(self->wal_work_,
                     WorkFolder::Take(files, base::JoinPath(to.wal_dir, kWorkName)));
  }

  const std::string beside = to.data_dir + kWorkName;
  self->in_place_ = base::Exists(files, to.data_dir);
  if (self->in_place_ && base::Exists(files, base::JoinPath(beside, "lock"))) {
    // Left by a restore that was killed before the directory was made.
    RETURN_IF_ERROR(WorkFolder::Take(files, beside).status());
  }
  RETURN_IF_ERROR(self->Make(base::DirName(to.data_dir)));
  ASSIGN_OR_RETURN(
      self->work_,
      WorkFolder::Take(files, self->in_place_ ? base::JoinPath(to.data_dir, kWorkName) : beside));
  return self;
}

std::string Destination::db_path() const { return work_->Path("db"); }
std::string Destination::built_data_dir() const { return work_->Path("data"); }
std::string Destination::built_wal_dir() const { return wal_work_ ? wal_work_->Path("wal") : ""; }

absl::Status Destination::Make(const std::string& dir) {
  const std::string parent = base::DirName(dir);
  if (base::Exists(files_, dir) || parent == dir) return absl::OkStatus();
  RETURN_IF_ERROR(Make(parent));
  RETURN_IF_ERROR(files_.MakeDirectory(dir, 0700));
  made_.push_back(dir);
  return files_.SyncDirectory(parent);
}

absl::Status Destination::ChangeOwners() {
  RETURN_IF_ERROR(GiveTree(built_data_dir(), *to_.owner));
  std::vector<std::string> dirs = made_;
  if (in_place_) dirs.push_back(to_.data_dir);
  if (wal_work_ != nullptr) {
    RETURN_IF_ERROR(GiveTree(built_wal_dir(), *to_.owner));
    dirs.push_back(to_.wal_dir);
  }
  for (const std::string& dir : dirs) RETURN_IF_ERROR(GiveDirectory(dir, *to_.owner));
  return absl::OkStatus();
}

absl::Status Destination::MoveOld(const std::string& dir, const std::vector<std::string>& names) {
  if (names.empty()) return absl::OkStatus();
  const std::string old = base::JoinPath(dir, to_.move_old_to);
  RETURN_IF_ERROR(files_.MakeDirectory(old, 0700));
  RETURN_IF_ERROR(files_.SyncDirectory(dir));
  for (const std::string& name : names) {
    const std::string from = base::JoinPath(dir, name);
    // After an attempt that was cut off, the old file is there and this one is that attempt's.
    std::string to = base::JoinPath(old, name);
    while (base::Exists(files_, to)) to += ".again";
    RETURN_IF_ERROR(files_.Rename(from, to));
  }
  RETURN_IF_ERROR(files_.SyncDirectory(old));
  return files_.SyncDirectory(dir);
}

absl::Status Destination::PublishWal() {
  if (!to_.move_old_to.empty()) {
    ASSIGN_OR_RETURN(const auto old, Occupants(files_, to_.wal_dir));
    RETURN_IF_ERROR(MoveOld(to_.wal_dir, old));
  }
  ASSIGN_OR_RETURN(const auto names, files_.List(built_wal_dir()));
  for (const std::string& name : names) {
    const std::string path = base::JoinPath(to_.wal_dir, name);
    RETURN_IF_ERROR(files_.RenameNew(base::JoinPath(built_wal_dir(), name), path));
    made_.push_back(path);
  }
  return files_.SyncDirectory(to_.wal_dir);
}

absl::Status Destination::Publish() {
  // A server may have started while the member was built.
  RETURN_IF_ERROR(CheckDirectories(files_, to_));
  const bool replaces = !to_.move_old_to.empty();
  if (replaces) {
    RETURN_IF_ERROR(base::WriteFileAtomically(
        files_, RestoredMarker(built_data_dir(), to_.move_old_to), "", 0600));
  }
  if (to_.owner.has_value()) RETURN_IF_ERROR(ChangeOwners());

  // The old member goes first and the new one comes last, so no member ever meets the other's WAL.
  if (replaces && base::Exists(files_, base::JoinPath(to_.data_dir, kMemberName))) {
    RETURN_IF_ERROR(MoveOld(to_.data_dir, {kMemberName}));
  }
  if (wal_work_ != nullptr) RETURN_IF_ERROR(PublishWal());
  RETURN_IF_ERROR(in_place_ ? files_.Rename(base::JoinPath(built_data_dir(), kMemberName),
                                            base::JoinPath(to_.data_dir, kMemberName))
                            : files_.Rename(built_data_dir(), to_.data_dir));
  published_ = true;
  return files_.SyncDirectory(in_place_ ? to_.data_dir : base::DirName(to_.data_dir));
}

}  // namespace restore

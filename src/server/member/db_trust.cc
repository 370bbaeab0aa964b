#include "member/db_trust.h"

#include <string>

#include "base/bytes.h"
#include "base/log.h"
#include "base/status.h"
#include "member/stored_log.h"

namespace member {
namespace {

std::string CopyMarkerPath(const MemberOptions& options) {
  return base::JoinPath(PathsOf(options).member_dir, "db-copy-of");
}

DbStanding StandingAtStart(const MemberOptions& options) {
  const std::string path = CopyMarkerPath(options);
  DbStanding standing{.unconfirmed = options.checks_db_at_start};
  if (!options.confirms_db_copies || !base::Exists(*options.files, path)) return standing;
  const absl::StatusOr<std::string> text = base::ReadFile(*options.files, path);
  if (text.ok() && base::ParseHexId(*text, &standing.copy_of)) return standing;
  LOG_WARN("cannot tell which member this db was copied from; it counts as this member's own",
           {"path", path},
           {"error", text.ok() ? absl::DataLossError("it holds no member id") : text.status()});
  return {.unconfirmed = true};
}

}  // namespace

absl::Status RememberDbCopy(const MemberOptions& options, raft::NodeId source) {
  return base::WriteFileAtomically(*options.files, CopyMarkerPath(options), base::IdToHex(source),
                                   0600);
}

// A file that returned after a power cut would cost the vote just when all members are checked.
absl::Status ForgetDbCopy(const MemberOptions& options) {
  const std::string path = CopyMarkerPath(options);
  if (!base::Exists(*options.files, path)) return absl::OkStatus();
  RETURN_IF_ERROR(options.files->Remove(path));
  return options.files->SyncDirectory(base::DirName(path));
}

DbTrust::DbTrust(const MemberOptions& options)
    : options_(options),
      verified_(!options.checks_db_at_start),
      standing_(StandingAtStart(options)) {}

void DbTrust::SetDisputedBy(std::set<raft::NodeId> peers) {
  const base::MutexLock lock(mutex_);
  disputed_by_ = std::move(peers);
}

bool DbTrust::disputed() const {
  const base::MutexLock lock(mutex_);
  return !disputed_by_.empty();
}

bool DbTrust::MayRepair(raft::NodeId peer) const {
  const base::MutexLock lock(mutex_);
  // A copy and its source would pass for a majority.
  return disputed_by_.empty() ||
         (disputed_by_ == std::set{peer} && standing_.copy_of == raft::kNoNode);
}

void DbTrust::Confirm(raft::Index applied_index) {
  const base::MutexLock file_lock(file_mutex_);
  if (applied_index < copied_index_) return;
  if (const absl::Status forgotten = ForgetDbCopy(options_); !forgotten.ok())
    LOG_WARN("this db will count as a copy again after a restart", {"error", forgotten});
  const base::MutexLock lock(mutex_);
  standing_ = {};
}

absl::Status DbTrust::OnCopyReceived(raft::NodeId from, raft::Index index) {
  if (!options_.confirms_db_copies) return absl::OkStatus();
  const base::MutexLock file_lock(file_mutex_);
  copied_index_ = index;
  RETURN_IF_ERROR(RememberDbCopy(options_, from));
  const base::MutexLock lock(mutex_);
  standing_.copy_of = from;
  return absl::OkStatus();
}

DbStanding DbTrust::standing() const {
  const base::MutexLock lock(mutex_);
  return standing_;
}

void DbTrust::OnSnapshotWithheld(raft::NodeId to) {
  const base::MutexLock lock(mutex_);
  withheld_at_[to] = options_.clock->Monotonic();
}

bool DbTrust::IsAwaitedBy(raft::NodeId id) const {
  const base::MutexLock lock(mutex_);
  const auto it = withheld_at_.find(id);
  return it != withheld_at_.end() &&
         options_.clock->Monotonic() - it->second < options_.request_timeout();
}

}  // namespace member

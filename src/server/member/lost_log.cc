#include "member/lost_log.h"

#include <string>

#include "base/log.h"
#include "base/status.h"
#include "member/fault.h"
#include "member/join.h"
#include "member/peer_responses.h"
#include "member/stored_log.h"
#include "wal/scan.h"

namespace member {
namespace {

constexpr raft::Term kFirstLeaderTerm = 2;

std::string MarkerPath(const MemberOptions& options) {
  return base::JoinPath(PathsOf(options).member_dir, "log-lost");
}

// It stays with the log, also in a --wal-dir.
std::string HistoryMarkerPath(const MemberOptions& options) {
  return base::JoinPath(PathsOf(options).wal_dir, "other-history");
}

}  // namespace

bool IsLostLog(const absl::Status& error) { return FaultOf(error) == Fault::kLostLog; }

absl::Status LostLogError(std::string_view evidence) {
  return WithFault(Fault::kLostLog,
                   base::MakeStatus(absl::StatusCode::kDataLoss, "raft: {}", evidence));
}

bool LostLogGuard::Admits(const raft::Message& message) {
  if (IsRival(message)) {
    parts_.on_fatal(LostLogError(fmt::format(
        "member {:x} acts for this cluster in term {}, but this member's log says that it "
        "is the only voter: was it truncated, replaced or lost, or does a member of an earlier "
        "cluster still run?",
        message.from, message.term)));
    return false;
  }
  // The first leader knows what each member has acknowledged, and raft notices the loss itself.
  if (!in_doubt_ || message.term <= kFirstLeaderTerm ||
      parts_.status.applied_term >= kFirstLeaderTerm) {
    return true;
  }
  if (calls_ == 0) AskWhetherKnown(message.from);
  return !in_doubt_;
}

// A sole voter that leads has every committed entry, so it knows each leader and candidate. A
// candidate counts only against a new log: a forgotten member must not end a cluster that was
// restored or rebuilt under the same id, and is in use.
bool LostLogGuard::IsRival(const raft::Message& message) const {
  using raft::MessageType;
  if (!parts_.status.read_now) return false;
  const bool leads = message.type == MessageType::kHeartbeat || message.type == MessageType::kApp ||
                     message.type == MessageType::kSnap;
  const bool campaigns =
      message.type == MessageType::kVote || message.type == MessageType::kPreVote;
  if (!leads && !(campaigns && parts_.options.clock->Monotonic() < new_until_)) return false;
  const cluster::Membership::ViewPtr view = parts_.membership.view();
  return !view->removed.contains(message.from) && (leads || view->Find(message.from) == nullptr);
}

// The sender has shown that it is ahead. If its address is not known, all others are asked.
void LostLogGuard::AskWhetherKnown(raft::NodeId sender) {
  const cluster::Membership::ViewPtr view = parts_.membership.view();
  for (const auto& [id, other] : view->members) {
    if (id == parts_.id || (id != sender && view->Find(sender) != nullptr)) continue;
    ++calls_;
    parts_.peers.Call(other, {.path = "/members"}, parts_.options.request_timeout(),
                      [this](const absl::StatusOr<peer::Answer>& response) {
                        OnMembers(response);
                        --calls_;
                      });
  }
}

void LostLogGuard::OnMembers(const absl::StatusOr<peer::Answer>& response) {
  const absl::StatusOr<RemoteCluster> remote =
      response.ok() ? DecodeRemoteCluster(*response) : response.status();
  if (!remote.ok()) {
    LOG_WARN("failed to ask a peer whether this member has run before", {"error", remote.status()});
    return;
  }
  // It may have caught up and published itself meanwhile.
  if (!HasServed(remote->members, parts_.id) || parts_.status.applied_term >= kFirstLeaderTerm) {
    in_doubt_ = false;
    return;
  }
  parts_.on_fatal(LostLogError(fmt::format(
      "member {:x} has already been bootstrapped, but its log is new: was it lost?", parts_.id)));
}

absl::Status RememberLostLog(const MemberOptions& options, const absl::Status& error) {
  return base::WriteFileAtomically(*options.files, MarkerPath(options),
                                   fmt::format("{}\n", base::Message(error)), 0600);
}

absl::Status CheckLogNotLost(const MemberOptions& options) {
  const std::string marker = MarkerPath(options);
  if (!base::Exists(*options.files, marker)) return absl::OkStatus();
  return base::MakeStatus(
      absl::StatusCode::kFailedPrecondition,
      "this member has lost part of its log, as {} records. Remove the member and add it again "
      "with an empty data directory. Delete that file only if the current WAL was put back, or if "
      "this member was restored and the members of the old cluster are stopped for good",
      marker);
}

absl::Status ForgetLostLog(const MemberOptions& options) {
  const absl::Status removed = options.files->Remove(MarkerPath(options));
  if (absl::IsNotFound(removed)) return absl::OkStatus();
  RETURN_IF_ERROR(removed);
  return options.files->SyncDirectory(PathsOf(options).member_dir);
}

absl::Status RememberOtherHistory(const MemberOptions& options) {
  return base::WriteFileAtomically(*options.files, HistoryMarkerPath(options),
                                   "the cluster was restored or founded anew without this log\n",
                                   0600);
}

absl::Status CheckNoOtherHistory(const MemberOptions& options) {
  const std::string marker = HistoryMarkerPath(options);
  if (!base::Exists(*options.files, marker)) return absl::OkStatus();
  const DataPaths paths = PathsOf(options);
  ASSIGN_OR_RETURN(const bool has_log, wal::HasLog(*options.files, paths.wal_dir));
  if (!has_log) return absl::OkStatus();
  return base::MakeStatus(
      absl::StatusCode::kFailedPrecondition,
      "the other members were restored or founded anew without it, so its files may hold writes "
      "that they lack. To join them, stop it, move the whole directory {}{} away, and start it "
      "with --initial-cluster-state=existing. To keep its data instead, stop the others and start "
      "it with --force-new-cluster. If they have their old data again, delete {}",
      paths.member_dir, options.wal_dir.empty() ? "" : " and the files of --wal-dir", marker);
}

absl::Status ForgetOtherHistory(const MemberOptions& options) {
  const std::string marker = HistoryMarkerPath(options);
  if (!base::Exists(*options.files, marker)) return absl::OkStatus();
  RETURN_IF_ERROR(options.files->Remove(marker));
  return options.files->SyncDirectory(PathsOf(options).wal_dir);
}

}  // namespace member

#include "member/lost_log.h"

#include <string>

#include "base/status.h"
#include "member/stored_log.h"

namespace member {
namespace {

std::string MarkerPath(const MemberOptions& options) {
  return base::JoinPath(PathsOf(options).member_dir, "log-lost");
}

}  // namespace

bool IsLostLog(const absl::Status& error) {
  return absl::IsDataLoss(error) && base::Message(error).starts_with("raft: ");
}

absl::Status CheckNoRivalLeader(const raft::Message& message, const MemberStatus& status,
                                const cluster::Membership& membership) {
  const bool of_leader = message.type == raft::MessageType::kHeartbeat ||
                         message.type == raft::MessageType::kApp ||
                         message.type == raft::MessageType::kSnap;
  if (!of_leader || !status.read_now || membership.view()->removed.contains(message.from))
    return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kDataLoss,
                          "raft: member {:x} leads this cluster in term {}, but this member's log "
                          "says that it is the only voter: was it truncated, replaced or lost?",
                          message.from, message.term);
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

}  // namespace member

#include "member/apply_loop.h"

#include <limits>
#include <memory>

#include "base/check.h"
#include "base/log.h"
#include "base/status.h"
#include "member/request.h"
#include "member/views.h"

namespace member {
namespace {

constexpr size_t kInlineEntriesMax = 16;

// The others are reads, or what members propose by themselves in an idle cluster.
bool IsClientWrite(RequestKind kind) {
  switch (kind) {
    case RequestKind::kPut:
    case RequestKind::kDeleteRange:
    case RequestKind::kTxn:
    case RequestKind::kLeaseGrant:
    case RequestKind::kLeaseRevoke:
    case RequestKind::kAuthEnable:
    case RequestKind::kAuthDisable:
    case RequestKind::kAuthUserAdd:
    case RequestKind::kAuthUserDelete:
    case RequestKind::kAuthUserChangePassword:
    case RequestKind::kAuthUserGrantRole:
    case RequestKind::kAuthUserRevokeRole:
    case RequestKind::kAuthRoleAdd:
    case RequestKind::kAuthRoleDelete:
    case RequestKind::kAuthRoleGrantPermission:
    case RequestKind::kAuthRoleRevokePermission:
      return true;
    default:
      return false;
  }
}

// Leaves `proposal` among the waiters, where it can time out, and returns one that completes it.
ProposalPtr LeaveWaiting(ProposalPtr proposal, Waiters& waiters) {
  const uint64_t id = proposal->request_id;
  proposal->term = std::numeric_limits<raft::Term>::max();  // no change of leader can lose it
  waiters.Add(std::move(proposal));
  return std::make_unique<CallbackProposal>([&waiters, id](ApplyResult result) {
    if (const ProposalPtr waiting = waiters.Take(id)) waiting->Done(std::move(result));
  });
}

}  // namespace

void ApplyLoop::Push(std::vector<raft::Entry> entries) {
  uint64_t bytes = 0;
  for (const raft::Entry& entry : entries) bytes += sizeof entry + entry.data.size();
  queued_bytes_ += bytes;
  // An entry that is not synced may have to wait for a db commit that only the raft loop can allow.
  const bool is_short = entries.size() <= kInlineEntriesMax &&
                        entries.back().index <= parts_.status.synced_index &&
                        parts_.state.MayApplyInline(entries);

  auto task = [this, bytes, batch = std::move(entries)] {
    queued_bytes_ -= bytes;
    ApplyBatch(batch);
  };
  if (!is_short) return parts_.executor.Post(std::move(task));
  bool owed = parts_.executor.PostQuietly(std::move(task));
  while (owed) owed = parts_.executor.RunIfIdle();
}

void ApplyLoop::PushSnapshot(raft::Index index, raft::Term term, std::string path) {
  parts_.executor.Post([this, index, term, db = std::move(path)] { Install(index, term, db); });
}

void ApplyLoop::ApplyBatch(const std::vector<raft::Entry>& entries) {
  if (parts_.status.failed) return;
  CHECK_OP(entries.front().index, ==, parts_.status.applied_index + 1);
  const raft::Entry* last_applied = nullptr;
  for (const raft::Entry& entry : entries) {
    absl::Status applied = parts_.state.IsDbBehind() ? WaitForDb(last_applied) : absl::OkStatus();
    if (applied.ok()) applied = Apply(entry);
    if (!applied.ok()) {
      parts_.on_fatal(applied);
      break;
    }
    last_applied = &entry;
  }
  FinishBatch(entries.back().index, entries.back().term);
}

// The disk may hang, and a proposal that was taken from the waiters cannot time out. So the batch
// ends here, and the next entry's proposal is taken only afterwards.
absl::Status ApplyLoop::WaitForDb(const raft::Entry* last_applied) {
  if (last_applied != nullptr) FinishBatch(last_applied->index, last_applied->term);
  waits_for_db_ = true;
  absl::Status committed = parts_.state.WaitForDb();
  waits_for_db_ = false;
  return committed;
}

absl::Status ApplyLoop::Apply(const raft::Entry& entry) {
  if (entry.type != raft::EntryType::kNormal) {
    ASSIGN_OR_RETURN(auto verdict, parts_.state.ApplyConfChange(entry));
    parts_.status.last_write_index.store(entry.index, std::memory_order_relaxed);
    conf_changes_.push_back({.index = entry.index, .verdict = std::move(verdict)});
    return absl::OkStatus();
  }

  RequestView request;
  ProposalPtr proposal;
  if (!entry.data.empty() && DecodeRequest(entry.data.view(), &request))
    proposal = parts_.waiters.Take(request.id);
  if (IsClientWrite(request.kind))
    parts_.status.last_write_index.store(entry.index, std::memory_order_relaxed);
  // A compaction's response waits for a commit of the db. A physical one may rightly outlast the
  // request timeout, but not while it waits for the WAL.
  if (proposal != nullptr && request.kind == RequestKind::kCompaction) {
    if (VarintField(request.message, 2) != 0) proposal->timed_until_synced = entry.index;
    proposal = LeaveWaiting(std::move(proposal), parts_.waiters);
  }
  absl::StatusOr<ApplyResult> result = parts_.state.ApplyNormal(entry, &proposal);
  if (proposal != nullptr) {
    responses_.push_back({.proposal = std::move(proposal),
                          .result = result.ok() ? std::move(*result) : ApplyResult()});
  }
  return result.status();
}

void ApplyLoop::Install(raft::Index index, raft::Term term, const std::string& path) {
  if (parts_.status.failed) return;
  LOG_INFO("applying snapshot", {"current-applied-index", parts_.status.applied_index.load()},
           {"incoming-leader-snapshot-index", index});
  parts_.observer.OnSnapshotInstall(/*running=*/true);
  const absl::Status installed = parts_.state.InstallSnapshot(path, index);
  parts_.observer.OnSnapshotInstall(/*running=*/false);
  if (!installed.ok()) return parts_.on_fatal(installed);

  LOG_INFO("applied snapshot", {"current-applied-index", index},
           {"current-rev", parts_.state.store().current_revision()});
  parts_.on_snapshot_installed();
  FinishBatch(index, term);
}

void ApplyLoop::FinishBatch(raft::Index index, raft::Term term) {
  if (parts_.status.failed) {
    // They end when the member stops.
    for (Response& response : std::exchange(responses_, {}))
      parts_.waiters.Add(std::move(response.proposal));
    return;
  }

  parts_.status.applied_term = term;
  parts_.status.applied_index = index;
  for (AppliedConfChange& change : conf_changes_) parts_.on_conf_change(std::move(change));
  conf_changes_.clear();

  std::vector<StatusCallback> reads = parts_.waiters.TakeReadsUpTo(index);
  if (!responses_.empty() || !reads.empty()) {
    ResponseSink* const sink = sink_.load();
    if (sink != nullptr) sink->BeginBatch();
    for (Response& response : responses_) response.proposal->Done(std::move(response.result));
    responses_.clear();
    for (StatusCallback& read : reads) read(absl::OkStatus());
    if (sink != nullptr) sink->EndBatch();
  }
  parts_.on_applied(index);
}

}  // namespace member

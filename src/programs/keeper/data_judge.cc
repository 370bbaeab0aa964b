#include "data_judge.h"

#include <algorithm>
#include <utility>

#include "base/random.h"
#include "base/status.h"
#include "member/apply/state_machine.h"
#include "member/fault.h"
#include "member/observer.h"
#include "member/stored_log.h"
#include "snapshot/check.h"

namespace keeper {
namespace {

class UnheardObserver final : public member::MemberObserver {
 public:
  void OnFatal(const absl::Status&) override {}  // only a running member calls it
};

absl::Status ApplyEntries(const member::MemberOptions& copy, const member::StoredLog& stored,
                          mvcc::Backend& backend) {
  UnheardObserver observer;
  ASSIGN_OR_RETURN(const auto state,
                   member::StateMachine::Open(copy, backend, stored.db.membership, observer));
  for (const raft::Entry& entry : stored.entries) {
    member::ProposalPtr nobody;
    if (entry.type == raft::EntryType::kNormal)
      RETURN_IF_ERROR(state->ApplyNormal(entry, &nobody).status());
  }
  return backend.ForceCommit();
}

absl::StatusOr<recover::LogEnd> ApplyWholeLog(member::MemberOptions copy) {
  const std::string db = member::PathsOf(copy).db;
  ASSIGN_OR_RETURN(member::DbFacts own, member::ReadDbFacts(copy, db, [] {}));
  ASSIGN_OR_RETURN(const member::StoredLog stored, member::ReadStoredLog(copy, std::move(own)));
  if (stored.db.path != db) {  // it crashed while it installed the leader's snapshot
    ASSIGN_OR_RETURN(const snapshot::CheckResult checked,
                     snapshot::Check(*copy.files, *copy.clock, stored.db.path));
    if (!checked.findings.empty()) return absl::DataLossError(checked.findings.front());
    RETURN_IF_ERROR(copy.files->Rename(stored.db.path, db));
  }
  const recover::LogEnd end{
      .cluster_id = stored.recovered.metadata.cluster_id,
      .term = stored.entries.empty() ? stored.start.term : stored.entries.back().term,
      .index = stored.last_index(),
      .changes_members = std::ranges::any_of(stored.entries, [&](const raft::Entry& entry) {
        return entry.type != raft::EntryType::kNormal && entry.index > stored.db.index;
      })};
  if (end.index <= stored.db.index) return end;

  copy.quota_bytes = -1;
  copy.random = &base::SystemRandom();
  mvcc::BackendOptions options;
  options.files = copy.files;
  options.clock = copy.clock;
  options.random = copy.random;
  options.path = db;
  ASSIGN_OR_RETURN(const auto backend, mvcc::Backend::Open(std::move(options)));
  absl::Status applied = ApplyEntries(copy, stored, *backend);
  applied.Update(backend->Stop());
  RETURN_IF_ERROR(applied);
  return end;
}

absl::StatusOr<recover::Verdict> InspectCopy(const member::MemberOptions& copy) {
  const absl::Status status = member::Inspect(copy);
  if (status.ok()) return recover::Verdict::kIntact;
  const std::optional<member::Fault> fault = member::FaultOf(status);
  if (!fault.has_value()) return status;
  return fault == member::Fault::kDamagedLog || fault == member::Fault::kLostLog
             ? recover::Verdict::kLogUnusable
             : recover::Verdict::kDbUnusable;
}

}  // namespace

recover::Judge ServersJudge(base::Files& files, base::Clock& clock) {
  const auto at = [&files, &clock](const std::string& data_dir) {
    return member::MemberOptions{.data_dir = data_dir, .files = &files, .clock = &clock};
  };
  return {
      .inspect = [at](const std::string& data_dir) { return InspectCopy(at(data_dir)); },
      .apply_whole_log = [at](const std::string& data_dir) { return ApplyWholeLog(at(data_dir)); }};
}

}  // namespace keeper

#include "member/apply/state_machine.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "auth/errors.h"
#include "base/page_cache.h"
#include "base/status.h"
#include "member/apply/requests.h"
#include "member/apply/txn.h"
#include "member/bootstrap.h"
#include "member/errors.h"

namespace member {
namespace {

constexpr uint64_t kInlinePendingBytesMax = 8 << 20;

std::string_view OperationName(RequestKind kind) {
  switch (kind) {
    case RequestKind::kRange:
      return "Range";
    case RequestKind::kPut:
      return "Put";
    case RequestKind::kDeleteRange:
      return "DeleteRange";
    case RequestKind::kTxn:
      return "Txn";
    case RequestKind::kCompaction:
      return "Compaction";
    case RequestKind::kLeaseGrant:
      return "LeaseGrant";
    case RequestKind::kLeaseRevoke:
      return "LeaseRevoke";
    case RequestKind::kLeaseCheckpoint:
      return "LeaseCheckpoint";
    case RequestKind::kAlarm:
      return "Alarm";
    case RequestKind::kClusterVersionSet:
      return "ClusterVersionSet";
    case RequestKind::kClusterMemberAttrSet:
      return "ClusterMemberAttrSet";
    case RequestKind::kDowngradeInfoSet:
      return "DowngradeInfoSet";
    case RequestKind::kDowngradeVersionTest:
      return "DowngradeVersionTest";
    case RequestKind::kAuthenticate:
      return "Authenticate";
    case RequestKind::kAuthEnable:
      return "AuthEnable";
    case RequestKind::kAuthDisable:
      return "AuthDisable";
    case RequestKind::kAuthUserAdd:
      return "AuthUserAdd";
    case RequestKind::kAuthUserDelete:
      return "AuthUserDelete";
    case RequestKind::kAuthUserGet:
      return "AuthUserGet";
    case RequestKind::kAuthUserChangePassword:
      return "AuthUserChangePassword";
    case RequestKind::kAuthUserGrantRole:
      return "AuthUserGrantRole";
    case RequestKind::kAuthUserRevokeRole:
      return "AuthUserRevokeRole";
    case RequestKind::kAuthUserList:
      return "AuthUserList";
    case RequestKind::kAuthRoleList:
      return "AuthRoleList";
    case RequestKind::kAuthRoleAdd:
      return "AuthRoleAdd";
    case RequestKind::kAuthRoleDelete:
      return "AuthRoleDelete";
    case RequestKind::kAuthRoleGet:
      return "AuthRoleGet";
    case RequestKind::kAuthRoleGrantPermission:
      return "AuthRoleGrantPermission";
    case RequestKind::kAuthRoleRevokePermission:
      return "AuthRoleRevokePermission";
    default:
      return "unknown";
  }
}

bool AttachesLease(const OpView& op) {
  const auto* put = std::get_if<PutView>(&op);
  return put != nullptr && put->lease != 0;
}

// Whether the request's work is bounded by its own size: it names each key that it touches. With
// auth on, a put with a lease touches all keys of that lease.
bool TouchesNamedKeysOnly(const RequestView& request, bool auth_enabled) {
  if (request.kind == RequestKind::kLeaseRevoke || IsAuthRequest(request.kind)) return false;
  if (request.kind == RequestKind::kPut)
    return !auth_enabled || VarintField(request.message, 3) == 0;
  if (request.kind == RequestKind::kDeleteRange)
    return BytesField(request.message, 2).value_or("").empty();
  if (request.kind != RequestKind::kTxn) return true;
  TxnView txn;
  if (!DecodeTxn(request.message, &txn) || !IsShort(txn)) return false;
  return !auth_enabled || (std::none_of(txn.success.begin(), txn.success.end(), AttachesLease) &&
                           std::none_of(txn.failure.begin(), txn.failure.end(), AttachesLease));
}

// Whether every member gets this error for the entry. Any other one comes from this machine, a
// page that cannot be read for example, and the others have applied the entry.
bool IsSameOnAllMembers(RequestKind kind, const absl::Status& error) {
  if (IsAuthRequest(kind)) return !absl::IsUnimplemented(error);
  return error == KeyNotFoundError() || error == NoSpaceError() || error == CorruptError() ||
         error == AnswerTooLargeError() || error == mvcc::CompactedError() ||
         error == mvcc::FutureRevisionError() || error == lease::LeaseNotFoundError() ||
         error == lease::LeaseExistsError() || error == lease::LeaseTtlTooLargeError() ||
         error == auth::PermissionDeniedError() || error == auth::UserEmptyError() ||
         error == auth::OldRevisionError();
}

ApplyResult Dispatch(const ApplyContext& c) {
  switch (c.request.kind) {
    case RequestKind::kPut:
      return ApplyPutRequest(c);
    case RequestKind::kDeleteRange:
      return ApplyDeleteRangeRequest(c);
    case RequestKind::kTxn:
      return ApplyTxnRequest(c);
    case RequestKind::kCompaction:
      return ApplyCompactRequest(c);
    case RequestKind::kLeaseGrant:
      return ApplyLeaseGrantRequest(c);
    case RequestKind::kLeaseRevoke:
      return ApplyLeaseRevokeRequest(c);
    case RequestKind::kLeaseCheckpoint:
      return ApplyLeaseCheckpointRequest(c);
    case RequestKind::kAlarm:
      return ApplyAlarmRequest(c);
    case RequestKind::kClusterVersionSet:
      return ApplyClusterVersionSetRequest(c);
    case RequestKind::kClusterMemberAttrSet:
      return ApplyClusterMemberAttrSetRequest(c);
    case RequestKind::kDowngradeInfoSet:
      return ApplyDowngradeInfoSetRequest(c);
    case RequestKind::kLegacyV2:  // dropped, as by etcd 3.7.4: members publish themselves again
    case RequestKind::kRange:     // etcd has proposed none since 3.4, and it changes nothing
    case RequestKind::kDowngradeVersionTest:
      return {.revision = c.state.store().current_revision()};
    default:
      break;
  }
  if (IsAuthRequest(c.request.kind)) return ApplyAuthRequest(c);
  return c.Failed(base::MakeStatus(absl::StatusCode::kUnimplemented,
                                   "request field {} is of a release that knows more than this one",
                                   c.request.field));
}

lease::LessorOptions LessorOptionsOf(const MemberOptions& options) {
  const base::Duration election = options.tick * options.election_ticks;
  return {.min_ttl_seconds = std::chrono::ceil<std::chrono::seconds>(3 * election / 2).count(),
          .checkpoints = options.lease_checkpoints,
          .checkpoint_interval = options.lease_checkpoint_interval,
          .expired_retry = std::chrono::seconds(5) + 2 * election};  // the request timeout
}

}  // namespace

StateMachine::StateMachine(const MemberOptions& options, mvcc::Backend& backend,
                           ApplyObserver& observer)
    : version_(options.version),
      pending_bytes_max_(options.pending_bytes_max),
      clock_(*options.clock),
      observer_(observer),
      backend_(backend),
      quota_(options, backend),
      lease_storage_(lease::NewBackendLeaseStorage(backend)),
      lessor_(lease_storage_.get(), clock_, LessorOptionsOf(options)),
      alarms_(backend),
      auth_(backend, clock_, options.auth_token_ttl) {
  membership_.set_max_learners(options.max_learners);
}

absl::StatusOr<std::unique_ptr<StateMachine>> StateMachine::Open(const MemberOptions& options,
                                                                 mvcc::Backend& backend,
                                                                 cluster::Membership::View members,
                                                                 ApplyObserver& observer,
                                                                 mvcc::StoreOptions store_options) {
  std::unique_ptr<StateMachine> state(new StateMachine(options, backend, observer));
  store_options.leases = &state->lessor_;
  store_options.clock = options.clock;
  store_options.usage = options.usage_meter;
  if (options.compaction_batch_limit > 0)
    store_options.compaction_batch_records = options.compaction_batch_limit;
  if (options.compaction_sleep > base::Duration{}) {
    constexpr uint64_t kEtcdBatchLimit = 1000;
    const uint64_t batch =
        options.compaction_batch_limit > 0 ? options.compaction_batch_limit : kEtcdBatchLimit;
    store_options.compaction_sleep = {.length = options.compaction_sleep, .records = batch};
    store_options.compaction_pause =
        std::min(store_options.compaction_pause, options.compaction_sleep);
  }
  if (options.compaction_slice.has_value())
    store_options.compaction_slice = *options.compaction_slice;
  ASSIGN_OR_RETURN(state->store_, mvcc::Store::Open(backend, store_options));
  RETURN_IF_ERROR(state->Load(std::move(members)));
  return state;
}

absl::Status StateMachine::InstallSnapshot(const std::string& db_path, uint64_t index) {
  // Auth is loaded ahead of the rest: the new keys must not be read under the old permissions.
  RETURN_IF_ERROR(store_->Reload(db_path, [this] { return auth_.Load(); }));
  if (backend_.consistent_index() < index) {
    return base::MakeStatus(
        absl::StatusCode::kDataLoss,
        "the database received for a snapshot at {} holds entries up to {} only", index,
        backend_.consistent_index());
  }
  ASSIGN_OR_RETURN(auto members, LoadMembership(*backend_.View(), backend_.path()));
  RETURN_IF_ERROR(CheckClusterVersion(members, version_));
  if (!members.cluster_version.empty()) observer_.OnClusterVersion(members.cluster_version);
  return Load(std::move(members));
}

absl::Status StateMachine::Load(cluster::Membership::View members) {
  RETURN_IF_ERROR(auth_.Load());
  RETURN_IF_ERROR(lessor_.Load(*backend_.View()));
  lessor_.LoadAttachments(store_->TakeAttachments());
  RETURN_IF_ERROR(alarms_.Load());
  version_index_ = backend_.consistent_index();
  membership_.Reset(std::move(members));
  return absl::OkStatus();
}

absl::StatusOr<ApplyResult> StateMachine::ApplyNormal(const raft::Entry& entry,
                                                      ProposalPtr* proposal) {
  // It is in the db already, so its result is unknown.
  if (entry.index <= backend_.consistent_index()) return ApplyResult{.status = TimeoutError()};
  RETURN_IF_ERROR(backend_.BeginEntry());
  if (entry.data.empty()) {  // a new leader's first entry
    backend_.EndEntry(entry.index, entry.term);
    return ApplyResult();
  }

  RequestView request;
  const base::Duration begun = clock_.Monotonic();
  if (!DecodeRequest(entry.data.view(), &request)) {
    backend_.EndEntry(0, 0);
    return BadEntry(entry, "it is no InternalRaftRequest");
  }
  ApplyResult result = Dispatch(
      {.state = *this,
       .observer = observer_,
       .clock = clock_,
       .request = request,
       .caller = {.user = std::string(auth_.enabled() ? request.username : std::string_view()),
                  .revision = request.auth_revision},
       .index = entry.index,
       .proposal = *proposal});
  if (!result.status.ok() && !IsSameOnAllMembers(request.kind, result.status)) {
    // The consistent index stays below this entry, so that a restart does not skip it.
    backend_.EndEntry(0, 0);
    return BadEntry(entry, base::Message(result.status), result.status.code());
  }

  backend_.EndRequest(entry.index, entry.term, request.id);
  observer_.OnApplied(OperationName(request.kind), clock_.Monotonic() - begun,
                      result.status.ok() || absl::IsOutOfRange(result.status));
  return result;
}

absl::Status StateMachine::WaitForDb() {
  RETURN_IF_ERROR(backend_.BeginEntry());
  backend_.EndEntry(0, 0);
  return absl::OkStatus();
}

bool StateMachine::MayApplyInline(const std::vector<raft::Entry>& entries) const {
  const mvcc::BackendSizes sizes = backend_.sizes();
  if (base::ExceedsCache(sizes.file_bytes)) return false;  // any old value may be on the disk
  // An entry waits for the db's commit once too much is pending, and the disk may hang.
  uint64_t bytes = sizes.pending_bytes;
  for (const raft::Entry& entry : entries) bytes += entry.data.size();
  if (bytes > std::min(kInlinePendingBytesMax, pending_bytes_max_ / 2)) return false;
  return std::all_of(entries.begin(), entries.end(), [this](const raft::Entry& entry) {
    RequestView request;
    return DecodeRequest(entry.data.view(), &request) &&
           TouchesNamedKeysOnly(request, auth_.enabled());
  });
}

absl::Status StateMachine::BadEntry(const raft::Entry& entry, std::string_view why,
                                    absl::StatusCode code) {
  return base::MakeStatus(code, "raft entry {} of term {} cannot be applied: {}", entry.index,
                          entry.term, why);
}

}  // namespace member

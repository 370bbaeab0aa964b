#include "api/beside_etcd36.h"

#include <algorithm>
#include <string>
#include <vector>

#include "api/access.h"
#include "api/write.h"
#include "base/status.h"
#include "base/wire.h"
#include "member/apply/cost.h"
#include "member/apply/txn.h"
#include "member/errors.h"
#include "proto/rpc.pb.h"

namespace api {
namespace {

bool MayHaveEtcd36(const Context& context) {
  const auto view = context.member.membership();
  const auto version = cluster::ParseVersion(view->cluster_version);
  return !version.ok() || *version < cluster::Version{.major = 3, .minor = 7};
}

// For each top-level range at a revision, a cheap one that fails if and only if it does.
std::vector<member::OpView> RevisionProbes(const std::vector<member::OpView>& branch) {
  std::vector<member::OpView> probes;
  for (const member::OpView& op : branch) {
    const auto* range = std::get_if<member::RangeView>(&op);
    if (range == nullptr || range->query.revision == 0) continue;
    member::RangeView probe;
    probe.query.key = range->query.key;
    probe.query.revision = range->query.revision;
    probe.query.count_only = true;
    probes.emplace_back(probe);
  }
  return probes;
}

// etcd 3.6 keeps the ranges of a nested txn. With the probes in one, it refuses what we refuse,
// even after a compaction that overtakes the proposal.
void AddGuard(const std::vector<member::OpView>& probes, etcdserverpb::RequestOp* op) {
  etcdserverpb::TxnRequest* const guard = op->mutable_request_txn();
  for (const member::OpView& probe : probes) {
    const mvcc::RangeQuery& query = std::get<member::RangeView>(probe).query;
    etcdserverpb::RangeRequest* const range = guard->add_success()->mutable_request_range();
    range->set_key(std::string(query.key));
    range->set_revision(query.revision);
    range->set_count_only(true);
  }
}

// The guard's response is the last field of the body, and has a tag of one byte.
void DropGuardResponse(std::string* body) {
  size_t bytes = 0;
  for (base::wire::Reader reader(*body); reader.Next();) bytes = reader.bytes().size();
  body->resize(body->size() - bytes - base::wire::VarintSize(bytes) - 1);
}

// Refuses `request` if it would fail now, and else adds its guards. Returns whether it needed any.
absl::StatusOr<bool> CheckAndGuard(const Context& context, const rpc::Call& call,
                                   std::string* request) {
  member::TxnView txn;
  if (!member::DecodeTxn(*request, &txn)) return UnmarshalError();
  if (member::TxnCost(txn) > 0 && context.member.alarms().HasNoSpace())
    return member::NoSpaceError();
  RETURN_IF_ERROR(CheckRead(context, call, txn));  // checks its writes too

  const member::TxnView probes{.compares = txn.compares,
                               .success = RevisionProbes(txn.success),
                               .failure = RevisionProbes(txn.failure)};
  if (probes.success.empty() && probes.failure.empty()) return false;
  RETURN_IF_ERROR(CheckRead(context, call, probes));
  if (member::IsShort(probes))
    RETURN_IF_ERROR(member::ReadTxn(context.member.store(), probes).status());

  etcdserverpb::TxnRequest guards;
  AddGuard(probes.success, guards.add_success());
  AddGuard(probes.failure, guards.add_failure());
  guards.AppendToString(request);
  return true;
}

}  // namespace

bool MayDifferOnEtcd36(const Context& context, const rpc::Call& call, const member::TxnView& txn) {
  const auto is_risky = [](const member::OpView& op) {
    const auto* range = std::get_if<member::RangeView>(&op);
    return range != nullptr ? range->query.revision != 0
                            : std::holds_alternative<member::TxnView>(op);
  };
  const bool risky = std::any_of(txn.success.begin(), txn.success.end(), is_risky) ||
                     std::any_of(txn.failure.begin(), txn.failure.end(), is_risky);
  if (!risky && !context.member.auth().enabled()) return false;
  return MayHaveEtcd36(context) && (risky || !CheckAdmin(context, call).ok());
}

void ProposeBesideEtcd36(const Context& context, const rpc::CallPtr& call,
                         std::string_view request) {
  WhenLinearizable(context, call, [&context, call, bytes = std::string(request)]() mutable {
    const absl::StatusOr<bool> guarded = CheckAndGuard(context, *call, &bytes);
    if (!guarded.ok()) return call->Finish(guarded.status());
    ProposeFor(context, call, member::RequestKind::kTxn, bytes, /*cost=*/0,
               *guarded ? DropGuardResponse : nullptr);
  });
}

}  // namespace api

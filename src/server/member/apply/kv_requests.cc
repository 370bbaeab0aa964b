#include <memory>
#include <utility>

#include "member/apply/cost.h"
#include "member/apply/permissions.h"
#include "member/apply/requests.h"
#include "member/apply/txn.h"
#include "member/views.h"

namespace member {
namespace {

ApplyResult ToResult(const ApplyContext& c, absl::StatusOr<Outcome> outcome) {
  if (!outcome.ok()) return c.Failed(outcome.status());
  return {.revision = outcome->revision, .body = std::move(outcome->body)};
}

template <typename View>
absl::Status AdmitWrite(const ApplyContext& c, uint64_t cost, const View& view) {
  return Admit(c, cost, [&](const auth::Policy& policy) {
    return Permissions(policy, c.caller, c.state.lessor()).Check(view);
  });
}

}  // namespace

ApplyResult ApplyPutRequest(const ApplyContext& c) {
  PutView put;
  if (!DecodePut(c.request.message, &put))
    return c.Failed(absl::InternalError("malformed put in the log"));
  const uint64_t cost = PutCost(put.key.size(), put.value.size());
  if (absl::Status status = AdmitWrite(c, cost, put); !status.ok())
    return c.Failed(std::move(status));
  return ToResult(c, ApplyPut(c.state.store(), c.state.lessor(), put));
}

ApplyResult ApplyDeleteRangeRequest(const ApplyContext& c) {
  DeleteRangeView view;
  if (!DecodeDeleteRange(c.request.message, &view))
    return c.Failed(absl::InternalError("malformed delete in the log"));
  if (absl::Status status = AdmitWrite(c, 0, view); !status.ok())
    return c.Failed(std::move(status));
  return ToResult(c, ApplyDeleteRange(c.state.store(), view));
}

ApplyResult ApplyTxnRequest(const ApplyContext& c) {
  TxnView txn;
  if (!DecodeTxn(c.request.message, &txn))
    return c.Failed(absl::InternalError("malformed txn in the log"));
  if (absl::Status status = AdmitWrite(c, TxnCost(txn), txn); !status.ok())
    return c.Failed(std::move(status));
  if (c.proposal == nullptr)
    return ToResult(c, ApplyTxnWrites(c.state.store(), c.state.lessor(), txn));
  return ToResult(c, ApplyTxn(c.state.store(), c.state.lessor(), txn));
}

ApplyResult ApplyCompactRequest(const ApplyContext& c) {
  if (!HasWholeFields(c.request.message)) {
    return c.Failed(absl::InternalError("malformed compaction in the log"));
  }
  if (absl::Status status = Admit(c, 0); !status.ok()) return c.Failed(std::move(status));
  const int64_t revision = Int64Field(c.request.message, 1);
  const int64_t header_revision = c.state.store().current_revision();
  // The answer leaves when the schedule (or, if asked for, the removal) is durable; whoever comes
  // first takes the proposal.
  auto waiting = std::make_shared<std::unique_ptr<Proposal>>();
  const bool physical = VarintField(c.request.message, 2) != 0;
  const auto answer = [waiting, header_revision](const absl::Status& status) {
    if (*waiting == nullptr) return;
    const auto taken = std::exchange(*waiting, nullptr);
    taken->Done({.status = status, .revision = header_revision});
  };
  const base::Duration begun = c.clock.Monotonic();
  ApplyObserver* const observer = &c.observer;
  const base::Clock* const clock = &c.clock;
  *waiting = std::move(c.proposal);
  const absl::Status status = c.state.store().Compact(
      revision, {.scheduled =
                     [physical, answer](const absl::Status& done) {
                       if (!physical || !done.ok()) answer(done);
                     },
                 .finished =
                     [answer, observer, clock, begun, revision](const absl::Status& done) {
                       if (done.ok())
                         observer->OnCompactionFinished(revision, clock->Monotonic() - begun);
                       answer(done);
                     }});
  if (status.ok()) return {.revision = header_revision};
  if (physical && absl::IsOutOfRange(status) && revision <= c.state.store().compact_revision()) {
    // Asked for again: the answer still waits for what is being removed.
    c.state.store().AfterCompactions([answer, status](const absl::Status&) { answer(status); });
    return c.Failed(status);
  }
  c.proposal = std::exchange(*waiting, nullptr);
  return c.Failed(status);
}

}  // namespace member

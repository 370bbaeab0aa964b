#include "api/kv.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <variant>

#include "api/access.h"
#include "api/audit.h"
#include "api/beside_etcd36.h"
#include "api/long_range.h"
#include "api/space.h"
#include "api/validate.h"
#include "api/write.h"
#include "base/limit.h"
#include "base/page_cache.h"
#include "base/status.h"
#include "base/wire.h"
#include "member/apply/cost.h"
#include "member/apply/txn.h"
#include "member/errors.h"
#include "proto/rpc.pb.h"

namespace api {
namespace {

namespace pb = etcdserverpb;

// A larger page is copied by a helper, so that it delays no other call of its loop.
constexpr uint64_t kLoopPageBytesMax = 128 << 10;

void AnswerRange(const Context& context, const rpc::CallPtr& call, const mvcc::RangeQuery& query) {
  const uint64_t auth_generation = context.member.auth().generation();
  if (absl::Status status = CheckRead(context, *call, query.key, query.range_end); !status.ok())
    return call->Finish(status);
  rpc::Message message;
  std::string* out = message.bytes();
  // The header comes first but is known last: key-values are appended behind room that is cut to
  // size by the common case, in which the revision did not change meanwhile.
  const int64_t guess = context.member.store().current_revision();
  context.AppendHeader(out, guess);
  const size_t header_end = out->size();
  const auto result = context.member.store().Range(query, out);
  if (context.member.auth().generation() != auth_generation)
    return AnswerRange(context, call, query);
  if (!result.ok()) return call->Finish(result.status());
  context.read_hooks->OnRead(query.key);
  member::AppendRangeTail(*result, out);
  if (result->revision == guess) return call->Respond(std::move(message));
  rpc::Message corrected = context.WithHeader(result->revision);
  corrected.bytes()->append(*out, header_end, std::string::npos);
  call->Respond(std::move(corrected));
}

// A range of few keys, whose values may be large all the same.
void AnswerPage(const Context& context, const rpc::CallPtr& call, const mvcc::RangeQuery& query) {
  const uint64_t auth_generation = context.member.auth().generation();
  if (absl::Status status = CheckRead(context, *call, query.key, query.range_end); !status.ok())
    return call->Finish(status);
  auto cursor = mvcc::RangeCursor::Open(context.member.store(), query);
  const absl::StatusOr<mvcc::RangeCursor::Size> size =
      cursor.ok() ? (*cursor)->Plan() : cursor.status();
  if (context.member.auth().generation() != auth_generation)
    return AnswerPage(context, call, query);
  if (!size.ok()) return call->Finish(size.status());
  context.read_hooks->OnRead(query.key);
  if (size->bytes > kLoopPageBytesMax)
    return AnswerPlannedRange(context, context.page_helpers, call, *std::move(cursor), *size);

  constexpr size_t kTailBytesMax = 16;
  rpc::Message message = context.WithHeader((*cursor)->revision());
  std::string* const out = message.bytes();
  out->reserve(out->size() + size->bytes + kTailBytesMax);
  if (const auto chunk = (*cursor)->Next(SIZE_MAX, UINT64_MAX, out); !chunk.ok())
    return call->Finish(chunk.status());
  member::AppendRangeTail({.count = size->count, .more = size->more}, out);
  call->Respond(std::move(message));
}

// Sorting and filtering read the whole interval, whatever the limit.
bool ReadsWholeInterval(const mvcc::RangeQuery& query) {
  return query.limit <= 0 || query.sort_order == mvcc::SortOrder::kDescend ||
         query.sort_target != mvcc::SortTarget::kKey || query.min_mod_revision != 0 ||
         query.max_mod_revision != 0 || query.min_create_revision != 0 ||
         query.max_create_revision != 0;
}

bool ReadsOneValue(const mvcc::RangeQuery& query) {
  return query.range_end.empty() || query.count_only ||
         (query.limit == 1 && !ReadsWholeInterval(query));
}

bool HasFewKeys(const Context& context, std::string_view key, std::string_view range_end) {
  return range_end.empty() ||
         context.member.store().HasFewKeys(key, range_end, context.options.inline_keys_max);
}

bool ReadsFewKeys(const Context& context, const mvcc::RangeQuery& query) {
  const auto limit_max = static_cast<int64_t>(context.options.inline_keys_max);
  return query.count_only || (!ReadsWholeInterval(query) && query.limit <= limit_max) ||
         HasFewKeys(context, query.key, query.range_end);
}

HelperPool& HelpersFor(const Context& context, const mvcc::RangeQuery& query) {
  return ReadsFewKeys(context, query) ? context.page_helpers : context.helpers;
}

// `query` is `request` decoded.
void RouteRange(const Context& context, const rpc::CallPtr& call, const mvcc::RangeQuery& query,
                std::string_view request) {
  if (ReadsOneValue(query)) return AnswerRange(context, call, query);
  if (!ReadsFewKeys(context, query))
    return AnswerLongRange(context, context.helpers, call, std::string(request));
  if (query.sort_target == mvcc::SortTarget::kValue ||
      base::ExceedsCache(context.member.backend().sizes().file_bytes)) {
    return AnswerLongRange(context, context.page_helpers, call, std::string(request));
  }
  if (query.keys_only) return AnswerRange(context, call, query);
  AnswerPage(context, call, query);
}

void Range(const Context& context, rpc::CallPtr call, std::string_view request) {
  member::RangeView range;
  if (!member::DecodeRange(request, &range)) return call->Finish(UnmarshalError());
  if (absl::Status status = ValidateRange(range); !status.ok()) return call->Finish(status);
  const bool may_read = range.serializable || context.member.ReadNow();
  // A gateway call does not wait for more input: a client's half-close would cancel it.
  if (may_read && (call->local() || ReadsOneValue(range.query)))
    return RouteRange(context, call, range.query, request);
  auto answer = [&context, call, bytes = std::string(request)] {
    if (call->done()) return;
    member::RangeView again;
    if (!member::DecodeRange(bytes, &again)) return call->Finish(UnmarshalError());
    RouteRange(context, call, again.query, bytes);
  };
  // The rest of the input comes first, since it may cancel the call. Otherwise a loop that is
  // behind builds pages for clients that have given up, and their retries keep it behind.
  if (may_read) return call->loop().Post(std::move(answer));
  if (context.member.is_learner()) return call->Finish(member::NotSupportedForLearnerError());
  WhenLinearizable(context, std::move(call), std::move(answer));
}

void RangeStream(const Context& context, rpc::CallPtr call, std::string_view request) {
  member::RangeView range;
  if (!member::DecodeRange(request, &range)) return call->Finish(UnmarshalError());
  if (absl::Status status = ValidateRange(range); !status.ok()) return call->Finish(status);
  const bool by_key = range.query.sort_target == mvcc::SortTarget::kKey;
  if (range.query.sort_order != mvcc::SortOrder::kNone &&
      !(by_key && range.query.sort_order == mvcc::SortOrder::kAscend)) {
    return call->Finish(absl::StatusCode::kUnimplemented,
                        "RangeStream does not support custom sort orders");
  }
  if (range.query.min_mod_revision != 0 || range.query.max_mod_revision != 0 ||
      range.query.min_create_revision != 0 || range.query.max_create_revision != 0) {
    return call->Finish(absl::StatusCode::kUnimplemented,
                        "RangeStream does not support revision filters");
  }
  // Another sort target without an order is let through by etcd, and sorted.
  HelperPool& helpers = HelpersFor(context, range.query);
  if (range.serializable || context.member.ReadNow())
    return StreamRange(context, helpers, std::move(call), std::string(request));
  WhenLinearizable(context, call, [&context, &helpers, call, bytes = std::string(request)] {
    StreamRange(context, helpers, call, bytes);
  });
}

void Put(const Context& context, rpc::CallPtr call, std::string_view request) {
  member::PutView put;
  if (!member::DecodePut(request, &put)) return call->Finish(UnmarshalError());
  const uint64_t cost = member::PutCost(put.key.size(), put.value.size());
  // Room is looked at before the arguments, as etcd does.
  if (!CheckRoom(context, call, cost)) return;
  if (absl::Status status = ValidatePut(put); !status.ok()) return call->Finish(status);
  if (!PassesAutopilot(context, call, put, request, Put)) return;
  ProposeFor(context, std::move(call), member::RequestKind::kPut, request);
}

void DeleteRange(const Context& context, rpc::CallPtr call, std::string_view request) {
  member::DeleteRangeView view;
  if (!member::DecodeDeleteRange(request, &view)) return call->Finish(UnmarshalError());
  if (absl::Status status = ValidateDeleteRange(view); !status.ok()) return call->Finish(status);
  ProposeFor(context, std::move(call), member::RequestKind::kDeleteRange, request);
}

void RespondToReadTxn(const Context& context, const rpc::CallPtr& call,
                      absl::StatusOr<member::Outcome> outcome) {
  if (!outcome.ok()) return call->Finish(outcome.status());
  RespondWithBody(context, *call, outcome->revision, std::move(outcome->body));
}

// Any thread.
absl::StatusOr<member::Outcome> ReadPermittedTxn(const Context& context, const rpc::Call& call,
                                                 const member::TxnView& txn) {
  const uint64_t auth_generation = context.member.auth().generation();
  RETURN_IF_ERROR(CheckRead(context, call, txn));
  auto outcome = member::ReadTxn(context.member.store(), txn);
  if (context.member.auth().generation() != auth_generation)
    RETURN_IF_ERROR(CheckRead(context, call, txn));
  return outcome;
}

bool ReadsFewKeys(const Context& context, const member::TxnView& txn) {
  constexpr size_t kOpsMax = 16;
  const auto compares_few = [&context](const member::CompareView& compare) {
    return HasFewKeys(context, compare.key, compare.range_end);
  };
  const auto reads_few = [&context](const member::OpView& op) {
    const auto* const range = std::get_if<member::RangeView>(&op);
    return range != nullptr && ReadsFewKeys(context, range->query);
  };
  return txn.compares.size() + txn.success.size() + txn.failure.size() <= kOpsMax &&
         std::ranges::all_of(txn.compares, compares_few) &&
         std::ranges::all_of(txn.success, reads_few) && std::ranges::all_of(txn.failure, reads_few);
}

// `txn` is `request` decoded. A long one runs on a helper, or it would hold up other clients.
void AnswerReadTxn(const Context& context, const rpc::CallPtr& call, const member::TxnView& txn,
                   std::string_view request) {
  if (member::IsShort(txn))
    return RespondToReadTxn(context, call, ReadPermittedTxn(context, *call, txn));
  OnHelper(
      ReadsFewKeys(context, txn) ? context.page_helpers : context.helpers, call,
      [&context, &caller = *call,
       bytes = std::string(request)]() -> absl::StatusOr<member::Outcome> {
        member::TxnView again;
        if (!member::DecodeTxn(bytes, &again)) return UnmarshalError();
        return ReadPermittedTxn(context, caller, again);
      },
      [&context](const rpc::CallPtr& done, absl::StatusOr<member::Outcome> outcome) {
        RespondToReadTxn(context, done, std::move(outcome));
      });
}

void Txn(const Context& context, rpc::CallPtr call, std::string_view request) {
  const absl::Status screened =
      ScreenTxn(request, static_cast<int64_t>(context.options.max_txn_ops),
                context.options.max_request_bytes);
  if (!screened.ok()) return call->Finish(screened);
  member::TxnView txn;
  if (!member::DecodeTxn(request, &txn)) return call->Finish(UnmarshalError());
  if (!CheckRoom(context, call, member::TxnCost(txn))) return;
  if (absl::Status status = ValidateTxn(txn, static_cast<int64_t>(context.options.max_txn_ops));
      !status.ok()) {
    if (status == member::TooManyOpsError()) base::LimitReached(base::Limit::kTxnOps);
    return call->Finish(status);
  }
  if (!member::IsReadOnly(txn)) {
    if (!PassesAutopilot(context, call, txn, request, Txn)) return;
    AuditTxn(context, *call, txn);
    if (MayDifferOnEtcd36(context, *call, txn)) return ProposeBesideEtcd36(context, call, request);
    return ProposeFor(context, std::move(call), member::RequestKind::kTxn, request);
  }
  if (member::IsSerializable(txn) || context.member.ReadNow())
    return AnswerReadTxn(context, call, txn, request);
  WhenLinearizable(context, call, [&context, call, bytes = std::string(request)] {
    member::TxnView again;
    if (!member::DecodeTxn(bytes, &again)) return call->Finish(UnmarshalError());
    AnswerReadTxn(context, call, again, bytes);
  });
}

void Compact(const Context& context, rpc::CallPtr call, std::string_view request) {
  pb::CompactionRequest compaction;
  if (!Parse(request, &compaction)) return call->Finish(UnmarshalError());
  ProposeFor(context, std::move(call), member::RequestKind::kCompaction, request);
}

}  // namespace

void RegisterKv(rpc::Server& server, const Context& context) {
  RegisterUnary(server, context, "/etcdserverpb.KV/Range", Range);
  RegisterUnary(server, context, "/etcdserverpb.KV/Put", Put);
  RegisterUnary(server, context, "/etcdserverpb.KV/DeleteRange", DeleteRange);
  RegisterUnary(server, context, "/etcdserverpb.KV/Txn", Txn);
  RegisterUnary(server, context, "/etcdserverpb.KV/Compact", Compact);
  server.RegisterServerStream("/etcdserverpb.KV/RangeStream",
                              [&context](rpc::CallPtr call, std::string_view request) {
                                RangeStream(context, std::move(call), request);
                              });
}

}  // namespace api

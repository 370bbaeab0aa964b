// What a Put, DeleteRange, Range or Txn request does to the store, and the response body it gives.
// Runs on the apply thread within an entry (ReadTxn: on any thread). Bodies are the encoded fields
// of the response message other than its outermost header. Semantics: reference client-api.md 2.3
// to 2.5.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "lease/lessor.h"
#include "member/views.h"
#include "mvcc/store.h"

namespace member {

// The fields `more` and `count` that follow the key-values in a RangeResponse.
void AppendRangeTail(const mvcc::RangeResult& result, std::string* body);

// Whether the txn is one that only reads: both branches hold ranges only.
bool IsReadOnly(const TxnView& request);
// Whether every range in both branches is serializable (also when there is none).
bool IsSerializable(const TxnView& request);

// Whether it has only a few compares and operations, each on a single key.
bool IsShort(const TxnView& request);

struct Outcome {
  int64_t revision = 0;  // for the header
  std::string body;
};

// No gRPC message can be larger. A small txn may ask for the whole key space thousands of times,
// and one that writes does so on every member and again at a restart: so its ranges are not read if
// their sizes add up to more, or else only until they have given this much, and its answer is
// AnswerTooLargeError. Its writes take effect all the same, as with etcd, which fails when it comes
// to send.
inline constexpr uint64_t kTxnRangeBytesMax = INT32_MAX;

// Each runs one request in a store transaction of its own. Other errors leave the store as it was.
absl::StatusOr<Outcome> ApplyPut(mvcc::Store& store, const lease::Lessor& lessor,
                                 const PutView& put);
absl::StatusOr<Outcome> ApplyDeleteRange(mvcc::Store& store, const DeleteRangeView& request);
absl::StatusOr<Outcome> ApplyTxn(mvcc::Store& store, const lease::Lessor& lessor,
                                 const TxnView& request,
                                 uint64_t range_bytes_max = kTxnRangeBytesMax);
// ApplyTxn where nobody waits for the response: the ranges are checked, but not read.
absl::StatusOr<Outcome> ApplyTxnWrites(mvcc::Store& store, const lease::Lessor& lessor,
                                       const TxnView& request);
// A read-only txn at one revision, on any thread.
absl::StatusOr<Outcome> ReadTxn(const mvcc::Store& store, const TxnView& request,
                                uint64_t range_bytes_max = kTxnRangeBytesMax);

}  // namespace member

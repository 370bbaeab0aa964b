// Arbitrary bytes as a TxnRequest, which holds the other requests of the KV service. Our views of
// them must say what the protobuf library reads.
#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>

#include "api/validate.h"
#include "base/check.h"
#include "member/canonical_wire.h"
#include "member/strict_wire.h"
#include "member/views.h"
#include "proto/rpc.pb.h"

namespace {

namespace pb = etcdserverpb;

bool SameCompare(const member::CompareView& ours, const pb::Compare& theirs) {
  const auto target = theirs.target();
  int64_t number = 0;
  if (target == pb::Compare::VERSION) number = theirs.version();
  if (target == pb::Compare::CREATE) number = theirs.create_revision();
  if (target == pb::Compare::MOD) number = theirs.mod_revision();
  if (target == pb::Compare::LEASE) number = theirs.lease();
  return static_cast<int>(ours.result) == theirs.result() &&
         static_cast<int>(ours.target) == target && ours.key == theirs.key() &&
         ours.range_end == theirs.range_end() && ours.number == number &&
         ours.value == (target == pb::Compare::VALUE ? theirs.value() : "");
}

bool SameRange(const member::RangeView& ours, const pb::RangeRequest& theirs) {
  const mvcc::RangeQuery& q = ours.query;
  return q.key == theirs.key() && q.range_end == theirs.range_end() && q.limit == theirs.limit() &&
         q.revision == theirs.revision() && ours.raw_sort_order == theirs.sort_order() &&
         ours.raw_sort_target == theirs.sort_target() &&
         ours.serializable == theirs.serializable() && q.keys_only == theirs.keys_only() &&
         q.count_only == theirs.count_only() && q.min_mod_revision == theirs.min_mod_revision() &&
         q.max_mod_revision == theirs.max_mod_revision() &&
         q.min_create_revision == theirs.min_create_revision() &&
         q.max_create_revision == theirs.max_create_revision();
}

bool SamePut(const member::PutView& ours, const pb::PutRequest& theirs) {
  return ours.key == theirs.key() && ours.value == theirs.value() && ours.lease == theirs.lease() &&
         ours.prev_kv == theirs.prev_kv() && ours.ignore_value == theirs.ignore_value() &&
         ours.ignore_lease == theirs.ignore_lease();
}

bool SameDelete(const member::DeleteRangeView& ours, const pb::DeleteRangeRequest& theirs) {
  return ours.key == theirs.key() && ours.range_end == theirs.range_end() &&
         ours.prev_kv == theirs.prev_kv();
}

bool SameTxn(const member::TxnView& ours, const pb::TxnRequest& theirs);

bool SameOp(const member::OpView& ours, const pb::RequestOp& theirs) {
  if (const auto* range = std::get_if<member::RangeView>(&ours))
    return theirs.has_request_range() && SameRange(*range, theirs.request_range());
  if (const auto* put = std::get_if<member::PutView>(&ours))
    return theirs.has_request_put() && SamePut(*put, theirs.request_put());
  if (const auto* deletion = std::get_if<member::DeleteRangeView>(&ours))
    return theirs.has_request_delete_range() &&
           SameDelete(*deletion, theirs.request_delete_range());
  if (const auto* nested = std::get_if<member::TxnView>(&ours))
    return theirs.has_request_txn() && SameTxn(*nested, theirs.request_txn());
  return theirs.request_case() == pb::RequestOp::REQUEST_NOT_SET;
}

bool SameTxn(const member::TxnView& ours, const pb::TxnRequest& theirs) {
  const auto all = [](const auto& a, const auto& b, auto same) {
    return std::equal(a.begin(), a.end(), b.begin(), b.end(), same);
  };
  return all(ours.compares, theirs.compare(), SameCompare) &&
         all(ours.success, theirs.success(), SameOp) && all(ours.failure, theirs.failure(), SameOp);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  member::TxnView ours;
  const bool decoded = member::DecodeTxn({reinterpret_cast<const char*>(data), size}, &ours);
  // Only large requests are screened, so an unknown field goes first.
  static const std::string& padding =
      *new std::string("\x7a\x80\x80\x04" + std::string(1 << 16, 'p'));
  const absl::Status screened = api::ScreenTxn(
      padding + std::string(reinterpret_cast<const char*>(data), size), 128, padding.size() + 100);
  CHECK(screened.ok() || absl::IsInvalidArgument(screened));
  if (decoded) {
    const absl::Status valid = api::ValidateTxn(ours, 128);
    CHECK(valid.ok() || absl::IsInvalidArgument(valid));
  }
  // An etcd member may put into the log whatever it can parse.
  CHECK(decoded || !member::ParsesInGo(*pb::TxnRequest::descriptor(),
                                       {reinterpret_cast<const char*>(data), size}));
  // Libraries differ in the overlong tags and lengths that they take; what one writes, all read.
  pb::TxnRequest theirs;
  if (!theirs.ParseFromArray(data, static_cast<int>(size))) return 0;
  CHECK(!decoded || SameTxn(ours, theirs));
  const std::string_view sent(reinterpret_cast<const char*>(data), size);
  if (member::ParsesInGo(*pb::TxnRequest::descriptor(), sent)) {
    const std::string canonical = member::Canonical(*pb::TxnRequest::descriptor(), sent);
    member::TxnView logged;
    CHECK(member::IsCanonical(*pb::TxnRequest::descriptor(), canonical));
    CHECK(member::DecodeTxn(canonical, &logged) && SameTxn(logged, theirs));
  }
  const std::string written = theirs.SerializeAsString();
  member::TxnView again;
  CHECK(member::DecodeTxn(written, &again) && SameTxn(again, theirs));
  return 0;
}

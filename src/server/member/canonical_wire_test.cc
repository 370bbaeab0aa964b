#include "member/canonical_wire.h"

#include <string>

#include "base/testing.h"
#include "base/wire.h"
#include "proto/rpc.pb.h"

namespace member {
namespace {

std::string Nested(uint32_t field, const std::string& bytes) {
  std::string out;
  base::wire::AppendBytes(&out, field, bytes);
  return out;
}

// The protobuf library is the oracle: it reads as etcd 3.7 does.
void ExpectRewritten(const std::string& bytes) {
  const auto& type = *etcdserverpb::TxnRequest::descriptor();
  EXPECT_FALSE(IsCanonical(type, bytes));
  const std::string canonical = Canonical(type, bytes);
  EXPECT_TRUE(IsCanonical(type, canonical));

  etcdserverpb::TxnRequest sent;
  etcdserverpb::TxnRequest logged;
  ASSERT_TRUE(sent.ParseFromString(bytes));
  ASSERT_TRUE(logged.ParseFromString(canonical));
  sent.DiscardUnknownFields();
  EXPECT_EQ(logged.DebugString(), sent.DebugString());
}

std::string TxnWithPut(const std::string& put) { return Nested(2, Nested(2, put)); }

TEST(CanonicalWire, WhatALibraryWritesIsCanonical) {
  etcdserverpb::TxnRequest txn;
  txn.add_compare()->set_mod_revision(0);
  txn.add_compare()->set_range_end("z");
  txn.add_success()->mutable_request_put()->set_lease(-1);
  txn.add_success()->mutable_request_txn()->add_failure()->mutable_request_range()->set_key("k");
  EXPECT_TRUE(IsCanonical(*txn.GetDescriptor(), txn.SerializeAsString()));
}

TEST(CanonicalWire, AnOperationThatComesTwiceIsMerged) {
  ExpectRewritten(
      Nested(2, Nested(2, Nested(1, "k") + Nested(2, "v")) + Nested(2, Nested(1, "l"))));
}

TEST(CanonicalWire, AnotherMemberOfAOneofDiscardsTheEarlierOnes) {
  const std::string key = Nested(1, "k");
  ExpectRewritten(Nested(2, Nested(2, Nested(2, "v")) + Nested(3, key) + Nested(2, key)));
  ExpectRewritten(Nested(1, "\x20\x05" + Nested(7, "")));
}

TEST(CanonicalWire, TheLastOfAScalarCounts) {
  ExpectRewritten(TxnWithPut(Nested(1, "a") + "\x18\x01" + Nested(1, "b") + "\x18\x02"));
}

TEST(CanonicalWire, UnknownFieldsWrongWireTypesAndGroupsAreDropped) {
  for (const char* odd : {"\x78\x01", "\x08\x01", "\x1a\x01x", "\x0dwxyz", "\x0b\x08\x01\x0c"})
    ExpectRewritten(TxnWithPut(Nested(1, "k") + odd));
}

TEST(CanonicalWire, AnEmptyRangeEndIsLeftOut) {
  const auto& type = *etcdserverpb::DeleteRangeRequest::descriptor();
  const std::string bytes = Nested(1, "k") + Nested(2, "z") + Nested(2, "");
  EXPECT_FALSE(IsCanonical(type, Nested(1, "k") + Nested(2, "")));
  EXPECT_EQ(Canonical(type, bytes), Nested(1, "k"));
}

TEST(CanonicalWire, PaddedVarintsAreShortened) {
  ExpectRewritten(TxnWithPut(std::string("\x18\x81\x80\x00", 4)));
}

}  // namespace
}  // namespace member

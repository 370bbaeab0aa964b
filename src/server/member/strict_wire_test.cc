// The verdicts are those of google.golang.org/protobuf 1.36.
#include "member/strict_wire.h"

#include <string>

#include "base/testing.h"
#include "base/wire.h"
#include "proto/internal.pb.h"

namespace member {
namespace {

using namespace std::string_literals;

std::string AsField(uint32_t field, const std::string& bytes) {
  std::string out;
  base::wire::AppendBytes(&out, field, bytes);
  return out;
}

bool EntryParses(const std::string& bytes) {
  return ParsesInGo(*etcdserverpb::InternalRaftRequest::descriptor(), bytes);
}

// `fields` in a put, in a compare, and in the put of a nested txn.
void ExpectAtEveryDepth(const std::string& fields, bool parses) {
  SCOPED_TRACE(testing::PrintToString(fields));
  EXPECT_EQ(EntryParses(AsField(4, fields)), parses);
  EXPECT_EQ(EntryParses(AsField(6, AsField(1, fields))), parses);
  EXPECT_EQ(EntryParses(AsField(6, AsField(3, AsField(4, AsField(2, AsField(2, fields)))))),
            parses);
}

TEST(StrictWireTest, VarintsMustFit64Bits) {
  const std::string nine(9, '\xff');
  ExpectAtEveryDepth("\x20" + nine + "\x01", true);
  ExpectAtEveryDepth("\x20\x81\x80\x00"s, true);
  ExpectAtEveryDepth("\x20" + nine + "\x02", false);
  ExpectAtEveryDepth("\x20" + nine + "\x81\x00"s, false);
  ExpectAtEveryDepth("\x20" + nine, false);
  // As a tag, and as a length.
  ExpectAtEveryDepth("\xa0" + std::string(8, '\x80') + "\x02\x01", false);
  ExpectAtEveryDepth("\x7a" + std::string(9, '\x80') + "\x02", false);
}

TEST(StrictWireTest, FieldNumbersAndWireTypesMustBeValid) {
  ExpectAtEveryDepth("\xf8\xff\xff\xff\x0f\x01", true);
  ExpectAtEveryDepth("\x80\x80\x80\x80\x10\x01", false);
  ExpectAtEveryDepth("\x00\x01"s, false);
  ExpectAtEveryDepth("\x7e", false);
  ExpectAtEveryDepth("\x7f", false);
  ExpectAtEveryDepth(
      "\x7d"
      "1234",
      true);
  ExpectAtEveryDepth(
      "\x79"
      "1234",
      false);
}

TEST(StrictWireTest, GroupsMustBeBalancedAndWellFormed) {
  ExpectAtEveryDepth("\x7b\x08\x01\x7c", true);
  ExpectAtEveryDepth("\x7b\x80\x80\x80\x80\x10\x01\x7c", true);
  ExpectAtEveryDepth("\x7b\x80\x80\x80\x80\x40\x01\x7c", false);
  ExpectAtEveryDepth("\x7b\x00\x01\x7c"s, false);
  ExpectAtEveryDepth("\x7b\x74", false);
  ExpectAtEveryDepth("\x7b", false);
  ExpectAtEveryDepth("\x7c", false);
  EXPECT_TRUE(EntryParses(std::string(10001, '\x7b') + std::string(10001, '\x7c')));
  EXPECT_FALSE(EntryParses(std::string(10002, '\x7b') + std::string(10002, '\x7c')));
}

TEST(StrictWireTest, OnlyStringsMustBeUtf8) {
  EXPECT_TRUE(EntryParses(AsField(4, AsField(1, "\xff"))));
  EXPECT_TRUE(EntryParses(AsField(1301, AsField(2, AsField(1, "\xc3\xa9")))));
  EXPECT_FALSE(EntryParses(AsField(1301, AsField(2, AsField(1, "\xff")))));
  EXPECT_FALSE(EntryParses(AsField(1301, AsField(2, AsField(2, "\xed\xa0\x80")))));
}

TEST(StrictWireTest, MessagesNestTenThousandDeep) {
  std::string txn;  // levels 1 and 2 are the entry and its txn
  for (int level = 2; level < 10000; level += 2) txn = AsField(2, AsField(4, txn));
  EXPECT_TRUE(EntryParses(AsField(6, txn)));
  EXPECT_FALSE(EntryParses(AsField(6, AsField(2, AsField(4, txn)))));
}

}  // namespace
}  // namespace member

#include "api/json.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "proto/rpc.pb.h"

namespace api {
namespace {

namespace pb = etcdserverpb;

template <typename Message>
std::string ReadAs(const std::string& json) {
  const auto wire = JsonToWire(json, Message::default_instance());
  if (!wire.ok()) return wire.status().ToString();
  Message message;
  EXPECT_TRUE(message.ParseFromString(*wire));
  return message.ShortDebugString();
}

TEST(Json, PassesOverUnknownFieldsAndWhatFollows) {
  EXPECT_EQ(ReadAs<pb::PutRequest>(R"({"key":"YQ==","no such":[{}]} rest)"), R"(key: "a")");
  EXPECT_EQ(ReadAs<pb::PutRequest>(" "), "");
}

TEST(Json, AnEmptyNameIsUnknownWhereverItStands) {
  EXPECT_EQ(ReadAs<pb::PutRequest>(R"({"":"x","key":"YQ==", "" : {"":1}})"), R"(key: "a")");
  // Within an element of a list the library would begin another element.
  EXPECT_EQ(ReadAs<pb::TxnRequest>(R"({"compare":[{"":{"key":"YQ=="}}]})"), "compare { }");
  EXPECT_EQ(
      ReadAs<pb::TxnRequest>(R"({"success":[{"":{"key":"YQ=="},"request_put":{"key":"Yg=="}}]})"),
      R"(success { request_put { key: "b" } })");
}

TEST(Json, BytesAreBase64OfAnyKind) {
  for (const char* text :
       {"+/+/eA==", "-_-_eA==", "-_-_eA", "-_-_eB", R"(+/+/\neA==\r\n\n)", R"(-_\n-_eA)"}) {
    EXPECT_EQ(ReadAs<pb::PutRequest>(R"({"key":")" + std::string(text) + R"("})"),
              R"(key: "\373\377\277x")")
        << text;
  }
  for (const char* text : {"eA=", "eA=x", "e", "e===", "eA== ", "-/==", "eA.="}) {
    EXPECT_THAT(ReadAs<pb::PutRequest>(R"({"key":")" + std::string(text) + R"("})"),
                testing::HasSubstr("invalid value for bytes key"))
        << text;
  }
}

TEST(Json, IntegersComeInAllFormsOfANumber) {
  for (const char* text : {"20", R"("20")", "2e1", R"("2e1")", "20.0", "0.2E+2", "200e-1"}) {
    EXPECT_EQ(ReadAs<pb::RangeRequest>(R"({"limit":)" + std::string(text) + "}"), "limit: 20");
  }
  EXPECT_EQ(
      ReadAs<pb::RangeRequest>(R"({"limit":-9.223372036854775808e18,"revision":0e999999999999})"),
      "limit: -9223372036854775808");
  for (const char* text : {"2.5", R"("020")", R"(" 20")", R"("+20")", R"("")", "1e-400", "1e400",
                           "9223372036854775808", "-9223372036854775809", "true", "[20]"}) {
    EXPECT_THAT(ReadAs<pb::RangeRequest>(R"({"limit":)" + std::string(text) + "}"),
                testing::HasSubstr("invalid value for int64 limit"))
        << text;
  }
}

TEST(Json, AWrongTypeIsRefused) {
  for (const char* json : {R"({"compare":{}})", R"({"compare":[[]]})", R"({"compare":[null]})",
                           R"({"success":[{"request_range":{"count_only":"true"}}]})",
                           R"({"success":[{"request_range":{"keys_only":1}}]})", "null", "[]"}) {
    EXPECT_THAT(ReadAs<pb::TxnRequest>(json), testing::HasSubstr("invalid value for")) << json;
  }
  EXPECT_THAT(ReadAs<pb::TxnRequest>(R"({"success":[{"request_range":{},"request_put":{}}]})"),
              testing::HasSubstr("is already set"));
}

TEST(Json, NullsAndUnknownNamesOfEnumsCountAsMissing) {
  EXPECT_EQ(ReadAs<pb::TxnRequest>(
                R"({"success":[{"request_put":null,"requestRange":{"key":null,"limit":null,
                    "sort_order":"2","sort_target":4,"x":[null,1e999]}}],"failure":null})"),
            "success { request_range { sort_target: VALUE } }");
}

TEST(Json, StringsAreUnicode) {
  EXPECT_EQ(ReadAs<pb::MemberAddRequest>(R"({"peerURLs":["\u00e9\u20ac\ud83d\ude00\/\n","é"]})"),
            R"(peerURLs: "\303\251\342\202\254\360\237\230\200/\n" peerURLs: "\303\251")");
  for (const char* text :
       {"\xff", "\xc3", R"(\ud83d)", R"(\ude00)", R"(\ud83dx)", R"(\x)", R"(\u12)", "\x01"}) {
    EXPECT_THAT(ReadAs<pb::MemberAddRequest>(R"({"unknown":")" + std::string(text) + R"("})"),
                testing::HasSubstr("INVALID_ARGUMENT"))
        << text;
  }
}

TEST(Json, AStringThatIsEmptyIsNoName) {
  EXPECT_EQ(ReadAs<pb::PutRequest>(R"({"key":"","value":"YQ=="})"), R"(value: "a")");
}

}  // namespace
}  // namespace api

#include "api/json.h"

#include <gmock/gmock.h>
#include <google/protobuf/util/json_util.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>

#include "base/random.h"
#include "base/wire.h"
#include "proto/election.pb.h"
#include "proto/lock.pb.h"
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

// Any fields of `type`, in any order and also twice, with values that are often the default.
std::string DrawWire(const google::protobuf::Descriptor& type, base::Random& random, int depth) {
  using Field = google::protobuf::FieldDescriptor;
  std::string wire;
  const Field* chosen = nullptr;  // of a oneof
  for (int i = 0; i < 2 * type.field_count() && depth < 5; ++i) {
    const auto count = static_cast<uint64_t>(type.field_count());
    const Field* const field = type.field(static_cast<int>(random.Below(count)));
    if (field->containing_oneof() != nullptr) {
      if (chosen != nullptr) continue;
      chosen = field;
    }
    const auto number = static_cast<uint32_t>(field->number());
    if (field->type() == Field::TYPE_MESSAGE) {
      base::wire::AppendBytes(&wire, number, DrawWire(*field->message_type(), random, depth + 1));
    } else if (field->type() == Field::TYPE_STRING) {
      base::wire::AppendBytes(&wire, number, random.OneIn(2) ? "" : "\"\\\né/");
    } else if (field->type() == Field::TYPE_BYTES) {
      base::wire::AppendBytes(&wire, number,
                              std::string(random.Below(70), static_cast<char>(random.Next())));
    } else {
      base::wire::AppendUint(&wire, number, random.OneIn(2) ? random.Below(3) : random.Next());
    }
  }
  base::wire::AppendBytes(&wire, 999, "unknown");
  return wire;
}

void ExpectTheLibrarysJson(const google::protobuf::Descriptor& type, base::Random& random) {
  const auto& prototype =
      *google::protobuf::MessageFactory::generated_factory()->GetPrototype(&type);
  const std::string wire = DrawWire(type, random, 0);
  const std::unique_ptr<google::protobuf::Message> message(prototype.New());
  ASSERT_TRUE(message->ParseFromString(wire));
  google::protobuf::util::JsonPrintOptions options;
  options.preserve_proto_field_names = true;
  std::string expected;
  ASSERT_TRUE(google::protobuf::util::MessageToJsonString(*message, &expected, options).ok());
  EXPECT_EQ(WireToJson(wire, prototype).value_or("an error"), expected) << type.name();
}

TEST(Json, EveryResponseIsPrintedAsByTheLibrary) {
  base::SeededRandom random(1);
  for (const auto* file :
       {pb::RangeRequest::descriptor()->file(), v3lockpb::LockRequest::descriptor()->file(),
        v3electionpb::LeaderRequest::descriptor()->file()}) {
    for (int service = 0; service < file->service_count(); ++service) {
      for (int call = 0; call < 20 * file->service(service)->method_count(); ++call)
        ExpectTheLibrarysJson(*file->service(service)->method(call / 20)->output_type(), random);
    }
  }
}

TEST(Json, WhatIsNoResponseIsNotPrinted) {
  std::string deep;
  for (int level = 0; level < 60; ++level) {
    std::string op;
    base::wire::AppendBytes(&op, 4, std::exchange(deep, {}));
    base::wire::AppendBytes(&deep, 3, op);
  }
  for (const std::string& wire : {std::string("\x0a\x05"), std::string("\x08\x01"), deep})
    EXPECT_TRUE(absl::IsInternal(WireToJson(wire, pb::TxnResponse::default_instance()).status()));
  EXPECT_FALSE(WireToJson("\x12\x01\xff", pb::AuthUserListResponse::default_instance()).ok());
}

}  // namespace
}  // namespace api

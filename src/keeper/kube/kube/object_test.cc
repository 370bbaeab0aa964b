#include "kube/object.h"

#include "absl/strings/escaping.h"
#include "base/testing.h"
#include "base/wire.h"

namespace kube {
namespace {

using base::StatusIs;
using nlohmann::json;
using testing::HasSubstr;

std::string Wire(uint32_t field, std::string_view bytes) {
  std::string out;
  base::wire::AppendBytes(&out, field, bytes);
  return out;
}

std::string Stored(std::string_view api_version, std::string_view kind, std::string_view object) {
  return std::string("k8s\0", 4) + Wire(1, Wire(1, api_version) + Wire(2, kind)) + Wire(2, object);
}

TEST(Decode, RefusesEveryTruncation) {
  const std::string pod = Stored("v1", "Pod", Wire(1, Wire(1, "web")) + Wire(2, Wire(10, "node")));
  const std::string custom = R"({"apiVersion":"a.io/v1","kind":"A"})";
  for (const std::string& whole : {pod, custom}) {
    ASSERT_OK(Decode(whole));
    for (size_t size = 0; size < whole.size(); ++size) {
      EXPECT_FALSE(Decode(whole.substr(0, size)).ok()) << size;
    }
  }
}

TEST(Decode, SaysWhereProtobufIsMalformed) {
  EXPECT_THAT(Decode(Stored("v1", "Pod", Wire(2, Wire(2, "\x0a\x7f")))),
              StatusIs(absl::StatusCode::kDataLoss, HasSubstr("at spec.containers[0]")));
}

TEST(Decode, RefusesWhatIsNoObject) {
  for (const char* value : {"", "hello", "{}", R"({"apiVersion":"v1","kind":"A","metadata":3})"}) {
    EXPECT_THAT(Decode(value), StatusIs(absl::StatusCode::kInvalidArgument)) << value;
  }
  EXPECT_THAT(Decode("k8s:enc:aescbc:v1:k:x"), StatusIs(absl::StatusCode::kFailedPrecondition));
}

TEST(Decode, ReportsUnknownFieldsAndKeepsThemForEncoding) {
  const std::string container = Wire(1, "api") + Wire(900, "new");
  const std::string stored = Stored("v1", "Pod", Wire(2, Wire(2, container)));
  ASSERT_OK_AND_ASSIGN(const Object shown, Decode(stored));
  EXPECT_THAT(Omissions(shown), HasSubstr("spec.containers[0].#900"));
  EXPECT_THAT(shown.json.dump(), testing::Not(HasSubstr(kUnknownMember)));

  ASSERT_OK_AND_ASSIGN(const Object kept, Decode(stored, {.keep_unknown = true}));
  EXPECT_THAT(EncodeProtobuf(kept.json), base::IsOkAndHolds(HasSubstr(Wire(900, "new"))));
}

TEST(Decode, ShowsTheMetadataOfAnUnknownKind) {
  const std::string stored = Stored("apps/v9", "Gadget", Wire(1, Wire(1, "g")) + Wire(2, "spec"));
  ASSERT_OK_AND_ASSIGN(const Object object, Decode(stored, {.keep_unknown = true}));
  EXPECT_FALSE(object.known_kind);
  EXPECT_EQ(TextAt(object.json, "metadata.name"), "g");
  EXPECT_THAT(Omissions(object), HasSubstr("kind Gadget of apps/v9"));
  EXPECT_THAT(EncodeProtobuf(object.json), base::IsOkAndHolds(HasSubstr(Wire(2, "spec"))));
}

TEST(Decode, ReplacesBytesThatAreNotUtf8) {
  ASSERT_OK_AND_ASSIGN(const Object object, Decode(Stored("v1", "Pod", Wire(1, Wire(1, "a\xff")))));
  EXPECT_EQ(TextAt(object.json, "metadata.name"), "a\xef\xbf\xbd");
}

TEST(Decode, LimitsNesting) {
  std::string schema;
  for (int i = 0; i < kNestingMax; ++i) schema = Wire(28, schema);  // not: {not: ...}
  const std::string crd = Stored("apiextensions.k8s.io/v1", "CustomResourceDefinition",
                                 Wire(2, Wire(7, Wire(4, Wire(1, schema)))));
  for (const std::string& value : {crd, "{\"a\":" + std::string(100'000, '['),
                                   "\xd9\xd9\xf7" + std::string(100'000, '\x81')}) {
    EXPECT_THAT(Decode(value), StatusIs(absl::StatusCode::kInvalidArgument, HasSubstr("nested")));
  }
}

TEST(Decode, ReadsCborWithByteStrings) {
  const std::string cbor = "\xd9\xd9\xf7\xa3" + std::string("\x4a") + "apiVersion" + "\x44" +
                           "a/v1" + "\x44" + "kind" + "\x61" + "A" + "\x41" + "x" +
                           absl::HexStringToBytes("9f201903e8f93e00f5f6d6426869ff");
  ASSERT_OK_AND_ASSIGN(const Object object, Decode(cbor));
  EXPECT_EQ(object.json,
            json::parse(R"({"apiVersion":"a/v1","kind":"A","x":[-1,1000,1.5,true,null,"aGk="]})"));
}

TEST(Decode, ShowsAStoredCrdInTheVersionThatIsServed) {
  ASSERT_OK_AND_ASSIGN(const Object crd, Decode(R"({"apiVersion":"apiextensions.k8s.io/v1beta1",
      "kind":"CustomResourceDefinition","spec":{"version":"a","preserveUnknownFields":false,
      "versions":[{"name":"a","subresources":{}},{"name":"b"}],"validation":{"openAPIV3Schema":{}},
      "additionalPrinterColumns":[{"JSONPath":".x"}],"conversion":{"strategy":"Webhook",
      "webhookClientConfig":{"url":"u"},"conversionReviewVersions":["v1"]}}})"));
  EXPECT_EQ(crd.json, json::parse(R"({"apiVersion":"apiextensions.k8s.io/v1",
      "kind":"CustomResourceDefinition","spec":{"versions":[
      {"name":"a","subresources":{},"schema":{"openAPIV3Schema":{}},
       "additionalPrinterColumns":[{"jsonPath":".x"}]},
      {"name":"b","schema":{"openAPIV3Schema":{}},"additionalPrinterColumns":[{"jsonPath":".x"}]}],
      "conversion":{"strategy":"Webhook",
      "webhook":{"clientConfig":{"url":"u"},"conversionReviewVersions":["v1"]}}}})"));
}

TEST(EncodeProtobuf, KeepsTheUnionsOfACrdSchema) {
  const json schema = json::parse(R"({"additionalProperties":false,"additionalItems":{"type":"a"},
      "items":[{"maximum":1.5}],"dependencies":{"a":["b"],"c":{"minimum":2}},"enum":[1,null,"x"]})");
  json crd = {{"apiVersion", "apiextensions.k8s.io/v1"}, {"kind", "CustomResourceDefinition"}};
  crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"] = schema;
  ASSERT_OK_AND_ASSIGN(const std::string encoded, EncodeProtobuf(crd));
  ASSERT_OK_AND_ASSIGN(const Object object, Decode(encoded));
  EXPECT_EQ(At(ListAt(object.json, "spec.versions").at(0), "schema.openAPIV3Schema"), schema);
}

}  // namespace
}  // namespace kube

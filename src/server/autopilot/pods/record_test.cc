#include "pods/record.h"

#include "base/testing.h"
#include "pods/kube_api.h"
#include "pods/pod_state.h"

namespace pods {
namespace {

// As 0.4.0 stores it.
constexpr std::string_view kStored =
    R"({"kind":"ConfigMap","metadata":{"name":"kv-record","resourceVersion":"7",)"
    R"("annotations":{"engram/survivor":"kv-1"}},"data":{"cluster":"c1",)"
    R"("members":"1 a\n10 ffffffffffffffff\n","epoch":"3","position":"12","restored":"latest",)"
    R"("served":"true"}})";

TEST(PodRecord, ReadsWhatWasStored) {
  const Record expected{0xc1, "latest", true, {{0xa, 1}, {UINT64_MAX, 10}}, "kv-1", "7", 12, 3};
  EXPECT_EQ(DecodeRecord(kStored).value_or(Record()), expected);
  EXPECT_EQ(DecodeRecord(EncodeRecord({}, expected)).value_or(Record()), expected);
  const Admission admission = DecodeAdmission("3 0b1c-2d");
  EXPECT_EQ(admission.epoch, 3);
  EXPECT_EQ(admission.pod_uid, "0b1c-2d");
}

TEST(PodRecord, AnEditedOneIsNeverTakenForNone) {
  for (const auto& [from, to] :
       {std::pair("\"c1\"", "\"\""), std::pair("\"true\"", "true"), std::pair("1 a", "1 z"),
        std::pair("10 f", "99 f"), std::pair("12", "-1"), std::pair("\"data\"", "\"other\""),
        std::pair("}}", "")}) {
    std::string text(kStored);
    text.replace(text.find(from), std::string_view(from).size(), to);
    EXPECT_TRUE(absl::IsDataLoss(DecodeRecord(text).status())) << text;
  }
  EXPECT_TRUE(absl::IsUnavailable(DecodeFailure(404, "a proxy's page")));
  EXPECT_TRUE(absl::IsNotFound(DecodeFailure(404, R"({"reason":"NotFound"})")));
}

TEST(PodRecord, AViewThatIsBehindDropsOnlyRemovedMembers) {
  const auto names = ParseNames("kv", "kv-1", "https://kv-1.kv-headless.shop.svc:2380");
  ASSERT_TRUE(names.ok());
  const cluster::Membership::View view{
      .members = {{0xa, {.peer_urls = {"https://kv-10.kv-headless.shop.svc:2380"}}},
                  {0xb, {.peer_urls = {"https://elsewhere:2380"}}}},
      .removed = {0xc}};
  EXPECT_EQ(Updated({.members = {{0xc, 2}, {0xd, 3}}, .survivor = "kv-0"}, *names, 5, view),
            (Record{.cluster_id = 5, .served = true, .members = {{0xa, 10}, {0xd, 3}}}));
}

TEST(PodRecord, OnlyAScaleGivesTheReplicas) {
  EXPECT_EQ(DecodeReplicas(R"({"kind":"Scale","spec":{"replicas":3}})").value_or(-1), 3);
  EXPECT_EQ(DecodeReplicas(R"({"kind":"Scale","spec":{}})").value_or(-1), 0);
  EXPECT_FALSE(DecodeReplicas("{}").ok());
  EXPECT_FALSE(DecodeReplicas(R"({"kind":"Scale","spec":{"replicas":-1}})").ok());
}

TEST(PodRecord, AnotherPodAtTheAddressCountsAsSilence) {
  const std::string empty = EncodePodState({.holding = Holding::kNothing}, "http://kv-2.h:2380");
  EXPECT_EQ(DecodePodState(empty, "http://kv-2.h:2380").value_or(PodState()).holding,
            Holding::kNothing);
  EXPECT_FALSE(DecodePodState(empty, "http://kv-1.h:2380").ok());
  EXPECT_FALSE(DecodePodState("", "http://kv-1.h:2380").ok());
}

}  // namespace
}  // namespace pods

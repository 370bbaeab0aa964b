#include "undelete/volumes.h"

#include "base/testing.h"

namespace undelete {
namespace {

Json VolumeWith(const char* policy, const char* phase) {
  Json volume = Json::parse(R"({"spec":{"claimRef":{"namespace":"a","name":"c","uid":"old"}}})");
  volume["spec"]["persistentVolumeReclaimPolicy"] = policy;
  volume["status"]["phase"] = phase;
  return volume;
}

VolumeDecision DecisionFor(const char* policy, const Json& live, const Json& live_claim) {
  const Step step{.key = {.resource = "persistentvolumes", .name = "v"},
                  .object = VolumeWith(policy, "Bound")};
  return DecideVolume(
      {.step = step, .live = live, .live_claim = live_claim, .claim_planned = true});
}

Json ClaimUsing(const char* volume) {
  return {{"metadata", {{"uid", "new"}}}, {"spec", {{"volumeName", volume}}}};
}

TEST(DecideVolume, CreatesAMissingVolumeOnlyIfItsStorageWasRetained) {
  const VolumeDecision retained = DecisionFor("Retain", nullptr, nullptr);
  EXPECT_EQ(retained.action, Action::kCreate);
  EXPECT_EQ(retained.claim_ref, Json::parse(R"({"namespace":"a","name":"c"})"));
  EXPECT_TRUE(DecisionFor("Delete", nullptr, nullptr).data_lost);
}

TEST(DecideVolume, DoesNotCreateAReclaimedVolumeForARestoredClaim) {
  Json claim = ClaimUsing("v");
  EXPECT_EQ(DecisionFor("Delete", nullptr, claim).action, Action::kFail);
  claim["metadata"]["uid"] = "old";
  EXPECT_EQ(DecisionFor("Delete", nullptr, claim).action, Action::kCreate);
}

TEST(DecideVolume, NeverGivesAUidToAVolumeThatWouldBeReclaimed) {
  EXPECT_EQ(
      DecisionFor("Retain", VolumeWith("Retain", "Released"), ClaimUsing("v")).claim_ref["uid"],
      "new");
  EXPECT_FALSE(DecisionFor("Delete", VolumeWith("Delete", "Released"), ClaimUsing("v"))
                   .claim_ref.contains("uid"));
}

TEST(DecideVolume, LeavesAVolumeWhoseClaimNowUsesAnother) {
  const VolumeDecision decision =
      DecisionFor("Retain", VolumeWith("Retain", "Released"), ClaimUsing("w"));
  EXPECT_EQ(decision.action, Action::kKeep);
  EXPECT_THAT(decision.warning, testing::HasSubstr("has the old data"));
}

}  // namespace
}  // namespace undelete

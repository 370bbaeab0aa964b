#include "undelete/volumes.h"

#include <fmt/format.h>

#include "kube/metadata.h"

namespace undelete {
namespace {

bool ClaimUses(const Json& claim, const Step& volume) {
  return kube::TextAt(claim, "spec.volumeName") == volume.key.name;
}

Json ClaimRefFor(const VolumeFacts& facts) {
  Json reference = kube::At(facts.step.object, "spec.claimRef");
  kube::EraseAt(reference, "resourceVersion");
  kube::EraseAt(reference, "uid");
  if (reference.is_object() && ClaimUses(facts.live_claim, facts.step)) {
    reference["uid"] = kube::TextAt(facts.live_claim, "metadata.uid");
  }
  return reference;
}

VolumeDecision DecideMissingVolume(const VolumeFacts& facts) {
  const Json& volume = facts.step.object;
  const std::string name = kube::DisplayName(facts.step.key);
  const std::string policy = kube::TextAt(volume, "spec.persistentVolumeReclaimPolicy");
  // Storage is reclaimed only after its claim is deleted, and a restored claim has another UID.
  const bool used = ClaimUses(facts.live_claim, facts.step);
  const bool never_released =
      used && kube::At(facts.live_claim, "metadata.uid") == kube::At(volume, "spec.claimRef.uid");
  const bool safe =
      IsRetained(volume) || ClaimOfVolume(volume).name.empty() || never_released || facts.retained;
  if (safe || facts.step.named) {
    return {.action = Action::kCreate,
            .warning = safe ? ""
                            : fmt::format("{} has the reclaim policy {}: check that its storage "
                                          "still exists",
                                          name, policy),
            .hold = !IsRetained(volume) && (facts.retained || IsTerminating(facts.live_claim)),
            .claim_ref = ClaimRefFor(facts)};
  }
  if (used) {
    return {.action = Action::kFail,
            .detail = fmt::format("it was deleted with its data (policy {}): delete {}, which "
                                  "waits for it, and run again for a new, empty volume",
                                  policy, kube::DisplayName(ClaimOfVolume(volume)))};
  }
  return {.action = Action::kSkip,
          .detail = "deleted with its data",
          .warning = fmt::format(
              "{} was deleted with its claim (policy {}): its data is not in etcd and cannot be "
              "brought back{}",
              name, policy,
              facts.claim_planned ? fmt::format("; {} asks for a new, empty volume",
                                                kube::DisplayName(ClaimOfVolume(volume)))
                                  : ""),
          .data_lost = true};
}

}  // namespace

void HoldVolume(const std::string& policy, Json& volume) {
  kube::MemberAt(volume, {"spec", "persistentVolumeReclaimPolicy"}) = "Retain";
  kube::MemberAt(volume, {"metadata", "annotations", kPolicyAnnotation}) = policy;
}

bool IsSafelyBound(const Json& volume, const Json& claim) {
  // Provisioners go by the phase alone.
  const std::string phase = kube::TextAt(volume, "status.phase");
  if (phase == "Released" || phase == "Failed" || IsTerminating(volume)) return false;
  return ClaimOfVolume(volume).name.empty() ||
         (!claim.is_null() && !IsTerminating(claim) &&
          kube::At(claim, "metadata.uid") == kube::At(volume, "spec.claimRef.uid") &&
          kube::At(claim, "spec.volumeName") == kube::At(volume, "metadata.name"));
}

VolumeDecision DecideVolume(const VolumeFacts& facts) {
  if (facts.live.is_null()) return DecideMissingVolume(facts);
  const kube::ObjectKey claim = ClaimOfVolume(facts.step.object);
  if (!facts.claim_planned) return {};

  const std::string name = kube::DisplayName(facts.step.key);
  const kube::ObjectKey holder = ClaimOfVolume(facts.live);
  if (!holder.name.empty() && holder != claim) {
    return {.action = Action::kFail,
            .detail = fmt::format("it now belongs to {}, so {} stays Pending",
                                  kube::DisplayName(holder), kube::DisplayName(claim))};
  }
  if (!facts.live_claim.is_null() && !ClaimUses(facts.live_claim, facts.step)) {
    return {.warning = fmt::format("{} exists and does not use {}, which has the old data: delete "
                                   "that claim and run again to get it back",
                                   kube::DisplayName(claim), name)};
  }
  const std::string bound_to = kube::TextAt(facts.live, "spec.claimRef.uid");
  if (!bound_to.empty() && bound_to == kube::TextAt(facts.live_claim, "metadata.uid")) return {};

  const std::string policy = kube::TextAt(facts.live, "spec.persistentVolumeReclaimPolicy");
  const std::string phase = kube::TextAt(facts.live, "status.phase");
  const bool reclaiming = !IsRetained(facts.live) && (phase == "Released" || phase == "Failed");
  VolumeDecision decision{
      .action = Action::kRebind,
      .detail = fmt::format("({}, policy {}) to {}", phase, policy, kube::DisplayName(claim)),
      .claim_ref = ClaimRefFor(facts)};
  if (reclaiming) {
    // The controller reclaims a released volume whose claim is not in its cache yet.
    kube::EraseAt(decision.claim_ref, "uid");
    decision.warning = fmt::format(
        "{} was released with the policy {}: its data may be deleted already", name, policy);
  }
  return decision;
}

}  // namespace undelete

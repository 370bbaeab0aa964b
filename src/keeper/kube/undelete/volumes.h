// What happens to a persistent volume and its claim. Internal to this folder; pure, thread-safe.
#pragma once

#include <string>

#include "undelete/plan.h"

namespace undelete {

// On a volume that has the reclaim policy Retain only until it is bound again: its own policy.
inline constexpr const char* kPolicyAnnotation = "engram-keeper/reclaim-policy";
// Sets that policy and annotation, in a volume or in a patch for it.
void HoldVolume(const std::string& policy, Json& volume);
// Whether any reclaim policy would leave the volume alone.
bool IsSafelyBound(const Json& volume, const Json& claim);

struct VolumeFacts {
  const Step& step;
  const Json& live;            // null: the volume is gone
  const Json& live_claim;      // null: the claim that it had is gone
  bool claim_planned = false;  // the plan creates that claim
  bool retained = false;       // if it is gone, it went with the policy Retain
};

struct VolumeDecision {
  Action action = Action::kKeep;
  std::string detail;
  std::string warning;
  bool data_lost = false;  // the claim has to ask for a new volume
  bool hold = false;       // kCreate: with HoldVolume
  // kCreate and kRebind: the volume's spec.claimRef. Until the claim exists it has no UID, which
  // reserves the volume for the claim's name. With a UID that no claim has, the volume controller
  // would reclaim the volume.
  Json claim_ref;
};

VolumeDecision DecideVolume(const VolumeFacts& facts);

}  // namespace undelete

// What happens to a persistent volume and its claim. Internal to this folder; pure, thread-safe.
#pragma once

#include <string>

#include "undelete/plan.h"

namespace undelete {

struct VolumeFacts {
  const Step& step;
  const Json& live;            // null: the volume is gone
  const Json& live_claim;      // null: the claim that it had is gone
  bool claim_planned = false;  // the plan creates that claim
};

struct VolumeDecision {
  Action action = Action::kKeep;
  std::string detail;
  std::string warning;
  bool data_lost = false;  // the claim has to ask for a new volume
  // kCreate and kRebind: the volume's spec.claimRef. Until the claim exists it has no UID, which
  // reserves the volume for the claim's name. With a UID that no claim has, the volume controller
  // would reclaim the volume.
  Json claim_ref;
};

VolumeDecision DecideVolume(const VolumeFacts& facts);

}  // namespace undelete

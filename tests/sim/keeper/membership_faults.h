// The faults of faults.h that change who the cluster is. One thread.
#pragma once

#include "faults.h"

namespace keeper_sim {

bool RemoveMember(Scene& s);
bool WipeFirstMember(Scene& s);
// Restores a point on another network, and runs one `backup` there with production's configuration.
bool Rehearse(Scene& s);
bool ToggleExpiringKeys(Scene& s);

// Brings a host a step closer to having a voter: removes its wiped member, or adds a learner.
void ReplaceMissingMember(Scene& s, size_t host);

}  // namespace keeper_sim

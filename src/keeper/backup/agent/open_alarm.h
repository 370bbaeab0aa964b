// The alarm that a keeper remembers, so that stores which lose their records do not end it. A
// dispute between members is not remembered: the next comparison finds it again. Pure functions;
// any thread.
#pragma once

#include <optional>

#include "agent/state_file.h"
#include "catalog/inventory.h"

namespace agent {

// None if the snapshot is trusted, or only disputed.
std::optional<OpenAlarm> AlarmOf(const catalog::Object& snapshot);

// Whether the stores have no record of it: neither the mark nor what ended it.
bool StoresLack(const catalog::Inventory& stored, const OpenAlarm& alarm);

// What is to be remembered of `timeline` once the stores were read.
std::optional<OpenAlarm> AlarmAfterReading(const catalog::Inventory& stored,
                                           const catalog::Timeline& timeline,
                                           std::optional<OpenAlarm> remembered);

}  // namespace agent

// Flags and feature gates that are accepted, so that etcd's command lines work, and do nothing.
// Pure functions.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "config.h"

namespace engram {

// Why a flag never has an effect; empty if it can have one.
std::string_view WhyIneffective(std::string_view flag);

struct IneffectiveSetting {
  std::string flag;  // "--enable-pprof", "--feature-gates=PriorityRequest"
  std::string_view reason;
};
// What `config` sets in vain, also because another setting that it needs is missing. Each once.
std::vector<IneffectiveSetting> IneffectiveSettings(const Config& config,
                                                    const std::vector<FeatureGate>& gates);

}  // namespace engram

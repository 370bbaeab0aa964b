// How this member calls its peers, from its configuration. Main thread, at the start.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "api/corruption_checker.h"
#include "config.h"
#include "net/http_client.h"

namespace engram {

// Checks --peer-local-addr or, under the gate SetMemberLocalAddr, takes it from the first
// advertised peer URL that has an IP address other than a loopback or unspecified one.
absl::Status ChoosePeerLocalAddress(const std::vector<FeatureGate>& gates, Config* config);

net::HttpClientOptions PeerClientOptions(const Config& config);

// `restarted`: the member had a WAL. A new one has nothing to compare.
api::CorruptionCheckOptions CorruptionCheckOptionsOf(const Config& config,
                                                     const std::vector<FeatureGate>& gates,
                                                     bool restarted);
bool HasCorruptionChecks(const Config& config, const std::vector<FeatureGate>& gates);

}  // namespace engram

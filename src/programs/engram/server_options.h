// Translates a Config into the options of the member, its transport and its API.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "api/api.h"
#include "auth/options.h"
#include "config.h"
#include "flags.h"
#include "member/options.h"
#include "net/url_matcher.h"
#include "peer/http_transport.h"

namespace engram {

// The peer URLs of --initial-cluster by name, if they agree with this member's own.
absl::StatusOr<std::map<std::string, std::vector<std::string>>> InitialCluster(
    const Config& config, net::UrlMatcher& matcher);

// `matcher` outlives the result.
member::MemberOptions MemberOptionsOf(const Config& config, const Retention& retention,
                                      const std::vector<FeatureGate>& gates,
                                      std::map<std::string, std::vector<std::string>> cluster,
                                      net::UrlMatcher& matcher);
// Reads the key files of --auth-token.
absl::StatusOr<auth::Options> AuthOptionsOf(const Config& config);
peer::HttpTransportOptions TransportOptionsOf(const Config& config, base::Metrics& metrics);
api::MetricsOptions MetricsOptionsOf(const Config& config, const std::vector<FeatureGate>& gates);
api::ApiOptions ApiOptionsOf(const Config& config, const auth::Options& auth_options);
api::HttpOptions HttpOptionsOf(const Config& config, const std::vector<std::string>& command_line,
                               peer::HttpTransport& transport);

// etcd's line with the settings of a start.
void LogConfig(const Config& c, const std::vector<FeatureGate>& gates, bool initialized);

}  // namespace engram

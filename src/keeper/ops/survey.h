// What is left of a cluster at its client ports. Blocking.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "capture/cluster.h"
#include "ops/context.h"
#include "restore/loss.h"

namespace ops {

struct Survey {
  std::vector<std::string> endpoints;  // that were asked

  std::vector<capture::MemberState> answering;
  bool has_quorum = false;  // in the view; or, in doubt, a member of the view knows a leader
  std::string refusing;     // an endpoint that is alive, but rejects this keeper
  std::vector<std::string> silent;  // endpoints that neither respond nor refuse connections

  capture::ClusterView view;  // only if a member knows a leader, or a history is expected
};

Survey SurveyCluster(const Context& context,
                     const std::optional<capture::ExpectedHistory>& expected = std::nullopt);
// For a restore of members with these peer URLs; none: of the last known voters. If it would take a
// voter's place and the endpoints show no quorum, all voters are asked as if they were endpoints.
Survey SurveyForRestore(const Context& context, const capture::ExpectedHistory& expected,
                        const std::vector<std::string>& peer_urls);
// Only the members that respond; quick if there are none. Warns if they are several clusters.
restore::Live LiveMembers(const Context& context, const capture::ExpectedHistory& expected = {});
restore::Live LiveOf(const capture::ClusterView& view);

void WarnOfSilent(const Context& context, const Survey& survey);
// The error message for `survey.refusing`.
std::string RefusingText(const Survey& survey);

}  // namespace ops

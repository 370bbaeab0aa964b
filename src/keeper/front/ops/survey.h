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
  // Client URLs of former voters at which something runs that is not known to be this cluster.
  std::vector<std::string> occupied;
  std::vector<std::string> left_running;  // old members that a restore to other hosts ignores

  capture::ClusterView view;  // only if a member knows a leader, or a history is expected
};

Survey SurveyCluster(const Context& context,
                     const std::optional<capture::ExpectedHistory>& expected = std::nullopt);
// For a restore of members with these peer URLs; none: of the last known voters. If the endpoints
// show no quorum, those voters are asked too. They count as endpoints if one's place is taken.
Survey SurveyForRestore(const Context& context, const capture::ExpectedHistory& expected,
                        const std::vector<std::string>& peer_urls);
// Only the members that respond; quick if there are none. Warns if they are several clusters.
restore::Live LiveMembers(const Context& context, const capture::ExpectedHistory& expected = {});
restore::Live LiveOf(const capture::ClusterView& view);

void WarnOfPossibleMembers(const Context& context, const Survey& survey);
// The error message for `survey.refusing`.
std::string RefusingText(const Context& context, const Survey& survey);

}  // namespace ops

// What is left of a cluster at its configured endpoints. Blocking.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "capture/cluster.h"
#include "ops/context.h"
#include "restore/loss.h"

namespace ops {

struct Survey {
  std::vector<capture::MemberState> answering;
  bool has_quorum = false;  // in the view; or, in doubt, a member of the view knows a leader
  std::optional<restore::LiveMember> confirmed;  // by a linearizable read
  std::string refusing;             // an endpoint that is alive, but rejects this keeper
  std::vector<std::string> silent;  // endpoints that neither respond nor refuse connections

  capture::ClusterView view;  // only if a member knows a leader, or a history is expected

  std::vector<restore::LiveMember> Live() const;
};

Survey SurveyCluster(const Context& context,
                     const std::optional<capture::ExpectedHistory>& expected = std::nullopt);
// Only the members that respond; quick if there are none. Warns if they are several clusters.
std::vector<restore::LiveMember> LiveMembers(const Context& context);

// Of the members that respond, the one that knows most, with its list of members. One that has a
// quorum goes first, and one that does not list a majority of the accepted voters does not count.
std::optional<capture::MemberState> BestMember(const Survey& survey,
                                               const capture::HistoryMark& known = {});
// Those voters that `best` lists which serve no linearizable read for its cluster.
std::vector<catalog::Member> FailedMembers(const Context& context,
                                           const capture::MemberState& best);

void WarnOfSilent(const Context& context, const Survey& survey);
// The error message for `survey.refusing`.
std::string RefusingText(const Survey& survey);

}  // namespace ops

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
  bool has_quorum = false;                       // a member knows a leader
  std::optional<restore::LiveMember> confirmed;  // by a linearizable read
  std::string refusing;             // an endpoint that is alive, but rejects this keeper
  std::vector<std::string> silent;  // endpoints that neither respond nor refuse connections

  std::vector<restore::LiveMember> Live() const;
};

Survey SurveyCluster(const Context& context);
// Only the members that respond; quick if there are none.
std::vector<restore::LiveMember> LiveMembers(const Context& context);

void WarnOfSilent(const Context& context, const Survey& survey);
// The error message for `survey.refusing`.
std::string RefusingText(const Survey& survey);

}  // namespace ops

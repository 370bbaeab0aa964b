// Asks the configured endpoints what is left of the cluster. Blocking; main thread only.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "capture/cluster.h"
#include "commands.h"
#include "restore/loss.h"

namespace keeper {

struct Survey {
  std::vector<capture::MemberState> answering;
  bool has_quorum = false;                       // a member knows a leader
  std::optional<restore::LiveMember> confirmed;  // by a linearizable read
  std::string refusing;             // an endpoint that is alive, but refuses this keeper
  std::vector<std::string> silent;  // endpoints that accept connections and do not answer

  std::vector<restore::LiveMember> Live() const;
};

Survey SurveyCluster(const Session& session);
// Only who answers; quick where nobody does.
std::vector<restore::LiveMember> LiveMembers(const Session& session);

void WarnOfSilent(const Survey& survey);
// What to tell about `survey.refusing`.
std::string RefusingText(const Survey& survey);

}  // namespace keeper

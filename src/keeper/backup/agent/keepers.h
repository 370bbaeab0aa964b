// Which keepers a cluster has, and what each of them says, by their recorded verdicts.
//
// Nothing lists a cluster's keepers, and a dead one cannot report its death. So each one that has
// recorded a verdict is expected to go on, and is silent if it does not. It is no longer expected
// once a person retires it, a new keeper begins on its host, or a restore replaces its cluster.
// In the Helm chart, where pods come and go, it also ends with the member of its host's name.
// Pure functions; any thread.
#pragma once

#include <chrono>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "repository/verdicts.h"

namespace agent {

// Three verdicts are missing then.
inline constexpr base::Duration kSilentAfter = std::chrono::minutes(3);

struct KeeperState {
  enum State { kProtected, kAtRisk, kStopped, kSilent };

  std::string writer;
  std::string host;  // empty: none of its records can be read
  State state = kSilent;
  catalog::Time at{0};  // of its last verdict, to which the rest belongs
  std::optional<base::Duration> rpo;
  std::vector<repository::Cause> causes;
  bool dated_ahead = false;  // so its age cannot be told, and it counts as silent

  bool Runs() const { return state == kProtected || state == kAtRisk; }
  bool SawQuorum() const;  // by its last verdict
  const std::string& Name() const { return host.empty() ? writer : host; }
  std::string_view StateText() const;
  std::string SilenceText() const;
};

// What the keepers on these hosts have recorded, for a reader elsewhere.
catalog::Risk RiskOn(const std::vector<std::string>& hosts, const repository::Cause& cause);

// Those that are expected, by host.
std::vector<KeeperState> KeepersNow(const std::vector<repository::KeeperRecord>& records,
                                    catalog::Time now);

// From when on a keeper, one of `records`, is not expected if it stays silent after `diary`.
std::optional<catalog::Time> ReleasedAt(const std::vector<repository::KeeperRecord>& records,
                                        const repository::KeeperRecord& keeper,
                                        const repository::Diary& diary);

}  // namespace agent

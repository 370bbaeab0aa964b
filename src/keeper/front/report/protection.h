// How well one cluster was protected in a period, from the diaries of all its keepers.
//
// At each time, the cluster was at risk if a keeper said so, or if one was silent while another
// reported; unknown if no keeper has a record; and otherwise protected. Its RPO is that of the
// keeper that was furthest ahead. Pure function; any thread.
#pragma once

#include <chrono>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "repository/drill_results.h"
#include "repository/verdicts.h"

namespace report {

struct Period {
  catalog::Time from{0}, to{0};
  base::Duration Length() const { return to - from; }
  friend bool operator==(const Period&, const Period&) = default;
};

struct RiskCause {
  catalog::RiskKind kind = catalog::RiskKind::kDaemonProblem;
  std::string text;               // the last one
  std::set<std::string> keepers;  // that said so, or were silent; by host
};

struct TimeAtRisk {
  Period period;
  std::vector<RiskCause> causes;  // in the order in which they arose
};

struct Day {
  Period period;  // a day of UTC, or its part within the report
  base::Duration protected_for{0}, at_risk_for{0};
  std::optional<base::Duration> worst_rpo;
};

struct Protection {
  base::Duration protected_for{0}, at_risk_for{0}, unknown_for{0};
  // An upper bound: a diary has the worst RPO of up to a day, or of an hour at risk. What a drill
  // has measured counts too.
  std::optional<base::Duration> worst_rpo;
  base::Duration without_rpo_for{0};  // keepers reported, but none knew a restore point's age
  std::vector<TimeAtRisk> at_risk;    // in order, like the rest
  std::vector<Period> unknown;
  std::vector<Day> days;
};

// A daemon learns of a drill that it did not run only from a store, which it may not reach. For so
// long, a drill that failed counts by its own record.
inline constexpr base::Duration kDrillLearnedWithin = std::chrono::minutes(20);

// `drills` are in order, and may begin before the period.
Protection ProtectionIn(const Period& period, const std::vector<repository::KeeperRecord>& keepers,
                        const std::vector<repository::RecordedDrill>& drills);

}  // namespace report

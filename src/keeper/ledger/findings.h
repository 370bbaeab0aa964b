// Records about findings are notes on names that no object has, which older programs can read. Pure
// functions; any thread.
#pragma once

#include <string>
#include <utility>

#include "ledger/record.h"

namespace ledger {

inline std::string FindingsFolder(const std::string& cluster) { return cluster + "/findings/"; }
inline std::string ReportedFindingName(const std::string& cluster) {
  return FindingsFolder(cluster) + "reported";
}

// What only a writer could see. It is a finding for every reader until a person acknowledges it.
inline Fact ReportedFinding(const std::string& cluster, std::string text) {
  return Annotated{.name = ReportedFindingName(cluster), .note = std::move(text)};
}

}  // namespace ledger

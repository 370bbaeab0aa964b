// Records about findings are notes on names that no object has, which older programs can read. Pure
// functions; any thread.
#pragma once

#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include "ledger/record.h"
#include "ledger/store_id.h"

namespace ledger {

inline std::string FindingsFolder(const std::string& cluster) { return cluster + "/findings/"; }
inline std::string ReportedFindingName(const std::string& cluster) {
  return FindingsFolder(cluster) + "reported";
}

// Acknowledgements refer to this text, so it must not change.
inline std::string LostCopyFinding(const std::string& store, const std::string& object) {
  return "store " + store + ": " + object + " is lost";
}

// The same finding with the store's id for its name, by which a reader that calls the store
// otherwise knows it. Nothing if it is not about one store, or two of `ids` share that id.
inline std::optional<std::string> WithStoreId(const StoreIds& ids, const std::string& finding) {
  for (const auto& [name, id] : ids) {
    if (std::ranges::count(ids, id, &StoreIds::value_type::second) > 1) continue;
    for (const std::string& begin : {"store " + name + ": ", name + ": "}) {
      if (finding.starts_with(begin)) return "store #" + id + ": " + finding.substr(begin.size());
    }
  }
  return std::nullopt;
}

// What only a writer could see. It is a finding for every reader until a person acknowledges it.
inline Fact ReportedFinding(const std::string& cluster, std::string text) {
  return Annotated{.name = ReportedFindingName(cluster), .note = std::move(text)};
}

}  // namespace ledger

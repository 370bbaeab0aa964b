// What is wrong with a cluster's stores, and a person's acknowledgement of it. Records about
// findings are notes on names that no object has, which older programs can read. Pure functions;
// any thread.
#pragma once

#include <string>
#include <vector>

#include "ledger/record.h"

namespace ledger {

struct Catalog;

struct Finding {
  enum class Kind {
    kDamage,      // `what` describes it
    kLostCopy,    // `what` is an object that no intact copy can replace
    kHiddenHead,  // `what` is the head of a log, behind a delete marker
  };
  Kind kind = Kind::kDamage;
  std::string store;  // empty: it is not about one store
  std::string what;

  static Finding LostCopy(const std::string& in, const std::string& object) {
    return {Kind::kLostCopy, in, object};
  }
  // One line. Stored acknowledgements refer to it, so it must not change.
  std::string Text() const;

  friend bool operator==(const Finding&, const Finding&) = default;
};

std::vector<std::string> TextsOf(const std::vector<Finding>& findings);

// Adds it to the catalog's `findings`, or to `acknowledged` if a person has accepted it.
void AddFinding(Finding finding, Catalog* known);

// The facts by which a person accepts a finding, so that deletion resumes.
std::vector<Fact> Acknowledgement(const Catalog& known, const Finding& finding);
bool IsAcknowledged(const Catalog& known, const Finding& finding);

inline std::string FindingsFolder(const std::string& cluster) { return cluster + "/findings/"; }
inline std::string ReportedFindingName(const std::string& cluster) {
  return FindingsFolder(cluster) + "reported";
}

// What only a writer could see. It is a finding for every reader until a person acknowledges it.
inline Fact ReportedFinding(const std::string& cluster, std::string text) {
  return Annotated{.name = ReportedFindingName(cluster), .note = std::move(text)};
}

}  // namespace ledger

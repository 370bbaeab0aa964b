#include "undelete/describe.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <utility>
#include <vector>

#include "text/escape.h"

namespace undelete {
namespace {

// More objects than this with the same action and reason are counted instead of named.
constexpr size_t kNamedObjectsMax = 3;
constexpr size_t kNamedFailuresMax = 20;

struct Verb {
  Action action;
  const char* planned;
  const char* done;
};
constexpr Verb kVerbs[] = {
    {Action::kRetain, "retain", "retained"}, {Action::kRelease, "release", "released"},
    {Action::kCreate, "create", "created"},  {Action::kRebind, "rebind", "rebound"},
    {Action::kRevert, "revert", "reverted"}, {Action::kReplace, "replace", "replaced"},
    {Action::kPrune, "prune", "pruned"},     {Action::kKeep, "keep", "kept"},
    {Action::kSkip, "skip", "skipped"},      {Action::kFail, "ERROR", "FAILED"}};

// How many objects with the fate of `item` are named.
size_t NamedMax(const Item& item) {
  switch (item.action) {
    case Action::kCreate:
    case Action::kRebind:
    case Action::kKeep:
      return kNamedObjectsMax;
    case Action::kSkip:
      return item.notable ? SIZE_MAX : kNamedObjectsMax;
    case Action::kFail:
      // An outage is one fault, however many objects it stops.
      return item.consequence || item.error == absl::StatusCode::kUnavailable ? kNamedObjectsMax
                                                                              : kNamedFailuresMax;
    default:  // it changes what is live
      return SIZE_MAX;
  }
}

// "1 Namespace, 31 Secrets", in the order of the plan.
std::string CountsOf(const std::vector<const Item*>& items) {
  std::vector<const kube::ObjectKey*> kinds;
  std::map<std::pair<std::string, std::string>, size_t> counts;
  for (const Item* item : items) {
    if (counts[{item->key.group, item->key.resource}]++ == 0) kinds.push_back(&item->key);
  }
  std::string line;
  for (const kube::ObjectKey* kind : kinds) {
    line += (line.empty() ? "" : ", ") +
            kube::CountOf(counts[{kind->group, kind->resource}], kind->group, kind->resource);
  }
  return line;
}

std::string ReportLine(const char* verb, const std::string& text) {
  return fmt::format("  {:<9}{}\n", verb, text::Escape(text));
}

}  // namespace

std::string Describe(const Report& report, const DescribeOptions& options) {
  std::string out;
  for (const Verb& verb : kVerbs) {
    // Causes come before their consequences.
    std::map<std::pair<bool, std::string>, std::vector<const Item*>> by_reason;
    for (const Item& item : report.items) {
      if (item.action == verb.action) by_reason[{item.consequence, item.detail}].push_back(&item);
    }
    const char* word = options.applied ? verb.done : verb.planned;
    for (const auto& [reason, items] : by_reason) {
      const std::string& detail = reason.second;
      const std::string why = verb.action == Action::kKeep     ? ": already there"
                              : detail.empty()                 ? ""
                              : verb.action == Action::kRebind ? " " + detail
                                                               : ": " + detail;
      if (items.size() > NamedMax(*items[0]) && !options.each_object) {
        out += ReportLine(word, CountsOf(items) + why);
        continue;
      }
      for (const Item* item : items) {
        out += ReportLine(word, kube::DisplayName(item->key) + why) + text::EscapeLines(item->diff);
      }
    }
  }
  for (const std::string& warning : report.warnings) out += ReportLine("WARNING", warning);
  return out;
}

}  // namespace undelete

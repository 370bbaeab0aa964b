// A plan for people and for scripts.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "recover/plan.h"
#include "restore/destination.h"
#include "text/escape.h"
#include "text/format.h"
#include "text/table.h"

namespace recover {
namespace {

const char* TreatmentName(Treatment treatment) {
  constexpr const char* kNames[] = {"keep", "start", "restore", "restore", "replace", "promote"};
  return kNames[static_cast<size_t>(treatment)];
}

std::string Headline(const Plan& plan, const std::string& cluster) {
  const Journal& journal = plan.journal;
  if (journal.action == Action::kNothing) {
    return fmt::format(
        "Cluster {} is healthy, with {}: there is nothing to do. --check also checks Kubernetes.",
        cluster, text::Counted(plan.members.size(), "member"));
  }
  if (plan.resumed) {
    return fmt::format("Finishing the {} of cluster {} that began at {}.",
                       ActionName(journal.action), cluster, text::TimeText(journal.began));
  }
  if (journal.action == Action::kRepair) {
    return fmt::format("Cluster {} keeps its data: nothing is restored{}.", cluster,
                       journal.set_aside.empty() ? ", and nothing is lost" : "");
  }
  return fmt::format("Cluster {} {}: all members will be restored.", cluster,
                     journal.action == Action::kRestore
                         ? "has lost its quorum, or the data of a majority"
                         : "is rolled back");
}

std::string MemberTable(const std::vector<Member>& members) {
  std::vector<std::vector<std::string>> rows = {{"MEMBER", "HOST", "PEER URL", "FOUND", "PLAN"}};
  for (const Member& member : members) {
    std::string planned = TreatmentName(member.treatment);
    const auto files =
        std::ranges::count(member.install, false, [](const Put& put) { return put.file.folder; });
    if (files > 0) planned += ", write " + text::Counted(static_cast<uint64_t>(files), "file");
    rows.push_back({member.seat.name, member.destination, member.seat.peer_urls.front(),
                    member.found, planned});
  }
  return text::Table(rows);
}

}  // namespace

std::string StepTitle(Step::Kind kind) {
  constexpr const char* kTitles[] = {"Stop the API servers and the old members",
                                     "Put back missing certificates and configuration files",
                                     "Restore the members, beside their old data",
                                     "Move the old data aside, and the restored data into place",
                                     "Start the members",
                                     "Wait until the members are healthy",
                                     "Remove the lost members from the cluster",
                                     "Move the old data aside, join as a learner, and promote",
                                     "Start the API servers",
                                     "Label the new nodes, and delete those of the gone hosts",
                                     "Start the keepers"};
  return kTitles[static_cast<size_t>(kind)];
}

std::string PlanText(const Plan& plan, const std::string& cluster) {
  const Journal& journal = plan.journal;
  std::string out = text::Escape(Headline(plan, cluster)) + "\n";
  if (journal.action == Action::kNothing) return out;
  std::vector<std::string> lines;
  if (journal.rehearsal) {
    lines.emplace_back("A rehearsal: no keeper is set up, and nothing is written to the stores.");
  } else if (plan.LeavesAllHosts()) {
    lines.emplace_back(
        "These hosts take the cluster's place in the stores. If it still runs, add --rehearsal.");
  }
  for (const Seat& seat : journal.retired) {
    if (journal.rehearsal) break;
    lines.push_back(fmt::format("Declared gone: {} at {}. Never start it on its old data again.",
                                seat.name, HostOf(seat.peer_urls)));
  }
  if (journal.action != Action::kRepair) {
    const bool may_find_newer = journal.action == Action::kRestore &&
                                journal.phase == Journal::Phase::kBegun &&
                                std::ranges::any_of(plan.members, &Member::may_be_newest);
    lines.push_back(
        fmt::format("Restore point: revision {} of {} ({}){}.", journal.revision, journal.source,
                    text::TimeText(journal.seen),
                    may_find_newer ? ", or a surviving member's data if it is newer" : ""));
    lines.push_back(fmt::format("Lost: {}{}.", journal.lost,
                                may_find_newer ? "; what a survivor has is kept" : ""));
  }
  for (const std::string& what : journal.set_aside) lines.push_back(fmt::format("Lost: {}.", what));
  lines.push_back(fmt::format("Old data is kept in {}{} inside each data directory.",
                              restore::kOldDataPrefix, journal.token));
  lines.emplace_back();
  size_t number = 0;
  for (const engine::Step& step : plan.supply)
    lines.push_back(fmt::format("{:2}. {}", ++number, step.title));
  for (size_t i = 0; i < plan.steps.size(); ++i) {
    std::vector<std::string> names;
    for (const size_t member : plan.steps[i].members)
      names.push_back(plan.members[member].seat.name);
    lines.push_back(fmt::format("{:2}. {}{}{}", ++number, StepTitle(plan.steps[i].kind),
                                names.empty() ? "" : ": ", fmt::join(names, ", ")));
  }
  lines.push_back(fmt::format("{:2}. Check the cluster", plan.StepCount()));
  out += "\n" + MemberTable(plan.members) + "\n";
  for (const std::string& line : lines) out += text::Escape(line) + "\n";
  return out;
}

nlohmann::json MembersJson(const std::vector<Member>& members) {
  nlohmann::json out = nlohmann::json::array();
  for (const Member& member : members) {
    out.push_back({{"name", member.seat.name},
                   {"host", member.destination},
                   {"peer_urls", member.seat.peer_urls},
                   {"found", member.found},
                   {"treatment", TreatmentName(member.treatment)}});
  }
  return out;
}

}  // namespace recover

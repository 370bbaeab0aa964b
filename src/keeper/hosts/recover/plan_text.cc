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
  for (const Step& step : plan.steps) {
    std::vector<std::string> names;
    names.reserve(step.members.size());
    for (const size_t member : step.members) names.push_back(plan.members[member].seat.name);
    lines.push_back(fmt::format("{:2}. {}{}{}", ++number, step.work.title,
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

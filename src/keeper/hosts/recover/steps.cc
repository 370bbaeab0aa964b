// The order of a plan's steps.
#include <algorithm>
#include <initializer_list>
#include <utility>

#include "base/check.h"
#include "recover/plan.h"

namespace recover {
namespace {

const char* StepTitle(Step::Kind kind) {
  constexpr const char* kTitles[] = {"",  // each supply has its own
                                     "Stop the API servers and the old members",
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

}  // namespace

bool Plan::LeavesAllHosts() const {
  const auto is_new = [&](const Member& one) {
    const auto has_address = [&](const Seat& seat) {
      return std::ranges::count(one.seat.former_addresses, HostOf(seat.peer_urls)) > 0;
    };
    return one.moves || std::ranges::any_of(journal.retired, has_address);
  };
  return journal.action > Action::kRepair && std::ranges::all_of(members, is_new);
}

std::vector<Step> StepsOf(const Plan& plan) {
  using enum Treatment;
  using Kind = Step::Kind;
  const Action action = plan.journal.action;
  std::vector<Step> steps;
  if (action == Action::kNothing) return steps;
  const auto add_if = [&](Kind kind, auto applies) {
    Step step{.kind = kind};
    for (size_t i = 0; i < plan.members.size(); ++i) {
      if (applies(plan.members[i])) step.members.push_back(i);
    }
    if (!step.members.empty()) steps.push_back(std::move(step));
  };
  const auto add = [&](Kind kind, std::initializer_list<Treatment> whom) {
    add_if(kind, [&](const Member& one) { return std::ranges::count(whom, one.treatment) > 0; });
  };
  const auto count = [&](Treatment treatment) {
    return static_cast<size_t>(std::ranges::count(plan.members, treatment, &Member::treatment));
  };
  CHECK(count(kRestore) == 0 || count(kRestore) == plan.members.size());

  // A rollback prepares while the cluster serves. A restore needs the stopped members' last writes.
  if (action == Action::kRollBack) add(Kind::kRestore, {kRestore});
  // No API server may use a member before its data is known to be the cluster's.
  add_if(Kind::kStop, [](const Member& one) {
    return one.unproven || one.treatment == kRestore || one.treatment == kSwap ||
           one.treatment == kReplace;
  });
  add_if(Kind::kPutBackFiles, [](const Member& one) { return !one.install.empty(); });
  if (action != Action::kRollBack) add(Kind::kRestore, {kRestore});
  add(Kind::kSwap, {kRestore, kSwap});
  add(Kind::kStart, {kRestore, kSwap, kStart});
  if (count(kRestore) + count(kSwap) + count(kStart) > 0) {
    add(Kind::kAwait, {kRestore, kSwap, kStart, kKeep});
  }
  add(Kind::kRemove, {kReplace});
  if (count(kReplace) == 0 && count(kRestore) == 0 && !plan.journal.retired.empty()) {
    steps.push_back({.kind = Kind::kRemove});
  }
  // A cluster takes one learner at a time.
  for (const Treatment treatment : {kPromote, kReplace}) {
    for (size_t i = 0; i < plan.members.size(); ++i) {
      if (plan.members[i].treatment == treatment)
        steps.push_back({.kind = Kind::kJoin, .members = {i}});
    }
  }

  // An attempt that was cut off may have left a healthy member's neighbours stopped.
  const auto restarts = [&](const Member& one) {
    const auto held = [&](const std::string& path) { return one.files.contains(HeldPath(path)); };
    return one.treatment != kKeep || std::ranges::any_of(one.setup.Manifests(), held) ||
           (plan.resumed && one.setup.keeper == Service::kUnit);
  };
  add_if(Kind::kStartApiServers, [&](const Member& one) {
    const bool may_have_one = plan.by_hand && one.setup.service != Service::kStaticPod;
    return restarts(one) && (may_have_one || !one.setup.member.other_manifests.empty());
  });
  // A running keeper has to read its new endpoints, which an earlier attempt may have written.
  add_if(Kind::kStartKeepers, [&](const Member& one) {
    const bool reconfigured =
        std::ranges::count(one.install, one.setup.keeper_config, &Put::path) > 0 ||
        (plan.resumed && !plan.journal.retired.empty());
    return (restarts(one) || reconfigured) && one.setup.keeper != Service::kUnknown;
  });
  add_if(Kind::kAdoptNodes, [&](const Member& one) {
    return !one.node.empty() && (!one.seat.former_names.empty() ||
                                 (!one.seat.former_addresses.empty() && one.treatment != kKeep) ||
                                 !plan.journal.retired.empty());
  });
  for (Step& step : steps) step.work.title = StepTitle(step.kind);
  return steps;
}

}  // namespace recover

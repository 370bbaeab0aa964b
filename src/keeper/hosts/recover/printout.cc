#include "recover/printout.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <nlohmann/json.hpp>

#include "base/time_text.h"
#include "text/escape.h"

namespace recover {
namespace {

std::string RecoveryText(const Recovery& recovery) {
  const bool rollback = recovery.plan.journal.action == Action::kRollBack;
  std::string out;
  const auto comment = [&](const std::string& line) { out += "# " + text::Escape(line) + "\n"; };
  const Restoration& agreed = recovery.particulars.restoration;
  comment(fmt::format("{} of {} to revision {} (written by {}).",
                      rollback ? "Rollback" : "Recovery", agreed.cluster, agreed.revision,
                      base::Rfc3339(recovery.seen, 0)));
  if (rollback)
    comment("The cluster is healthy: what it writes until it is stopped is lost as well.");
  comment(fmt::format("Lost: {}.", recovery.loss.Text()));
  comment(fmt::format("Users and roles are those of the snapshot of {}; leases restart their TTL.",
                      base::Rfc3339(recovery.snapshot_time, 0)));
  comment(fmt::format("The revision is bumped to {} and marked compacted, so clients relist.",
                      agreed.bump_to));
  out +=
      StepsText(StepsByHand(recovery.plan, recovery.particulars), recovery.recover_command) + "\n";
  comment("New addresses go into the keeper's `endpoints`. Its next snapshot begins a timeline.");
  comment("Until then `status` reports a diverged history, and prints the command that ends it.");
  comment(
      "If the keeper's host was lost too, run `init` as before, with --kit in place of --store.");
  comment(fmt::format(
      "To go back, if the members had data: stop them, and swap each one's data with what is in {} "
      "inside its data and WAL directories.",
      OldDataName(agreed)));
  return out;
}

nlohmann::json RecoveryJson(const Recovery& recovery) {
  const Particulars& told = recovery.particulars;
  nlohmann::json out = RestorationJson(told.restoration);
  out.update({{"seen", base::Rfc3339(recovery.seen)},
              {"revisions_lost", nullptr},
              {"loss_exact", recovery.loss.exact},
              {"rollback", recovery.plan.journal.action == Action::kRollBack},
              {"data_dir", recovery.plan.members.front().setup.member.data_dir},
              {"bytes_to_fetch", recovery.bytes_to_fetch},
              {"proof_revision", recovery.proof_revision},
              {"bundle", told.bundles.empty() ? std::string() : told.bundles.front().name},
              {"undecryptable", told.undecryptable},
              {"steps", RunbookJson(StepsByHand(recovery.plan, told))}});
  if (recovery.loss.exact || recovery.loss.revisions > 0)
    out["revisions_lost"] = recovery.loss.revisions;
  for (const Member& member : recovery.plan.members) {
    const engine::MemberSetup& setup = member.setup.member;
    out["members"][setup.name] = fmt::format("{}", fmt::join(setup.peer_urls, ","));
    out["hosts"][setup.name] = {{"data_dir", setup.data_dir},
                                {"wal_dir", setup.wal_dir},
                                {"owner", setup.owner},
                                {"bundle", member.bundle}};
  }
  if (!recovery.file.empty()) out["file"] = recovery.file;
  return out;
}

}  // namespace

nlohmann::json PrintoutJson(const Printout& printout) {
  if (const auto* alive = std::get_if<ClusterAlive>(&printout)) {
    return {{"alive", true},
            {"answering", alive->answering},
            {"endpoints", alive->endpoints},
            {"steps", RunbookJson(alive->steps)}};
  }
  return RecoveryJson(std::get<Recovery>(printout));
}

std::string PrintoutText(const Printout& printout) {
  if (const auto* recovery = std::get_if<Recovery>(&printout)) return RecoveryText(*recovery);
  const ClusterAlive& alive = std::get<ClusterAlive>(printout);
  if (!alive.steps.empty()) {
    return "# The cluster is alive. Do not restore: these steps replace the members that "
           "failed.\n" +
           StepsText(alive.steps, alive.recover_command);
  }
  return fmt::format(
      "The cluster is alive: {1} of {2} endpoints respond and there is a leader. Do not "
      "restore.\nTo roll it back anyway, give --to a revision or a time.\n"
      "If a member has failed, `{3}` replaces it. By hand:\n"
      "  1. {0} member list -w table        # shows its ID, NAME and PEER-URL\n"
      "  2. {0} member remove ID\n"
      "  3. {0} member add NAME --peer-urls PEER-URL --learner\n"
      "  4. on its host: move the old data directory away, then start the server with\n"
      "     --initial-cluster-state existing and the --initial-cluster that step 3 printed\n"
      "  5. {0} member promote ID           # the new ID, once it has caught up\n",
      alive.ctl_command, alive.answering, alive.endpoints, alive.recover_command);
}

}  // namespace recover

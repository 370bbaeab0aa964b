// restore: one restore point as a member's data directory.
#include "ops/restore.h"

#include <fmt/format.h>
#include <unistd.h>

#include <set>

#include "base/split.h"
#include "base/status.h"
#include "base/time_text.h"
#include "chart.h"
#include "commands.h"
#include "ops/command_target.h"
#include "ops/snapshot_file.h"
#include "recover/by_hand.h"
#include "restoring.h"
#include "text/escape.h"

namespace keeper {
namespace {

constexpr FlagSpec kRestoreFlags[] = {
    {.name = "to",
     .type = FlagType::kString,
     .default_value = "latest",
     .help = "latest, proven (the newest point that needs no --unproven), a revision, or a time "
             "(RFC 3339, \"2026-08-10 02:14\", 02:14, \"10m ago\")"},
    {.name = "data-dir", .help = "the member's data directory; must be missing or empty"},
    {.name = "snapshot-file",
     .help = "write a plain snapshot file instead, for etcdutl, k3s, RKE2 or Talos"},
    kWalDirFlag,
    kOwnerFlag,
    {.name = "name", .help = "the member's name (default: as in the backup)"},
    {.name = "initial-cluster",
     .type = FlagType::kString,
     .default_value = "",
     .help = "all members of the new cluster, name=peer-url,..."},
    {.name = "initial-cluster-token", .help = "the token of the new cluster (default: a new one)"},
    {.name = "initial-advertise-peer-urls",
     .help = "the member's peer URLs (default: as in --initial-cluster, or in the backup)"},
    {.name = "bump-to", .type = FlagType::kUint, .help = "raise the revision to this one"},
    {.name = "no-bump",
     .type = FlagType::kBool,
     .help = "keep the revision: existing clients may then see one revision with two contents"},
    {.name = "from", .help = "read from this store only"},
    kTimelineFlag,
    kUnprovenFlag,
    kTrustAnySigner,
};

std::string PlanText(const restore::Plan& plan, const restore::Loss& loss) {
  std::string out =
      fmt::format("plan       snapshot rev {} ({})", plan.materials.base.last_revision,
                  TimeText(plan.materials.base.last_seen.to));
  if (plan.materials.base.last_revision > plan.materials.revision) {
    out += fmt::format(", later revisions dropped → rev {}", plan.materials.revision);
  } else if (!plan.materials.segments.empty()) {
    out += fmt::format(
        " + {} from {} → rev {}, seen {}–{}",
        Counted(static_cast<uint64_t>(plan.materials.revision - plan.materials.base.last_revision),
                "revision"),
        Counted(plan.materials.segments.size(), "segment"), plan.materials.revision,
        base::Rfc3339(plan.seen.from, 1).substr(11), base::Rfc3339(plan.seen.to, 1).substr(11));
  }
  if (plan.possibly > plan.materials.revision) {
    out += "\n           " + ops::ErrorBarText(plan.possibly, plan.shown_twice);
  }
  return out + fmt::format(
                   "\n           lost by this restore: {}\n"
                   "           users and roles are those of the snapshot; later changes to them "
                   "are not counted\n",
                   loss.Text());
}

// How the member is started, and how the other members get the same data.
std::string NextStepsText(const Invocation& invocation, const Session& session,
                          const restore::Plan& plan, const restore::Report& report) {
  const auto peer_urls = base::SplitAtCommas(report.peer_urls);
  engine::MemberSetup member{.name = report.name,
                             .peer_urls = {peer_urls.begin(), peer_urls.end()},
                             .data_dir = report.data_dir,
                             .wal_dir = invocation.flags->String("wal-dir")};
  for (const cluster::Member& old : report.recorded) {
    if (old.peer_urls == member.peer_urls) member.client_urls = old.client_urls;
  }
  const recover::HostCommands start = recover::StartOf(member);
  std::string out;
  for (const std::string& note : start.notes) out += fmt::format("           {}\n", note);
  for (const std::string& command : start.commands)
    out += fmt::format("             {}\n", command);

  if (report.member_count > 1) {
    std::vector<std::string> same = {"--to",
                                     plan.point,
                                     "--timeline",
                                     plan.materials.base.timeline.Name(),
                                     "--initial-cluster",
                                     report.initial_cluster,
                                     "--initial-cluster-token",
                                     report.token};
    same.push_back(report.bumped_to > 0 ? fmt::format("--bump-to={}", report.bumped_to)
                                        : "--no-bump");
    out += fmt::format(
        "           Only members with the same data form a cluster. Restore the others with:\n"
        "             {}\n",
        recover::ShellCommand(same));
  } else if (report.recorded.size() > 1) {
    std::vector<std::string> command = session.context().source_flags;
    command.insert(command.begin(), {"engram-keeper", "plan", session.cluster->name});
    if (invocation.flags->String("to") != "latest" || invocation.flags->Changed("timeline")) {
      command.insert(command.end(),
                     {"--to", plan.point, "--timeline", plan.materials.base.timeline.Name()});
    }
    out += fmt::format(
        "           This is a cluster of one; the old one had {} members. To restore all of them:\n"
        "             {}\n",
        report.recorded.size(), recover::ShellCommand(command));
  }
  return out;
}

std::string ReportText(const Session& session, const restore::Plan& plan,
                       const restore::Report& report) {
  std::string out =
      fmt::format("fetch      {} object{}, {}, all checksums match\n", 1 + report.built.segments,
                  report.built.segments == 0 ? "" : "s", SizeText(plan.bytes_to_fetch));
  out +=
      fmt::format("write      {} replayed in {} · {} dropped · {} added\n",
                  Counted(report.built.replay.rows_added, "change"),
                  SpanText(report.built.replay_time), CountText(report.built.replay.rows_left_out),
                  Counted(report.built.replay.leases_added, "lease"));
  out += fmt::format("proof      {}\n", report.built.ProofText());
  out += "cluster    ";
  if (session.flags().String("snapshot-file").empty()) {
    out += fmt::format("token {} · member {} · ", report.token, report.name);
  }
  out += report.bumped_to > 0
             ? fmt::format("revision bumped to {} and marked compacted\n", report.bumped_to)
             : std::string("revision kept\n");
  for (const std::string& note : report.built.notes) out += fmt::format("note       {}\n", note);
  std::set<std::string> failed_stores;
  for (const repository::BadCopy& bad : report.bad_copies) {
    if (absl::IsDataLoss(bad.why)) {
      out += fmt::format("damaged    {} in store {}: {}\n", bad.name, bad.store,
                         base::Message(bad.why));
    } else if (failed_stores.insert(bad.store).second) {
      out += fmt::format("note       store {} failed to give {}: {}\n", bad.store, bad.name,
                         base::Message(bad.why));
    }
  }
  if (const std::string& version = report.built.storage_version; !version.empty()) {
    out += fmt::format("note       storage version {0}: it needs Engram, or etcd {0} or later\n",
                       version.substr(0, version.rfind('.')));
  }
  if (report.built.rights_changed) {
    out += "note       users or roles changed after the snapshot: repeat those changes\n";
  } else if (report.auth_enabled) {
    out += "note       users and roles are those of the snapshot: later changes are not restored\n";
  }
  out += fmt::format(
      "note       not included: API server certificates, manifests, encryption keys{}\n",
      session.cluster->bundle.paths.empty()
          ? std::string()
          : fmt::format("; `{}` has them",
                        changes::CommandLine(ops::TargetOf(session.context()), "bundle extract",
                                             "--into bundle")));
  return out;
}

int PrintSnapshotFile(const Session& session, const ops::RestoreResult& result,
                      const std::string& path) {
  nlohmann::json json = ops::ToJson(result);
  for (const char* of_member : {"data_dir", "token", "name", "initial_cluster", "cluster_id"}) {
    json.erase(of_member);
  }
  json["snapshot_file"] = path;
  return Print(session, json, [&] {
    return ReportText(session, result.plan, result.report) +
           fmt::format("ready      {} in {}; it is not encrypted, so delete it after use\n",
                       text::Escape(path), SpanText(result.report.took));
  });
}

int RunRestore(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  const engramctl::FlagSet& flags = session.flags();
  const std::string& file = flags.String("snapshot-file");
  if (file.empty() && flags.String("data-dir").empty()) {
    return Fail(kUsage, "restore: give --data-dir DIR or --snapshot-file FILE");
  }
  for (const char* flag : {"data-dir", "wal-dir", "name", "initial-cluster",
                           "initial-cluster-token", "initial-advertise-peer-urls"}) {
    if (file.empty() || flags.String(flag).empty()) continue;
    return Fail(kUsage, fmt::format("give --snapshot-file or --{}, not both", flag));
  }
  if (file == "-") return Fail(kUsage, "--snapshot-file cannot be standard output: name a file");
  if (flags.Changed("bump-to") && flags.Bool("no-bump"))
    return Fail(kUsage, "give --bump-to or --no-bump, not both");

  ops::PointRequest point = PointOfFlags(flags, "to");
  if (point.at == "proven") {
    if (flags.Bool("unproven")) return Fail(kUsage, "give --to proven or --unproven, not both");
    point.at = "latest";
    point.unproven = ops::Unproven::kLeaveOut;
  }

  const auto print_plan = [&](const restore::Plan& plan, const restore::Loss& loss) {
    if (session.output == Output::kTable) Emit(PlanText(plan, loss));
  };
  const ops::RestoreRequest request{
      .point = point,
      .options = {.data_dir = flags.String("data-dir"),
                  .wal_dir = flags.String("wal-dir"),
                  .name = flags.String("name"),
                  .initial_cluster = flags.String("initial-cluster"),
                  .token = flags.String("initial-cluster-token"),
                  .peer_urls = flags.String("initial-advertise-peer-urls"),
                  .bump = !flags.Bool("no-bump"),
                  .bump_to = BumpTo(flags),
                  .unproven = flags.Bool("unproven")},
      .owner = flags.String("owner"),
      .from_store = flags.String("from"),
      .on_plan = print_plan};
  const auto result = file.empty() ? ops::Restore(session.context(), request)
                                   : ops::RestoreSnapshotFile(session.context(), request, file);
  if (!result.ok())
    return session.config.chart ? FailForPod(result.status()) : Fail(result.status());
  const restore::Materials& restored = result->plan.materials;
  AuditRestored(
      fmt::format("revision {} of timeline {}", restored.revision, restored.base.timeline.Name()));
  if (!file.empty()) return PrintSnapshotFile(session, *result, file);

  const restore::Report& report = result->report;
  return Print(session, ops::ToJson(*result), [&] {
    return ReportText(session, result->plan, report) +
           fmt::format("ready      {} in {}{}\n", text::Escape(report.data_dir),
                       SpanText(report.took), OwnerText(result->owner)) +
           NextStepsText(invocation, session, result->plan, report);
  });
}

}  // namespace

std::string OwnerText(const std::optional<restore::Owner>& owner) {
  if (owner.has_value()) return ", owned by " + restore::OwnerName(owner->uid);
  return ::geteuid() == 0 ? ", owned by root (--owner names another user)" : "";
}

Command RestoreCommand() {
  return {.name = "restore",
          .usage = "[cluster] [--to REVISION|TIME] --data-dir DIR | --snapshot-file FILE",
          .summary = "Restore any revision or time into a data directory or a snapshot file",
          .flags = kRestoreFlags,
          .run = RunRestore};
}

}  // namespace keeper

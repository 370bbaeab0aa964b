// restore: the state of one moment as a member's data directory, proven before it gets its name.
#include "restore/restore.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/split.h"
#include "base/status.h"
#include "base/time_text.h"
#include "catalog/plan.h"
#include "commands.h"
#include "host.h"
#include "restore/destination.h"
#include "restore/loss.h"
#include "restore/runbook.h"
#include "source.h"
#include "survey.h"
#include "text/escape.h"

namespace keeper {
namespace {

constexpr FlagSpec kRestoreFlags[] = {
    {.name = "to", .type = FlagType::kString, .default_value = "latest", .help = kMomentHelp},
    {.name = "data-dir", .help = "the member's data directory; must be missing or empty"},
    kWalDirFlag,
    kOwnerFlag,
    {.name = "name", .help = "the member's name (default: as in the backup)"},
    {.name = "initial-cluster",
     .type = FlagType::kString,
     .default_value = "",
     .help = "all members of the new cluster, name=peer-url,..."},
    {.name = "initial-cluster-token", .help = "of the new cluster; empty: a new one is made"},
    {.name = "initial-advertise-peer-urls",
     .help = "the member's peer URLs (default: as in --initial-cluster, or in the backup)"},
    {.name = "bump-to", .type = FlagType::kUint, .help = "raise the revision to this one"},
    {.name = "no-bump",
     .type = FlagType::kBool,
     .help = "keep the revision: watches from before may see a revision twice"},
    {.name = "from", .help = "read from this store only"},
    {.name = "timeline", .help = "of an earlier history: its name as `windows` shows it"},
    {.name = "unproven", .type = FlagType::kBool, .help = "restore although nothing proves it"},
    kTrustAnySigner,
};

std::string PlanText(const restore::Plan& plan, const restore::Loss& loss) {
  std::string out = fmt::format("plan       full rev {} ({})", plan.materials.base.last_revision,
                                MomentText(plan.materials.base.last_seen.to));
  if (plan.materials.base.last_revision > plan.materials.revision) {
    out += fmt::format(", later rows left out → rev {}", plan.materials.revision);
  } else if (!plan.materials.segments.empty()) {
    out += fmt::format(" + {} revisions from {} segments → rev {}, seen {}–{}",
                       plan.materials.revision - plan.materials.base.last_revision,
                       plan.materials.segments.size(), plan.materials.revision,
                       base::Rfc3339(plan.seen.from, 1).substr(11),
                       base::Rfc3339(plan.seen.to, 1).substr(11));
  }
  if (plan.possibly > plan.materials.revision) {
    out +=
        fmt::format("\n           error bar: up to rev {} may have been there too{}", plan.possibly,
                    plan.shown_twice ? "; the clock was set back and showed this moment twice, "
                                       "taken is the first time: a revision is exact"
                                     : "");
  }
  return out + fmt::format("\n           you lose what came after: {}\n", loss.Text());
}

// How the member is started, and how the other members get the same data.
std::string NextStepsText(const Invocation& invocation, const Session& session,
                          const restore::Plan& plan, const restore::Report& report) {
  const auto peer_urls = base::SplitAtCommas(report.peer_urls);
  restore::MemberPlan member{.name = report.name,
                             .peer_urls = {peer_urls.begin(), peer_urls.end()},
                             .data_dir = report.data_dir,
                             .wal_dir = invocation.flags->String("wal-dir")};
  for (const cluster::Member& old : report.recorded) {
    if (old.peer_urls == member.peer_urls) member.client_urls = old.client_urls;
  }
  const restore::HostCommands start = restore::StartOf(member);
  std::string out;
  for (const std::string& note : start.notes) out += fmt::format("           {}\n", note);
  for (const std::string& command : start.commands)
    out += fmt::format("             {}\n", command);

  if (report.member_count > 1) {
    std::vector<std::string> same = {"--to",
                                     std::to_string(plan.materials.revision),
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
        restore::ShellCommand(same));
  } else if (report.recorded.size() > 1) {
    out += fmt::format(
        "           This is a cluster of one; the old one had {} members. `engram-keeper plan {}` "
        "restores all of them.\n",
        report.recorded.size(), session.cluster->name);
  }
  return out;
}

std::string ReportText(const Session& session, const restore::Plan& plan,
                       const restore::Report& report) {
  std::string out = fmt::format("fetch      {} objects, {}, all hashes right\n",
                                1 + report.built.segments, SizeText(plan.bytes_to_fetch));
  out +=
      fmt::format("write      {} rows replayed in {} · {} rows left out · {} leases added\n",
                  CountText(report.built.replay.rows_added), SpanText(report.built.replay_time),
                  CountText(report.built.replay.rows_left_out), report.built.replay.leases_added);
  if (report.built.proof.has_value()) {
    out += fmt::format("proof      equal at {} (HashKV {:08x} of the full, compact {})",
                       report.built.proof->revision, report.built.proof->hash,
                       report.built.proof->compact_revision);
    if (plan.materials.revision > report.built.proof->revision) {
      out += fmt::format("; {}–{} by the archive's hash chain", report.built.proof->revision,
                         plan.materials.revision);
    }
    out += "\n";
  } else {
    out += "proof      NONE: restored because of --unproven\n";
  }
  out += fmt::format("identity   token {} · member {} · ", report.token, report.name);
  out += report.bumped_to > 0
             ? fmt::format("revision bumped to {} and marked compacted\n", report.bumped_to)
             : std::string("revision kept\n");
  for (const std::string& note : report.built.notes) out += fmt::format("note       {}\n", note);
  for (const repository::BadCopy& bad : report.bad_copies) {
    out +=
        fmt::format("damaged    {} in store {}: {}\n", bad.name, bad.store, base::Message(bad.why));
  }
  if (report.auth_enabled) {
    out += "note       users and roles are those of the snapshot: later changes are not restored\n";
  }
  out += fmt::format(
      "note       not restored by this: API server certificates, manifests, encryption keys{}\n",
      session.cluster->bundle.paths.empty()
          ? std::string()
          : fmt::format("; `engram-keeper bundle extract {}` has them", session.cluster->name));
  return out;
}

int RunRestore(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  const engramctl::FlagSet& flags = *invocation.flags;
  if (flags.String("data-dir").empty()) return Fail(kUsage, "restore: give --data-dir DIR");
  const auto target = ParseTarget(flags.String("to"), session.env.clock.Wall());
  if (!target.ok()) return Fail(kUsage, "--to " + std::string(base::Message(target.status())));
  restore::Options options{.data_dir = flags.String("data-dir"),
                           .wal_dir = flags.String("wal-dir"),
                           .name = flags.String("name"),
                           .initial_cluster = flags.String("initial-cluster"),
                           .token = flags.String("initial-cluster-token"),
                           .peer_urls = flags.String("initial-advertise-peer-urls"),
                           .bump = !flags.Bool("no-bump"),
                           .bump_to = BumpTo(flags),
                           .unproven = flags.Bool("unproven")};
  if (flags.Changed("bump-to") && flags.Bool("no-bump")) {
    return Fail(kUsage, "--bump-to and --no-bump exclude each other");
  }
  const absl::Status fits = PrepareDirectories(session, flags.String("owner"), &options);
  if (!fits.ok()) return FailRestore(fits);
  Known known;
  const int loaded = LoadKnown(session, flags.Bool("trust-any-signer"), &known);
  if (loaded != kOk) return loaded;
  if (!flags.String("from").empty()) {
    std::erase_if(known.readable, [&](const auto& s) { return s.name != flags.String("from"); });
    if (known.readable.empty()) {
      return Fail(kUsage, fmt::format("--from {}: no such store", flags.String("from")));
    }
  }
  std::optional<catalog::Timeline> timeline;
  if (!flags.String("timeline").empty()) {
    timeline = catalog::Timeline::Parse(flags.String("timeline"));
    if (!timeline.has_value()) {
      return Fail(kUsage,
                  fmt::format("--timeline {}: no name of a timeline", flags.String("timeline")));
    }
  }
  catalog::RestorePoint point;
  const int found = FindPoint(session, known, *target, timeline, &point);
  if (found != kOk) return found;
  const std::vector<restore::LiveMember> live = LiveMembers(session);
  const restore::Loss loss = restore::CountLoss(known.catalog.inventory, point, live);
  restore::Plan plan = PlanFor(session, known, point);
  const absl::StatusOr<int64_t> above_own = SafeRevisionAboveOwnBackups(session, known);
  if (!above_own.ok()) return Fail(above_own.status());
  plan.safe_revision = std::max(
      *above_own, restore::SafeRevision(known.catalog.inventory, session.env.clock.Wall(), live));
  if (session.output == Output::kTable) Emit(PlanText(plan, loss));
  repository::Fetcher fetcher = FetcherOf(session, known);
  absl::StatusOr<restore::Report> report;
  {
    Progress progress(session, "fetch");
    report = restore::Run(
        session.env.files, session.env.clock, session.env.random, fetcher, plan, options,
        {.fetched = [&](uint64_t done, uint64_t total) { progress.At(done, total); }});
  }
  if (!report.ok()) {
    return FailRestore(report.status());
  }
  RestrictDirectories(options);
  nlohmann::json json = {
      {"revision", plan.materials.revision},
      {"possibly", plan.possibly},
      {"shown_twice", plan.shown_twice},
      {"base", report->built.base},
      {"segments", report->built.segments},
      {"data_dir", report->data_dir},
      {"token", report->token},
      {"name", report->name},
      {"initial_cluster", report->initial_cluster},
      {"cluster_id", fmt::format("{:x}", report->cluster_id)},
      {"bumped_to", report->bumped_to},
      {"rows_replayed", report->built.replay.rows_added},
      {"replay_seconds", std::chrono::duration<double>(report->built.replay_time).count()},
      {"revisions_lost", loss.revisions},
      {"loss_exact", loss.exact},
      {"seconds_lost", std::chrono::duration<double>(plan.time_after).count()},
      {"seconds", std::chrono::duration<double>(report->took).count()}};
  if (report->built.proof.has_value()) {
    json["proof"] = {{"revision", report->built.proof->revision},
                     {"compact_revision", report->built.proof->compact_revision},
                     {"hash", report->built.proof->hash}};
  }
  return Print(session, json, [&] {
    return ReportText(session, plan, *report) +
           fmt::format("ready      {} in {}{}\n", text::Escape(report->data_dir),
                       SpanText(report->took), OwnerText(options)) +
           NextStepsText(invocation, session, plan, *report);
  });
}

}  // namespace

Command RestoreCommand() {
  return {.name = "restore",
          .usage = "[cluster] --to latest|REVISION|TIME --data-dir DIR",
          .summary = "Make a data directory that holds one moment of a cluster",
          .flags = kRestoreFlags,
          .run = RunRestore};
}

}  // namespace keeper

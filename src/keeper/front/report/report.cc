#include "report/report.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <nlohmann/json.hpp>
#include <utility>

#include "base/status.h"
#include "base/time_text.h"
#include "config/units.h"
#include "ops/each_cluster.h"
#include "repository/audit_copies.h"
#include "repository/kit_folder.h"
#include "repository/named_records.h"
#include "repository/recoveries.h"
#include "text/format.h"
#include "text/times.h"

namespace report {
namespace {

constexpr base::Duration kPeriodMax = std::chrono::days(3653);

// A drill that began before the period may fail within it.
constexpr base::Duration kDrillLastsMax = std::chrono::hours(24);

bool IsIn(const Period& period, catalog::Time at) { return period.from <= at && at < period.to; }

absl::StatusOr<catalog::Time> ParseBound(std::string_view flag, const std::string& typed,
                                         catalog::Time now) {
  if (const auto ago = config::ParseDuration(typed)) return now - *ago;
  const auto time = text::ParseLocalTime(typed, now);
  if (!time.ok()) return ops::WithExit(ops::kUsage, base::Annotate(time.status(), flag));
  return *time;
}

// A drill's RPO and a keeper's are bounds of the same thing. One that could not ask an idle cluster
// has the looser one.
void TightenRpo(const repository::KeeperRecords& verdicts, repository::RecordedDrill* drill) {
  for (const repository::KeeperRecord& keeper : verdicts.keepers) {
    for (const repository::Diary& diary : keeper.diaries) {
      if (drill->began < diary.from() || drill->began > diary.to()) continue;
      for (const repository::VerdictSpan& span : diary.spans) {
        if (span.worst_rpo.has_value() && span.from <= drill->began && drill->began <= span.to)
          drill->rpo = std::min(drill->rpo, span.worst_rpo);
      }
    }
  }
}

// Also some outside the period.
std::vector<repository::RecordedDrill> DrillsIn(const repository::RecordSource& source,
                                                const Period& period,
                                                const repository::KeeperRecords& verdicts,
                                                std::vector<absl::Status>* problems) {
  std::vector<repository::RecordedDrill> drills = repository::ReadDrills(
      source, std::max(period.from - kDrillLastsMax, catalog::Time(0)), period.to, problems);
  for (repository::RecordedDrill& drill : drills) TightenRpo(verdicts, &drill);
  std::vector<repository::FailedDrill> failed;
  for (const repository::KeeperRecord& keeper : verdicts.keepers) {
    for (const repository::Diary& diary : keeper.diaries)
      failed.insert(failed.end(), diary.failed_drills.begin(), diary.failed_drills.end());
  }
  // A daemon dates a drill by its process, and so a little earlier than the drill's own record.
  for (const repository::FailedDrill& drill : failed) {
    const Period ran{drill.began - std::chrono::seconds(1),
                     drill.began + drill.took + std::chrono::seconds(1)};
    const auto is_it = [&](const repository::RecordedDrill& one) {
      return !one.passed && IsIn(ran, one.began);
    };
    if (std::ranges::none_of(drills, is_it))
      drills.push_back({.began = drill.began, .rto = drill.took});
  }
  std::ranges::stable_sort(drills, {}, &repository::RecordedDrill::began);
  return drills;
}

std::optional<base::Duration> SecondsField(const nlohmann::json& fields, const char* name) {
  const auto found = fields.find(name);
  if (found == fields.end() || !found->is_number()) return std::nullopt;
  const double seconds = std::clamp(found->get<double>(), 0.0, 1e9);
  return std::chrono::round<base::Duration>(std::chrono::duration<double>(seconds));
}

// None for the report of a check, which changed nothing.
std::optional<Restoration> RecoveryOf(const nlohmann::json& fields, catalog::Time began) {
  using repository::TextField;
  if (TextField(fields, "action") == "check") return std::nullopt;
  const auto is = [&](const char* name, const nlohmann::json& value) {
    return fields.contains(name) && fields[name] == value;
  };
  Restoration recovery{.at = began,
                       .action = "recover",
                       .who = TextField(fields, "by"),
                       .what = "members repaired",
                       .succeeded = is("passed", true),
                       .rto = SecondsField(fields, "rto_seconds"),
                       .rpo = SecondsField(fields, "rpo_seconds"),
                       .loss = TextField(fields, "lost")};
  if (fields.contains("revision") && fields["revision"].is_number_integer()) {
    recovery.what = fmt::format("revision {} of {}", fields["revision"].get<int64_t>(),
                                TextField(fields, "source"));
  }
  // `rpo_seconds` includes the outage, in which nothing was written.
  if (is("loss", "none") || is("loss", "none_known")) {
    recovery.rpo.reset();
    recovery.loss = is("loss", "none") ? "no loss" : "no known loss";
  }
  return recovery;
}

// All that is recorded of one recovery.
struct RecoveryRecords {
  std::optional<Restoration> report;
  std::multimap<std::string, std::string> runs;  // who began each, by its time
};

Restoration JoinRecovery(catalog::Time began, const RecoveryRecords& records) {
  Restoration recovery = records.report.value_or(
      Restoration{.at = began,
                  .action = "recover",
                  .what = "unknown: it failed, was interrupted, or still runs",
                  .ended = false});
  std::vector<std::string> people;
  for (const auto& [at, who] : records.runs) people.push_back(who);
  if (!recovery.who.empty()) people.push_back(recovery.who);
  people.erase(std::unique(people.begin(), people.end()), people.end());
  recovery.who = fmt::format("{}", fmt::join(people, "; then "));
  return recovery;
}

std::vector<Restoration> RecoveriesIn(const repository::RecordSource& source, const Period& period,
                                      std::vector<absl::Status>* problems) {
  const repository::Records records =
      repository::ReadRecords(source, "=recoveries/", "recovery", period.from, period.to);
  problems->insert(problems->end(), records.unlisted.begin(), records.unlisted.end());
  for (const auto& [name, why] : records.unread) problems->push_back(why);
  std::map<catalog::Time, RecoveryRecords> by_beginning;
  for (const repository::Record& record : records.read) {
    const nlohmann::json fields = repository::ParseFlatJson(record.line);
    const auto began = base::ParseRfc3339(repository::TextField(fields, "began"));
    if (!began.has_value()) {
      problems->push_back(absl::DataLossError(record.where + ": it is no report of a recovery"));
    } else if (record.name.ends_with(repository::kRecoveryBegunEnding)) {
      by_beginning[*began].runs.emplace(repository::TextField(fields, "at"),
                                        repository::TextField(fields, "by"));
    } else if (const auto recovery = RecoveryOf(fields, *began)) {
      // A recovery that is run again has a later report.
      std::optional<Restoration>& kept = by_beginning[*began].report;
      if (!kept.has_value() || kept->rto < recovery->rto) kept = recovery;
    }
  }
  std::vector<Restoration> recoveries;
  for (const auto& [began, own] : by_beginning) recoveries.push_back(JoinRecovery(began, own));
  return recoveries;
}

// Without a daemon, this host's entries reach the stores only with its next backup.
void AddOwnRestores(const ops::Context& context, repository::StoredAudit* audit) {
  const auto own = repository::ReadAuditLog(context.env, context.config);
  if (!own.ok()) return context.messages.Warn(std::string(base::Message(own.status())));
  for (const repository::AuditEntry& entry : own->entries) {
    const auto is_it = [&](const repository::StoredAuditEntry& stored) {
      return stored.entry.at == entry.at && stored.entry.command == entry.command;
    };
    if (!entry.restored.action.empty() && std::ranges::none_of(audit->entries, is_it))
      audit->entries.push_back({.host = repository::HostName(), .entry = entry});
  }
}

// Of each run of a command that set out to restore: its end, or else its beginning.
std::vector<const repository::StoredAuditEntry*> RunsIn(const repository::StoredAudit& audit,
                                                        const std::string& cluster) {
  std::vector<const repository::StoredAuditEntry*> runs;
  for (const repository::StoredAuditEntry& stored : audit.entries) {
    // A host's audit log covers all its clusters, and lies in the stores of each.
    const std::string& of = stored.entry.restored.cluster;
    if (of != cluster && repository::OwnerOfBackups(of) != cluster) continue;
    const auto open = std::find_if(runs.rbegin(), runs.rend(), [&](const auto* run) {
      return run->entry.outcome.empty() && run->entry.command == stored.entry.command &&
             run->entry.who == stored.entry.who;
    });
    if (stored.entry.outcome.empty() || open == runs.rend()) {
      runs.push_back(&stored);
    } else {
      *open = &stored;
    }
  }
  return runs;
}

std::vector<Restoration> RestorationsIn(const ops::Context& context,
                                        const repository::RecordSource& source,
                                        const Period& period, std::vector<absl::Status>* problems) {
  std::vector<Restoration> all = RecoveriesIn(source, period, problems);
  repository::StoredAudit audit =
      repository::ReadAuditCopies(source, {.since = period.from, .only_restores = true});
  AddOwnRestores(context, &audit);
  problems->insert(problems->end(), audit.failures.begin(), audit.failures.end());
  for (const repository::StoredAuditEntry* run : RunsIn(audit, source.cluster)) {
    const repository::AuditEntry& entry = run->entry;
    const bool ended = !entry.outcome.empty();
    // A command says what it has changed even if it fails.
    if (ended && entry.restored.what.empty()) continue;
    all.push_back(
        {.at = entry.at,
         .action = entry.restored.action,
         .who = fmt::format("{} on {}", entry.who, run->host),
         .what = ended ? entry.restored.what : "unknown: it was interrupted, or still runs",
         .command = entry.command,
         .succeeded = entry.outcome == repository::OutcomeOf(0),
         .ended = ended});
  }
  std::erase_if(all, [&](const Restoration& one) { return !IsIn(period, one.at); });
  std::ranges::stable_sort(all, {}, &Restoration::at);
  return all;
}

// Takes out the stores that cannot be listed, and returns why.
std::vector<absl::Status> DropUnlistedStores(repository::RecordSource* source) {
  std::vector<absl::Status> failures;
  for (const repository::OpenedStore& store : std::exchange(source->stores, {})) {
    repository::RecordSource alone = *source;
    alone.stores = {store};
    const repository::Records listed = repository::ReadRecords(
        alone, "=recoveries/", "", [](const auto&) { return std::vector<std::string>(); });
    if (listed.unlisted.empty()) source->stores.push_back(store);
    failures.insert(failures.end(), listed.unlisted.begin(), listed.unlisted.end());
  }
  return failures;
}

ClusterReport ReportOf(const ops::Context& context, const Period& period) {
  ClusterReport out{.cluster = context.cluster.name};
  auto source = repository::OpenRecords(
      repository::Repository::Of(context.env, context.config, context.cluster),
      context.trust_any_signer);
  if (!source.ok()) {
    out.problems.push_back(ops::WithExit(ops::kKey, source.status()));
    out.outcome = out.problems.front();
    out.protection = ProtectionIn(period, {}, {});
    return out;
  }
  const std::vector<absl::Status> down = DropUnlistedStores(&*source);
  const bool any_listed = !source->stores.empty();
  const repository::KeeperRecords verdicts =
      repository::ReadVerdicts(*source, period.from, period.to);
  out.problems = verdicts.unlisted;
  out.problems.insert(out.problems.end(), verdicts.failures.begin(), verdicts.failures.end());
  if (any_listed) {
    out.drills = DrillsIn(*source, period, verdicts, &out.problems);
    out.restorations = RestorationsIn(context, *source, period, &out.problems);
    for (const std::string& name : repository::MissingRecords(
             *source, verdicts.records, period.from, period.to, context.env.clock.Wall())) {
      out.problems.push_back(
          absl::DataLossError(name + ": a keeper has seen this record, and now it is missing"));
    }
  }
  out.protection = ProtectionIn(period, verdicts.keepers, out.drills);
  std::erase_if(out.drills, [&](const auto& drill) { return !IsIn(period, drill.began); });
  for (const absl::Status& problem : out.problems) out.outcome.Update(problem);
  // A kit may name the nodes' own disks, which no other machine reads.
  for (const absl::Status& why : down) {
    if (any_listed) {
      context.messages.Warn(std::string(base::Message(why)));
    } else {
      out.outcome.Update(why);
    }
  }
  out.problems.insert(out.problems.begin(), down.begin(), down.end());
  return out;
}

}  // namespace

absl::StatusOr<Period> ParsePeriod(const std::string& since, const std::string& until,
                                   catalog::Time now) {
  Period period;
  ASSIGN_OR_RETURN(period.from, ParseBound("--since", since, now));
  ASSIGN_OR_RETURN(period.to, ParseBound("--until", until.empty() ? "now" : until, now));
  period.to = std::min(period.to, now);
  if (period.from >= period.to) {
    return ops::Failure(ops::kUsage,
                        fmt::format("--since: {} is not before {}; give an earlier time",
                                    text::TimeText(period.from), text::TimeText(period.to)));
  }
  if (period.from <= catalog::Time(0) || period.Length() > kPeriodMax)
    return ops::Failure(ops::kUsage, "--since: a report covers 10 years at most");
  return period;
}

Report MakeReport(const std::vector<ops::Context>& clusters, const Period& period) {
  Report report{.period = period, .made = clusters.front().env.clock.Wall()};
  report.clusters.resize(clusters.size());
  ops::ForEachCluster(clusters.size(),
                      [&](size_t i) { report.clusters[i] = ReportOf(clusters[i], period); });
  for (const ClusterReport& cluster : report.clusters) {
    report.outcome.Update(base::Annotate(
        cluster.outcome, fmt::format("the report of {} is incomplete", cluster.cluster)));
  }
  return report;
}

}  // namespace report

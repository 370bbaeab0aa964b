#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <chrono>
#include <future>
#include <optional>
#include <set>

#include "base/bytes.h"
#include "base/status.h"
#include "base/time_text.h"
#include "cluster/alarm_text.h"
#include "commands.h"
#include "metrics_page.h"
#include "print.h"
#include "proto/rpc.pb.h"
#include "session.h"
#include "text.h"

namespace engramctl {
namespace {

constexpr FlagSpec kClusterStatusFlags[] = {
    {.name = "can-stop",
     .help = "exit with 0 only if this member (name or id) may be stopped now"}};
constexpr uint64_t kHealthyLagMax = 5000;  // raft entries; beyond it a member refuses writes
constexpr double kActionSecondsMax = 9e9;  // what a Duration holds
// By the value of engram_member_fitness. From "unverified" on, a quorum cannot count on a member.
constexpr std::array<std::string_view, 7> kFitnessNames = {
    "fit", "slow WAL", "behind", "unverified", "corrupt", "db disk hangs", "WAL disk hangs"};
constexpr double kFirstUnreliableFitness = 3;

using cluster::RaisedAlarm;

struct MemberReport {
  pb::Member member;
  bool leads = false;
  std::optional<uint64_t> applied_index;
  std::optional<uint64_t> lag;
  std::string_view fitness = "unknown";  // etcd does not tell
  std::vector<std::pair<std::string, base::Duration>> actions;
  std::set<RaisedAlarm> alarms;
  std::set<std::string> disputes;  // the ids whose data it doubts, perhaps its own
  bool disputed = false;           // by any member
  std::vector<std::string> contradicting_flags;
  bool refuses_growth = false;
  std::vector<std::string> refused_prefixes;  // hidden while auth is on; "" stands for all
  std::string problem;                        // empty if a quorum can count on it

  // Empty if it is healthy. Under NOSPACE a member refuses writes, but still votes.
  std::string ailment() const {
    if (problem.empty() && disputed) return "disputed";
    return !problem.empty() || alarms.empty() ? problem : alarms.begin()->type + " alarm";
  }

  std::string_view role() const {
    return member.islearner() ? "learner" : leads ? "leader" : "follower";
  }
};

// A member's text, without control characters.
std::string MemberText(std::string_view text) {
  const std::string quoted = Quote(text);
  return quoted.substr(1, quoted.size() - 2);
}

std::set<RaisedAlarm> AlarmsOfAll(const std::vector<MemberReport>& reports) {
  std::set<RaisedAlarm> alarms;
  for (const MemberReport& report : reports)
    alarms.insert(report.alarms.begin(), report.alarms.end());
  return alarms;
}

// Returns the label value that `text` begins with, without Prometheus's backslashes.
std::string LeadingLabelValue(std::string_view text) {
  std::string value;
  for (size_t i = 0; i < text.size() && text[i] != '"'; ++i) {
    if (text[i] == '\\' && i + 1 < text.size()) ++i;
    value += text[i];
  }
  return value;
}

void ReadAutopilotSample(std::string_view line, MemberReport* report) {
  constexpr std::string_view kAction = "engram_autopilot_last_action_timestamp_seconds{action=\"";
  constexpr std::string_view kRefused = "engram_prefix_refused{prefix=\"";
  constexpr std::string_view kDisputed = "engram_member_disputed{member_id=\"";
  constexpr std::string_view kFlag = "engram_flag_contradicts_membership{flag=\"";
  const size_t blank = line.rfind(' ');
  double value = 0;
  if (blank == std::string_view::npos ||
      std::from_chars(line.data() + blank + 1, line.data() + line.size(), value).ec != std::errc())
    return;
  std::string_view series = line.substr(0, blank);
  if (series == "engram_member_fitness" && value >= 0 &&
      value < static_cast<double>(kFitnessNames.size())) {
    report->fitness = kFitnessNames[static_cast<size_t>(value)];
    if (value >= kFirstUnreliableFitness) report->problem = report->fitness;
  } else if (series == "engram_data_files_missing" && value > 0) {
    report->problem = "its files were deleted or moved; it loses its data when it stops";
  } else if (series == "engram_autopilot_refused_prefixes" && value > 0) {
    report->refuses_growth = true;
  } else if (series.starts_with(kDisputed) && value > 0) {
    report->disputes.insert(LeadingLabelValue(series.substr(kDisputed.size())));
  } else if (series.starts_with(kFlag) && value > 0) {
    report->contradicting_flags.push_back(LeadingLabelValue(series.substr(kFlag.size())));
  } else if (series.starts_with(kRefused) && value > 0) {
    report->refused_prefixes.push_back(LeadingLabelValue(series.substr(kRefused.size())));
  } else if (series.starts_with(kAction) && value > 0 && value < kActionSecondsMax) {
    series.remove_prefix(kAction.size());
    report->actions.emplace_back(series.substr(0, series.find('"')),
                                 std::chrono::seconds(static_cast<int64_t>(value)));
  }
}

// Without the page, the fitness stays unknown.
void ReadMemberMetrics(const Session& session, const std::string& endpoint, MemberReport* report) {
  const auto page = FetchMetricsPage(endpoint, session.options.tls, std::chrono::seconds(5));
  if (!page.ok()) return;
  for (const std::string& line : Split(*page, '\n')) ReadAutopilotSample(line, report);
}

absl::Status ExamineMemberAt(const Session& session, const std::string& endpoint,
                             MemberReport* report) {
  client::Options options = session.options;
  options.endpoints = {endpoint};
  ASSIGN_OR_RETURN(const auto client, client::Client::Open(std::move(options)));
  const client::CallOptions once{.timeout = session.command_timeout, .fail_fast = true};
  ASSIGN_OR_RETURN(const auto status, client->Call(client::kStatus, pb::StatusRequest(), once));
  if (status.header().member_id() != report->member.id())
    return absl::UnavailableError("its client URL leads to another member");
  report->leads = status.leader() == report->member.id();
  report->applied_index = status.raftappliedindex();
  ReadMemberMetrics(session, endpoint, report);
  absl::Status corrupt;
  for (const std::string& error : status.errors()) {
    const std::optional<RaisedAlarm> alarm = cluster::AlarmInError(error);
    if (!alarm.has_value()) continue;
    report->alarms.insert(*alarm);
    if (alarm->is_corrupt()) corrupt.Update(absl::DataLossError(error));
  }
  RETURN_IF_ERROR(corrupt);
  if (report->member.islearner()) return absl::OkStatus();
  pb::MemberListRequest read;
  read.set_linearizable(true);
  return client->Call(client::kMemberList, read, once).status();
}

MemberReport ExamineMember(const Session& session, const pb::Member& member) {
  MemberReport report;
  absl::Status status = absl::UnavailableError("it has not started");
  report.member = member;
  for (const std::string& url : member.clienturls()) {
    status = ExamineMemberAt(session, url, &report);
    if (status.ok()) return report;
  }
  report.problem = base::Message(status);
  return report;
}

std::vector<MemberReport> ExamineMembers(const Session& session,
                                         const pb::MemberListResponse& list) {
  std::vector<std::future<MemberReport>> calls;
  for (const pb::Member& member : list.members()) {
    calls.push_back(std::async(std::launch::async,
                               [&session, &member] { return ExamineMember(session, member); }));
  }
  std::vector<MemberReport> reports;
  uint64_t newest = 0;
  for (std::future<MemberReport>& call : calls) {
    reports.push_back(call.get());
    newest = std::max(newest, reports.back().applied_index.value_or(0));
  }
  for (MemberReport& report : reports) {
    for (const MemberReport& other : reports)
      report.disputed |= other.disputes.contains(base::IdToHex(report.member.id()));
    if (!report.applied_index.has_value()) continue;
    report.lag = newest - *report.applied_index;
    if (*report.lag > kHealthyLagMax && report.problem.empty()) report.problem = "far behind";
  }
  return reports;
}

// How many more voters may fail if `stopped` is down; negative without a quorum.
int FailuresSurvived(const std::vector<MemberReport>& reports, uint64_t stopped = 0) {
  int voters = 0;
  int healthy = 0;
  for (const MemberReport& report : reports) {
    if (report.member.islearner()) continue;
    ++voters;
    if (report.problem.empty() && report.member.id() != stopped) ++healthy;
  }
  return healthy - (voters / 2 + 1);
}

std::string ClusterStatusJson(const std::vector<MemberReport>& reports) {
  std::vector<std::string> members;
  for (const MemberReport& report : reports) {
    std::vector<std::string> actions;
    for (const auto& [action, time] : report.actions)
      actions.push_back(fmt::format("{}:\"{}\"", JsonString(action), base::Rfc3339(time, 0)));
    std::vector<std::string> refused;
    refused.reserve(report.refused_prefixes.size());
    for (const std::string& prefix : report.refused_prefixes) refused.push_back(JsonString(prefix));
    members.push_back(fmt::format(
        R"({{"id":"{:x}","name":{},"role":"{}","healthy":{},"problem":{},"fitness":"{}","lag":{},)"
        R"("last_actions":{{{}}},"refuses_growth":{},"refused_prefixes":[{}]}})",
        report.member.id(), JsonString(report.member.name()), report.role(),
        report.ailment().empty(), JsonString(report.ailment()), report.fitness,
        report.lag.has_value() ? std::to_string(*report.lag) : "null", Join(actions, ","),
        report.refuses_growth, Join(refused, ",")));
  }
  std::vector<std::string> alarms;
  for (const RaisedAlarm& alarm : AlarmsOfAll(reports)) {
    alarms.push_back(fmt::format(R"({{"member_id":"{:x}","alarm":{}}})", alarm.member_id,
                                 JsonString(alarm.type)));
  }
  const int survived = FailuresSurvived(reports);
  return fmt::format(
      "{{\"quorum\":{},\"failures_survived\":{},\"members\":[{}],\"alarms\":[{}]}}\n",
      survived >= 0, std::max(survived, 0), Join(members, ","), Join(alarms, ","));
}

std::string ClusterStatusText(const std::vector<MemberReport>& reports) {
  std::vector<std::vector<std::string>> rows;
  std::string notes;
  for (const MemberReport& report : reports) {
    const std::string id = base::IdToHex(report.member.id());
    const std::string name = report.member.name().empty() ? id : MemberText(report.member.name());
    rows.push_back({name, id, std::string(report.role()), report.ailment().empty() ? "yes" : "no",
                    std::string(report.fitness),
                    report.lag.has_value() ? std::to_string(*report.lag) : "-"});
    if (!report.problem.empty()) notes += fmt::format("{}: {}\n", name, MemberText(report.problem));
    if (report.disputed)
      notes += name + ": disputed: its data differs from a peer's, and no majority confirms it\n";
    for (const std::string& flag : report.contradicting_flags) {
      notes += fmt::format("{}: --{} contradicts the stored membership; its log says what to do\n",
                           name, MemberText(flag));
    }
    for (const std::string& prefix : report.refused_prefixes) {
      notes += fmt::format("{}: autopilot refuses growth of {}\n", name,
                           prefix.empty() ? "all prefixes" : MemberText(prefix));
    }
    if (report.refuses_growth && report.refused_prefixes.empty())
      notes +=
          fmt::format("{}: autopilot refuses growth; 'engramctl top' shows what grows\n", name);
    for (const auto& [action, time] : report.actions) {
      notes += fmt::format("{}: autopilot's last {} was at {}\n", name, MemberText(action),
                           base::Rfc3339(time, 0));
    }
  }
  for (const RaisedAlarm& alarm : AlarmsOfAll(reports)) {
    notes += fmt::format("Alarm {} is raised for member {:x}.\n", MemberText(alarm.type),
                         alarm.member_id);
  }
  const int survived = FailuresSurvived(reports);
  return Table({"name", "id", "role", "healthy", "fitness", "lag"}, rows) + notes +
         (survived < 0 ? "The cluster has no healthy quorum.\n"
                       : fmt::format("Further failures that the cluster survives: {}\n", survived));
}

int JudgeStop(const std::vector<MemberReport>& reports, const std::string& name, bool quiet) {
  std::vector<uint64_t> ids;
  for (const MemberReport& report : reports) {
    if (report.member.name() == name || base::IdToHex(report.member.id()) == name)
      ids.push_back(report.member.id());
  }
  if (name.empty() || ids.size() != 1) {
    return Fail(
        kExitBadArguments,
        fmt::format("--can-stop: {} is not the name or id of exactly one member", Quote(name)));
  }
  if (FailuresSurvived(reports, ids.front()) < 0) {
    return Fail(kExitError, fmt::format("do not stop {}: the other members are no healthy quorum",
                                        Quote(name)));
  }
  if (!quiet) Emit(fmt::format("{} may be stopped.\n", Quote(name)));
  return kExitOk;
}

int RunClusterStatus(const Invocation& invocation) {
  if (!invocation.words.empty()) return Fail(kExitBadArguments, "cluster status takes no argument");
  constexpr unsigned kStatusFormats = static_cast<unsigned>(Format::kSimple) |
                                      static_cast<unsigned>(Format::kJson) |
                                      static_cast<unsigned>(Format::kTable);
  Session session;
  if (const int code = OpenSession(invocation, kStatusFormats, &session); code != 0) return code;
  pb::MemberListRequest request;
  request.set_linearizable(true);
  auto list = session.client->Call(client::kMemberList, request, session.call_options());
  const absl::Status current = list.status();
  // Without a quorum, one member's list still shows who is down.
  if (!current.ok())
    list =
        session.client->Call(client::kMemberList, pb::MemberListRequest(), session.call_options());
  if (!list.ok()) return FailCall(list.status());

  const std::vector<MemberReport> reports = ExamineMembers(session, *list);
  Emit(session.json() ? ClusterStatusJson(reports) : ClusterStatusText(reports));
  if (!current.ok())
    return Fail(kExitError, "the list of members may be stale: " + client::ErrorText(current));
  if (invocation.flags->Changed("can-stop"))
    return JudgeStop(reports, invocation.flags->String("can-stop"), session.json());
  const auto is_healthy = [](const MemberReport& report) { return report.ailment().empty(); };
  if (std::all_of(reports.begin(), reports.end(), is_healthy)) return kExitOk;
  return Fail(kExitError, "unhealthy cluster");
}

}  // namespace

Command ClusterCommand() {
  return {
      .name = "cluster",
      .usage = "",
      .summary = "The state of the whole cluster",
      .group = kMaintenanceGroup,
      .commands = {{.name = "status",
                    .usage = "[options]",
                    .summary = "Show each member's health, and the failures the cluster survives",
                    .flags = kClusterStatusFlags,
                    .run = RunClusterStatus}}};
}

}  // namespace engramctl

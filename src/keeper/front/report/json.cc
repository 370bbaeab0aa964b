#include <nlohmann/json.hpp>

#include "base/status.h"
#include "base/time_text.h"
#include "report/forms.h"

namespace report {
namespace {

using nlohmann::json;

double SecondsIn(base::Duration span) { return std::chrono::duration<double>(span).count(); }

void PutSeconds(const char* name, const std::optional<base::Duration>& span, json* out) {
  if (span.has_value()) (*out)[name] = SecondsIn(*span);
}

json PeriodJson(const Period& period) {
  return {{"from", base::Rfc3339(period.from, 3)},
          {"to", base::Rfc3339(period.to, 3)},
          {"seconds", SecondsIn(period.Length())}};
}

json TimeAtRiskJson(const TimeAtRisk& time) {
  json out = PeriodJson(time.period);
  for (const RiskCause& cause : time.causes) {
    out["causes"].push_back(
        {{"kind", catalog::NameOf(cause.kind)}, {"text", cause.text}, {"keepers", cause.keepers}});
  }
  return out;
}

json DayJson(const Day& day) {
  json out = {
      {"date", base::Rfc3339(day.period.from).substr(0, 10)},
      {"protected_seconds", SecondsIn(day.protected_for)},
      {"at_risk_seconds", SecondsIn(day.at_risk_for)},
      {"unknown_seconds", SecondsIn(day.period.Length() - day.protected_for - day.at_risk_for)}};
  PutSeconds("worst_rpo_seconds", day.worst_rpo, &out);
  return out;
}

json DrillJson(const repository::RecordedDrill& drill) {
  json out = {{"began", base::Rfc3339(drill.began, 3)},
              {"passed", drill.passed},
              {"rto_seconds", SecondsIn(drill.rto)}};
  PutSeconds("rpo_seconds", drill.rpo, &out);
  if (drill.revision != 0) out["revision"] = drill.revision;
  return out;
}

json RestorationJson(const Restoration& one) {
  json out = {{"at", base::Rfc3339(one.at, 3)},
              {"action", one.action},
              {"who", one.who},
              {"restored", one.what},
              {"succeeded", one.succeeded}};
  if (!one.ended) out["unfinished"] = true;
  if (!one.command.empty()) out["command"] = one.command;
  if (!one.loss.empty()) out["lost"] = one.loss;
  PutSeconds("rto_seconds", one.rto, &out);
  PutSeconds("rpo_seconds", one.rpo, &out);
  return out;
}

template <typename T, typename ToJson>
json ListJson(const std::vector<T>& all, ToJson to_json) {
  json out = json::array();
  for (const T& one : all) out.push_back(to_json(one));
  return out;
}

}  // namespace

json ReportJson(const Report& report) {
  const auto cluster_json = [&](const ClusterReport& cluster) {
    const Protection& protection = cluster.protection;
    json out = {{"cluster", cluster.cluster},
                {"protected_share",
                 SecondsIn(protection.protected_for) / SecondsIn(report.period.Length())},
                {"protected_seconds", SecondsIn(protection.protected_for)},
                {"at_risk_seconds", SecondsIn(protection.at_risk_for)},
                {"unknown_seconds", SecondsIn(protection.unknown_for)},
                {"without_rpo_seconds", SecondsIn(protection.without_rpo_for)},
                {"at_risk", ListJson(protection.at_risk, TimeAtRiskJson)},
                {"unknown", ListJson(protection.unknown, PeriodJson)},
                {"days", ListJson(protection.days, DayJson)},
                {"drills", ListJson(cluster.drills, DrillJson)},
                {"restores", ListJson(cluster.restorations, RestorationJson)},
                {"problems", ListJson(cluster.problems, [](const absl::Status& problem) {
                   return std::string(base::Message(problem));
                 })}};
    PutSeconds("worst_rpo_seconds", protection.worst_rpo, &out);
    return out;
  };
  json out = PeriodJson(report.period);
  out["clusters"] = ListJson(report.clusters, cluster_json);
  return out;
}

}  // namespace report

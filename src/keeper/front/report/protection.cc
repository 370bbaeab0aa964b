#include "report/protection.h"

#include <algorithm>
#include <chrono>
#include <map>
#include <set>

#include "agent/keepers.h"
#include "base/check.h"

namespace report {
namespace {

constexpr base::Duration kOneDay = std::chrono::days(1);

// What one keeper said for a time, or that it said nothing. Or that the last drill had failed.
struct Statement {
  Period period;
  const std::string* host = nullptr;              // null: it is of a drill
  const repository::VerdictSpan* span = nullptr;  // null: it was silent
};

void AddStatementsOf(const std::vector<repository::KeeperRecord>& keepers,
                     const repository::KeeperRecord& keeper, std::vector<Statement>* statements) {
  const repository::Diary* furthest = nullptr;  // diaries overlap after a clock was set back
  const auto add_silence = [&](catalog::Time until) {
    if (furthest == nullptr || until - furthest->to() <= agent::kSilentAfter) return;
    until = std::min(until, agent::ReleasedAt(keepers, keeper, *furthest).value_or(until));
    statements->push_back({{furthest->to() + agent::kSilentAfter, until}, &furthest->host});
  };
  for (const repository::Diary& diary : keeper.diaries) {
    add_silence(diary.from());
    for (const repository::VerdictSpan& span : diary.spans)
      statements->push_back({{span.from, span.to}, &diary.host, &span});
    if (furthest == nullptr || furthest->to() <= diary.to()) furthest = &diary;
  }
  add_silence(catalog::Time::max());
}

void AddFailedDrills(const std::vector<repository::RecordedDrill>& drills,
                     std::vector<Statement>* statements) {
  for (auto drill = drills.begin(); drill != drills.end(); ++drill) {
    if (drill->passed) continue;
    Period failed{drill->began + drill->rto, drill->began + drill->rto + kDrillLearnedWithin};
    const auto next =
        std::ranges::find(drill, drills.end(), true, &repository::RecordedDrill::passed);
    if (next != drills.end()) failed.to = std::min(failed.to, next->began + next->rto);
    statements->push_back({failed});
  }
}

void AddCause(catalog::RiskKind kind, const std::string& text, const std::string* host,
              std::vector<RiskCause>* causes) {
  auto cause = std::ranges::find(*causes, kind, &RiskCause::kind);
  if (cause == causes->end()) cause = causes->insert(causes->end(), {.kind = kind});
  cause->text = text;
  if (host != nullptr) cause->keepers.insert(*host);
}

// `part` lies within the last day, and the statements hold for all of it.
void AddPart(const Period& part, const std::set<const Statement*>& statements, Protection* out) {
  bool known = false, at_risk = false;
  std::optional<base::Duration> rpo;
  for (const Statement* statement : statements) {
    const repository::VerdictSpan* const span = statement->span;
    known = known || span != nullptr;
    at_risk = at_risk || span == nullptr || !span->causes.empty();
    if (span != nullptr && span->worst_rpo.has_value())
      rpo = std::min(*span->worst_rpo, rpo.value_or(*span->worst_rpo));
  }
  if (!known) {
    if (out->unknown.empty() || out->unknown.back().to != part.from) out->unknown.push_back(part);
    out->unknown.back().to = part.to;
    out->unknown_for += part.Length();
    return;
  }
  Day& day = out->days.back();
  day.worst_rpo = std::max(day.worst_rpo, rpo);
  if (!rpo.has_value()) out->without_rpo_for += part.Length();
  (at_risk ? day.at_risk_for : day.protected_for) += part.Length();
  if (!at_risk) return;

  if (out->at_risk.empty() || out->at_risk.back().period.to != part.from)
    out->at_risk.push_back({part});
  TimeAtRisk& time = out->at_risk.back();
  time.period.to = part.to;
  for (const Statement* statement : statements) {
    if (statement->host == nullptr) {
      AddCause(catalog::RiskKind::kDrillFailed, "the last drill failed", nullptr, &time.causes);
    } else if (statement->span == nullptr) {
      AddCause(catalog::RiskKind::kKeeperSilent, "the keeper is silent", statement->host,
               &time.causes);
    } else {
      for (const repository::Cause& cause : statement->span->causes)
        AddCause(cause.kind, cause.text, statement->host, &time.causes);
    }
  }
}

}  // namespace

Protection ProtectionIn(const Period& period, const std::vector<repository::KeeperRecord>& keepers,
                        const std::vector<repository::RecordedDrill>& drills) {
  std::vector<Statement> statements;
  for (const repository::KeeperRecord& keeper : keepers)
    AddStatementsOf(keepers, keeper, &statements);
  AddFailedDrills(drills, &statements);

  // The statements that begin or end at each time.
  std::map<catalog::Time, std::vector<const Statement*>> edges = {{period.to, {}}};
  for (catalog::Time at = period.from; at < period.to; at = (at / kOneDay + 1) * kOneDay)
    edges.try_emplace(at);
  for (const Statement& statement : statements) {
    const Period within{std::max(statement.period.from, period.from),
                        std::min(statement.period.to, period.to)};
    if (within.from >= within.to) continue;
    edges[within.from].push_back(&statement);
    edges[within.to].push_back(&statement);
  }

  Protection out;
  std::set<const Statement*> holding;
  for (auto edge = edges.begin(); std::next(edge) != edges.end(); ++edge) {
    for (const Statement* statement : edge->second) {
      if (holding.erase(statement) == 0) holding.insert(statement);
    }
    const Period part{edge->first, std::next(edge)->first};
    if (out.days.empty() || part.from % kOneDay == base::Duration(0)) out.days.push_back({part});
    out.days.back().period.to = part.to;
    AddPart(part, holding, &out);
  }
  for (Day& day : out.days) {
    for (const repository::RecordedDrill& drill : drills) {
      if (day.period.from <= drill.began && drill.began < day.period.to)
        day.worst_rpo = std::max(day.worst_rpo, drill.rpo);
    }
    out.protected_for += day.protected_for;
    out.at_risk_for += day.at_risk_for;
    out.worst_rpo = std::max(out.worst_rpo, day.worst_rpo);
  }
  CHECK(out.protected_for + out.at_risk_for + out.unknown_for == period.Length());
  return out;
}

}  // namespace report

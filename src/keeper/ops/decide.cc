#include "ops/decide.h"

#include <fmt/format.h>

#include <chrono>
#include <nlohmann/json.hpp>
#include <optional>

#include "base/status.h"
#include "catalog/breaks.h"
#include "ops/backups.h"

namespace ops {
namespace {

absl::StatusOr<DecisionResult> RecordDecision(const Backups& backups, const catalog::Object& object,
                                              const std::vector<ledger::Fact>& facts) {
  // It overrules every decision that this host has seen, also one of a host whose clock was ahead.
  const auto& decided = backups.inventory().decided;
  const auto last = decided.find(object.FirstName());
  const catalog::Time not_before =
      last == decided.end() ? catalog::Time(0) : last->second + std::chrono::milliseconds(1);
  RETURN_IF_ERROR(backups.Note(object.timeline, facts, not_before));
  return DecisionResult{.name = object.name};
}

}  // namespace

absl::StatusOr<DecisionResult> Keep(const Context& context, const KeepRequest& request) {
  ASSIGN_OR_RETURN(const Backups backups, OpenBackups(context));
  ASSIGN_OR_RETURN(const catalog::Object* object, FindObject(backups.inventory(), request.object));
  return RecordDecision(backups, *object,
                        {ledger::Pinned{.name = object->name, .pinned = !request.release}});
}

absl::StatusOr<DecisionResult> Annotate(const Context& context, const AnnotateRequest& request) {
  ASSIGN_OR_RETURN(const Backups backups, OpenBackups(context));
  ASSIGN_OR_RETURN(const catalog::Object* object, FindObject(backups.inventory(), request.object));
  std::vector<ledger::Fact> facts = {ledger::Annotated{.name = object->name, .note = request.note}};
  if (request.trust) facts.emplace_back(ledger::Suspected{.name = object->name, .why = ""});
  return RecordDecision(backups, *object, facts);
}

nlohmann::json ToJson(const DecisionResult& result) { return {{"name", result.name}}; }

absl::StatusOr<AcceptResult> Accept(const Context& context) {
  ASSIGN_OR_RETURN(const Backups backups, OpenBackups(context));
  const std::optional<catalog::Alarm> alarm = catalog::FindAlarm(backups.inventory());
  AcceptResult result;
  if (!alarm.has_value()) return result;
  if (alarm->suspects.empty()) {
    return Failure(kUnproven, fmt::format("{}: run `engram-keeper backup {}` first", alarm->why,
                                          context.cluster.name));
  }

  std::vector<ledger::Fact> facts;
  for (const catalog::Object* snapshot : alarm->suspects) {
    facts.emplace_back(ledger::Suspected{.name = snapshot->name, .why = ""});
    if (snapshot->note.empty()) {
      facts.emplace_back(
          ledger::Annotated{.name = snapshot->name, .note = "accepted: " + snapshot->suspect});
    }
    result.accepted.push_back(
        {.name = snapshot->name, .revision = snapshot->last_revision, .why = snapshot->suspect});
  }
  RETURN_IF_ERROR(backups.Note(alarm->suspects.front()->timeline, facts));
  return result;
}

nlohmann::json ToJson(const AcceptResult& result) {
  nlohmann::json out = nlohmann::json::array();
  for (const AcceptResult::Snapshot& one : result.accepted)
    out.push_back({{"name", one.name}, {"why", one.why}});
  return out;
}

}  // namespace ops

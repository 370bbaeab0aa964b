#include "ops/decide.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <nlohmann/json.hpp>
#include <optional>

#include "base/status.h"
#include "catalog/breaks.h"
#include "ops/backups.h"

namespace ops {
namespace {

// A decision overrules every one that this host has seen, also that of a host whose clock was
// ahead.
catalog::Time AfterLastDecision(const Backups& backups, const catalog::Object& object) {
  const auto& decided = backups.inventory().decided;
  const auto last = decided.find(object.FirstName());
  return last == decided.end() ? catalog::Time(0) : last->second + std::chrono::milliseconds(1);
}

absl::StatusOr<DecisionResult> RecordDecision(const Backups& backups, const catalog::Object& object,
                                              const std::vector<ledger::Fact>& facts) {
  RETURN_IF_ERROR(backups.Note(object.timeline, facts, AfterLastDecision(backups, object)));
  return DecisionResult{.name = object.name};
}

}  // namespace

absl::StatusOr<DecisionResult> Keep(const Context& context, const KeepRequest& request) {
  ASSIGN_OR_RETURN(Backups backups, OpenBackups(context));
  OpenSegments(context, &backups, request.object);
  ASSIGN_OR_RETURN(const catalog::Object* object, FindObject(backups.inventory(), request.object));
  if (!request.release && object->pruned) {
    return Failure(kGap,
                   fmt::format("{} was pruned, so it cannot be kept; `list` shows what is left",
                               object->name));
  }
  if (!request.release && !object->Available()) {
    context.messages.Warn(
        fmt::format("{} has no intact copy: the pin counts once it is put back", object->name));
  }
  return RecordDecision(backups, *object,
                        {ledger::Pinned{.name = object->name, .pinned = !request.release}});
}

absl::StatusOr<DecisionResult> Annotate(const Context& context, const AnnotateRequest& request) {
  ASSIGN_OR_RETURN(Backups backups, OpenBackups(context));
  OpenSegments(context, &backups, request.object);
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
  catalog::Time not_before{0};
  for (const auto& [snapshot, suspect] : catalog::Accept(backups.inventory(), *alarm)) {
    const bool trusted = suspect.empty();
    facts.emplace_back(ledger::Suspected{.name = snapshot->name, .why = suspect});
    if (trusted && snapshot->note.empty()) {
      facts.emplace_back(
          ledger::Annotated{.name = snapshot->name, .note = "accepted: " + snapshot->suspect});
    }
    not_before = std::max(not_before, AfterLastDecision(backups, *snapshot));
    result.accepted.push_back({.name = snapshot->name,
                               .revision = snapshot->last_revision,
                               .why = trusted ? snapshot->suspect : suspect,
                               .trusted = trusted});
  }
  RETURN_IF_ERROR(backups.Note(alarm->suspects.front()->timeline, facts, not_before));
  return result;
}

nlohmann::json ToJson(const AcceptResult& result) {
  nlohmann::json out = nlohmann::json::array();
  for (const AcceptResult::Snapshot& one : result.accepted)
    out.push_back({{"name", one.name}, {"why", one.why}, {"trusted", one.trusted}});
  return out;
}

}  // namespace ops

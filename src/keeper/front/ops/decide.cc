#include "ops/decide.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>

#include "base/status.h"
#include "catalog/breaks.h"
#include "catalog/histories.h"
#include "catalog/pins.h"
#include "catalog/windows.h"
#include "ops/backups.h"
#include "ops/command_target.h"
#include "ops/forks.h"
#include "ops/live_state.h"
#include "repository/notes.h"

namespace ops {
namespace {

constexpr base::Duration kPruneEndsWithin = std::chrono::hours(24);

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

// Whether a record prunes the object or what it needs, and only a pin overrules that.
bool NeedsRevived(const ledger::Catalog& known, const std::string& name, catalog::Time now) {
  std::set<std::string> names = known.revived;
  // A checkpoint keeps only the time of such a record.
  for (const catalog::Object& o : known.inventory.objects) {
    if (o.pruned || o.pruned_at == catalog::Time(0)) continue;
    if (std::chrono::abs(now - o.pruned_at) < kPruneEndsWithin) names.insert(o.name);
  }
  if (names.empty()) return false;
  const auto revived = [&](const catalog::Object& o) { return names.contains(o.name); };
  catalog::Inventory with_one_pin = known.inventory;
  for (catalog::Object& object : with_one_pin.objects) {
    object.pinned = object.name == name;
    object.pruned = object.pruned || revived(object);
  }
  return !catalog::RevivePinned(&with_one_pin, revived).empty();
}

// A prune records what it deletes and then looks for pins; this is the other half. If no such
// record shows after the pin, every prune that is under way or yet to come sees the pin. That has
// to hold in every store, because another keeper may share only one of them.
absl::Status PinAndConfirm(Backups* backups, const catalog::Object& object) {
  absl::Status missed;
  RETURN_IF_ERROR(repository::NoteFacts(backups->env(), backups->config(), backups->cluster(),
                                        backups->readable(), object.timeline,
                                        {ledger::Pinned{.name = object.name, .pinned = true}},
                                        AfterLastDecision(*backups, object), &missed));
  const std::set<std::string> before = backups->catalog().revived;
  RETURN_IF_ERROR(base::Annotate(backups->Reload(), "the pin is recorded, but not confirmed"));
  const auto now = FindObject(backups->inventory(), object.name);
  if (!now.ok() || (*now)->pruned || !std::ranges::includes(before, backups->catalog().revived)) {
    if (!object.pinned) {
      RETURN_IF_ERROR(
          RecordDecision(*backups, object, {ledger::Pinned{.name = object.name, .pinned = false}})
              .status());
    }
    return Failure(kGap, fmt::format("{} cannot be kept: a prune has begun to delete it or what it "
                                     "needs; `list` shows what is left",
                                     object.name));
  }

  for (const auto& [store, why] : backups->Unreachable())
    missed.Update(base::Annotate(why, "store " + store));
  if (!missed.ok()) {
    return Failure(
        kUnreachable,
        fmt::format("the pin is not confirmed in every store, so another keeper may still "
                    "prune the backup; run `keep` again once this is fixed: {}",
                    base::Message(missed)));
  }
  // The prune may not have seen the earlier pin.
  if (NeedsRevived(backups->catalog(), (*now)->name, backups->env().clock.Wall())) {
    return Failure(kGap, fmt::format("{} is pinned, but a prune had begun to delete it or what it "
                                     "needs; once that has ended, `list` shows what is left",
                                     object.name));
  }
  return absl::OkStatus();
}

// Whoever accepts a break means the cluster at the endpoints, not a clone that writes to its store.
absl::Status CheckBreakIsOfThisCluster(const Context& context,
                                       const catalog::Inventory& inventory) {
  const catalog::Timeline current = catalog::TimelinesOf(inventory).back();
  if (!catalog::IsUnaccepted(inventory, current)) return absl::OkStatus();
  const catalog::Histories histories(inventory, current);
  const catalog::Recording* last = SeenLast(histories.recordings());
  if (last == nullptr || ClusterHasEndOf(context, inventory, last->back()) != false)
    return absl::OkStatus();
  return Failure(
      kUnproven,
      fmt::format("nothing was accepted: the running cluster does not have the data of the suspect "
                  "timeline {}. If a clone writes to this store, stop its keeper and wait three "
                  "minutes. Then run `{}`, and this command again",
                  current.Name(), ConfiguredCommand(context, "backup")));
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
  if (!request.release && backups.catalog().undelivered.contains(object->name)) {
    context.messages.Warn(fmt::format("{} has not reached any store of this keeper", object->name));
  }
  const catalog::Object chosen = *object;
  if (request.release)
    return RecordDecision(backups, chosen, {ledger::Pinned{.name = chosen.name, .pinned = false}});
  RETURN_IF_ERROR(PinAndConfirm(&backups, chosen));
  return DecisionResult{.name = chosen.name};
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
    return Failure(kUnproven, fmt::format("{}: run `{}` first", alarm->why,
                                          ConfiguredCommand(context, "backup")));
  }

  RETURN_IF_ERROR(CheckBreakIsOfThisCluster(context, backups.inventory()));

  std::vector<ledger::Fact> facts;
  catalog::Time not_before{0};
  for (const auto& [snapshot, suspect] : catalog::Accept(backups.inventory(), *alarm)) {
    const bool trusted = suspect.empty();
    facts.emplace_back(ledger::Suspected{
        .name = snapshot->name, .why = suspect, .cause = catalog::cause::Distrusted{}});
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

#include "ledger/record.h"

#include <algorithm>
#include <utility>

#include "ledger/names.h"

namespace ledger {
namespace {

const std::string& Renamed(const Renaming& renaming, const std::string& store) {
  const auto found = renaming.find(store);
  return found == renaming.end() ? store : found->second;
}

std::set<std::string> Renamed(const Renaming& renaming, const std::set<std::string>& stores) {
  std::set<std::string> renamed;
  for (const std::string& store : stores) renamed.insert(Renamed(renaming, store));
  return renamed;
}

}  // namespace

bool IsDecision(const Record& record) {
  if (record.format < kFormatWithManifests) return false;
  const Fact& fact = record.fact;
  if (const auto* note = std::get_if<Annotated>(&fact)) return !GenerationOf(note->name);
  return std::holds_alternative<Pinned>(fact) || std::holds_alternative<Suspected>(fact) ||
         std::holds_alternative<Damaged>(fact) || std::holds_alternative<Healed>(fact) ||
         std::holds_alternative<HoleFound>(fact) || std::holds_alternative<Witnessed>(fact);
}

std::set<std::string> StoresIn(const Fact& fact) {
  return std::visit(
      [](const auto& f) -> std::set<std::string> {
        if constexpr (requires { f.store; }) return {f.store};
        if constexpr (requires { f.stores; }) return f.stores;
        if constexpr (requires { f.object; }) return *f.object.stores;
        if constexpr (requires { f.container; }) return *f.container.stores;
        return {};
      },
      fact);
}

void RenameStores(const Renaming& renaming, Fact* fact) {
  if (renaming.empty()) return;
  std::visit(
      [&](auto& f) {
        if constexpr (requires { f.store; }) f.store = std::string(Renamed(renaming, f.store));
        if constexpr (requires { f.stores; }) f.stores = Renamed(renaming, f.stores);
        if constexpr (requires { f.object; }) RenameStores(renaming, &f.object);
        if constexpr (requires { f.container; }) RenameStores(renaming, &f.container);
      },
      *fact);
}

void RenameStores(const Renaming& renaming, catalog::Object* object) {
  if (renaming.empty()) return;
  for (auto* stores : {&object->stores, &object->damaged, &object->rolls}) {
    *stores = Renamed(renaming, **stores);
  }
  std::map<std::string, catalog::Extent> held;
  for (const auto& [store, extent] : object->held) held[Renamed(renaming, store)] = extent;
  object->held = std::move(held);
}

void Beginning::Merge(const Beginning& other) {
  at = std::min(at, other.at);
  if (!follows.has_value()) follows = other.follows;
  blind = blind || other.blind;
  if (start.revision == 0 || (other.start.revision != 0 && other.start.revision < start.revision)) {
    start.revision = other.start.revision;
  }
  start.raft_index = std::max(start.raft_index, other.start.raft_index);
}

Beginning BeginningOf(const Record& first) {
  const auto* opened = std::get_if<Opened>(&first.fact);
  if (opened == nullptr) return {.at = first.at};
  return {.at = first.at,
          .follows = catalog::Timeline::Parse(opened->follows),
          .blind = opened->why == kFirstSeen && opened->follows.empty(),
          .start = opened->start};
}

}  // namespace ledger

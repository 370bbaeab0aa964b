#include "ledger/gatherer.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <tuple>
#include <utility>
#include <variant>

#include "absl/container/inlined_vector.h"
#include "base/status.h"
#include "ledger/names.h"

namespace ledger {
namespace {

// The container that a fact states; null when it states none.
const catalog::Object* ContainerIn(const Fact& fact) {
  if (const auto* rewrapped = std::get_if<RewrappedRollUp>(&fact)) return &rewrapped->container;
  const auto* stored = std::get_if<Stored>(&fact);
  const bool rolls = stored != nullptr && stored->object.kind == catalog::Kind::kRollUp;
  return rolls ? &stored->object : nullptr;
}

// Whether it says how an object is called, or in which container it lies.
bool Shapes(const Fact& fact) {
  return std::holds_alternative<Rewrapped>(fact) || ContainerIn(fact) != nullptr;
}

// The objects that a fact says something of, and that are to be known before.
absl::InlinedVector<std::string_view, 1> NamesIn(const Fact& fact) {
  absl::InlinedVector<std::string_view, 1> names;
  if (const auto* rewrapped = std::get_if<RewrappedRollUp>(&fact)) {
    for (const RewrappedRollUp::Was& part : rewrapped->parts) names.push_back(part.name);
  } else if (const catalog::Object* const container = ContainerIn(fact)) {
    for (const catalog::Part& part : container->parts) names.push_back(part.name);
  } else {
    std::visit(
        [&](const auto& f) {
          if constexpr (requires { f.name; }) names.push_back(f.name);
        },
        fact);
  }
  return names;
}

// The order in which what waited is taken. A container names its parts as they were called when it
// was made, re-wrapped ones by their new names, and may hold containers of lower levels.
int RankOf(const Fact& fact) {
  if (!Shapes(fact)) return kLevelMax + 1;
  const auto* stored = std::get_if<Stored>(&fact);
  return stored == nullptr ? 0 : static_cast<int>(stored->object.level);
}

}  // namespace

void Gatherer::Take(const Place& place, Record record) {
  if (const auto* pruned = std::get_if<Pruned>(&record.fact)) {
    if (!IsSegmentName(pruned->name)) pruned_.insert(pruned->name);
  }
  if (!Waits(record.fact)) {
    // It fails only for an unknown object, and then the fact waits.
    return builder_.Apply(std::move(record), place.timeline, place.writer).IgnoreError();
  }
  Announce(record.fact);
  const auto await = [&](std::string_view name) {
    For& what = awaited_.try_emplace(name, For::kFacts).first->second;
    if (Shapes(record.fact)) what = For::kShape;
  };
  for (const std::string_view name : NamesIn(record.fact)) await(name);
  if (const catalog::Object* const container = ContainerIn(record.fact)) await(container->name);
  waiting_.push_back({&place, std::move(record)});
}

void Gatherer::Saw(const Place& place, const Watched& watched) {
  if (watched.revision <= 0) return;
  builder_.Watched(place.timeline, watched.revision, watched.at);
  if (watched.rights == 0) return;
  catalog::RightsSeen& seen = builder_.mutable_inventory().rights[place.timeline];
  // Of keepers that saw the same, the one that was first.
  if (std::tie(watched.revision, watched.rights, seen.since) >
      std::tie(seen.revision, seen.rights, watched.rights_since)) {
    seen = {watched.revision, watched.rights, watched.rights_since};
  }
}

void Gatherer::Announce(const Fact& fact) {
  if (const catalog::Object* const container = ContainerIn(fact))
    announced_.insert(container->name);
  if (const auto* one = std::get_if<Rewrapped>(&fact); one != nullptr && States(one->name)) {
    announced_.insert(one->as);
  }
  if (const auto* many = std::get_if<RewrappedRollUp>(&fact)) {
    for (size_t i = 0; i < many->parts.size(); ++i) {
      if (States(many->parts[i].name)) announced_.insert(many->container.parts[i].name);
    }
  }
}

void Gatherer::Recover(const Place& place, Time at, Fact fact) {
  Record record{.at = at, .fact = std::move(fact)};
  if (std::holds_alternative<Stored>(record.fact) && !Shapes(record.fact)) {
    return builder_.Apply(std::move(record), place.timeline, place.writer).IgnoreError();
  }
  Announce(record.fact);
  recovered_.push_back({&recovered_places_.emplace_back(place), std::move(record)});
}

bool Gatherer::States(std::string_view name) const {
  return builder_.Find(name) != nullptr || announced_.contains(name);
}

std::vector<std::string> Gatherer::Unknown() const {
  std::vector<std::string> names;
  for (const auto& [name, what] : awaited_) {
    if (!States(name)) names.push_back(name);
  }
  std::sort(names.begin(), names.end());
  return names;
}

std::vector<std::string> Gatherer::WaitingPins() const {
  std::vector<std::string> names;
  for (const Waiting& waiting : waiting_) {
    const auto* const pin = std::get_if<Pinned>(&waiting.record.fact);
    if (pin != nullptr && pin->pinned) names.push_back(pin->name);
  }
  return names;
}

std::vector<std::string> Gatherer::WaitingRewraps() const {
  std::vector<std::string> names;
  for (const Waiting& waiting : waiting_) {
    const Fact& fact = waiting.record.fact;
    if (!std::holds_alternative<Rewrapped>(fact) && !std::holds_alternative<RewrappedRollUp>(fact))
      continue;
    for (const std::string_view name : NamesIn(fact)) names.emplace_back(name);
  }
  return names;
}

std::vector<catalog::Object*> Gatherer::Incomplete() {
  std::vector<catalog::Object*> containers;
  for (Waiting& waiting : waiting_) {
    // What was unknown when the fact came may have been stated since.
    Announce(waiting.record.fact);
  }
  for (Waiting& waiting : waiting_) {
    auto* const container = const_cast<catalog::Object*>(ContainerIn(waiting.record.fact));
    if (container == nullptr) continue;
    const auto stated = [&](const catalog::Part& part) { return States(part.name); };
    if (!std::all_of(container->parts.begin(), container->parts.end(), stated)) {
      containers.push_back(container);
    }
  }
  return containers;
}

void Gatherer::Finish(bool after_checkpoint, std::vector<Finding>* findings) {
  std::vector<Waiting> all = std::move(recovered_);
  std::move(waiting_.begin(), waiting_.end(), std::back_inserter(all));
  std::stable_sort(all.begin(), all.end(), [](const Waiting& a, const Waiting& b) {
    return RankOf(a.record.fact) < RankOf(b.record.fact);
  });

  for (auto& [place, record] : all) {
    // An object that only its manifest stated is known to nobody once it is deleted.
    const auto names = NamesIn(record.fact);
    const bool excused =
        after_checkpoint || (record.format >= kFormatWithManifests &&
                             std::all_of(names.begin(), names.end(), [&](std::string_view name) {
                               return IsSegmentName(name) || WasPruned(name);
                             }));
    const uint64_t seq = record.seq;
    const absl::Status applied = builder_.Apply(std::move(record), place->timeline, place->writer);
    if (applied.ok() || excused || seq == 0) continue;
    findings->push_back(
        {.what = fmt::format("{}: record {}: {}", place->Folder(), seq, base::Message(applied))});
  }
}

bool Gatherer::Waits(const Fact& fact) const {
  const bool shapes = Shapes(fact);
  for (const std::string_view name : NamesIn(fact)) {
    const catalog::Object* const object = builder_.Find(name);
    if (object == nullptr || Awaited(*object, shapes ? For::kShape : For::kFacts)) return true;
    const bool rolls = object->kind == catalog::Kind::kRollUp || !object->container.empty();
    if (rolls && !shapes && !waiting_.empty()) return true;
  }
  return false;
}

bool Gatherer::Awaited(const catalog::Object& object, For what) const {
  if (awaited_.empty()) return false;
  const auto awaited = [&](const std::string& name) {
    const auto at = awaited_.find(name);
    return at != awaited_.end() && at->second >= what;
  };
  return awaited(object.name) ||
         std::any_of(object.former_names.begin(), object.former_names.end(), awaited);
}

}  // namespace ledger

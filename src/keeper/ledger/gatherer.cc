#include "ledger/gatherer.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <utility>
#include <variant>

#include "absl/container/inlined_vector.h"
#include "base/status.h"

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
  if (!Waits(record.fact)) return Apply(place, std::move(record));
  const auto await = [&](std::string_view name) {
    For& what = awaited_.try_emplace(name, For::kFacts).first->second;
    if (Shapes(record.fact)) what = For::kShape;
  };
  for (const std::string_view name : NamesIn(record.fact)) await(name);
  if (const catalog::Object* const container = ContainerIn(record.fact)) await(container->name);
  waiting_.push_back({&place, std::move(record)});
}

void Gatherer::Saw(const Place& place, const Watched& watched) {
  if (watched.revision > 0) builder_.Watched(place.timeline, watched.revision, watched.at);
}

catalog::Inventory Gatherer::Finish(std::vector<std::string>* findings) {
  std::stable_sort(waiting_.begin(), waiting_.end(), [](const Waiting& a, const Waiting& b) {
    return RankOf(a.record.fact) < RankOf(b.record.fact);
  });
  for (Waiting& waiting : waiting_) Apply(*waiting.place, std::move(waiting.record));
  std::move(findings_.begin(), findings_.end(), std::back_inserter(*findings));
  return builder_.Take();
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

void Gatherer::Apply(const Place& place, Record record) {
  const uint64_t seq = record.seq;
  const absl::Status applied = builder_.Apply(std::move(record), place.timeline, place.writer);
  if (applied.ok()) return;
  findings_.push_back(
      fmt::format("{}: record {}: {}", place.Folder(), seq, base::Message(applied)));
}

}  // namespace ledger

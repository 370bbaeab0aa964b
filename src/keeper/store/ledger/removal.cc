#include "ledger/removal.h"

#include <algorithm>
#include <optional>

#include "base/status.h"
#include "ledger/compact.h"
#include "ledger/heads.h"
#include "ledger/names.h"

namespace ledger {
namespace {

// Whether each kind of evidence covers the name.
struct Covers {
  const std::string& name;

  std::string DataName() const { return ObjectOfSidecar(name).value_or(name); }
  bool IsOf(const catalog::Object& object) const {
    return DataName() == object.name || std::ranges::count(object.former_names, DataName()) > 0;
  }

  bool operator()(const evidence::Expired& e) const {
    const auto stays = [&](const catalog::Object* one) { return one != &e.object && !one->pruned; };
    const bool needs_none = e.object.kind == catalog::Kind::kDrill || e.object.stores.empty();
    return IsOf(e.object) && (e.object.pruned || !e.object.pinned) &&
           (needs_none || !e.read_back.empty()) && std::ranges::all_of(e.read_back, stays);
  }
  bool operator()(const evidence::Moved& e) const {
    return IsOf(e.object) && !e.read_back.empty() && e.read_back != DataName();
  }
  bool operator()(const evidence::InOtherChunks& e) const {
    const std::optional<SeqRange> range = ChunkRange(name);
    return range.has_value() &&
           Uncovered({std::max(range->first, e.floor + 1), range->last}, e.read_back).empty();
  }
  bool operator()(const evidence::Checkpointed& e) const {
    if (const auto generation = GenerationOf(name)) {
      return generation < GenerationOf(e.known.checkpoint.parent);
    }
    const std::optional<Place> place = Place::OfName(name);
    if (!place.has_value() || !name.starts_with(LogFolder(*place))) return false;
    const auto retired = [&](const auto& of_store) { return of_store.second.contains(name); };
    if (std::ranges::any_of(e.known.retired_objects, retired)) return true;
    const std::optional<SeqRange> range = ChunkRange(name);
    return range.has_value() && range->last <= CollectableSeq(e.known, *place);
  }
  bool operator()(const evidence::Rewritten&) const { return true; }
  bool operator()(const evidence::NeverRecorded& e) const {
    return std::ranges::count(e.known.inventory.objects, DataName(), &catalog::Object::name) == 0;
  }
  bool operator()(const evidence::LaterHead& e) const { return e.Replaces(name); }
  bool operator()(const evidence::DatedRecord& e) const {
    const auto is_in = [&](std::string_view folder) {
      return name.find(folder) != std::string::npos;
    };
    if (!is_in(kAuditFolderEnding) && !is_in(kVerdictsFolderEnding) && !is_in(kDrillsFolderEnding))
      return false;
    const size_t file = name.rfind('/') + 1;
    return (e.read_back != name && e.read_back.starts_with(name.substr(0, file))) ||
           name.substr(file) < e.kept_from;
  }
};

}  // namespace

bool evidence::LaterHead::Replaces(std::string_view name) const {
  const uint64_t generation = HeadGeneration(name).value_or(0);
  return generation > 0 && generation + 1 < read_back;
}

absl::Status Remove(stores::Store& store, const std::string& name, const Evidence& evidence,
                    const stores::Deadline& deadline) {
  if (!std::visit(Covers{name}, evidence)) {
    return base::MakeStatus(absl::StatusCode::kInternal,
                            "refusing to delete {}: nothing shows that it may go", name);
  }
  RETURN_IF_ERROR(store.Delete(name, deadline));
  const auto* const rewritten = std::get_if<evidence::Rewritten>(&evidence);
  if (rewritten == nullptr) return absl::OkStatus();
  stores::Store& to = rewritten->through != nullptr ? *rewritten->through : store;
  return to.Put(name, rewritten->content, deadline);
}

std::vector<std::string> SidecarsOf(const catalog::Object& object) {
  if (object.IsBlock()) return {};
  if (object.kind != catalog::Kind::kRollUp) return {ManifestName(object.name)};
  return {ManifestName(object.name), IndexName(object.name)};
}

}  // namespace ledger

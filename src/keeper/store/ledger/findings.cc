#include "ledger/findings.h"

#include <algorithm>

#include "base/sha256.h"
#include "ledger/load.h"

namespace ledger {
namespace {

std::string WithoutStore(const Finding& finding) {
  if (finding.kind == Finding::Kind::kDamage) return finding.what;
  if (finding.kind == Finding::Kind::kLostCopy) return finding.what + " is lost";
  return finding.what +
         " is hidden by a delete marker, so backups were deleted; --include-deleted reads them";
}

// With the store's name, and with its id for a reader that calls the store otherwise. Copies of a
// store share its id, which then tells nothing.
std::vector<Annotated> NotesOn(const Catalog& known, const Finding& finding) {
  const auto note = [&](const std::string& text) {
    return Annotated{
        .name = FindingsFolder(known.inventory.cluster) + base::DigestToHex(base::Sha256(text)),
        .note = text};
  };
  std::vector<Annotated> notes = {note(finding.Text())};
  const StoreIds& ids = known.store_ids;
  const auto id = ids.find(finding.store);
  if (id != ids.end() && std::ranges::count(ids, id->second, &StoreIds::value_type::second) == 1) {
    notes.push_back(note("store #" + id->second + ": " + WithoutStore(finding)));
  }
  return notes;
}

}  // namespace

std::string Finding::Text() const {
  if (store.empty()) return WithoutStore(*this);
  return (kind == Kind::kHiddenHead ? store : "store " + store) + ": " + WithoutStore(*this);
}

std::vector<std::string> TextsOf(const std::vector<Finding>& findings) {
  std::vector<std::string> texts(findings.size());
  std::ranges::transform(findings, texts.begin(), &Finding::Text);
  return texts;
}

void AddFinding(Finding finding, Catalog* known) {
  (IsAcknowledged(*known, finding) ? known->acknowledged : known->findings)
      .push_back(std::move(finding));
}

std::vector<Fact> Acknowledgement(const Catalog& known, const Finding& finding) {
  const std::vector<Annotated> notes = NotesOn(known, finding);
  return {notes.begin(), notes.end()};
}

bool IsAcknowledged(const Catalog& known, const Finding& finding) {
  return std::ranges::any_of(NotesOn(known, finding), [&](const Annotated& note) {
    return known.acknowledgements.contains(note.name);
  });
}

}  // namespace ledger

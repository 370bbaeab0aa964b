// Compares a whole db with its checksums, and says which pages are damaged and what they held.
// Only reads; any thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "base/files.h"
#include "bolt/tx.h"

namespace bolt {

// A DataLoss that checksums have proved.
absl::Status DamageError(std::string_view message);
bool IsDamage(const absl::Status& status);

// The views live as long as the transaction.
struct DamagedPage {
  PageId id = 0;
  // Empty for the list of buckets; unknown below a damaged page.
  std::optional<std::string_view> bucket = std::nullopt;
  // Its keys lie in [low, high); an empty bound is open.
  std::string_view low = {};
  std::string_view high = {};
  // As the page reads now, so perhaps wrong.
  bool is_branch = false;
  std::vector<Element> elements = {};
};
// Says what a page held, for a message; may return nothing.
using DescribePage = std::string (*)(const DamagedPage&);

// What an audit does with one top-level bucket, which holds most of the file.
struct AuditPlan {
  std::string_view bucket = {};
  // Leaves its pages unread, provided that the checksum file fits and all other pages are intact.
  bool skip = false;
  // Gets each of its leaves, in any order. They count only if the audit finds no damage.
  std::function<void(const PageView&)> on_leaf = nullptr;
};

struct Audit {
  // What the pages should have, as far as that is known.
  std::shared_ptr<const internal::PageSums> sums;
  bool damaged = false;
  // Whether `sums` tells every damaged page from the intact ones.
  bool located = false;
  // The first broken rule of the tree, if it had to be walked.
  std::string finding;
  bool skipped = false;  // the plan's bucket
};
// Reads every page in use, once. Without a digest in `meta`, only the structure can be judged.
// `sums_path` names the checksum file, or is empty.
Audit AuditPages(const internal::PageSource& source, const Meta& meta, base::Files& files,
                 const std::string& sums_path, const AuditPlan& plan = {});

// Returns the damaged pages, and visits the pairs of the intact ones. Buckets may not be nested.
using VisitIntact = absl::FunctionRef<void(std::optional<std::string_view> bucket, const Element&)>;
std::vector<DamagedPage> SurveyDamage(
    const internal::PageSource& source, const internal::PageSums& sums,
    VisitIntact visit = [](std::optional<std::string_view>, const Element&) {});

// Each returns one line, such as "page 7 does not match its checksum (bucket key)". `describe` may
// be null.
std::string DamageText(const DamagedPage& page, DescribePage describe);
std::string DamageText(const internal::PageSource& source, const Audit& audit,
                       DescribePage describe);

// The meta page that is invalid, or is not as it was written. Requires that no commit is under way.
std::optional<PageId> DamagedMetaPage(const internal::PageSource& source);

}  // namespace bolt

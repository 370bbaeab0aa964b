// `changes`: what happened in a range of times or revisions, with routine activity folded away.
#pragma once

#include <cstddef>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "catalog/windows.h"
#include "changes/describe.h"
#include "changes/fold.h"
#include "history/context.h"
#include "history/timelines.h"

namespace history {

inline constexpr size_t kChangesLimitMax = 10'000;

struct ChangesRequest {
  // Both inclusive: a revision, a time as text::ParseTime reads it, or a duration, which means so
  // long ago.
  std::string since = "1h";
  std::string until;     // empty: no bound
  std::string timeline;  // empty: all that the range reaches
  std::string ns;
  std::string kind;  // as kubectl names it
  bool deletions_only = false;
  bool all = false;  // nothing is hidden or folded
  size_t limit = 200;
  std::string encryption_config_file;  // in addition to the bundle's; may be empty
};

struct ChangesResult {
  struct Part {
    catalog::Timeline timeline;
    changes::CommandTarget target;        // for the commands that undo its entries
    std::vector<changes::Entry> entries;  // newest first
    std::optional<Break> break_before;    // between it and the next, older part
    int64_t snapshot_until = 0;           // changes up to this revision come from a snapshot

    // Then it may be older than its time.
    bool InSnapshotOnly(const changes::Entry& entry) const {
      return entry.first_revision <= snapshot_until;
    }
    std::string UndoCommand(const changes::Entry& entry) const;  // empty: there is none
  };
  std::vector<Part> parts;  // newest first; never empty
  changes::Folded totals;   // without entries
  // Revisions in the range whose changes are unknown. Each is also a warning.
  std::vector<catalog::Gap> gaps;
  catalog::Time archived_from{0};
  catalog::Time archived_until{0};
  int64_t archived_revision = 0;  // the last one
  absl::Status outcome;           // kDamaged if a damaged segment is among the gaps
};

// Fails with kGap if no timeline of the range has an archive, and with kKey without an identity.
absl::StatusOr<ChangesResult> Changes(const Context& context, const Backups& backups,
                                      const ChangesRequest& request);
nlohmann::json ToJson(const ChangesResult& result);

// "9,120 routine updates not shown (...)"; empty if there are none.
std::string HiddenText(const changes::Hidden& hidden);

}  // namespace history

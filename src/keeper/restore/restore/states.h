// The digests that runs and snapshots recorded, and the backups that lead to one. Blocking; one
// thread.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "catalog/inventory.h"
#include "catalog/plan.h"
#include "catalog/recordings.h"
#include "repository/fetch.h"

namespace restore {

// Fetches a segment only where the catalog does not tell, and then once. The arguments outlive it.
class RecordedStates {
 public:
  struct Revision {
    uint64_t state = 0;
    catalog::Seen seen;
  };

  RecordedStates(const catalog::Inventory& inventory, repository::Fetcher& fetcher)
      : inventory_(inventory), fetcher_(fetcher) {}

  // 0: it has recorded none, or that cannot be read.
  uint64_t At(const catalog::Recording& recording, int64_t revision);
  // Announces a call of At, so that a distant store is read ahead.
  void Expect(const catalog::Recording& recording, int64_t revision);
  // From the segment's first revision on.
  const absl::StatusOr<std::vector<Revision>>& Inside(const catalog::Object& segment);

  // A snapshot and segments of `timeline` whose digests do not contradict each other and end in
  // `state`; failing that, a later snapshot of any timeline that has the revision. Only building
  // them shows that they are right. `last_run`, unless 0, must bring the revision itself.
  std::optional<catalog::RestorePoint> Trace(const catalog::Timeline& timeline, int64_t revision,
                                             uint64_t state, uint64_t last_run);

 private:
  bool IsInside(const catalog::Object& object, int64_t revision) const;

  const catalog::Inventory& inventory_;
  repository::Fetcher& fetcher_;
  std::map<std::string, absl::StatusOr<std::vector<Revision>>> fetched_;
};

}  // namespace restore

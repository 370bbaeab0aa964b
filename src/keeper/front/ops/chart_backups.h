// `chart backups`: when no pod of a release has data, the store decides whether it founds a
// cluster, restores one or waits. A wrong "none" would serve an empty cluster where data existed,
// so every doubt is an error.
#pragma once

#include "absl/status/statusor.h"
#include "ops/context.h"

namespace ops {

struct ChartBackups {
  enum Kind {
    kNone,   // no keeper has begun to back up a cluster of this name
    kLive,   // a keeper runs, and its last verdict had a quorum
    kExist,  // there is a snapshot that these keys trust and decrypt
  };
  Kind kind = kNone;
  catalog::Time end{0};        // kExist: a whole second, after which no timeline has a state
  int64_t revision = 0;        // kExist: the last one of the newest timeline that has backups
  uint64_t auth_revision = 0;  // the same; 0: unknown
};

// Writes nothing. Requires a signing key.
absl::StatusOr<ChartBackups> FindChartBackups(const Context& context);

}  // namespace ops

// All that lies outside a pod: Kubernetes, the other pods, the backups and the Secret. Calls block,
// for a few seconds at most unless said. Thread-safe.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "pods/pod_state.h"
#include "pods/record.h"

namespace pods {

struct Backups {
  enum Kind : uint8_t {
    kNone,  // or the release has no keeper
    kExist,
    kLive,  // another cluster runs, and backs up under this release's name
  };
  Kind kind = kNone;
  base::Duration end{};        // kExist: they have nothing from after this wall time
  int64_t revision = 0;        // kExist: the last one of their current timeline
  uint64_t auth_revision = 0;  // the same
};

class Release {
 public:
  virtual ~Release() = default;

  // NotFound or PermissionDenied once the StatefulSet or its role is deleted.
  virtual absl::StatusOr<int> Replicas() = 0;
  virtual absl::StatusOr<std::optional<Record>> ReadRecord() = 0;
  // Fails unless the stored version is record.version; or, without one, unless no other record is
  // stored. After an error it may have been written.
  virtual absl::Status WriteRecord(const Record& record) = 0;

  virtual PeerStates Ask(const std::set<int>& ordinals) = 0;

  // These two may take long.
  virtual absl::StatusOr<Backups> FindBackups() = 0;
  // Makes `dir`, which does not exist, the durable data directory of a new cluster of this pod
  // alone. `source` is an --engram-restore.
  virtual absl::Status Restore(const std::string& source, const std::string& dir) = 0;

  // Empty if the release asks for no auth.
  virtual absl::StatusOr<std::optional<std::string>> RootPassword() = 0;

  // Cancelled if the process is to end.
  virtual absl::Status Pause(base::Duration duration) = 0;
};

}  // namespace pods

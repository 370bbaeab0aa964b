// get, export, diff and history: etcd keys and Kubernetes objects as the backups hold them.
//
// Where a request's name can be both, it is an etcd key if the backups have that key and no
// namespace is given, and else TYPE/NAME.
#pragma once

#include <cstdint>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "history/context.h"
#include "history/objects.h"
#include "history/timelines.h"
#include "kube/names.h"
#include "restore/past.h"

namespace history {

struct GetRequest {
  PointRequest point;
  std::string name;
  std::string ns;
  ObjectOptions options;
};
struct GetResult {
  int64_t revision = 0;
  std::string key;
  restore::Entry entry;   // of an etcd key
  nlohmann::json object;  // null for an etcd key
  std::optional<kube::ObjectKey> object_key;
};
// Fails with kUsage if it did not exist, or is the etcd key of a Secret that was not asked for.
absl::StatusOr<GetResult> Get(const Context& context, const Backups& backups,
                              const GetRequest& request);
nlohmann::json ToJson(const GetResult& result);

// Calls `each` for the keys that begin with `prefix`, in order. Secrets come without their values,
// unless they were asked for.
absl::Status ExportKeys(const Context& context, const Backups& backups, const PointRequest& point,
                        const std::string& prefix, const ObjectOptions& options,
                        absl::FunctionRef<void(const std::string&, const restore::Entry&)> each);

struct ExportRequest {
  PointRequest point;
  ObjectQuery query;
  ObjectOptions options;
};
// Calls `each` for the matching objects. One that cannot be read is a warning; after the others
// the call then fails.
absl::Status ExportObjects(const Context& context, const Backups& backups,
                           const ExportRequest& request,
                           absl::FunctionRef<void(const kube::ObjectKey&, nlohmann::json)> each);

struct DiffRequest {
  PointRequest from;
  PointRequest to;
  std::string prefix;                // of etcd keys
  std::optional<ObjectQuery> query;  // objects instead of keys
  ObjectOptions options;
};
struct Difference {
  std::string change;  // "created", "changed" or "deleted"
  std::string key;
  int64_t revision = 0;
  // The rest is for objects.
  std::optional<kube::ObjectKey> object;
  std::string summary;
  std::string diff;  // the hunks of a unified diff
};
struct DiffResult {
  int64_t from_revision = 0;
  int64_t to_revision = 0;
  std::vector<Difference> differences;
  absl::Status outcome;  // an object could not be read
};
absl::StatusOr<DiffResult> Diff(const Context& context, const Backups& backups,
                                const DiffRequest& request);
nlohmann::json ToJson(const DiffResult& result);

inline constexpr size_t kHistoryLimitMax = 100'000;
struct HistoryRequest {
  std::string name;
  std::string ns;
  std::optional<kube::ObjectKey> object;  // instead of the two above
  int64_t until = 0;                      // not 0: later revisions are left out
  size_t limit = 100;                     // of an object's changes, the newest
  bool limit_keys = false;                // of an etcd key too, older changes may be left out
  bool with_diffs = false;
  ObjectOptions options;
};
struct HistoryEntry {
  restore::Change change;  // without its value
  catalog::Timeline timeline;
  std::vector<Break> breaks_after;  // between it and the next entry, or the present
  // For objects. Both are empty where the version before is not in the backups.
  std::string summary;
  std::string diff;
  bool routine = false;           // it changes only the status and the like
  bool in_snapshot_only = false;  // so it may be much older than `change.seen.to`
  bool taken_over = false;        // the version that a break left, which an earlier timeline has
  std::string manager;            // the field manager that made it, not escaped; empty: unknown
  int64_t skipped = 0;            // versions right before it that the backups lack
  int64_t point_before = 0;       // a restore point with the version before; 0: there is none
};
struct HistoryResult {
  std::string key;
  std::optional<kube::ObjectKey> object;
  std::vector<HistoryEntry> entries;  // oldest first
  absl::Status outcome;               // a version could not be read
  bool more = false;                  // `limit` has left out older entries
};
// Of one timeline; whole_history.h joins them.
absl::StatusOr<HistoryResult> History(const Context& context, const Backups& backups,
                                      const HistoryRequest& request,
                                      const catalog::Timeline& timeline);
nlohmann::json ToJson(const HistoryResult& result);
// "created", "changed" or "deleted".
const char* ChangeName(const restore::Change& change);

}  // namespace history

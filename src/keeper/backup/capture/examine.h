// What the bytes of a full say of themselves, found before it is called a backup. Blocking; any
// thread.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/files.h"
#include "capture/states.h"
#include "events/state.h"
#include "snapshot/inspect.h"
#include "snapshot/records.h"
#include "snapshot/replay.h"

namespace capture {

struct Examination {
  snapshot::Bounds bounds;
  snapshot::HashKv hash;  // at bounds.revision
  std::string storage_version;
  uint64_t key_count = 0;                         // live keys
  std::map<std::string, uint64_t> prefix_counts;  // by catalog::PrefixName
  std::map<std::string, uint64_t> leased_counts;  // those of them that have a lease
  States states;                                  // from the compact revision on
  uint64_t rights = 0;                            // as in catalog::Object
  // How values of Kubernetes say that they are encrypted: "k8s:enc:aescbc:v1:key1:".
  std::set<std::string> encryptions;
};

struct ExamineOptions {
  // Whoever downloaded the file compared its SHA-256 already.
  bool digest_was_checked = false;
  // Takes twice the time, and leaves a CPU more to a member beside it.
  bool one_thread = false;
  // Anybody may have appended the SHA-256, also to a damaged db.
  bool is_from_a_member = true;
};
// Checks the SHA-256 at the end and every page, then reads all rows. DataLoss when the digest is
// missing or wrong, a page is damaged, or a revision above the compacted one is missing.
absl::StatusOr<Examination> Examine(base::Files& files, base::Clock& clock, const std::string& path,
                                    const ExamineOptions& options = {});

// What a record of a db does to the live rows.
events::LiveRows::Change ChangeOf(const snapshot::KeyRecord& record);

// Counts the keys of the prefixes that are not counted apart.
inline constexpr std::string_view kOtherPrefixes = "(other)";

// "/registry/pods/" of "/registry/pods/shop/web-1"; "jobs/" of "jobs/7"; "" of "x".
std::string_view TopPrefix(std::string_view key);

}  // namespace capture

// Copies a prefix of one cluster into another and follows its changes. Main thread only.
//
// How far it came is kept in the destination, in one key written in the same transaction as the
// changes: so a restart goes on where the destination left off, deletes included, and no change is
// applied twice or lost. The key is "\0engram-mirror/" and the destination prefix; its value is
// "<source cluster id in hex> <revision> <source prefix quoted>", and on a second line the
// destination's cluster id and the revisions there that the mirror wrote, as in "a1 2-9 11-11".
// When the source has compacted the position away, the mirror copies everything, and deletes those
// keys that the source lacks and that have one of these revisions. Position keys of the source are
// not mirrored. Where the destination's permissions do not reach the position key, the mirror works
// without it: each start copies everything and deletes nothing.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "client/client.h"
#include "mirror_position.h"

namespace etcdserverpb {
class RequestOp;
class TxnRequest;
class WatchResponse;
}  // namespace etcdserverpb

namespace engramctl {

namespace pb = ::etcdserverpb;

struct MirrorOptions {
  std::string prefix;              // at the source
  std::string destination_prefix;  // replaces `prefix`
  int64_t start_revision = 0;      // 0: resume, or copy everything first
  uint64_t txn_ops_max = 128;
};

class Mirror {
 public:
  // Both clients outlive it.
  Mirror(client::Client& source, client::Client& destination, MirrorOptions options)
      : source_(source), destination_(destination), options_(std::move(options)) {}

  // Returns only on failure. `warn` is told where the mirror falls short of an exact copy.
  absl::Status Run(const std::function<void(std::string_view)>& warn);
  // Keys written or deleted so far; any thread.
  int64_t mirrored() const { return mirrored_; }

 private:
  absl::StatusOr<MirrorPosition> ReadPosition();
  // Copies the whole prefix as of one revision, which is returned. Records no position.
  absl::StatusOr<int64_t> CopyAll();
  // Deletes the mirror's own keys that the source lacks at `revision`. Returns how many other keys
  // it lacks.
  absl::StatusOr<int64_t> DeleteSurplus(int64_t revision);
  absl::Status DeleteUnlessChanged(const std::string& key, int64_t mod_revision);
  absl::Status Follow(int64_t from_revision, bool* compacted);
  absl::Status Apply(const pb::WatchResponse& response);
  // Applies operations in transactions of at most txn_ops_max and of a size servers take; the last
  // one records `revision` (0: none does).
  absl::Status Commit(std::vector<pb::RequestOp> ops, int64_t revision);
  std::string DestinationKey(std::string_view key) const;
  std::string PositionKey() const;

  client::Client& source_;
  client::Client& destination_;
  const MirrorOptions options_;
  uint64_t cluster_id_ = 0;
  OwnRevisions written_;
  bool keeps_position_ = true;
  std::atomic<int64_t> mirrored_{0};
};

}  // namespace engramctl

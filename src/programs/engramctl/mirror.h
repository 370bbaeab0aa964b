// Copies a prefix of one cluster into another and follows its changes. Main thread only.
//
// How far it came is kept in the destination, in one key written in the same transaction as the
// changes: so a restart goes on where the destination left off, deletes included, and no change is
// applied twice or lost. The key is "\0engram-mirror/" and the destination prefix; its value is
// "<source cluster id in hex> <revision> <source prefix quoted>", and on a second line the
// destination's cluster id and the revisions there that the mirror wrote, as in "a1 2-9 11-11".
// A cluster id does not name a history, since a restore or a new founding may keep it. So at each
// start and reconnection the mirror compares both sides as of its position. When the source has
// compacted that away, the mirror deletes those keys that the source lacks and that have one of
// these revisions, if the keys that are older than the position show that it is the same history.
// Position keys of the source are not mirrored. Where the destination's permissions do not reach
// the position key, the mirror works without it: each start copies everything and deletes nothing.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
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
  // A server takes requests of 1.5 MiB unless told otherwise; some room is left for what is around
  // the operations.
  size_t txn_bytes_max = (3 << 19) - 4096;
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
  struct Held {  // a key of the destination
    size_t value_hash = 0;
    int64_t mod_revision = 0;
    bool own = false;
  };
  using HeldKeys = std::map<std::string, Held>;
  struct Comparison {
    int64_t revision = 0;
    // Whether a key that is older than the position shows that this is the mirrored history, or
    // that it may be another.
    bool confirmed = false;
    bool contradicted = false;
  };

  absl::StatusOr<MirrorPosition> ReadPosition();
  void WorkWithoutPosition();
  // Makes the destination have the source's keys as of some revision, which becomes the position.
  absl::Status Align();
  // Empty if the destination does not permit it.
  absl::StatusOr<std::optional<HeldKeys>> ReadDestination();
  // Copies the keys as of `revision` (0: the newest) that `held` lacks or has with another value,
  // and leaves there those that the source lacks. Records no position.
  absl::StatusOr<Comparison> Copy(int64_t revision, HeldKeys* held);
  absl::Status DeleteUnlessChanged(const std::string& key, int64_t mod_revision);
  // OK once the mirror must align itself again.
  absl::Status Follow();
  absl::Status Apply(const pb::WatchResponse& response);
  // Applies operations in transactions of at most txn_ops_max and of a size servers take; the last
  // one records `revision` (0: none does).
  absl::Status Commit(std::vector<pb::RequestOp> ops, int64_t revision);
  std::string DestinationKey(std::string_view key) const;
  std::string PositionKey() const;

  client::Client& source_;
  client::Client& destination_;
  MirrorOptions options_;  // its limits shrink to the destination's
  std::function<void(std::string_view)> warn_;
  uint64_t cluster_id_ = 0;
  int64_t revision_ = 0;    // the position; 0: none
  bool compacted_ = false;  // the source lacks the changes after it
  OwnRevisions written_;
  bool keeps_position_ = true;
  std::atomic<int64_t> mirrored_{0};
};

}  // namespace engramctl

// Copies a prefix of one cluster into another and follows its changes. Main thread only.
//
// It deletes a key only where the source's own history shows a deletion. Its position is a key of
// the destination, written in the same transaction as the changes, so a restart misses no deletion.
// A cluster id does not name a history, since a restore or a new founding may keep it. So the
// position has a digest of the source's keys, and the mirror goes on only from a revision that
// has that digest. Otherwise a start copies the source again, and a running mirror ends.
// Position keys of the source are not mirrored.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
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

namespace mvccpb {
class KeyValue;
}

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

// The sum of a hash of each key with its value and revision. It is stored, so it must not change.
class KeysDigest {
 public:
  void Put(const mvccpb::KeyValue& kv);
  void Delete(const std::string& key);
  uint64_t value() const { return sum_; }
  const std::unordered_map<std::string, uint64_t>& hashes() const { return hashes_; }

 private:
  std::unordered_map<std::string, uint64_t> hashes_;
  uint64_t sum_ = 0;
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
  absl::Status ReadPosition();
  void WorkWithoutPosition();
  // The revision at which the source has what was mirrored; 0: there is none.
  absl::StatusOr<int64_t> FindContinuation();
  // The oldest revision of the source, given one that it cannot read; 0: that one is in its future.
  absl::StatusOr<int64_t> CompactionAfter(int64_t revision);
  // Also learns the source's cluster id.
  absl::StatusOr<int64_t> SourceRevision();
  // Writes the source's keys as of `revision` unless the destination has their values, and deletes
  // those that the source had earlier in the same history, in `mirrored`, and lacks now.
  absl::Status Copy(int64_t revision, KeysDigest mirrored);
  // OK once the mirror must look for its continuation again.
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
  MirrorPosition position_;
  std::optional<KeysDigest> keys_;  // of the source; empty with `start_revision`
  bool keeps_position_ = true;
  std::atomic<int64_t> mirrored_{0};
};

}  // namespace engramctl

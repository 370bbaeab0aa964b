// The digest of a cluster's state: of all keys that are live at a revision, whichever member,
// keeper or file they come from. Format: docs/keeper/formats.md. One thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>
#include <vector>

#include "absl/numeric/int128.h"

namespace events {

// 0: unknown. It may be stored in the clear, unlike the sum behind it: two sums would reveal the
// hash of one row.
using StateDigest = uint64_t;

// A hash for each live key, in less than 32 bytes, and their sum.
class LiveRows {
 public:
  // A put or a deletion, reduced to what is needed to apply it later.
  struct Change {
    uint64_t key = 0;
    uint64_t row_high = 0;  // both 0: a deletion
    uint64_t row_low = 0;
  };
  // `key_value` is the mvccpb.KeyValue as a db stores it.
  static Change PutOf(std::string_view key, std::string_view key_value);
  static Change DeletionOf(std::string_view key);

  void Apply(const Change& change);
  void Put(std::string_view key, std::string_view key_value) { Apply(PutOf(key, key_value)); }
  void Erase(std::string_view key) { Apply(DeletionOf(key)); }

  // Never 0.
  StateDigest DigestAt(int64_t revision) const;
  size_t size() const { return size_; }
  size_t memory_bytes() const;
  template <typename Visit>
  void ForEach(Visit visit) const {
    for (const std::vector<Change>& bucket : buckets_) {
      for (const Change& row : bucket) visit(row);
    }
  }

 private:
  // Sorted vectors that grow in small steps: a hash table would take up to twice the room, and
  // three times while it grows.
  std::vector<std::vector<Change>> buckets_;  // by the top bits of the key's hash
  size_t size_ = 0;
  absl::uint128 sum_ = 0;
};

}  // namespace events

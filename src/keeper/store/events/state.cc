#include "events/state.h"

#include <xxhash.h>

#include <algorithm>
#include <array>
#include <iterator>

#include "base/bytes.h"
#include "base/sha256.h"

namespace events {
namespace {

// With ten million keys, an insertion moves 30 KiB.
constexpr int kBucketBits = 12;
// A bucket grows by at least so many rows, or each insertion into a small one would move it.
constexpr size_t kGrowthRows = 4;

absl::uint128 RowHashOf(const LiveRows::Change& change) {
  return absl::MakeUint128(change.row_high, change.row_low);
}

// The first row whose key is not below `key`. Hashes are spread evenly, so it lies near the place
// that `key` suggests; a binary search would miss the cache at each step.
auto FindPlaceOfRow(std::vector<LiveRows::Change>& bucket, uint64_t key) {
  const uint64_t fraction = (key << kBucketBits) >> 32;
  auto at = bucket.begin() + static_cast<ptrdiff_t>((fraction * bucket.size()) >> 32);
  while (at != bucket.begin() && std::prev(at)->key >= key) --at;
  while (at != bucket.end() && at->key < key) ++at;
  return at;
}

}  // namespace

LiveRows::Change LiveRows::PutOf(std::string_view key, std::string_view key_value) {
  const XXH128_hash_t row = XXH3_128bits(key_value.data(), key_value.size());
  return {.key = DeletionOf(key).key, .row_high = row.high64, .row_low = row.low64};
}

LiveRows::Change LiveRows::DeletionOf(std::string_view key) {
  return {.key = XXH3_64bits(key.data(), key.size())};
}

void LiveRows::Apply(const Change& change) {
  if (buckets_.empty()) buckets_.resize(size_t{1} << kBucketBits);
  std::vector<Change>& bucket = buckets_[change.key >> (64 - kBucketBits)];
  const auto at = FindPlaceOfRow(bucket, change.key);
  const bool known = at != bucket.end() && at->key == change.key;
  const bool puts = RowHashOf(change) != 0;
  sum_ += RowHashOf(change) - (known ? RowHashOf(*at) : 0);

  if (known && puts) {
    *at = change;
  } else if (known) {
    bucket.erase(at);
    --size_;
    if (bucket.capacity() > bucket.size() + bucket.size() / 8 + 2 * kGrowthRows)
      bucket.shrink_to_fit();
  } else if (puts) {
    const auto index = at - bucket.begin();
    // All buckets grow in step, so larger steps also leave more holes in the heap.
    if (bucket.size() == bucket.capacity())
      bucket.reserve(bucket.size() + bucket.size() / 32 + kGrowthRows);
    bucket.insert(bucket.begin() + index, change);
    ++size_;
  }
}

StateDigest LiveRows::DigestAt(int64_t revision) const {
  std::array<char, 24> bytes{};
  base::StoreBe64(bytes.data(), static_cast<uint64_t>(revision));
  base::StoreBe64(bytes.data() + 8, absl::Uint128High64(sum_));
  base::StoreBe64(bytes.data() + 16, absl::Uint128Low64(sum_));
  const base::Digest whole = base::Sha256({bytes.data(), bytes.size()});
  return std::max<uint64_t>(1, base::LoadBe64(base::DigestBytes(whole).data()));
}

size_t LiveRows::memory_bytes() const {
  size_t bytes = buckets_.capacity() * sizeof(std::vector<Change>);
  for (const std::vector<Change>& bucket : buckets_) bytes += bucket.capacity() * sizeof(Change);
  return bytes;
}

}  // namespace events

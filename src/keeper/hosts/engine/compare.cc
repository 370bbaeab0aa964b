#include "engine/compare.h"

#include <algorithm>

namespace engine {
namespace {

bool SameData(const std::optional<Digest>& a, const std::optional<Digest>& b) {
  return a && b && a->revision == b->revision && a->compact_revision == b->compact_revision &&
         a->hash == b->hash;
}

bool OtherData(const std::optional<Digest>& a, const std::optional<Digest>& b) {
  if (!a || !b) return false;
  if (a->revision != b->revision) return true;
  return a->compact_revision == b->compact_revision && a->hash != b->hash;
}

}  // namespace

std::vector<Agreement> CompareDigests(const std::vector<std::optional<Digest>>& digests,
                                      size_t voters) {
  const auto holders = [&](const std::optional<Digest>& digest) {
    return static_cast<size_t>(
        std::ranges::count_if(digests, [&](const auto& other) { return SameData(digest, other); }));
  };
  const auto has_majority = [&](const auto& digest) {
    const auto votes = std::ranges::count_if(digests, [&](const auto& other) {
      return other && !other->disputed && SameData(digest, other);
    });
    return 2 * static_cast<size_t>(votes) > voters;
  };
  std::vector<Agreement> agreements(digests.size(), Agreement::kUndisputed);
  for (size_t i = 0; i < digests.size(); ++i) {
    if (has_majority(digests[i])) continue;
    if (holders(digests[i]) < 2) agreements[i] = Agreement::kUnknown;
    for (const std::optional<Digest>& other : digests) {
      if (agreements[i] == Agreement::kOutvoted || !OtherData(digests[i], other)) continue;
      agreements[i] = has_majority(other) ? Agreement::kOutvoted : Agreement::kDisputed;
    }
  }
  return agreements;
}

}  // namespace engine

#include "recover/compare.h"

#include <algorithm>

namespace recover {
namespace {

bool SameData(const std::optional<Digest>& a, const std::optional<Digest>& b) {
  return a && b && !a->lacks_revision && !b->lacks_revision &&
         a->compact_revision == b->compact_revision && a->hash == b->hash;
}

bool OtherData(const std::optional<Digest>& a, const std::optional<Digest>& b) {
  if (!a || !b) return false;
  if (a->lacks_revision || b->lacks_revision) return a->lacks_revision != b->lacks_revision;
  return a->compact_revision == b->compact_revision && a->hash != b->hash;
}

}  // namespace

std::vector<Agreement> CompareDigests(const std::vector<std::optional<Digest>>& digests,
                                      size_t voters) {
  const auto has_majority = [&](const std::optional<Digest>& digest) {
    const auto same =
        std::ranges::count_if(digests, [&](const auto& other) { return SameData(digest, other); });
    return 2 * static_cast<size_t>(same) > voters;
  };
  std::vector<Agreement> agreements(digests.size(), Agreement::kUndisputed);
  for (size_t i = 0; i < digests.size(); ++i) {
    if (has_majority(digests[i])) continue;
    for (const std::optional<Digest>& other : digests) {
      if (agreements[i] == Agreement::kOutvoted || !OtherData(digests[i], other)) continue;
      agreements[i] = has_majority(other) ? Agreement::kOutvoted : Agreement::kDisputed;
    }
  }
  return agreements;
}

}  // namespace recover

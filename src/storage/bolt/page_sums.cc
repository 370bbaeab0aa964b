#include "bolt/page_sums.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/crc32c.h"

namespace bolt::internal {
namespace {

constexpr uint64_t kMixFactor = 0x9e3779b97f4a7c15;
constexpr uint64_t kUnmixFactor = 0xf1de83e19937733d;
static_assert(kMixFactor * kUnmixFactor == 1);

// With one of the two factors it undoes what it does with the other.
uint64_t Mix(uint64_t x, uint64_t factor) {
  for (int round = 0; round < 3; ++round) x = (x ^ x >> 32) * factor;
  return x ^ x >> 32;
}

uint64_t DigestTerm(PageId id, uint32_t sum) { return Mix(id << 32 | sum, kMixFactor); }

}  // namespace

uint32_t SumOf(std::string_view page) { return std::max(base::Crc32c(0, page), 1U); }

PageSums::PageSums(PageId page_count)
    : table_(std::make_shared<std::vector<uint32_t>>(page_count)), in_use_(page_count) {}

void PageSums::Extend(PageId page_count) {
  CHECK_OP(page_count, >=, in_use_.size());
  in_use_.resize(page_count);
  if (page_count <= table_->size()) return;
  // Readers keep the old table.
  auto larger = std::make_shared<std::vector<uint32_t>>(page_count + page_count / 8);
  std::copy(table_->begin(), table_->end(), larger->begin());
  table_ = std::move(larger);
}

void PageSums::Add(PageId id, uint32_t sum) {
  CHECK(id < page_count() && !in_use_[id] && sum != 0);
  in_use_[id] = true;
  (*table_)[id] = sum;
  digest_ += DigestTerm(id, sum);
}

void PageSums::Remove(PageId id) {
  CHECK(InUse(id));
  digest_ -= DigestTerm(id, at(id));
  in_use_[id] = false;
}

bool PageSums::CorrectOne(uint64_t digest) {
  std::optional<std::pair<PageId, uint32_t>> found;
  for (PageId id = 0; id < page_count(); ++id) {
    if (!in_use_[id]) continue;
    const uint64_t needed = Mix(digest - digest_ + DigestTerm(id, at(id)), kUnmixFactor);
    const auto sum = static_cast<uint32_t>(needed);
    if (needed >> 32 != id || sum == 0) continue;
    if (found.has_value()) return false;
    found = {id, sum};
  }
  if (!found.has_value()) return false;
  Remove(found->first);
  Add(found->first, found->second);
  return true;
}

}  // namespace bolt::internal

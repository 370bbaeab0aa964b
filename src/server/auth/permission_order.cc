#include "auth/permission_order.h"

#include <algorithm>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <span>
#include <utility>

namespace auth {
namespace {

using Slice = std::span<Permission>;

// Outside these lengths, Go sorts a sorted list plus one item by insertion, which is stable.
constexpr size_t kUnstableLengthMin = 13;
constexpr size_t kUnstableLengthMax = 49;

bool ByKey(const Permission& a, const Permission& b) { return a.key < b.key; }

void HeapSort(Slice items) {
  const auto sink = [items](size_t at, size_t size) {
    for (size_t child = 2 * at + 1; child < size; at = child, child = 2 * at + 1) {
      if (child + 1 < size && ByKey(items[child], items[child + 1])) ++child;
      if (!ByKey(items[at], items[child])) return;
      std::swap(items[at], items[child]);
    }
  };
  for (size_t at = (items.size() + 1) / 2; at-- > 0;) sink(at, items.size());
  for (size_t size = items.size(); size-- > 1;) {
    std::swap(items[0], items[size]);
    sink(0, size);
  }
}

// Exchanges the three middle items with others that a xorshift generator picks.
void Scatter(Slice items) {
  const size_t size = items.size();
  uint64_t state = size;
  for (size_t i = 0; i < 3; ++i) {
    state ^= state << 13;
    state ^= state >> 7;
    state ^= state << 17;
    std::swap(items[size / 4 * 2 - 1 + i], items[state % (2 * std::bit_floor(size)) % size]);
  }
}

// The median of the items at the quartiles, by a bubble sort of their positions.
size_t MedianOfQuartiles(Slice items) {
  const size_t quarter = items.size() / 4;
  size_t at[] = {quarter, 2 * quarter, 3 * quarter};
  for (const int i : {0, 1, 0}) {
    if (ByKey(items[at[i + 1]], items[at[i]])) std::swap(at[i], at[i + 1]);
  }
  return at[1];
}

// Hoare's partition of all items but the first; returns where the right part begins.
template <typename Predicate>
size_t PartitionTail(Slice items, Predicate goes_left) {
  size_t left = 1;
  size_t right = items.size();
  while (true) {
    while (left < right && goes_left(items[left])) ++left;
    while (left < right && !goes_left(items[right - 1])) --right;
    if (left == right) return left;
    std::swap(items[left++], items[--right]);
  }
}

// `before` precedes `items` in the list, if anything does. After `tries` lopsided splits the rest
// is left to heapsort.
void QuickSort(Slice items, const Permission* before, size_t tries) {
  bool lopsided = false;
  bool moved = false;  // by the last split
  while (items.size() >= kUnstableLengthMin) {
    if (tries == 0) return HeapSort(items);
    if (lopsided) {
      Scatter(items);
      --tries;
    } else if (!moved && std::is_sorted(items.begin(), items.end(), ByKey)) {
      return;
    }
    std::swap(items[0], items[MedianOfQuartiles(items)]);
    const Permission& pivot = items[0];

    // Nothing is less than the pivot: its equals are in place once they are at the front.
    if (before != nullptr && !ByKey(*before, pivot)) {
      const size_t equals =
          PartitionTail(items, [&pivot](const Permission& p) { return !ByKey(pivot, p); });
      before = &items[equals - 1];
      items = items.subspan(equals);
      continue;
    }

    const auto is_less = [&pivot](const Permission& p) { return ByKey(p, pivot); };
    moved = !std::is_partitioned(items.begin() + 1, items.end(), is_less);
    const size_t middle = PartitionTail(items, is_less) - 1;
    std::swap(items[0], items[middle]);
    const Slice low = items.first(middle);
    const Slice high = items.subspan(middle + 1);
    lopsided = std::min(low.size(), high.size() + 1) < items.size() / 8;
    if (low.size() <= high.size()) {
      QuickSort(low, before, tries);
      before = &items[middle];
      items = high;
    } else {
      QuickSort(high, &items[middle], tries);
      items = low;
    }
  }
  std::stable_sort(items.begin(), items.end(), ByKey);
}

}  // namespace

void InsertPermission(Permission permission, std::vector<Permission>* permissions) {
  const size_t size = permissions->size() + 1;
  if (size < kUnstableLengthMin || size > kUnstableLengthMax) {
    const auto at = std::upper_bound(permissions->begin(), permissions->end(), permission, ByKey);
    permissions->insert(at, std::move(permission));
    return;
  }
  permissions->push_back(std::move(permission));
  QuickSort(*permissions, nullptr, static_cast<size_t>(std::bit_width(size)));
}

}  // namespace auth

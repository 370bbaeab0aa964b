#include "auth/key_ranges.h"

#include <algorithm>
#include <utility>

namespace auth {
namespace {

// The order of bounds.
bool Below(std::string_view a, std::string_view b) { return !a.empty() && (b.empty() || a < b); }

}  // namespace

KeyRanges::KeyRanges(const std::vector<const Permission*>& permissions) {
  std::vector<Range> ranges;
  for (const Permission* permission : permissions) {
    Range range{.begin = permission->key, .end = permission->range_end};
    if (range.end.empty()) {
      range.end = range.begin + '\0';
    } else if (range.end == kOpenEnd) {
      range.end.clear();
    }
    // Old releases of etcd stored permissions with impossible ranges. They grant nothing.
    if (Below(range.begin, range.end)) ranges.push_back(range);
    Insert(std::move(range));
  }

  std::sort(ranges.begin(), ranges.end(),
            [](const Range& a, const Range& b) { return a.begin < b.begin; });
  for (Range& range : ranges) {
    if (merged_.empty() || Below(merged_.back().end, range.begin)) {
      merged_.push_back(std::move(range));
    } else if (Below(merged_.back().end, range.end)) {
      merged_.back().end = std::move(range.end);
    }
  }
}

bool KeyRanges::Covers(std::string_view key, std::string_view range_end) const {
  if (key.empty()) return false;
  const bool bounded = !range_end.empty() && range_end != kOpenEnd;
  if (bounded && range_end < key) return CoversInverted(root_, key, range_end);

  const auto after =
      std::upper_bound(merged_.begin(), merged_.end(), key,
                       [](std::string_view k, const Range& range) { return k < range.begin; });
  if (after == merged_.begin()) return false;
  const std::string& end = std::prev(after)->end;
  if (!Below(key, end)) return false;
  return range_end.empty() || !Below(end, bounded ? range_end : "");
}

// etcd looks for a permission that holds `key`, but not under one that lies between the bounds.
bool KeyRanges::CoversInverted(int at, std::string_view key, std::string_view range_end) const {
  if (at < 0) return false;
  const Range& range = node(at).range;
  const auto& child = node(at).child;
  if (Below(key, range.begin)) return CoversInverted(child[0], key, range_end);
  if (Below(key, range.end)) return true;
  if (!Below(range.begin, range_end)) return false;
  return CoversInverted(child[0], key, range_end) || CoversInverted(child[1], key, range_end);
}

// Insertion as in Cormen et al., Introduction to Algorithms, 13.3.
void KeyRanges::Insert(Range range) {
  int parent = -1;
  int side = 0;
  for (int at = root_; at >= 0; at = node(at).child[side]) {
    const Range& other = node(at).range;
    const bool left =
        range.begin == other.begin ? Below(range.end, other.end) : Below(range.begin, other.begin);
    parent = at;
    side = left ? 0 : 1;
  }
  const int added = static_cast<int>(tree_.size());
  tree_.push_back({.range = std::move(range), .parent = parent});
  (parent < 0 ? root_ : node(parent).child[side]) = added;
  Rebalance(added);
}

void KeyRanges::Rebalance(int at) {
  while (at != root_ && node(node(at).parent).red) {
    int parent = node(at).parent;
    const int grandparent = node(parent).parent;
    const int uncle = node(grandparent).child[1 - SideOf(parent)];
    node(grandparent).red = true;
    if (uncle >= 0 && node(uncle).red) {
      node(parent).red = node(uncle).red = false;
      at = grandparent;
      continue;
    }
    if (SideOf(at) != SideOf(parent)) {
      RotateUp(at);
      parent = at;
    }
    node(parent).red = false;
    RotateUp(parent);
    break;
  }
  node(root_).red = false;
}

// The node takes its parent's place.
void KeyRanges::RotateUp(int at) {
  const int parent = node(at).parent;
  const int grandparent = node(parent).parent;
  const int side = SideOf(at);
  (grandparent < 0 ? root_ : node(grandparent).child[SideOf(parent)]) = at;
  node(at).parent = grandparent;

  const int inner = node(at).child[1 - side];
  node(parent).child[side] = inner;
  if (inner >= 0) node(inner).parent = parent;
  node(at).child[1 - side] = parent;
  node(parent).parent = at;
}

int KeyRanges::SideOf(int at) const { return node(node(at).parent).child[0] == at ? 0 : 1; }

}  // namespace auth

// The keys that one user may read, or write. Immutable, thread-safe.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "auth/records.h"

namespace auth {

class KeyRanges {
 public:
  KeyRanges() = default;
  // In the order of the user's roles and of each role's permissions.
  explicit KeyRanges(const std::vector<const Permission*>& permissions);

  // Whether the permissions together cover a request's key and range_end without a gap.
  bool Covers(std::string_view key, std::string_view range_end) const;

 private:
  // [begin, end). An empty bound lies above all keys.
  struct Range {
    std::string begin;
    std::string end;
  };
  // Of a red-black tree; the links are positions in tree_.
  struct Node {
    Range range;
    int parent = -1;
    int child[2] = {-1, -1};
    bool red = true;
  };

  void Insert(Range range);
  void Rebalance(int at);
  void RotateUp(int at);
  int SideOf(int at) const;
  Node& node(int at) { return tree_[static_cast<size_t>(at)]; }
  const Node& node(int at) const { return tree_[static_cast<size_t>(at)]; }
  bool CoversInverted(int at, std::string_view key, std::string_view range_end) const;

  std::vector<Range> merged_;  // sorted, with gaps between them

  // A range that ends before it begins holds no key, but a txn with one is applied only if etcd
  // permits it, and that depends on the shape of etcd's interval tree. So the same tree is built.
  std::vector<Node> tree_;
  int root_ = -1;
};

}  // namespace auth

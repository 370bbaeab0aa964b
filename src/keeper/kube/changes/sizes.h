// How much space each resource and each namespace takes in a snapshot. One thread.
#pragma once

#include <cstdint>
#include <map>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <unordered_map>
#include <vector>

#include "catalog/inventory.h"
#include "changes/archive.h"

namespace changes {

// About 30 usable snapshots, evenly spread and including the newest, oldest first. As time passes,
// most of them stay the same.
std::vector<const catalog::Object*> SampleSnapshots(const catalog::Inventory& inventory);

class SizeCounter {
 public:
  // The records of a snapshot, in the order of revisions. Only live keys count.
  void Add(const Event& record);
  // {"resources": {NAME: {"keys", "bytes"}}, "namespaces": ...}: the 50 largest of each, and the
  // rest as "(others)". Bytes are those of keys and values. Names are valid UTF-8.
  nlohmann::json ToJson() const;

 private:
  struct Size {
    uint64_t keys = 0;
    uint64_t bytes = 0;
  };
  using Sizes = std::map<std::string, Size>;

  Sizes resources_;
  Sizes namespaces_;
  std::unordered_map<size_t, uint64_t> live_;  // bytes, by the hash of the key
};

}  // namespace changes

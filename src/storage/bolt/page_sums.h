// The checksums of the pages that one commit uses, and their digest, which its meta page carries.
// Design: docs/internals/checksums.md.
//
// Threads. Immutable once a transaction has it. The writer changes a copy, which shares the table:
// it sets only the entries of pages that no reader can see.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "bolt/page.h"

namespace bolt::internal {

// CRC-32C, with 1 in place of 0, which stands for a free page.
uint32_t SumOf(std::string_view page);

class PageSums {
 public:
  // With no page in use.
  explicit PageSums(PageId page_count);

  PageId page_count() const { return in_use_.size(); }
  bool InUse(PageId id) const { return id < page_count() && in_use_[id]; }
  // 0 unless the page is in use.
  uint32_t at(PageId id) const { return InUse(id) ? (*table_)[id] : 0; }
  bool Matches(PageId id, std::string_view page) const {
    return InUse(id) && SumOf(page) == at(id);
  }
  uint64_t digest() const { return digest_; }

  void Extend(PageId page_count);
  void Add(PageId id, uint32_t sum);
  void Remove(PageId id);
  // If another checksum for exactly one page would give `digest`, sets it and returns true.
  bool CorrectOne(uint64_t digest);

 private:
  std::shared_ptr<std::vector<uint32_t>> table_;
  std::vector<bool> in_use_;
  uint64_t digest_ = 0;
};

}  // namespace bolt::internal

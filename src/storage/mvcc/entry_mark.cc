#include "mvcc/entry_mark.h"

#include <string_view>

#include "base/bytes.h"
#include "base/crc32c.h"

namespace mvcc {
namespace {

// The upper half names the commit, and the lower half the request.
constexpr int kMarkHalfBits = 32;

uint32_t CrcOfNumber(uint32_t crc, uint64_t number) {
  char bytes[sizeof number];
  base::StoreBe64(bytes, number);
  return base::Crc32c(crc, std::string_view(bytes, sizeof bytes));
}

}  // namespace

uint64_t EntryMark(const MarkedCommit& commit, uint64_t request_id) {
  if (request_id == 0) return 0;
  const uint64_t name = CrcOfNumber(CrcOfNumber(0, commit.index), commit.term) + commit.txid;
  return name << kMarkHalfBits | CrcOfNumber(0, request_id);
}

uint64_t CarriedEntryMark(uint64_t mark) {
  return mark == 0 ? 0 : mark + (uint64_t{1} << kMarkHalfBits);
}

bool MarksAnotherRequest(uint64_t mark, const MarkedCommit& commit, uint64_t request_id) {
  const uint64_t expected = EntryMark(commit, request_id);
  return mark != 0 && expected != 0 && mark != expected &&
         mark >> kMarkHalfBits == expected >> kMarkHalfBits;
}

}  // namespace mvcc

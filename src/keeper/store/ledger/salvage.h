// Recovers records of a log whose chunks are damaged or missing. Every record states the digest of
// the line before it, so a line from anywhere is authentic once an authentic record, a head or a
// signature names its digest. For this layer's own use; one thread.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/files.h"
#include "base/sha256.h"
#include "ledger/log.h"

namespace ledger {

class Salvage {
 public:
  // `local` is the log's file in a state directory, or null.
  Salvage(const Place& place, std::unique_ptr<base::File> local);

  // Something authentic says that record `seq` has this digest.
  void Expect(uint64_t seq, const base::Digest& digest) { expected_[seq] = digest; }
  // The lines of a damaged chunk are candidates.
  void Offer(const SeqRange& range, std::string_view bytes);

  // What can be recovered of `gap`, in order. Gaps are asked for in order, too.
  Chunk Recover(const SeqRange& gap);

 private:
  void OfferLocal(uint64_t first, uint64_t last);

  LineDecoder decoder_;
  std::map<uint64_t, base::Digest> expected_;
  std::multimap<uint64_t, std::string> lines_;  // with their newlines, by the place they were in
  size_t offered_bytes_ = 0;
  std::unique_ptr<base::File> local_;
  uint64_t local_seq_ = 1;  // of the line that begins at local_offset_
  uint64_t local_offset_ = 0;
};

}  // namespace ledger

// Index and term do not tell the histories of two clusters apart. So a commit also marks the db
// with the id of the request in its last entry, which a start compares with the WAL. The mark is
// the sequence of the root bucket, which etcd neither uses nor hashes. It counts only for the
// commit that it names, since other programs keep it as it is. Pure functions.
#pragma once

#include <cstdint>

namespace mvcc {

struct MarkedCommit {
  uint64_t txid = 0;
  uint64_t index = 0;  // of its last entry
  uint64_t term = 0;
};

// Returns 0, which is no mark, for the request id 0.
uint64_t EntryMark(const MarkedCommit& commit, uint64_t request_id);
// Returns the mark for the next commit, as long as that adds no entry.
uint64_t CarriedEntryMark(uint64_t mark);
// Whether `mark` says that the last entry of `commit` had another request.
bool MarksAnotherRequest(uint64_t mark, const MarkedCommit& commit, uint64_t request_id);

}  // namespace mvcc

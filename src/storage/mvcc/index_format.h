// The format of the index file: the db's records without their values, which is all that a start
// needs of them. Byte tables: docs/internals/key-index.md. Pure functions and values.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "mvcc/backend.h"
#include "mvcc/key_index.h"
#include "mvcc/revision.h"

namespace mvcc {

inline constexpr size_t kIndexHeaderBytes = 40;

// The order of the key bucket.
inline bool Precedes(const RevisionKey& a, const RevisionKey& b) {
  return std::tie(a.revision, a.tombstone) < std::tie(b.revision, b.tombstone);
}

struct RecordSummary {
  RevisionKey at;
  std::string_view key;
  int64_t created = 0;
  int64_t version = 0;
  int64_t lease = 0;
  uint64_t value_bytes = 0;
};

// Each appends one entry of the file's body. DataLoss if the record is no KeyValue.
absl::Status AppendSummary(const Record& record, std::string* out);
void AppendDeletion(const Backend::RecordRun& run, std::string* out);

// The entries of all records of a db, in ascending order.
class RecordSummaries {
 public:
  // `entries` come from AppendSummary, `count` of them up to `last`.
  void Add(std::string_view entries, size_t count, const RevisionKey& last);

  // Each holds whole entries.
  std::span<const std::string> parts() const { return parts_; }
  size_t size() const { return size_; }
  const std::optional<RevisionKey>& last() const { return last_; }

 private:
  std::vector<std::string> parts_;
  size_t size_ = 0;
  std::optional<RevisionKey> last_;
};

// `parts` are those of a RecordSummaries.
void ForEachSummary(std::span<const std::string> parts,
                    absl::FunctionRef<void(const RecordSummary&)> visit);
void AddToShard(std::span<const std::string> parts, KeyIndexLoader::Shard* shard);

// One state of a db, by its meta page.
struct DbIdentity {
  uint64_t txid = 0;
  uint64_t digest = 0;  // of the checksums of all pages in use
};

// What a body holds so far.
struct IndexExtent {
  uint64_t bytes = 0;
  uint32_t crc = 0;
  uint64_t records = 0;  // the deleted ones too
  uint64_t deleted = 0;
};

// Says that this body lists the records of `db`.
std::string EncodeIndexHeader(const DbIdentity& db, const IndexExtent& body);
// Returns the length of the body, or why the file is of no use for `db`.
absl::StatusOr<uint64_t> CheckIndexHeader(std::string_view header, const DbIdentity& db);

struct DecodedIndex {
  RecordSummaries records;
  IndexExtent extent;
};
// `file` may go on behind its body.
absl::StatusOr<DecodedIndex> DecodeIndexFile(std::string_view file, const DbIdentity& db);

}  // namespace mvcc

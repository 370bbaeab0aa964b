#include "mvcc/index_format.h"

#include <algorithm>
#include <limits>

#include "base/bytes.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "base/status.h"
#include "base/wire.h"
#include "mvcc/key_value.h"

namespace mvcc {
namespace {

constexpr std::string_view kIndexMagic = "ENGRINDX";
constexpr uint32_t kIndexVersion = 1;
constexpr size_t kIndexVersionAt = 8;
constexpr size_t kIndexTxidAt = 12;
constexpr size_t kIndexDigestAt = 20;
constexpr size_t kIndexLengthAt = 28;
constexpr size_t kIndexCrcAt = 36;

constexpr uint64_t kSummaryTag = 1;
constexpr uint64_t kDeletionTag = 2;
constexpr size_t kVarintBytesMax = 10;
constexpr size_t kSummaryPartBytes = 256 << 10;

char* PutPlace(char* out, const RevisionKey& at) {
  out = base::wire::PutVarint(out, static_cast<uint64_t>(at.revision.main));
  return base::wire::PutVarint(
      out, static_cast<uint64_t>(at.revision.sub) << 1 | static_cast<uint64_t>(at.tombstone));
}

// Walks the entries of a body, which it does not trust.
class EntryReader {
 public:
  explicit EntryReader(std::string_view body) : at_(body.data()), end_(at_ + body.size()) {}

  // False at the end, and at a malformed entry.
  bool Next() {
    if (at_ == end_) return false;
    begin_ = at_;
    const uint64_t tag = Number();
    is_deletion_ = tag == kDeletionTag;
    if (is_deletion_) {
      deletion_ = {.first = Place(), .last = Place()};
      return ok_;
    }
    summary_.at = Place();
    summary_.created = static_cast<int64_t>(Number());
    summary_.version = static_cast<int64_t>(Number());
    summary_.lease = static_cast<int64_t>(Number());
    summary_.value_bytes = Number(std::numeric_limits<uint32_t>::max());
    const uint64_t key_bytes = Number(std::numeric_limits<uint32_t>::max());
    ok_ = ok_ && tag == kSummaryTag && key_bytes <= static_cast<uint64_t>(end_ - at_);
    if (!ok_) return false;
    summary_.key = {at_, key_bytes};
    at_ += key_bytes;
    return true;
  }

  bool ok() const { return ok_; }
  bool is_deletion() const { return is_deletion_; }
  const Backend::RecordRun& deletion() const { return deletion_; }
  const RecordSummary& summary() const { return summary_; }
  std::string_view entry() const { return {begin_, at_}; }

 private:
  uint64_t Number(uint64_t max = std::numeric_limits<uint64_t>::max()) {
    // Most take one byte, and a start reads each three times.
    if (at_ != end_ && static_cast<uint8_t>(*at_) < 0x80) return static_cast<uint8_t>(*at_++);
    uint64_t number = 0;
    ok_ = ok_ && base::wire::Reader::ReadVarint(&at_, end_, &number) && number <= max;
    return number;
  }

  RevisionKey Place() {
    const auto main = static_cast<int64_t>(Number(std::numeric_limits<int64_t>::max()));
    const uint64_t rest = Number();
    return {{main, static_cast<int64_t>(rest >> 1)}, (rest & 1) != 0};
  }

  const char* at_;
  const char* const end_;
  const char* begin_ = nullptr;
  bool ok_ = true;
  bool is_deletion_ = false;
  Backend::RecordRun deletion_;
  RecordSummary summary_;
};

// Checks all entries, and returns the deletions by their first record.
absl::StatusOr<std::vector<Backend::RecordRun>> DeletionsOf(std::string_view body) {
  std::vector<Backend::RecordRun> deletions;
  std::optional<Revision> last;
  EntryReader reader(body);
  while (reader.Next()) {
    if (reader.is_deletion()) {
      deletions.push_back(reader.deletion());
      continue;
    }
    const Revision revision = reader.summary().at.revision;
    if (last.has_value() && revision <= *last)
      return absl::DataLossError("its revisions do not ascend");
    last = revision;
  }
  if (!reader.ok()) return absl::DataLossError("it has a malformed entry");
  std::ranges::sort(deletions, Precedes, &Backend::RecordRun::first);
  return deletions;
}

}  // namespace

absl::Status AppendSummary(const Record& record, std::string* out) {
  ASSIGN_OR_RETURN(const KeyValue kv, DecodeKeyValue(record.value));
  char head[8 * kVarintBytesMax];
  char* end =
      PutPlace(base::wire::PutVarint(head, kSummaryTag), {record.revision, record.tombstone});
  for (const int64_t number : {kv.create_revision, kv.version, kv.lease})
    end = base::wire::PutVarint(end, static_cast<uint64_t>(number));
  for (const size_t bytes : {kv.value.size(), kv.key.size()})
    end = base::wire::PutVarint(end, bytes);
  out->append(head, end).append(kv.key);
  return absl::OkStatus();
}

void AppendDeletion(const Backend::RecordRun& run, std::string* out) {
  char entry[5 * kVarintBytesMax];
  out->append(entry,
              PutPlace(PutPlace(base::wire::PutVarint(entry, kDeletionTag), run.first), run.last));
}

void RecordSummaries::Add(std::string_view entries, size_t count, const RevisionKey& last) {
  if (parts_.empty() || parts_.back().size() + entries.size() > kSummaryPartBytes)
    parts_.emplace_back().reserve(kSummaryPartBytes);
  parts_.back().append(entries);
  size_ += count;
  last_ = last;
}

void ForEachSummary(std::span<const std::string> parts,
                    absl::FunctionRef<void(const RecordSummary&)> visit) {
  for (const std::string& part : parts) {
    EntryReader reader(part);
    while (reader.Next()) visit(reader.summary());
    CHECK(reader.ok());
  }
}

void AddToShard(std::span<const std::string> parts, KeyIndexLoader::Shard* shard) {
  ForEachSummary(parts, [shard](const RecordSummary& record) {
    if (record.at.tombstone) {
      shard->Tombstone(record.key, record.at.revision);
    } else {
      shard->Put(record.key, record.created, record.at.revision, record.version, record.lease);
    }
  });
}

std::string EncodeIndexHeader(const DbIdentity& db, const IndexExtent& body) {
  std::string header(kIndexMagic);
  header.resize(kIndexHeaderBytes);
  base::StoreLe(header.data() + kIndexVersionAt, kIndexVersion);
  base::StoreLe(header.data() + kIndexTxidAt, db.txid);
  base::StoreLe(header.data() + kIndexDigestAt, db.digest);
  base::StoreLe(header.data() + kIndexLengthAt, body.bytes);
  base::StoreLe(header.data() + kIndexCrcAt, base::Crc32c(body.crc, {header.data(), kIndexCrcAt}));
  return header;
}

absl::StatusOr<uint64_t> CheckIndexHeader(std::string_view header, const DbIdentity& db) {
  if (header.size() < kIndexHeaderBytes || !header.starts_with(kIndexMagic))
    return absl::DataLossError("it has no header");
  if (const auto version = base::LoadLe<uint32_t>(header.data() + kIndexVersionAt);
      version != kIndexVersion) {
    return base::MakeStatus(absl::StatusCode::kUnimplemented, "it has the unknown version {}",
                            version);
  }
  if (base::LoadLe<uint64_t>(header.data() + kIndexTxidAt) != db.txid ||
      base::LoadLe<uint64_t>(header.data() + kIndexDigestAt) != db.digest) {
    return absl::FailedPreconditionError("it belongs to another db, or to another commit");
  }
  return base::LoadLe<uint64_t>(header.data() + kIndexLengthAt);
}

absl::StatusOr<DecodedIndex> DecodeIndexFile(std::string_view file, const DbIdentity& db) {
  ASSIGN_OR_RETURN(const uint64_t body_bytes, CheckIndexHeader(file, db));
  const std::string_view body = file.substr(kIndexHeaderBytes, body_bytes);
  DecodedIndex index{.records = {}, .extent = {.bytes = body.size(), .crc = base::Crc32c(0, body)}};
  if (!file.starts_with(EncodeIndexHeader(db, index.extent)))
    return absl::DataLossError("it is incomplete or damaged");

  ASSIGN_OR_RETURN(const std::vector<Backend::RecordRun> deletions, DeletionsOf(body));
  auto deletion = deletions.begin();
  for (EntryReader reader(body); reader.Next();) {
    if (reader.is_deletion()) continue;
    const RevisionKey& at = reader.summary().at;
    while (deletion != deletions.end() && Precedes(deletion->last, at)) ++deletion;
    if (deletion == deletions.end() || Precedes(at, deletion->first))
      index.records.Add(reader.entry(), 1, at);
    ++index.extent.records;
  }
  index.extent.deleted = index.extent.records - index.records.size();
  return index;
}

}  // namespace mvcc

#include "wal/segment_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/errno_status.h"
#include "base/page_cache.h"
#include "base/status.h"
#include "base/wire.h"
#include "wal/records.h"

namespace wal {
namespace {

// How much is read at a time; a longer record is read whole.
constexpr uint64_t kChunkBytes = 256U << 10;

struct ParsedRecord {
  uint64_t type = 0;
  uint32_t crc = 0;
  std::string_view data;
};

bool ParseRecord(std::string_view bytes, ParsedRecord* out) {
  using base::wire::Type;
  base::wire::Reader reader(bytes);
  while (reader.Next()) {
    if (reader.field() == 1 && reader.Expect(Type::kVarint)) out->type = reader.varint();
    if (reader.field() == 2 && reader.Expect(Type::kVarint))
      out->crc = static_cast<uint32_t>(reader.varint());
    if (reader.field() == 3 && reader.Expect(Type::kBytes)) out->data = reader.bytes();
  }
  return reader.ok();
}

// The CRC does not cover a record's type, and entries and states decode as each other: the term of
// a state is the type of an entry, and its vote is the entry's term. But no member writes a
// configuration change without data, or a vote without a term.
bool HasWrongType(const ParsedRecord& record) {
  const auto type = static_cast<RecordType>(record.type);
  if (type != RecordType::kEntry && type != RecordType::kState) return false;
  EntryView entry;
  if (!DecodeEntry(record.data, &entry)) return false;
  if (type == RecordType::kEntry) return entry.type != 0 && entry.data.empty();
  HardState state;
  return !entry.data.empty() ||
         (DecodeState(record.data, &state) && state.term == 0 && state.vote != 0);
}

absl::Status CrcMismatch(uint32_t expected, uint32_t computed, const std::string& path,
                         uint64_t offset) {
  return Damage(fmt::format("crc mismatch: expected: {:x} computed: {:x}", expected, computed),
                path, offset);
}

}  // namespace

absl::Status Damage(std::string_view what, const std::string& path, uint64_t offset) {
  return base::MakeStatus(absl::StatusCode::kDataLoss, "wal: {}: in file '{}' at position: {}",
                          what, path, offset);
}

absl::StatusOr<size_t> ReadSegmentAt(const base::File& file, uint64_t offset, char* out, size_t n,
                                     bool from_device) {
  absl::StatusOr<size_t> got =
      from_device ? base::ReadFromDevice(file, offset, out, n) : file.ReadAt(offset, out, n);
  if (!base::kDeviceError.IsOn(got.status())) return got;
  return base::MakeStatus(absl::StatusCode::kDataLoss, "wal: {}, at position {} or later",
                          base::Message(got.status()), offset);
}

SegmentReader::SegmentReader(const base::File& file, std::string path, const Options& options)
    : file_(file),
      path_(std::move(path)),
      limit_(options.limit),
      last_segment_(options.last_segment),
      from_device_(options.from_device),
      offset_(options.offset),
      crc_(options.crc) {}

absl::StatusOr<ReadOutcome> SegmentReader::Next(RecordView* record) {
  if (offset_ >= limit_) return ReadOutcome::kEnd;
  const uint64_t left = limit_ - offset_;
  if (left < kAlignment) return ReadOutcome::kTorn;
  ASSIGN_OR_RETURN(bool there, Fill(kAlignment));
  if (!there) return ReadOutcome::kTorn;
  const auto length = base::LoadLe<uint64_t>(buffer_.data() + (offset_ - buffer_offset_));
  if (length == 0) return ReadOutcome::kEnd;
  const uint64_t record_bytes = length & kLengthMask;
  const uint64_t padding = (length & kPaddedFlag) != 0 ? (length >> kPaddingShift) & 7 : 0;
  if (record_bytes + padding > left - kAlignment) return ReadOutcome::kTorn;
  ASSIGN_OR_RETURN(there, Fill(kAlignment + record_bytes + padding));
  if (!there) return ReadOutcome::kTorn;
  const std::string_view payload(buffer_.data() + (offset_ - buffer_offset_) + kAlignment,
                                 record_bytes + padding);
  return Decode(payload, record_bytes, record);
}

// `payload` is the record and its padding.
absl::StatusOr<ReadOutcome> SegmentReader::Decode(std::string_view payload, uint64_t record_bytes,
                                                  RecordView* record) {
  ParsedRecord parsed;
  if (!ParseRecord(payload.substr(0, record_bytes), &parsed)) {
    if (LooksTorn(payload)) return ReadOutcome::kTorn;
    return Damage(fmt::format("record of {} bytes cannot be decoded", record_bytes), path_,
                  offset_);
  }
  uint32_t crc = 0;
  if (parsed.type == static_cast<uint64_t>(RecordType::kCrc)) {
    // A reader that begins at this segment does not know the value to expect.
    if (crc_ != 0 && crc_ != parsed.crc) return CrcMismatch(parsed.crc, crc_, path_, offset_);
    crc = parsed.crc;
  } else {
    crc = base::Crc32c(crc_, parsed.data);
    if (crc != parsed.crc) {
      if (LooksTorn(payload)) return ReadOutcome::kTorn;
      return CrcMismatch(parsed.crc, crc, path_, offset_);
    }
  }
  // Every etcd since 3.0 pads, and the writer that goes on behind this record relies on it.
  if (payload.size() % kAlignment != 0) {
    return Damage(fmt::format("record of {} bytes is padded with {}, not to a multiple of {}",
                              record_bytes, payload.size() - record_bytes, kAlignment),
                  path_, offset_);
  }
  if (HasWrongType(parsed)) {
    return Damage(fmt::format("record does not match its type {}", parsed.type), path_, offset_);
  }
  *record = {.type = parsed.type, .data = parsed.data, .offset = offset_, .crc_before = crc_};
  crc_ = crc;
  offset_ += kAlignment + payload.size();
  return ReadOutcome::kRecord;
}

// A crash leaves sectors that were never written, and a preallocated file holds zeros there. A
// sector counts with the part of it that the payload covers.
bool SegmentReader::LooksTorn(std::string_view payload) const {
  if (!last_segment_) return false;
  uint64_t position = offset_ + kAlignment;
  while (!payload.empty()) {
    const auto slice = std::min<uint64_t>(kSectorBytes - position % kSectorBytes, payload.size());
    if (payload.substr(0, slice).find_first_not_of('\0') == std::string_view::npos) return true;
    payload.remove_prefix(slice);
    position += slice;
  }
  return false;
}

// Makes the buffer hold `bytes` bytes from offset_ on, which the caller has checked against limit_;
// false when the file is shorter than that.
absl::StatusOr<bool> SegmentReader::Fill(uint64_t bytes) {
  const uint64_t skip = offset_ - buffer_offset_;
  if (skip <= buffer_.size() && buffer_.size() - skip >= bytes) return true;
  buffer_.erase(0, std::min<uint64_t>(skip, buffer_.size()));
  buffer_offset_ = offset_;
  const uint64_t want = std::min(std::max(bytes, kChunkBytes), limit_ - offset_);
  const size_t have = buffer_.size();
  buffer_.resize(want);
  ASSIGN_OR_RETURN(const size_t got, ReadSegmentAt(file_, offset_ + have, buffer_.data() + have,
                                                   want - have, from_device_));
  buffer_.resize(have + got);
  return buffer_.size() >= bytes;
}

}  // namespace wal

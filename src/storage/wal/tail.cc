#include "wal/tail.h"

#include <algorithm>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/status.h"
#include "base/wire.h"
#include "wal/records.h"
#include "wal/replay.h"

namespace wal {
namespace {

constexpr size_t kBlankChunkBytes = 64U << 10;

bool IsBlank(std::string_view bytes) {
  return bytes.empty() ||
         (bytes[0] == '\0' && std::memcmp(bytes.data(), bytes.data() + 1, bytes.size() - 1) == 0);
}

// A record that is well formed. Its data may still be torn.
struct FoundRecord {
  RecordType type = RecordType::kEntry;
  uint32_t crc = 0;
  std::string_view data;
  uint64_t length_field = 0;  // as it should be
  uint64_t frame_bytes = 0;   // with length field and padding
};

// Reads the record at the start of `frame` by its own fields, whatever the length field says.
std::optional<FoundRecord> RecordAt(std::string_view frame) {
  using base::wire::Type;
  if (frame.size() <= kAlignment) return std::nullopt;
  base::wire::Reader reader(frame.substr(kAlignment));
  const auto next_is = [&reader](uint32_t field, Type type) {
    return reader.Next() && reader.field() == field && reader.Expect(type);
  };
  if (!next_is(1, Type::kVarint)) return std::nullopt;
  FoundRecord record{.type = static_cast<RecordType>(reader.varint())};
  if (!next_is(2, Type::kVarint)) return std::nullopt;
  record.crc = static_cast<uint32_t>(reader.varint());
  if (!next_is(3, Type::kBytes)) return std::nullopt;
  record.data = reader.bytes();

  const auto end = static_cast<uint64_t>(record.data.data() - frame.data()) + record.data.size();
  const uint64_t padding = (kAlignment - end % kAlignment) % kAlignment;
  record.length_field =
      (end - kAlignment) | (padding != 0 ? kPaddedFlag | padding << kPaddingShift : 0);
  record.frame_bytes = end + padding;
  if (record.frame_bytes > frame.size()) return std::nullopt;
  return record;
}

// Whether a sector reads as never written, in the part of it that `bytes` at `offset` cover.
bool HasBlankSector(std::string_view bytes, uint64_t offset) {
  while (!bytes.empty()) {
    const auto slice = std::min<uint64_t>(kSectorBytes - offset % kSectorBytes, bytes.size());
    if (IsBlank(bytes.substr(0, slice))) return true;
    bytes.remove_prefix(slice);
    offset += slice;
  }
  return false;
}

// Follows records that continue each other's CRC, to find one that was written after a sync. Both
// etcd and Log sync a snapshot record, and a state that follows an entry, before they write another
// entry or state. A commit index alone proves nothing: a follower writes it with the entries.
class SyncWitness {
 public:
  explicit SyncWitness(uint64_t last_index) : last_index_(last_index) {}

  // Whether all that lies before `record` was synced before it was written.
  bool Proves(const FoundRecord& record) {
    if (!previous_.has_value() || base::Crc32c(previous_->crc, record.data) != record.crc) {
      Restart();
    } else if (previous_->type == RecordType::kSnapshot) {
      return true;
    }
    // Directly behind a state, any record that shows a lost entry places that before the state.
    entry_written_ |= ShowsLostEntry(record);
    if (previous_.has_value() && previous_->type == RecordType::kState && entry_written_ &&
        record.type != RecordType::kSnapshot) {
      return true;
    }
    entry_written_ |= record.type == RecordType::kEntry;
    previous_ = record;
    return false;
  }

  void Restart() {
    previous_.reset();
    entry_written_ = false;
  }

 private:
  bool ShowsLostEntry(const FoundRecord& record) const {
    EntryView entry;
    HardState state;
    if (record.type == RecordType::kEntry)
      return DecodeEntry(record.data, &entry) && entry.index > last_index_ + 1;
    return record.type == RecordType::kState && DecodeState(record.data, &state) &&
           state.commit > last_index_;
  }

  const uint64_t last_index_;
  std::optional<FoundRecord> previous_;
  bool entry_written_ = false;  // behind the last readable record and before the current one
};

// Why `rest`, which begins at `offset` with the running CRC `crc`, is no torn write; or nothing.
std::optional<std::string> FindDamage(std::string_view rest, uint64_t offset, uint32_t crc,
                                      uint64_t last_index) {
  SyncWitness witness(last_index);
  bool first = true;
  for (uint64_t at = 0; at + kAlignment <= rest.size();) {
    const auto length_field = base::LoadLe<uint64_t>(rest.data() + at);
    const std::optional<FoundRecord> record =
        at == 0 || length_field != 0 ? RecordAt(rest.substr(at)) : std::nullopt;
    if (record.has_value() && record->length_field == length_field) {
      const bool unexplained = first && at > 0 && !HasBlankSector(rest.substr(0, at), offset);
      if (unexplained || witness.Proves(*record)) {
        return fmt::format("a synced record is unreadable, and the log goes on at position {}",
                           offset + at);
      }
      first = false;
      at += record->frame_bytes;  // so a value that holds WAL records is not taken for them
      continue;
    }
    if (at == 0 && record.has_value() && base::Crc32c(crc, record->data) == record->crc &&
        (length_field != 0 || (offset + kAlignment) % kSectorBytes != 0)) {
      return "an intact record has a wrong length field";
    }
    witness.Restart();
    at += kAlignment;
  }
  return std::nullopt;
}

}  // namespace

absl::StatusOr<bool> IsBlankFrom(const base::File& file, uint64_t offset) {
  std::string chunk(kBlankChunkBytes, '\0');
  while (true) {
    ASSIGN_OR_RETURN(const size_t got, ReadSegmentAt(file, offset, chunk.data(), chunk.size()));
    if (!IsBlank({chunk.data(), got})) return false;
    if (got < chunk.size()) return true;
    offset += got;
  }
}

absl::StatusOr<bool> HasTornTail(const base::File& file, const SegmentReader& stopped,
                                 uint64_t last_index) {
  const uint64_t offset = stopped.offset();
  ASSIGN_OR_RETURN(const bool blank, IsBlankFrom(file, offset));
  if (blank) return false;

  // A segment exceeds its size by one save at most. What lies further on is not looked at.
  constexpr uint64_t kRestBytesMax = 4 * kSegmentBytes;
  ASSIGN_OR_RETURN(const uint64_t size, file.Size());
  std::string rest(std::min(size - offset, kRestBytesMax), '\0');
  ASSIGN_OR_RETURN(const size_t got, ReadSegmentAt(file, offset, rest.data(), rest.size()));
  rest.resize(got);
  const std::optional<std::string> damage = FindDamage(rest, offset, stopped.crc(), last_index);
  if (damage.has_value()) return Damage(*damage, stopped.path(), offset);
  return true;
}

}  // namespace wal

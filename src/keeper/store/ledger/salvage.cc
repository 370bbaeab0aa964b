#include "ledger/salvage.h"

#include <algorithm>
#include <iterator>
#include <optional>
#include <utility>

#include "ledger/names.h"

namespace ledger {
namespace {

// Damaged chunks are unsigned input: so much of them is held at a time.
constexpr size_t kOfferedBytesMax = size_t{64} << 20;
constexpr size_t kCandidateOverheadBytes = 128;
// Trying every bit of a line hashes 8 * length^2 bytes.
constexpr size_t kCorrectableBytesMax = size_t{8} << 10;
constexpr size_t kLocalPieceBytes = size_t{1} << 20;

// Undoes one flipped bit; whether the line then has the digest.
bool CorrectOneBit(const base::Digest& digest, std::string* line) {
  if (line->size() > kCorrectableBytesMax) return false;
  for (char& byte : *line) {
    const char was = byte;
    for (int bit = 0; bit < 8; ++bit) {
      byte = static_cast<char>(was ^ (1 << bit));
      if (base::Sha256(*line) == digest) return true;
    }
    byte = was;
  }
  return false;
}

std::optional<std::string> LineWith(const base::Digest& digest, uint64_t seq,
                                    std::multimap<uint64_t, std::string>& lines) {
  // Damage that adds or removes a newline moves the lines after it by one.
  for (auto at = lines.lower_bound(seq - 1); at != lines.end() && at->first - 1 <= seq; ++at) {
    if (base::Sha256(at->second) == digest) return at->second;
  }
  const auto at = lines.find(seq);
  if (at != lines.end() && CorrectOneBit(digest, &at->second)) return at->second;
  return std::nullopt;
}

}  // namespace

Salvage::Salvage(const Place& place, std::unique_ptr<base::File> local)
    : decoder_(place.Folder()), local_(std::move(local)) {}

void Salvage::Offer(const SeqRange& range, std::string_view bytes) {
  for (uint64_t seq = range.first; !bytes.empty() && seq - 1 <= range.last; ++seq) {
    const std::string_view line = bytes.substr(0, std::min(bytes.find('\n'), bytes.size() - 1) + 1);
    offered_bytes_ += line.size() + kCandidateOverheadBytes;
    if (offered_bytes_ > kOfferedBytesMax) return;
    lines_.emplace(seq, line);
    bytes.remove_prefix(line.size());
  }
}

// A file that cannot be read is one source less: the gap is reported in any case.
void Salvage::OfferLocal(uint64_t first, uint64_t last) {
  if (local_ == nullptr) return;
  if (local_offset_ == 0) {
    std::string head(kTrimMarkBytesMax, '\0');
    if (!local_->ReadAt(0, head.data(), head.size()).ok()) return;
    if (const std::optional<TrimMark> mark = ParseTrimMark(head)) {
      local_seq_ = mark->seq + 1;
      local_offset_ = mark->bytes;
    }
  }
  std::string bytes;  // from local_offset_ on
  while (local_seq_ <= last) {
    const size_t had = bytes.size();
    bytes.resize(had + kLocalPieceBytes);
    const auto read = local_->ReadAt(local_offset_ + had, bytes.data() + had, kLocalPieceBytes);
    if (!read.ok() || *read == 0) return;
    bytes.resize(had + *read);
    size_t begin = 0;
    for (size_t end = bytes.find('\n', had); end != std::string::npos && local_seq_ <= last;
         end = bytes.find('\n', begin)) {
      if (local_seq_ >= first) lines_.emplace(local_seq_, bytes.substr(begin, end + 1 - begin));
      ++local_seq_;
      begin = end + 1;
    }
    local_offset_ += begin;
    bytes.erase(0, begin);
  }
}

Chunk Salvage::Recover(const SeqRange& gap) {
  Chunk chunk;
  auto next = expected_.upper_bound(gap.last);
  if (next == expected_.begin() || std::prev(next)->first < gap.first) return chunk;
  OfferLocal(gap.first, std::prev(next)->first);

  while (next != expected_.begin() && std::prev(next)->first >= gap.first) {
    --next;
    const uint64_t seq = next->first;
    const std::optional<std::string> line = LineWith(next->second, seq, lines_);
    if (!line.has_value()) continue;
    auto record = decoder_.Decode(std::string_view(*line).substr(0, line->size() - 1));
    if (!record.ok() || record->seq != seq) continue;  // of a newer program, which is a finding
    base::Digest previous{};
    if (base::ParseDigest(record->previous, &previous)) expected_[seq - 1] = previous;
    chunk.records.push_back(*std::move(record));
    chunk.digests.push_back(next->second);
  }
  std::reverse(chunk.records.begin(), chunk.records.end());
  std::reverse(chunk.digests.begin(), chunk.digests.end());

  lines_.erase(lines_.begin(), lines_.upper_bound(gap.last));
  if (lines_.empty()) offered_bytes_ = 0;
  return chunk;
}

}  // namespace ledger

#include "member/log_storage.h"

#include <algorithm>
#include <iterator>
#include <memory>
#include <utility>

#include "base/check.h"
#include "base/log.h"
#include "base/status.h"

namespace member {
namespace {

constexpr uint64_t kChunkBytes = 8 << 20;
constexpr size_t kChunksMax = 4;

}  // namespace

MemberLogStorage::MemberLogStorage(const wal::Log& log, base::Executor& reader, RaftInbox& inbox,
                                   raft::HardState hard_state, raft::ConfState conf_state,
                                   uint64_t start_index, uint64_t start_term)
    : log_(log),
      reader_(reader),
      inbox_(inbox),
      initial_{.hard_state = hard_state, .conf_state = conf_state},
      forgotten_(start_index) {
  memory_.SetHardState(hard_state);
  if (start_index > 0) {
    auto snapshot = std::make_shared<raft::Snapshot>();
    snapshot->metadata = {
        .conf_state = std::move(conf_state), .index = start_index, .term = start_term};
    const absl::Status applied = memory_.ApplySnapshot(std::move(snapshot));
    CHECK(applied.ok());
  }
}

std::optional<raft::Term> MemberLogStorage::TermAt(raft::Index index) const {
  if (index + 1 >= memory_.FirstIndex()) return memory_.TermAt(index);
  if (index < forgotten_) return std::nullopt;
  return std::prev(evicted_terms_.upper_bound(index))->second;
}

absl::Status MemberLogStorage::Entries(raft::Index low, raft::Index high, uint64_t bytes_max,
                                       std::vector<raft::Entry>* out) const {
  if (low >= memory_.FirstIndex()) return memory_.Entries(low, high, bytes_max, out);
  if (low <= forgotten_) return absl::OutOfRangeError("the entry is compacted");

  const std::vector<raft::Entry>* const chunk = ChunkWith(low);
  StartRead(chunk == nullptr ? low : chunk->back().index + 1);
  if (chunk == nullptr) return absl::UnavailableError("the entry is being read from the WAL");
  ++wal_reads_;
  uint64_t bytes = 0;
  for (raft::Index index = low; index < high && index <= chunk->back().index; ++index) {
    const raft::Entry& entry = (*chunk)[index - chunk->front().index];
    CHECK(TermAt(index) == entry.term);
    bytes += entry.EncodedBytes();
    if (index > low && bytes > bytes_max) break;
    out->push_back(entry);
  }
  return absl::OkStatus();
}

const std::vector<raft::Entry>* MemberLogStorage::ChunkWith(raft::Index index) const {
  for (const std::vector<raft::Entry>& chunk : chunks_) {
    if (chunk.front().index <= index && index <= chunk.back().index) return &chunk;
  }
  return nullptr;
}

void MemberLogStorage::StartRead(raft::Index low) const {
  if (reading_ || low >= memory_.FirstIndex() || ChunkWith(low) != nullptr) return;
  reading_ = true;
  reader_.Post([this, low, high = memory_.FirstIndex()] {
    inbox_.Post([this, low, stored = log_.ReadEntries(low, high, kChunkBytes)]() mutable {
      OnRead(low, std::move(stored));
    });
  });
}

void MemberLogStorage::OnRead(raft::Index low,
                              absl::StatusOr<std::vector<wal::Entry>> stored) const {
  reading_ = false;
  if (!stored.ok()) {
    // A purged segment is routine.
    if (!absl::IsOutOfRange(stored.status())) {
      LOG_WARN("failed to read entries from the WAL; sending a snapshot instead", {"index", low},
               {"error", stored.status()});
    }
    forgotten_ = std::max(forgotten_, low);
    return;
  }
  CHECK(!stored->empty());
  if (chunks_.size() == kChunksMax) chunks_.pop_front();
  std::vector<raft::Entry>& chunk = chunks_.emplace_back();
  for (wal::Entry& entry : *stored) {
    chunk.push_back({.term = entry.term,
                     .index = entry.index,
                     .type = static_cast<raft::EntryType>(entry.type),
                     .data = raft::Buffer::Own(std::move(entry.data))});
  }
}

void MemberLogStorage::EvictUpTo(raft::Index index) {
  if (index < memory_.FirstIndex()) return;
  for (raft::Index i = memory_.FirstIndex() - 1; i < index; ++i) {
    const std::optional<raft::Term> term = memory_.TermAt(i);
    CHECK(term.has_value());
    if (evicted_terms_.empty() || evicted_terms_.rbegin()->second != *term)
      evicted_terms_.emplace(i, *term);
  }
  const absl::Status compacted = memory_.Compact(index);
  CHECK(compacted.ok());
}

void MemberLogStorage::ForgetUpTo(raft::Index index) {
  if (index <= forgotten_) return;
  EvictUpTo(index);
  forgotten_ = index;
  std::erase_if(chunks_, [index](const auto& chunk) { return chunk.back().index <= index; });
  evicted_terms_.erase(evicted_terms_.begin(), std::prev(evicted_terms_.upper_bound(index)));
}

absl::Status MemberLogStorage::ApplySnapshot(raft::SnapshotPtr snapshot) {
  RETURN_IF_ERROR(memory_.ApplySnapshot(std::move(snapshot)));
  forgotten_ = memory_.FirstIndex() - 1;
  evicted_terms_.clear();
  chunks_.clear();
  return absl::OkStatus();
}

}  // namespace member

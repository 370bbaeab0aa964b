// Names and sizes of what a store holds beside the data objects. Pure functions, any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ledger/log.h"

namespace ledger {

// No longer record is written. The longest real ones list the 20,000 parts of a roll-up.
inline constexpr size_t kRecordBytesMax = size_t{32} << 20;
// A writer closes a chunk at a few MiB, but the first release wrote records of any length.
inline constexpr size_t kChunkBytesMax = size_t{512} << 20;
inline constexpr size_t kHeadBytesMax = size_t{64} << 10;
// The longest real ones list 20,000 blocks of a roll-up.
inline constexpr size_t kManifestBytesMax = size_t{32} << 20;
// Of an index or a checkpoint, compressed.
inline constexpr size_t kPackedBytesMax = size_t{1} << 30;

// Where a log lies in the folder `dir` of a state directory.
std::string LocalLogPath(const std::string& dir, const Place& place);
std::string LogFolder(const Place& place);  // with a slash at the end
std::string ChunkName(const Place& place, SeqRange range);
std::string HeadName(const Place& place);
// The records that a chunk of this name holds; nothing for any other name.
std::optional<SeqRange> ChunkRange(std::string_view name);

// Second copies of the decisions in a log, in the form of chunks.
std::string DecisionsFolder(const Place& place);  // with a slash at the end
std::string DecisionsName(const Place& place, SeqRange range);

// The sidecars of a data object: its manifest and, of a roll-up that holds segments, its index.
std::string ManifestName(std::string_view object);
std::string IndexName(std::string_view object);
// The data object of a sidecar; nothing for any other name.
std::optional<std::string> ObjectOfSidecar(std::string_view name);
// No store has an object of such a name.
std::string BlockName(std::string_view roll_up, uint64_t offset);
bool IsSegmentName(std::string_view name);
// Of a segment; nothing for any other name.
std::optional<int64_t> FirstRevisionOf(std::string_view name);

std::string StoreIdName(std::string_view cluster);
std::string CheckpointsFolder(std::string_view cluster);  // with a slash at the end
std::string CheckpointName(std::string_view cluster, uint64_t generation, std::string_view writer,
                           Time at);
// Nothing for a name that is no checkpoint's.
std::optional<uint64_t> GenerationOf(std::string_view name);

// Whether it names part of a log, a copy of a decision, a checkpoint or the store's id.
bool IsLedgerName(std::string_view cluster, std::string_view name);

// The first line of a log in a state directory whose records up to `seq` were removed.
struct TrimMark {
  uint64_t seq = 0;
  std::string sha256;  // of record `seq`
  Beginning beginning;
  size_t bytes = 0;  // of the line, once it was parsed
};
inline constexpr size_t kTrimMarkBytesMax = 256;
std::string EncodeTrimMark(const TrimMark& mark);
// Nothing unless `head`, the first bytes of the file, begins with one.
std::optional<TrimMark> ParseTrimMark(std::string_view head);

// Appends a record to ascending runs of records.
void AddToRuns(uint64_t seq, std::vector<SeqRange>* runs);
// The parts of `within` that none of `ranges` holds, in order.
std::vector<SeqRange> Uncovered(const SeqRange& within, std::vector<SeqRange> ranges);

}  // namespace ledger

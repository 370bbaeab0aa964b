// Names and sizes of a log's objects. Pure functions, any thread.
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

// Where a log lies in the folder `dir` of a state directory.
std::string LocalLogPath(const std::string& dir, const Place& place);
std::string LogFolder(const Place& place);  // with a slash at the end
std::string ChunkName(const Place& place, SeqRange range);
std::string HeadName(const Place& place);
// The records that a chunk of this name holds; nothing for any other name.
std::optional<SeqRange> ChunkRange(std::string_view name);

// The parts of `within` that none of `ranges` holds, in order.
std::vector<SeqRange> Uncovered(const SeqRange& within, std::vector<SeqRange> ranges);

}  // namespace ledger

// Reads one log out of all the stores that have it. Every record that is signed counts, whatever is
// damaged or missing before it; the damage is a finding. Blocking; any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "base/files.h"
#include "ledger/log.h"
#include "stores/store.h"

namespace ledger {

// As stores::ForEachObject, with a deadline for each page.
absl::Status ListAll(stores::Store& store, const std::string& prefix, const NextDeadline& deadline,
                     absl::FunctionRef<void(const stores::ObjectInfo&)> visit);

// Whether an error of Get is of the store rather than of the object.
bool StoreFailed(const absl::Status& status);

// How far a log was read.
struct Position {
  uint64_t seq = 0;          // the last record of its last intact chunk
  std::string sha256;        // of that record
  uint64_t decided_seq = 0;  // the last record that was taken from the copy of a decision
};

struct LogSource {
  stores::Store* store = nullptr;
  std::vector<std::string> listed;  // its chunks and copies of decisions; others are passed over
};

// A log as one store has it.
struct LogCopy {
  absl::Status failure;             // the store cannot be read; the rest is incomplete then
  uint64_t records = 0;             // in its intact chunks, or covered by the checkpoint
  std::vector<SeqRange> intact;     // chunks
  std::vector<SeqRange> damaged;    // chunks that are there, and not as they were signed
  std::vector<SeqRange> skipped;    // chunks that were not read: the checkpoint covers them
  std::vector<SeqRange> decisions;  // intact copies; only a thorough reading finds them
  std::optional<Head> head;
  uint64_t head_generation = 0;       // see heads.h
  std::vector<std::string> findings;  // what is wrong, a line each, naming object and record
  bool untrusted = false;             // some of it is signed by a key that is not trusted
};

struct ReadOptions {
  std::vector<vault::VerifyingKey> trusted;
  NextDeadline deadline;
  std::unique_ptr<base::File> local;  // the log in a state directory, to fill gaps; may be null
  Position after;                     // what a checkpoint covers is not visited
  uint64_t floor = 0;                 // chunks are expected only after it; at most after.seq
  bool thorough = false;              // the copies of decisions are checked too
  Position* end = nullptr;            // is set, if not null
};

// Calls `visit` once for each record, in order, and keeps no more of it than a digest. Returns an
// entry for each source.
std::vector<LogCopy> ReadLog(const Place& place, const std::vector<LogSource>& sources,
                             ReadOptions options, absl::FunctionRef<void(Record)> visit);

}  // namespace ledger

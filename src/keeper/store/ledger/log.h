// The signed log of one writer: append-only, hash-chained, Ed25519. What no checkpoint covers yet
// lies in the keeper's state directory, and in stores in write-once chunks. Any thread. To read it:
// log_reader.h.
//
//   <cluster>/<timeline>/<writer>/log/<first seq>-<last seq>.jsonl   16 hex digits each
//       the records' lines, then one line that signs them
//   <cluster>/<timeline>/<writer>/log/head.json
//       the number and digest of the newest record, the newest chunks, how far the archive has
//       seen, signed; replaced every minute, so that a cut tail and a keeper that stands still both
//       show. Later ones have other names: heads.h
//
// Chunks may overlap (two processes shipped at once, or small chunks were merged). Each is signed
// for itself, so the loss of one costs no record of another.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/files.h"
#include "base/sha256.h"
#include "ledger/record.h"
#include "stores/store.h"
#include "vault/signing.h"

namespace ledger {

// The deadline of the next request to a store: a log may take any time while the store answers.
using NextDeadline = std::function<stores::Deadline()>;

// Whose log, of which history.
struct Place {
  std::string cluster;
  catalog::Timeline timeline;
  std::string writer;  // 16 hex digits
  // "<cluster>/<timeline>/<writer>"
  std::string Folder() const;
  // Finds the place in the name of any object that lies in such a folder.
  static std::optional<Place> OfName(std::string_view name);
};

// How far an archive has seen, also where nothing happened: at `at` the newest revision was
// `revision`.
struct Watched {
  int64_t revision = 0;
  Time at{0};
  uint64_t rights = 0;  // as in catalog::RightsSeen
  Time rights_since{0};
};

// --- chunks and heads as bytes; pure ---

// Of records, both ends included.
struct SeqRange {
  uint64_t first = 0;
  uint64_t last = 0;
  friend bool operator==(const SeqRange&, const SeqRange&) = default;
};

// `lines` are whole records from `first_seq` to `last_seq`, the last one with digest `last_sha256`.
std::string EncodeChunk(const Place& place, uint64_t first_seq, uint64_t last_seq,
                        std::string_view lines, const std::string& last_sha256,
                        const vault::SigningKey& key);

// The digests of the lines of one log that were accepted so far.
class KnownLines {
 public:
  // Of the first line that was accepted as record `seq`; null when there is none.
  const base::Digest* Find(uint64_t seq) const;
  // Also of a log that forked, and has several lines with one number.
  bool Contains(uint64_t seq, const base::Digest& digest) const;
  void Add(uint64_t seq, const base::Digest& digest);
  // The highest number; 0 when there is none.
  uint64_t last() const;

 private:
  std::map<uint64_t, std::deque<base::Digest>> runs_;  // without gaps, by their first record
  std::set<base::Digest> forked_;
};

struct Chunk {
  std::vector<Record> records;        // those that were not known
  std::vector<base::Digest> digests;  // of their lines
  std::string conflict;               // how it contradicts the known lines; empty: it does not
};
// Checks the chain within the chunk, and its signature. DataLoss saying which record;
// PermissionDenied when the signature is by nobody in `trusted`.
absl::StatusOr<Chunk> DecodeChunk(const Place& place, std::string_view bytes, const SeqRange& range,
                                  const KnownLines& known,
                                  const std::vector<vault::VerifyingKey>& trusted);
// The digest of the last record of a chunk, if its signature is right, whatever else is damaged.
std::optional<base::Digest> SignedLastLine(const Place& place, std::string_view bytes,
                                           const SeqRange& range,
                                           const std::vector<vault::VerifyingKey>& trusted);

// A head names so many chunks at most.
inline constexpr size_t kHeadChunksMax = 256;

struct Head {
  uint64_t seq = 0;
  std::string sha256;  // of record `seq`
  Time at{0};
  Watched watched;
  // The newest ones that its writer sent to this store, oldest first: a listing may not show them
  // yet. Merged ones may have taken their place. Heads of older keepers name none.
  std::vector<SeqRange> chunks;
  uint64_t number = 0;  // about so many heads came before it in this store
};
std::string EncodeHead(const Place& place, const Head& head, const vault::SigningKey& key);
absl::StatusOr<Head> DecodeHead(const Place& place, std::string_view bytes,
                                const std::vector<vault::VerifyingKey>& trusted);

// The key that a head claims to be signed with, unchecked. Heads of older keepers name none.
std::optional<vault::VerifyingKey> KeyNamedByHead(std::string_view bytes);

// --- writing ---

// Whether an error of a LogWriter says that a store has records of its log that it has not.
bool IsDiverged(const absl::Status& status);

// Thread-safe, and safe beside other processes on the same state directory: each change is made
// under a lock of the file.
class LogWriter {
 public:
  // Opens the log of `place` in `dir`, or begins one. It is read once, a piece at a time: each line
  // is hashed, and must be the one that the next line says comes before it; only the last one is
  // decoded (a second for a gigabyte or two, and 8 bytes of memory a record). A last line that a
  // crash cut short is removed: it was never shipped. DataLoss when the chain is broken.
  static absl::StatusOr<std::unique_ptr<LogWriter>> Open(base::Files& files, base::Clock& clock,
                                                         const std::string& dir, const Place& place,
                                                         const vault::SigningKey& key);
  ~LogWriter();
  // The timelines of which `dir` holds a log of this cluster and writer.
  static absl::StatusOr<std::vector<catalog::Timeline>> TimelinesIn(base::Files& files,
                                                                    const std::string& dir,
                                                                    const std::string& cluster,
                                                                    const std::string& writer);

  // Appends one record for each fact, dated `not_before` at the earliest; durable on return.
  // InvalidArgument for a fact that no reader could read: it is not written.
  absl::Status Append(const std::vector<Fact>& facts, Time not_before = Time(0));
  // Learns the id of a store that `facts` name, which gets one if it has none. Records carry it
  // from then on; Ship does this too. Call it before Append: a reader on another host takes a name
  // without an id for its own store. A store that fails goes by its name, and fails again in Ship.
  void IdentifyIfNamed(const std::vector<Fact>& facts, const std::string& name,
                       stores::Store& store, const stores::Deadline& deadline);
  // Sends nothing. The newest record that `store` has; it notices a loss or divergence as Ship
  // does.
  absl::StatusOr<uint64_t> Shipped(const std::string& name, stores::Store& store,
                                   const stores::Deadline& deadline);
  // Sends the records that `store` does not have yet, and confirms that it has the newest one.
  // `name` is that of the configuration. Sends nothing to a store that has diverged (IsDiverged).
  absl::Status Ship(const std::string& name, stores::Store& store,
                    const stores::Deadline& deadline);
  // Changes nothing. OK when this log continues what `store` has of it, else see IsDiverged.
  absl::Status CheckContinues(stores::Store& store, const stores::Deadline& deadline);
  // How often Ship found that the store had lost records which it had confirmed before.
  uint64_t Losses(const std::string& name);
  // The chunk of these records, or the first of several if they are many, as Ship would send it.
  // `range` becomes what it holds. OutOfRange unless this log has the records.
  absl::StatusOr<std::string> ChunkFrom(SeqRange* range);
  // Puts larger chunks in the place of many small ones, with the same records: one step of it, OK
  // when there is nothing to do. `pruning` is the same store with the right to delete. A chunk is
  // deleted only when the one that holds its records was listed and read back, in a later step than
  // the one that made it. Nothing is done while a chunk is not listed that the store has. DataLoss
  // when a chunk of the store is not what this log holds, or one is missing.
  absl::Status MergeChunks(stores::Store& store, stores::Store& pruning,
                           const NextDeadline& deadline);
  // Replaces the head; the records it speaks of are shipped first.
  absl::Status SignHead(const std::string& name, stores::Store& store, const Watched& watched,
                        const stores::Deadline& deadline);

  // Calls `visit` for every record from number `first` on, as they lie in the state directory,
  // until it returns an error. Some are in memory at a time.
  absl::Status ForEachRecord(uint64_t first, absl::FunctionRef<absl::Status(const Record&)> visit);

  // Removes the records up to `seq` from the state directory, once every store has a checkpoint
  // that covers them. The last record always stays.
  absl::Status Trim(uint64_t seq);

  // Of this log; 0 when it is new.
  uint64_t last_seq();
  uint64_t trimmed_seq();  // the last one that Trim removed
  absl::StatusOr<Beginning> beginning();
  const vault::SigningKey& key() const;
  const Place& place() const;

 private:
  struct State;
  explicit LogWriter(std::unique_ptr<State> state);
  const std::unique_ptr<State> state_;
};

}  // namespace ledger

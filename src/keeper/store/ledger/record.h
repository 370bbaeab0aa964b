// One fact of a signed log, and its line: a JSON object. Lines are hashed as they are written, so
// nothing is ever written anew. Pure functions; any thread. Format: docs/keeper/formats.md.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "absl/status/statusor.h"
#include "catalog/inventory.h"

namespace ledger {

using catalog::Time;

// The `why` of a timeline that began without any other being known.
inline constexpr std::string_view kFirstSeen = "first seen";

// The facts. `name` is that of an object, below the store's prefix.
struct Opened {  // always the first one of a log, and only there
  std::string cluster;
  uint64_t cluster_id = 0;
  std::string keeper_version;
  std::string public_key;  // that the log is signed with
  std::string why;         // why a timeline began: kFirstSeen, "the cluster id changed", ...
  // The timeline that lived before, by name, where the writer knew one: clocks may be set, so times
  // alone do not tell which came later.
  std::string follows;
  catalog::Start start;
};
struct Stored {
  catalog::Object object;  // with the stores that have it
};
struct Copied {
  std::string name, store;
};
// The stored bytes were read back and had the digest that the log states. Of a container this says
// too that the store holds its parts in it from now on: they need not be there for themselves.
struct Reread {
  std::string name, store;
};
struct Damaged {  // as are the parts of a container that this store holds in it alone
  std::string name, store, what;
};
struct Healed {
  std::string name, store, from;  // from which store
};
struct Rewrapped {   // the object is now the one called `as`, for other recipients
  std::string name;  // its first one
  std::string as;
  std::vector<std::string> recipients;
  uint64_t stored_bytes = 0;
  std::string stored_sha256;
  std::set<std::string> stores;  // that have it under the new name
};
// Segments of other containers lie in this one from now on, for other recipients. One record, so
// that they are never in neither.
struct RewrappedRollUp {
  // Read back in each of its stores. Its parts, segments, are called as they are from now on.
  catalog::Object container;
  std::vector<std::string> recipients;  // of each part
  struct Was {
    std::string name;  // the segment's first one
    std::string stored_sha256;
  };
  std::vector<Was> parts;  // those of the container, in their order
};
struct Proven {
  std::string name;
  catalog::Proof proof;
};
struct Suspected {
  std::string name, why;  // empty: no longer
  std::optional<catalog::SuspicionCause> cause = std::nullopt;
};
struct Pinned {
  std::string name;
  bool pinned = true;
};
struct Annotated {
  std::string name, note;
};
struct Pruned {  // and what a container holds, with it
  std::string name, why;
};
struct HoleFound {
  catalog::Hole hole;
};
struct Witnessed {
  catalog::Witness witness;
};
using Fact =
    std::variant<Opened, Stored, Copied, Reread, Damaged, Healed, Rewrapped, RewrappedRollUp,
                 Proven, Suspected, Pinned, Annotated, Pruned, HoleFound, Witnessed>;

struct Record {
  uint64_t seq = 0;      // from 1, without a gap
  std::string previous;  // SHA-256 of the line before, hex; of the first: 64 zeros
  Time at{0};
  Fact fact;
  uint64_t format = 1;                           // of the keeper that wrote it
  std::map<std::string, std::string> store_ids;  // of the stores that the fact names, where known
};

inline constexpr uint64_t kFormat = 3;
// The first with manifests, and with copies of decisions.
inline constexpr uint64_t kFormatWithManifests = 2;

// Whether a record has a second copy outside the log, because no manifest can restate it.
bool IsDecision(const Record& record);

std::set<std::string> StoresIn(const Fact& fact);
// Replaces the names of stores, all at once.
using Renaming = std::map<std::string, std::string>;
void RenameStores(const Renaming& renaming, Fact* fact);
void RenameStores(const Renaming& renaming, catalog::Object* object);

// How a timeline began, as the first records of its logs say.
struct Beginning {
  Time at = Time::max();  // unknown
  std::optional<catalog::Timeline> follows;
  bool blind = false;  // its keeper knew of no other timeline
  catalog::Start start;

  // Takes in what another log or manifest says.
  void Merge(const Beginning& other);
};
// Any other record than an opening gives only its time.
Beginning BeginningOf(const Record& first);

// The pin, note or suspicion that counts for an object.
struct Decision {
  enum class Matter { kPin, kNote, kSuspicion };
  std::string name;  // the object's first one
  Matter matter = Matter::kPin;
  Time at{0};
  std::string writer;
};

// Keeps a chain of containers that hold containers short.
inline constexpr int kLevelMax = 8;

inline constexpr std::string_view kNoPrevious =
    "0000000000000000000000000000000000000000000000000000000000000000";

// The record as a line, with its newline.
std::string EncodeLine(const Record& record);

// The other way, for the lines of one log. One thread at a time.
class LineDecoder {
 public:
  // `log_folder` is "<cluster>/<timeline>/<writer>": what objects inherit from the log they stand
  // in.
  explicit LineDecoder(std::string_view log_folder);
  ~LineDecoder();
  LineDecoder(LineDecoder&&) noexcept;

  // `line` is without its newline. DataLoss saying what is wrong; Unimplemented for a kind this
  // program does not know.
  absl::StatusOr<Record> Decode(std::string_view line);

 private:
  struct State;
  std::unique_ptr<State> state_;
};
// A single line.
absl::StatusOr<Record> DecodeLine(std::string_view line, std::string_view log_folder);

// The facts of one object as a line without a newline, for files beside the logs: a record like any
// other, of no log's chain. DecodeObject takes what belongs to `log_folder`; DataLoss otherwise.
std::string EncodeObject(const catalog::Object& object);
absl::StatusOr<catalog::Object> DecodeObject(std::string_view line, std::string_view log_folder);

}  // namespace ledger

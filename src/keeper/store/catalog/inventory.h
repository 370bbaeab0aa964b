// What is known of a cluster's backups: the facts that the signed logs state, gathered. Plain
// values; the functions over them (windows.h, retention.h) are pure, so any thread may use them on
// values of its own.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "catalog/shared.h"
#include "catalog/suspicion_cause.h"

namespace catalog {

// Nanoseconds since 1970-01-01T00:00:00Z.
using Time = base::Duration;

// When something happened, as far as the keeper can know: not before `from`, not after `to`.
struct Seen {
  Time from{0};
  Time to{0};
};

enum class Kind {
  kFull,     // one snapshot
  kSegment,  // every event of a range of revisions
  kBundle,   // the control plane's files
  kDrill,    // the report of a drill
  kRollUp,   // a container: the stored bytes of segments, or of smaller containers, in a row
};
// "full", "segment", "bundle", "drill", "roll-up".
const char* KindName(Kind kind);

// One branch of a cluster's history. Revisions of different timelines are never compared.
struct Timeline {
  uint64_t cluster_id = 0;
  // Tells it from the others of that cluster id. In imports and in timelines that earlier releases
  // began, it is the first revision; in all others it is above any revision.
  int64_t number = 0;
  friend auto operator<=>(const Timeline&, const Timeline&) = default;
  // "<cluster id>-<number>", 16 hex digits each: the name of its folder.
  std::string Name() const;
  static std::optional<Timeline> Parse(const std::string& name);
};

// Where a cluster stood when keepers entered its timeline. 0: unknown.
struct Start {
  int64_t revision = 0;     // the lowest that any of them saw
  uint64_t raft_index = 0;  // the highest
};

// Evidence that a full equals what the cluster held at its revision.
struct Proof {
  enum class Method {
    kRows,        // the keys up to `to` are those that the archive or another full has
    kHashOfFile,  // HashKV at (revision, compact_revision), computed from the file's own bytes
    kHashByRpc,   // the same triple as a member answered
    kRestored,    // a drill restored it and found it right
  };
  Method method = Method::kRows;
  int64_t from = 0;  // kRows: exclusive
  int64_t to = 0;    // kRows: inclusive; the others: the revision
  int64_t compact_revision = 0;
  uint32_t hash = 0;
  uint64_t rows = 0;    // kRows: how many were compared
  std::string against;  // "archive", the name of the other full, or the member's id
  Time at{0};
};
const char* ProofMethodName(Proof::Method method);

// What a container holds of another object: all its stored bytes, at `offset`.
struct Part {
  std::string name;
  uint64_t offset = 0;
  uint64_t bytes = 0;
  friend bool operator==(const Part&, const Part&) = default;
};

// Where the bytes of an object lie in a store.
struct Extent {
  Shared<std::string> name;  // of the object in the store: its own, or that of a container
  uint64_t offset = 0;
  friend bool operator==(const Extent&, const Extent&) = default;
};

// What of a KMS an encryption configuration in a bundle names.
struct KmsKey {
  std::string provider;  // its name there
  std::string version;   // "v2"
  std::string endpoint;  // of the plugin: "unix:///var/run/kms.sock"
  std::string key_id;    // that the plugin encrypted with then; empty: it did not say
  friend bool operator==(const KmsKey&, const KmsKey&) = default;
};

// A member of the cluster at the time of a snapshot.
struct Member {
  uint64_t id = 0;
  std::string name;
  std::vector<std::string> peer_urls;
  std::vector<std::string> client_urls;
  bool learner = false;
  friend bool operator==(const Member&, const Member&) = default;
};

// The digest of all keys at a revision: events/state.h.
struct State {
  int64_t revision = 0;
  uint64_t digest = 0;
  friend bool operator==(const State&, const State&) = default;
};

// One object that a log or a manifest states. Fields that a kind does not have stay at their
// defaults. What repeats from one object to the next is Shared.
struct Object {
  Kind kind = Kind::kFull;
  std::string name;  // below the store's prefix: <cluster>/<timeline>/<writer>/fulls/...
  // What it was called before it was re-wrapped, oldest first. Copies of these names may go.
  std::vector<std::string> former_names;
  Timeline timeline;
  Shared<std::string> writer;  // the keeper process that wrote it, 16 hex digits

  uint64_t plain_bytes = 0;
  uint64_t stored_bytes = 0;
  std::string plain_sha256;                     // hex
  std::string stored_sha256;                    // hex
  Shared<std::vector<std::string>> recipients;  // age public keys; empty: not encrypted

  // kFull: `last_revision` is its own revision F and `compact_revision` C: every row of (C, F] is
  // in it, so each revision of [C, F] can be restored from it. kSegment: first..last without a gap.
  int64_t first_revision = 0;
  int64_t last_revision = 0;
  int64_t compact_revision = 0;
  // kFull: when the snapshot was asked for and when its first byte came: revision F was the newest
  // somewhere between. kSegment: `first_seen` belongs to the first revision and `last_seen` to the
  // last.
  Seen first_seen;
  Seen last_seen;

  std::string previous_sha256;  // kSegment: plain_sha256 of the segment before it in this writer's
                                // chain; empty for the first
  uint64_t events = 0;          // kSegment

  // kSegment, kRollUp: the container that was made of it and others; empty: none. It says nothing
  // of any store: see `held`.
  Shared<std::string> container;
  uint64_t container_offset = 0;
  // The stores in which a container was read back and is right, and where in it the object lies: it
  // is read from there, and need not be there for itself any more. Always the outermost container.
  std::map<std::string, Extent> held;
  uint32_t level = 0;       // kRollUp: from 1; holds what is of lower levels
  std::vector<Part> parts;  // kRollUp, in a record: what it holds. In an inventory it is empty:
                            // there the parts themselves say it
  Shared<std::set<std::string>> rolls;  // kRollUp: the stores in which it holds its parts

  uint64_t member_id = 0;               // kFull, kSegment: who sent it
  uint64_t raft_index = 0;              // kFull: of that member, just before
  uint64_t quota_bytes = 0;             // kFull: of that member; 0: unknown
  Shared<std::string> server_version;   // "3.7.3"
  Shared<std::string> storage_version;  // kFull: "3.7.0"; empty before 3.6
  Shared<std::string> keeper_version;
  Shared<std::string> kubernetes_version;  // kFull, kBundle: of the API server; empty: unknown
  Shared<std::string> host;                // kBundle: whose files it holds; empty: not recorded
  std::vector<KmsKey> kms;                 // kBundle
  uint64_t key_count = 0;                  // kFull: live keys. kBundle: files
  std::map<std::string, uint64_t>
      prefix_counts;  // kFull: live keys of each top-level prefix, "/registry/pods/"
  std::map<std::string, uint64_t> leased_counts;  // kFull: those of them that have a lease

  // kFull: how values in it are encrypted at rest: "k8s:enc:aescbc:v1:key1:". kBundle: what it
  // decrypts; see bundles.h.
  Shared<std::set<std::string>> encryptions;
  // Usually empty. kFull: how the member that sent it suffered, and what was done. kBundle: what it
  // lacks.
  std::string strain;
  uint64_t renew_by_seconds = 0;  // kBundle: as in bundle::Report
  // kBundle: as in bundle::Report, or kNoProgram. Empty: not recorded.
  Shared<std::set<std::string>> programs;
  // kDrill: the set-up with which it passed; see agent/set_up.h.
  Shared<std::set<std::string>> tested;

  std::vector<Proof> proofs;
  std::string suspect;  // why it is not trusted as a successor of the one before; empty: it is
  bool pinned = false;
  std::string note;
  Shared<std::set<std::string>> stores;   // where it is whole, by the names of the configuration
  Shared<std::set<std::string>> damaged;  // where it was found damaged or missing since
  std::optional<Time> rewrapped;  // when the log last gave it other bytes under another name
  std::optional<Time> reread;     // when its stored bytes were last read back and right
  bool pruned = false;            // removed on purpose; listed until a checkpoint forgets it
  Time pruned_at{0};              // 0: unknown

  std::vector<Member> members;  // kFull
  // kFull: the names of timelines that began later than its own, on another cluster, while its own
  // cluster went on. They are ordered before its timeline.
  Shared<std::set<std::string>> outlives;
  bool has_manifest = false;  // a store that lacks its manifest is damaged
  // kSegment: above 0, this is a block. It stands for so many consecutive segments of the roll-up
  // `container`, is fetched as one segment, and has no plain_sha256.
  uint32_t segments = 0;

  // These are 0 where unknown, as in stores of formats 1 and 2. Digests: events/state.h.
  uint64_t run = 0;           // kSegment: the same for all that one member sent over one connection
  uint64_t state_before = 0;  // kSegment: the digest at first_revision - 1
  uint64_t state = 0;         // kFull, kSegment: the digest at last_revision
  // kFull, kSegment: grows with each change of users, roles or whether auth is on. That of a
  // segment was asked for after its revisions.
  uint64_t rights = 0;
  // kFull: those of the snapshot before, if they differ, and when this keeper last saw them in the
  // cluster. 0: it has not.
  uint64_t former_rights = 0;
  Time former_rights_until{0};
  // kFull: its digests at those of its earlier revisions at which other snapshots and runs ended,
  // ascending. They show without a download whether it continues their history.
  std::vector<State> passed;
  std::optional<SuspicionCause> cause;  // of `suspect`; see Cause()

  // An empty `why` makes it trusted.
  void SetSuspect(std::optional<SuspicionCause> because, std::string why) {
    suspect = std::move(why);
    cause = suspect.empty() ? std::nullopt : std::move(because);
  }
  SuspicionCause Cause() const {
    return cause.has_value() && !suspect.empty() ? *cause : ParseSuspicion(suspect);
  }
  template <typename... Causes>
  bool HasCause() const {
    const SuspicionCause found = Cause();
    return (std::holds_alternative<Causes>(found) || ...);
  }

  bool IsBlock() const { return segments > 0; }
  // What the log that stated it called it: the same for ever.
  const std::string& FirstName() const { return former_names.empty() ? name : former_names[0]; }
  // Whether something else than the file itself vouches for it.
  bool Proven() const {
    if (!suspect.empty()) return false;
    for (const Proof& proof : proofs) {
      if (proof.method != Proof::Method::kHashOfFile) return true;
    }
    return false;
  }
  // Whether any store has it whole.
  bool Available() const { return !pruned && !stores.empty(); }
  // Where it is read in a store.
  Extent In(const std::string& store) const {
    const auto at = held.find(store);
    return at == held.end() ? Extent{.name = name, .offset = 0} : at->second;
  }
};

// A range of revisions that were lost to the archive: compacted before they were seen.
struct Hole {
  Timeline timeline;
  int64_t first_revision = 0;
  int64_t last_revision = 0;
  Time from{0};     // when the archive stood still
  Time to{0};       // when it went on
  std::string why;  // "compacted at 1141020 while the keeper was down"
};

// The digests of revisions whose segments were stored before their run had read the keys.
struct Witness {
  Timeline timeline;
  uint64_t run = 0;
  int64_t first_revision = 0;    // at which the keys were read
  std::vector<uint64_t> states;  // of that one, and of each that follows
};

// Object::rights as a keeper last saw them, also where no segment or snapshot has followed.
struct RightsSeen {
  int64_t revision = 0;  // that it had archived
  uint64_t rights = 0;
  Time since{0};  // when it first saw them
};

struct Inventory {
  std::string cluster;
  std::deque<Object> objects;  // in the order of their logs, writer by writer
  std::vector<Hole> holes;
  // How far each timeline's archive has been watched, also where nothing happened: at `second` the
  // newest revision was `first`.
  std::map<Timeline, std::pair<int64_t, Time>> watched;
  // The order in which the timelines were first seen, but for `outlives`: the last one is the
  // living one.
  std::vector<Timeline> timelines;
  // By an object's first name: the time of the last pin, note or suspicion of it. The next one is
  // dated later, whatever its host's clock shows.
  std::map<std::string, Time> decided;
  // The newest revision of the pruned objects that are no longer listed.
  std::map<Timeline, int64_t> pruned_up_to;
  std::map<Timeline, Start> starts;
  // By run. `state` and `state_before` of the objects include what they say.
  std::map<uint64_t, Witness> witnesses;
  std::map<Timeline, RightsSeen> rights;

  // 0: no witness has it.
  uint64_t Witnessed(uint64_t run, int64_t revision) const {
    const auto found = witnesses.find(run);
    if (found == witnesses.end() || revision < found->second.first_revision) return 0;
    const auto index = static_cast<size_t>(revision - found->second.first_revision);
    return index < found->second.states.size() ? found->second.states[index] : 0;
  }
  Start StartOf(const Timeline& timeline) const {
    const auto found = starts.find(timeline);
    return found == starts.end() ? Start() : found->second;
  }
};

}  // namespace catalog

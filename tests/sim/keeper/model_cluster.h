// A model of an etcd cluster of three members, and the oracle: it remembers the keys at every
// revision of every history that it has had, and every snapshot that it has served. It shares no
// logic with the keeper. One thread.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/clock.h"
#include "base/random.h"

namespace keeper_sim {

struct Value {
  std::string bytes;
  int64_t create_revision = 0;
  int64_t mod_revision = 0;
  int64_t version = 0;
  friend bool operator==(const Value&, const Value&) = default;
};
using Keys = std::map<std::string, Value>;

// A row of the key bucket.
struct Row {
  int64_t revision = 0;
  int64_t sub = 0;
  std::string key;
  std::optional<Value> value;  // none: a tombstone
};

// What one member holds.
struct Replica {
  std::vector<Row> rows;
  int64_t revision = 1;
  int64_t compacted = 0;
  uint64_t raft_index = 0;
};

// The life of a cluster from its creation, wipe or restore to the next.
struct Era {
  struct Revision {
    Keys keys;
    base::Duration at{0};  // by the steady clock
  };
  uint64_t cluster_id = 0;
  bool is_break = false;  // it began otherwise than by a restore of the keeper
  std::string restore_mark;
  std::map<int64_t, Revision> revisions;
};

enum class Condition {
  kUp,
  kDown,
  kPartitioned,  // responds, but knows no leader and falls behind
  kLagging,      // votes and knows the leader, but applies nothing
  kLearner,
};

struct Member {
  uint64_t id = 0;
  Condition condition = Condition::kUp;
  std::optional<Replica> behind;  // none: it has everything
  int64_t wrong_revision = 0;     // its db has another value in the first row of this revision
};

struct ServedSnapshot {
  size_t era = 0;
  int64_t revision = 0;
  int64_t acknowledged = 0;    // the cluster's revision when the call began
  int64_t wrong_revision = 0;  // 0: every row is right
};

class ModelCluster {
 public:
  static constexpr size_t kMembers = 3;

  // Without `remembers` it keeps only the newest revision's keys, and is no oracle.
  ModelCluster(const base::Clock& clock, uint64_t seed, bool remembers = true);

  // One transaction of puts and deletes. Does nothing without a quorum.
  void Write();
  void Compact(int64_t revision);
  void SetCondition(size_t member, Condition condition);
  // Changes a live value in one member's db. False: there is none to change.
  bool Corrupt(size_t member);
  void ReplaceCorruptMembers();

  // Each begins an era with all members up. `revision` is one of `era`.
  void Wipe(bool same_id);
  void RestoreByOtherMeans(size_t era, int64_t revision, bool same_id);
  void RestoreByKeeper(size_t era, int64_t revision, uint64_t cluster_id, int64_t bump_to,
                       const std::string& mark);

  bool HasQuorum() const { return Leader().has_value(); }
  std::optional<size_t> Leader() const;
  const Member& member(size_t index) const { return members_.at(index); }
  const Replica& ReplicaOf(size_t member) const;
  const Replica& committed() const { return committed_; }
  const std::vector<Era>& eras() const { return eras_; }
  size_t era() const { return eras_.size() - 1; }

  // What the Snapshot call streams. No two have the same bytes.
  std::string ServeSnapshot(size_t member);
  // By the SHA-256 of those bytes, in hex; null: never served.
  const ServedSnapshot* Served(const std::string& sha256) const;

 private:
  void BeginEra(Era era, const Keys& keys, int64_t revision);
  const Keys& NewestKeys() const { return eras_.back().revisions.rbegin()->second.keys; }

  const base::Clock& clock_;
  base::SeededRandom random_;
  const bool remembers_;
  std::vector<Era> eras_;
  Replica committed_;
  std::array<Member, kMembers> members_;
  size_t first_candidate_ = 0;  // for leader
  uint64_t snapshots_ = 0;
  std::map<std::string, ServedSnapshot> served_;
};

// Every value begins with it, so that decrypted data can be recognised.
inline constexpr std::string_view kValueMark = "plaintext-value";

}  // namespace keeper_sim

// A model of an etcd cluster of up to three members, and the oracle: it remembers the keys at every
// revision of every history that it has had, and every snapshot that it has served. It shares no
// logic with the keeper. One thread.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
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
  int64_t lease = 0;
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

// An entry of the list of members.
struct Listed {
  size_t host = 0;
  uint64_t id = 0;
  bool learner = false;
};

// What one member holds.
struct Replica {
  std::vector<Row> rows;
  int64_t revision = 1;
  int64_t compacted = 0;
  uint64_t raft_index = 0;
  std::vector<Listed> members;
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

// A copy of a cluster's disks.
struct Image {
  Era era;
  Replica replica;
};

enum class Condition {
  kUp,
  kDown,
  kPartitioned,  // responds, but knows no leader and falls behind
  kLagging,      // votes and knows the leader, but applies nothing
  kLearner,
  kWiped,   // still listed, but its data is gone for good
  kAbsent,  // its host has no member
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
  bool wrong_value_is_live = false;
  bool wrong_value_was_served = false;  // in an earlier snapshot
  size_t voters = 0;
  bool beside_wiped_member = false;
};

// A snapshot of another cluster that took this one's place.
struct StrangeSnapshot {
  bool of_copy = false;  // otherwise of the wiped first member
  // What the real members could have told the keeper at that time.
  bool voter_responded = false;
  bool had_quorum = false;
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
  // Writes a dozen keys with a lease and as many certificate requests, or deletes them again.
  void ToggleExpiringKeys();
  // Writes the Secret under a new encryption key. The hosts then have only that key.
  void RotateEncryptionKey();
  // The name of the key that the hosts have. After a restore, it is that of the restored Secret.
  std::string encryption_key() const;

  // Changes of the membership, by host. False: it is not possible now.
  // Before anything else has happened: the first member founds the cluster alone.
  void BeginAlone();
  bool AddLearner(size_t host);
  bool Remove(size_t host);
  // The first member loses its data and restarts on its old flags, whether or not it was removed:
  // its host serves an empty cluster with the same ids until AddLearner.
  bool WipeFirstMember();
  // A cluster of one that `restore` has made of a point, for a rehearsal. It lives as long as this.
  ModelCluster& MakeCopy(size_t era, int64_t revision, int64_t bump_to, uint64_t cluster_id,
                         const std::string& mark);
  // The cluster that serves at a host: this one, or that of the wiped member.
  ModelCluster& At(size_t host) { return host == 0 && wiped_ != nullptr ? *wiped_ : *this; }

  // Each begins an era with all members up. `revision` is one of `era`.
  void Wipe(bool same_id);
  void RestoreByOtherMeans(size_t era, int64_t revision, bool same_id);
  void RestoreByKeeper(size_t era, int64_t revision, uint64_t cluster_id, int64_t bump_to,
                       const std::string& mark);
  // Takes writes until its revision and its raft index are above those of an earlier era.
  void Outgrow(const Replica& old);

  Image TakeImage() const { return {eras_.back(), committed_}; }
  // Begins an era with the ids, the rows and the members of the image.
  void Boot(const Image& image);
  void SetRaftIndex(uint64_t index) { committed_.raft_index = index; }
  // From now on, most writes depend only on `pattern` and the revision, and have one of two values.
  // So histories part, and seem to meet again.
  void RepeatWrites(uint64_t pattern) { pattern_ = pattern; }

  // Unless none: a read of all keys gets two keys at a time, and fails after so many pages.
  std::optional<uint64_t> pages_left;

  bool HasQuorum() const { return Leader().has_value(); }
  std::optional<size_t> Leader() const;
  const Member& member(size_t index) const { return members_.at(index); }
  const Replica& ReplicaOf(size_t member) const;
  // What a member serves at a revision, with its wrong value.
  Keys KeysAt(size_t member, int64_t revision) const;
  const Replica& committed() const { return committed_; }
  const std::vector<Era>& eras() const { return eras_; }
  size_t era() const { return eras_.size() - 1; }

  // What the Snapshot call streams. No two have the same bytes.
  std::string ServeSnapshot(size_t member);
  // By the SHA-256 of those bytes, in hex; null: never served.
  const ServedSnapshot* Served(const std::string& sha256) const;
  const StrangeSnapshot* ServedByStranger(const std::string& sha256) const;
  bool had_stranger_backed_up() const { return !served_by_strangers_.empty(); }
  bool had_wrong_value() const { return had_wrong_value_; }

 private:
  using Changes = std::map<std::string, std::optional<int64_t>>;  // a put's lease; none: a deletion
  void Commit(const Changes& changes, base::Random& random);
  void Commit(const Changes& changes) { Commit(changes, random_); }
  void ListMembers();
  ModelCluster& NewStranger(Era era, const Keys& keys, int64_t revision);
  void BeginEra(Era era, const Keys& keys, int64_t revision);
  const Keys& NewestKeys() const { return eras_.back().revisions.rbegin()->second.keys; }

  const base::Clock& clock_;
  base::SeededRandom random_;
  const bool remembers_;
  std::vector<Era> eras_;
  Replica committed_;
  std::array<Member, kMembers> members_;
  size_t first_candidate_ = 0;  // for leader
  uint64_t pattern_ = 0;
  uint64_t snapshots_ = 0;
  std::map<std::string, ServedSnapshot> served_;
  bool had_wrong_value_ = false;

  std::vector<std::unique_ptr<ModelCluster>> strangers_;
  ModelCluster* wiped_ = nullptr;     // the one of them that runs on the first host
  ModelCluster* original_ = nullptr;  // of a stranger
  std::map<std::string, StrangeSnapshot> served_by_strangers_;
};

// The name of the key that encrypts the Secret among `keys`; empty: there is none.
std::string EncryptionKeyOf(const Keys& keys);

// By host. No socket has these names.
std::vector<std::string> ModelEndpoints();

// Every value begins with it, so that decrypted data can be recognised.
inline constexpr std::string_view kValueMark = "plaintext-value";

}  // namespace keeper_sim

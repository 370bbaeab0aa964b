#include "model_cluster.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <utility>

#include "base/bytes.h"
#include "base/check.h"
#include "base/sha256.h"
#include "base/status.h"
#include "bolt/db.h"
#include "cluster/membership.h"
#include "mvcc/key_value.h"
#include "mvcc/revision.h"
#include "support/memory_files.h"

namespace keeper_sim {
namespace {

// Too few for a deletion to look like a loss of most keys.
constexpr uint64_t kKeyCount = 8;
// Each era's indexes begin below those of the one before, until Outgrow().
constexpr uint64_t kFirstRaftIndex = 1'000'000'000'000;
constexpr uint64_t kRaftIndexesOfEra = 1'000'000'000;

constexpr int kExpiringKeys = 12;
constexpr int64_t kLease = 77;

constexpr char kWrong[] = " (wrong)";
constexpr char kSecret[] = "/registry/secrets/default/one";
constexpr std::string_view kEncrypted = "k8s:enc:aescbc:v1:";

uint64_t FounderId(uint64_t cluster_id, size_t host) { return (cluster_id >> 8) * 16 + host + 1; }

bool IsGone(const Member& member) {
  return member.condition == Condition::kWiped || member.condition == Condition::kAbsent;
}

std::string StoredRow(const Row& row, bool wrong) {
  std::string stored;
  if (!row.value.has_value()) {
    mvcc::AppendKeyValue({.key = row.key}, &stored);
    return stored;
  }
  const std::string bytes = row.value->bytes + (wrong ? kWrong : "");
  mvcc::AppendKeyValue({.key = row.key,
                        .create_revision = row.value->create_revision,
                        .mod_revision = row.value->mod_revision,
                        .version = row.value->version,
                        .value = bytes,
                        .lease = row.value->lease},
                       &stored);
  return stored;
}

bool IsWrongRow(const Row& row, const Member& member) {
  return row.revision == member.wrong_revision && row.sub == 0;
}

using Buckets = std::map<std::string, std::map<std::string, std::string>>;

absl::StatusOr<std::string> DbFile(const Buckets& buckets) {
  test_support::MemoryFiles files;
  ASSIGN_OR_RETURN(
      const auto db,
      bolt::DB::Open(files, "/db", {.map_reserve_bytes = 0, .no_sync = true}, base::SystemClock()));
  ASSIGN_OR_RETURN(const auto tx, db->BeginWrite());
  for (const auto& [name, contents] : buckets) {
    ASSIGN_OR_RETURN(bolt::WriteBucket * bucket, tx->CreateBucketIfMissing(name));
    for (const auto& [key, value] : contents) RETURN_IF_ERROR(bucket->Put(key, value));
  }
  RETURN_IF_ERROR(tx->Commit().status());
  ASSIGN_OR_RETURN(std::string bytes, files.Contents("/db"));
  bytes.resize(db->size_bytes());
  return bytes;
}

std::string BigEndian(uint64_t number) {
  std::string bytes(8, '\0');
  base::StoreBe64(bytes.data(), number);
  return bytes;
}

}  // namespace

ModelCluster::ModelCluster(const base::Clock& clock, uint64_t seed, bool remembers)
    : clock_(clock), random_(seed), remembers_(remembers) {
  BeginEra({.cluster_id = random_.Next()}, {}, 1);
}

void ModelCluster::BeginEra(Era era, const Keys& keys, int64_t revision) {
  committed_ = {.revision = revision,
                .compacted = revision > 1 ? revision : 0,
                .raft_index = kFirstRaftIndex - eras_.size() * kRaftIndexesOfEra};
  std::map<int64_t, int64_t> subs;
  for (const auto& [key, value] : keys) {
    committed_.rows.push_back({value.mod_revision, subs[value.mod_revision]++, key, value});
  }
  std::ranges::stable_sort(committed_.rows, {}, &Row::revision);
  era.revisions[revision] = {.keys = keys, .at = clock_.Monotonic()};
  for (size_t i = 0; i < kMembers; ++i) members_.at(i) = {.id = FounderId(era.cluster_id, i)};
  eras_.push_back(std::move(era));
  wiped_ = nullptr;
  ListMembers();
}

void ModelCluster::ListMembers() {
  committed_.members.clear();
  for (size_t host = 0; host < kMembers; ++host) {
    const Member& one = members_.at(host);
    if (one.condition == Condition::kAbsent) continue;
    committed_.members.push_back({host, one.id, one.condition == Condition::kLearner});
  }
}

void ModelCluster::BeginAlone() {
  for (size_t host = 1; host < kMembers; ++host) members_.at(host) = {0, Condition::kAbsent};
  ListMembers();
}

bool ModelCluster::AddLearner(size_t host) {
  if (members_.at(host).condition != Condition::kAbsent || !HasQuorum()) return false;
  members_.at(host) = {.id = random_.Next(), .condition = Condition::kLearner};
  if (host == 0) wiped_ = nullptr;
  ++committed_.raft_index;
  ListMembers();
  return true;
}

bool ModelCluster::Remove(size_t host) {
  // As an operator would: only while the two others are well.
  for (size_t other = 0; other < kMembers; ++other) {
    if (other != host && members_.at(other).condition != Condition::kUp) return false;
  }
  if (members_.at(host).condition == Condition::kAbsent) return false;
  members_.at(host) = {0, Condition::kAbsent};
  ++committed_.raft_index;
  ListMembers();
  return true;
}

ModelCluster& ModelCluster::NewStranger(Era era, const Keys& keys, int64_t revision) {
  ModelCluster& made =
      *strangers_.emplace_back(std::make_unique<ModelCluster>(clock_, random_.Next()));
  made.BeginEra(std::move(era), keys, revision);
  made.BeginAlone();
  made.original_ = this;
  made.snapshots_ = strangers_.size() << 32;
  made.committed_.raft_index = committed_.raft_index - kRaftIndexesOfEra / 2;
  return made;
}

bool ModelCluster::WipeFirstMember() {
  const uint64_t cluster_id = eras_.back().cluster_id;
  Member& first = members_.front();
  const bool removed = first.condition == Condition::kAbsent;
  if (wiped_ != nullptr || (!removed && first.id != FounderId(cluster_id, 0)) ||
      std::any_of(members_.begin() + 1, members_.end(), IsGone)) {
    return false;
  }
  if (!removed) first = {.id = first.id, .condition = Condition::kWiped};
  ListMembers();
  wiped_ = &NewStranger({.cluster_id = cluster_id}, {}, 1);
  return true;
}

ModelCluster& ModelCluster::MakeCopy(size_t era, int64_t revision, int64_t bump_to,
                                     uint64_t cluster_id, const std::string& mark) {
  return NewStranger({.cluster_id = cluster_id, .restore_mark = mark},
                     eras_.at(era).revisions.at(revision).keys, bump_to);
}

void ModelCluster::Wipe(bool same_id) {
  BeginEra({.cluster_id = same_id ? eras_.back().cluster_id : random_.Next(), .is_break = true}, {},
           1);
}

void ModelCluster::RestoreByOtherMeans(size_t era, int64_t revision, bool same_id) {
  const Era& source = eras_.at(era);
  BeginEra({.cluster_id = same_id ? eras_.back().cluster_id : random_.Next(),
            .is_break = true,
            .restore_mark = source.restore_mark},
           source.revisions.at(revision).keys, revision);
}

void ModelCluster::RestoreByKeeper(size_t era, int64_t revision, uint64_t cluster_id,
                                   int64_t bump_to, const std::string& mark) {
  BeginEra({.cluster_id = cluster_id, .restore_mark = mark},
           eras_.at(era).revisions.at(revision).keys, bump_to);
}

void ModelCluster::Outgrow(const Replica& old) {
  committed_.raft_index = old.raft_index;
  while (committed_.revision <= old.revision) Write();
}

void ModelCluster::Boot(const Image& image) {
  BeginEra(image.era, {}, image.replica.revision);
  eras_.back() = image.era;
  eras_.back().is_break = true;
  committed_ = image.replica;
  members_.fill({0, Condition::kAbsent});
  for (const Listed& one : committed_.members) members_.at(one.host) = {.id = one.id};
}

void ModelCluster::Write() {
  if (!HasQuorum()) return;
  base::SeededRandom repeated(pattern_ + static_cast<uint64_t>(committed_.revision));
  base::Random& random = pattern_ != 0 && !random_.OneIn(4) ? repeated : random_;
  Changes changes;
  const uint64_t first_key = random.Below(kKeyCount);
  for (uint64_t left = random.OneIn(4) ? 2 : 1; left > 0; --left) {
    std::string key = fmt::format("/app/{}", (first_key + left) % kKeyCount);
    if (pattern_ != 0 && key.back() == '0') key.insert(0, "\xfd");  // not text
    const bool deletes = NewestKeys().contains(key) && random.OneIn(5);
    changes[key] = deletes ? std::nullopt : std::optional<int64_t>(0);
  }
  Commit(changes, random);
}

void ModelCluster::ToggleExpiringKeys() {
  if (!HasQuorum()) return;
  const bool expire = NewestKeys().contains("/locks/0");
  Changes changes;
  for (int i = 0; i < kExpiringKeys; ++i) {
    changes[fmt::format("/locks/{}", i)] = expire ? std::nullopt : std::optional(kLease);
    changes[fmt::format("/registry/certificatesigningrequests/{}", i)] =
        expire ? std::nullopt : std::optional<int64_t>(0);
  }
  Commit(changes);
}

void ModelCluster::RotateEncryptionKey() {
  if (HasQuorum()) Commit({{kSecret, 0}});
}

std::string ModelCluster::encryption_key() const {
  const std::string key = EncryptionKeyOf(NewestKeys());
  return key.empty() ? "unused" : key;
}

void ModelCluster::Commit(const Changes& changes, base::Random& random) {
  const int64_t revision = ++committed_.revision;
  ++committed_.raft_index;
  Keys keys = NewestKeys();
  int64_t sub = 0;
  for (const auto& [key, lease] : changes) {
    Row row{revision, sub++, key};
    if (lease.has_value()) {
      Value& value = keys.try_emplace(key, Value{.create_revision = revision}).first->second;
      value.bytes =
          fmt::format("{} {:x}", kValueMark, pattern_ != 0 ? random.Below(2) : random.Next());
      if (key == kSecret)
        value.bytes.insert(0, fmt::format("{}key-{}-{}:", kEncrypted, era(), revision));
      value.mod_revision = revision;
      value.lease = *lease;
      ++value.version;
      row.value = value;
    } else {
      keys.erase(key);
    }
    committed_.rows.push_back(std::move(row));
  }
  if (!remembers_) eras_.back().revisions.clear();
  eras_.back().revisions[revision] = {.keys = std::move(keys), .at = clock_.Monotonic()};
}

void ModelCluster::Compact(int64_t revision) {
  if (!HasQuorum() || revision <= std::max(int64_t{1}, committed_.compacted)) return;
  committed_.compacted = revision;
  ++committed_.raft_index;
  std::map<std::string, int64_t> newest;
  for (const Row& row : committed_.rows) {
    if (row.revision <= revision) newest[row.key] = row.revision;
  }
  std::erase_if(committed_.rows, [&](const Row& row) {
    return row.revision < revision && (row.revision < newest[row.key] || !row.value.has_value());
  });
}

void ModelCluster::SetCondition(size_t member, Condition condition) {
  Member& changed = members_.at(member);
  if (IsGone(changed)) return;
  const auto is_other_voter = [&](const Member& one) {
    return &one != &changed && !IsGone(one) && one.condition != Condition::kLearner;
  };
  if (condition == Condition::kLearner && std::ranges::none_of(members_, is_other_voter)) return;
  changed.condition = condition;
  ListMembers();
  const bool follows = condition == Condition::kUp || condition == Condition::kLearner;
  if (!follows && !changed.behind.has_value()) changed.behind = committed_;
  first_candidate_ = random_.Below(kMembers);
  // A member catches up only from a leader, and only one that has everything can become that.
  if (!HasQuorum()) return;
  for (Member& one : members_) {
    if (one.condition == Condition::kUp || one.condition == Condition::kLearner) one.behind.reset();
  }
}

std::optional<size_t> ModelCluster::Leader() const {
  const auto count = [this](Condition condition) {
    return static_cast<size_t>(std::ranges::count(members_, condition, &Member::condition));
  };
  const size_t voters = kMembers - count(Condition::kLearner) - count(Condition::kAbsent);
  if (2 * (count(Condition::kUp) + count(Condition::kLagging)) <= voters) return std::nullopt;
  for (size_t i = 0; i < kMembers; ++i) {
    const size_t candidate = (first_candidate_ + i) % kMembers;
    if (members_.at(candidate).condition == Condition::kUp) return candidate;
  }
  return std::nullopt;
}

const Replica& ModelCluster::ReplicaOf(size_t member) const {
  const std::optional<Replica>& behind = members_.at(member).behind;
  return behind.has_value() ? *behind : committed_;
}

Keys ModelCluster::KeysAt(size_t member, int64_t revision) const {
  Keys keys;
  for (const Row& row : ReplicaOf(member).rows) {
    if (row.revision > revision) break;
    if (!row.value.has_value()) {
      keys.erase(row.key);
      continue;
    }
    keys[row.key] = *row.value;
    if (IsWrongRow(row, members_.at(member))) keys[row.key].bytes += kWrong;
  }
  return keys;
}

bool ModelCluster::Corrupt(size_t member) {
  // Two members with the same wrong value would prove each other.
  if (std::ranges::any_of(members_, [](const Member& m) { return m.wrong_revision != 0; }) ||
      std::ranges::any_of(members_, IsGone)) {
    return false;
  }
  for (auto row = committed_.rows.rbegin(); row != committed_.rows.rend(); ++row) {
    if (row->sub != 0 || !row->value.has_value()) continue;
    members_.at(member).wrong_revision = row->revision;
    had_wrong_value_ = true;
    return true;
  }
  return false;
}

void ModelCluster::ReplaceCorruptMembers() {
  for (Member& member : members_) member.wrong_revision = 0;
}

std::string ModelCluster::ServeSnapshot(size_t member) {
  ServedSnapshot served{.era = era(), .acknowledged = committed_.revision};
  if (remembers_ && random_.OneIn(4)) Write();  // clients do not wait for a backup
  const Replica& replica = ReplicaOf(member);
  served.revision = replica.revision;

  Buckets buckets = {
      {"alarm", {}}, {"cluster", {}}, {"key", {}}, {"lease", {}}, {"members_removed", {}}};
  for (const Row& row : replica.rows) {
    const bool wrong = IsWrongRow(row, members_.at(member));
    if (wrong) {
      served.wrong_revision = row.revision;
      served.wrong_value_was_served = std::ranges::any_of(served_, [&](const auto& earlier) {
        return earlier.second.era == era() && earlier.second.wrong_revision == row.revision;
      });
      served.wrong_value_is_live = std::ranges::none_of(replica.rows, [&](const Row& later) {
        return later.key == row.key && later.revision > row.revision;
      });
    }
    buckets["key"][mvcc::EncodeRevisionKey({row.revision, row.sub}, !row.value.has_value())] =
        StoredRow(row, wrong);
  }
  served.beside_wiped_member = wiped_ != nullptr;
  for (const Listed& one : replica.members) {
    served.voters += one.learner ? 0 : 1;
    buckets["members"][fmt::format("{:x}", one.id)] =
        cluster::EncodeMember({.id = one.id,
                               .peer_urls = {fmt::format("http://m{}.invalid:2380", one.host)},
                               .is_learner = one.learner,
                               .name = fmt::format("m{}", one.host),
                               .client_urls = {ModelEndpoints()[one.host]}});
  }
  std::map<std::string, std::string>& meta = buckets["meta"];
  meta["consistent_index"] = BigEndian(replica.raft_index);
  meta["modelSnapshotNumber"] = BigEndian(++snapshots_);
  if (replica.compacted > 0) {
    meta["scheduledCompactRev"] = mvcc::EncodeRevisionKey({replica.compacted, 0});
    meta["finishedCompactRev"] = mvcc::EncodeRevisionKey({replica.compacted, 0});
  }
  if (!eras_.back().restore_mark.empty()) meta["engramRestoreMark"] = eras_.back().restore_mark;

  absl::StatusOr<std::string> bytes = DbFile(buckets);
  CHECK(bytes.ok());
  const base::Digest trailer = base::Sha256(*bytes);
  bytes->append(base::DigestBytes(trailer));
  if (original_ != nullptr) {
    const auto responds = [](const Member& one) {
      return !IsGone(one) && one.condition != Condition::kDown &&
             one.condition != Condition::kLearner;
    };
    original_->served_by_strangers_[base::DigestToHex(base::Sha256(*bytes))] = {
        .of_copy = this != original_->wiped_,
        .voter_responded = std::ranges::any_of(original_->members_, responds),
        .had_quorum = original_->HasQuorum()};
  } else if (remembers_) {
    served_[base::DigestToHex(base::Sha256(*bytes))] = served;
  }
  return *std::move(bytes);
}

const ServedSnapshot* ModelCluster::Served(const std::string& sha256) const {
  const auto found = served_.find(sha256);
  return found == served_.end() ? nullptr : &found->second;
}

const StrangeSnapshot* ModelCluster::ServedByStranger(const std::string& sha256) const {
  const auto found = served_by_strangers_.find(sha256);
  return found == served_by_strangers_.end() ? nullptr : &found->second;
}

std::string EncryptionKeyOf(const Keys& keys) {
  const auto secret = keys.find(kSecret);
  if (secret == keys.end()) return "";
  const std::string rest = secret->second.bytes.substr(kEncrypted.size());
  return rest.substr(0, rest.find(':'));
}

std::vector<std::string> ModelEndpoints() {
  std::vector<std::string> endpoints;
  endpoints.reserve(ModelCluster::kMembers);
  for (size_t i = 0; i < ModelCluster::kMembers; ++i) {
    endpoints.push_back(fmt::format("unix://model-member-{}:0", i));
  }
  return endpoints;
}

}  // namespace keeper_sim

#include "capture/examine.h"

#include <algorithm>
#include <future>
#include <string>

#include "base/bytes.h"
#include "base/status.h"
#include "bolt/db.h"
#include "bolt/tx.h"
#include "capture/cluster.h"
#include "catalog/prefixes.h"
#include "mvcc/key_value.h"
#include "snapshot/live_records.h"
#include "snapshot/records.h"
#include "text/encryption_prefix.h"

namespace capture {
namespace {

// Prefixes that are counted apart; a cluster whose keys have no order to them is not described by
// ten thousand lines.
constexpr size_t kPrefixesMax = 1000;

struct PrefixKeys {
  uint64_t all = 0;
  uint64_t leased = 0;
};

using Prefixes = std::map<std::string, PrefixKeys, std::less<>>;

void CountPrefixes(const Prefixes& prefixes, Examination* out) {
  for (const auto& [prefix, keys] : prefixes) {
    std::string name = catalog::PrefixName(prefix, keys.all);
    if (out->prefix_counts.size() >= kPrefixesMax && !out->prefix_counts.contains(name)) {
      name = kOtherPrefixes;
    }
    out->prefix_counts[name] += keys.all;
    if (keys.leased > 0) out->leased_counts[name] += keys.leased;
  }
}

// Walks the rows in order, and gives each revision from the compact one on its digest.
class StateWalk {
 public:
  // Revision 1 is the empty store: the first change of all has 2.
  explicit StateWalk(Examination* out)
      : out_(*out), current_(std::max(out->bounds.compact_revision, int64_t{1})) {}

  absl::Status Add(const snapshot::KeyRecord& record) {
    const int64_t revision = record.revision.revision.main;
    if (revision > current_ + 1) {
      return base::MakeStatus(absl::StatusCode::kDataLoss,
                              "revision {} is missing though nothing above {} is compacted",
                              current_ + 1, out_.bounds.compact_revision);
    }
    if (revision > current_) {
      Close();
      current_ = revision;
    }
    rows_.Apply(ChangeOf(record));
    return absl::OkStatus();
  }
  void Close() { out_.states.Append(current_, rows_.DigestAt(current_)); }

 private:
  Examination& out_;
  int64_t current_;
  events::LiveRows rows_;
};

// What the rows say: the digests of the revisions, and counts and prefixes of the live keys.
absl::Status ReadRows(const bolt::ReadTx& tx, const snapshot::LiveRecords& live, Examination* out) {
  StateWalk walk(out);
  Prefixes prefixes;
  const auto read = [&](const snapshot::KeyRecord& record) -> absl::Status {
    RETURN_IF_ERROR(walk.Add(record));
    if (!live.Has(record) || record.value.empty()) return absl::OkStatus();
    ASSIGN_OR_RETURN(const mvcc::KeyValue kv, mvcc::DecodeKeyValue(record.value));
    auto prefix = prefixes.find(TopPrefix(kv.key));
    if (prefix == prefixes.end()) prefix = prefixes.emplace(TopPrefix(kv.key), PrefixKeys()).first;
    ++out->key_count;
    ++prefix->second.all;
    prefix->second.leased += kv.lease != 0 ? 1 : 0;
    text::AddEncryptionPrefix(kv.key, kv.value, &out->encryptions);
    return absl::OkStatus();
  };
  RETURN_IF_ERROR(snapshot::ForEachRecord(tx, read));
  walk.Close();
  CountPrefixes(prefixes, out);
  return absl::OkStatus();
}

absl::StatusOr<uint64_t> RightsIn(const bolt::ReadTx& tx) {
  uint64_t revision = 0;
  bool enabled = false;
  ASSIGN_OR_RETURN(const auto bucket, snapshot::FindBucket(tx, "auth"));
  if (bucket.has_value()) {
    RETURN_IF_ERROR(snapshot::ForEach(*bucket, [&](std::string_view key, std::string_view value) {
      if (key == "authRevision" && value.size() == 8) revision = base::LoadBe64(value.data());
      if (key == "authEnabled") enabled = value == "\x01";
      return absl::OkStatus();
    }));
  }
  return RightsOf(revision, enabled);
}

}  // namespace

events::LiveRows::Change ChangeOf(const snapshot::KeyRecord& record) {
  // The record of a revision bump is empty.
  return record.revision.tombstone || record.value.empty()
             ? events::LiveRows::DeletionOf(record.user_key)
             : events::LiveRows::PutOf(record.user_key, record.value);
}

std::string_view TopPrefix(std::string_view key) {
  size_t slash = key.find('/');
  if (slash == 0) {
    slash = key.find('/', 1);
    if (slash != std::string_view::npos) {
      const size_t next = key.find('/', slash + 1);
      if (next != std::string_view::npos) slash = next;
    }
  }
  return slash == std::string_view::npos ? std::string_view() : key.substr(0, slash + 1);
}

absl::StatusOr<Examination> Examine(base::Files& files, base::Clock& clock, const std::string& path,
                                    const ExamineOptions& options) {
  ASSIGN_OR_RETURN(
      const snapshot::OpenedDb opened,
      snapshot::OpenChecked(files, clock, path, {.verify_trailer = !options.digest_was_checked}));
  if (!opened.has_trailer) {
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "{}: the SHA-256 at the end of the snapshot is missing", path);
  }
  if (!options.is_from_a_member) RETURN_IF_ERROR(snapshot::CheckSums(files, *opened.tx));
  Examination out;
  ASSIGN_OR_RETURN(out.bounds, snapshot::BoundsOf(*opened.tx));
  ASSIGN_OR_RETURN(out.storage_version, snapshot::StorageVersion(*opened.tx));
  ASSIGN_OR_RETURN(out.rights, RightsIn(*opened.tx));
  ASSIGN_OR_RETURN(const auto live,
                   snapshot::LiveRecords::At(*opened.tx, snapshot::kNewestRevision));
  // Both walk all rows; beside each other they take half the time.
  auto hashing = std::async(options.one_thread ? std::launch::deferred : std::launch::async,
                            [&] { return snapshot::HashKvOf(*opened.tx, 0, &live); });
  const absl::Status read = ReadRows(*opened.tx, live, &out);
  auto hash = hashing.get();
  RETURN_IF_ERROR(read);
  ASSIGN_OR_RETURN(out.hash, std::move(hash));
  return out;
}

}  // namespace capture

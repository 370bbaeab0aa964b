#include "member/db_facts.h"

#include <optional>
#include <set>
#include <utility>

#include "base/bytes.h"
#include "base/status.h"
#include "bolt/db.h"
#include "member/stored_membership.h"

namespace member {
namespace {

// Two meta pages, a freelist and a root. The first commit needs more.
constexpr uint64_t kUnusedDbBytesMax = uint64_t{4} * bolt::kPageBytesDefault;

absl::Status VisitPairs(const bolt::Bucket& bucket, PairVisitor visit) {
  bolt::Cursor cursor = bucket.cursor();
  ASSIGN_OR_RETURN(bool found, cursor.First());
  while (found && visit(cursor.key(), cursor.value())) {
    ASSIGN_OR_RETURN(found, cursor.Next());
  }
  return absl::OkStatus();
}

// The buckets of a transaction. A missing one is empty.
struct StoredBuckets {
  absl::Status ForEach(mvcc::Bucket name, PairVisitor visit) const {
    const absl::StatusOr<bolt::Bucket> bucket = tx.bucket(mvcc::BucketName(name));
    if (absl::IsNotFound(bucket.status())) return absl::OkStatus();
    RETURN_IF_ERROR(bucket.status());
    return VisitPairs(*bucket, visit);
  }

  const bolt::ReadTx& tx;
};

// A missing bucket is created empty, which must not hide one whose name is damaged.
absl::Status CheckBucketNames(const bolt::ReadTx& tx) {
  std::set<std::string_view> missing;
  for (int i = 0; i < mvcc::kBucketCount; ++i)
    missing.insert(mvcc::BucketName(static_cast<mvcc::Bucket>(i)));
  std::optional<std::string_view> unknown;
  RETURN_IF_ERROR(VisitPairs(tx.root(), [&](std::string_view name, std::string_view) {
    if (missing.erase(name) == 0) unknown = name;
    return true;
  }));
  if (missing.empty() || !unknown.has_value()) return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kDataLoss,
                          "db file {}: expected bucket {}, found one named {} (hex)", tx.path(),
                          *missing.begin(), base::ToHex(unknown->substr(0, 32)));
}

absl::Status ReadMetaBucket(const StoredBuckets& buckets, DbFacts* db) {
  absl::Status bad;
  RETURN_IF_ERROR(
      buckets.ForEach(mvcc::Bucket::kMeta, [&](std::string_view key, std::string_view value) {
        if (key == "storageVersion") db->storage_version = value;
        if (key == "scheduledCompactRev") db->has_data = true;
        if (key != "consistent_index" && key != "term") return true;
        if (value.size() != sizeof(uint64_t)) {
          bad = base::MakeStatus(absl::StatusCode::kDataLoss,
                                 "db file {}: meta/{}: expected 8 bytes, found {}", db->path, key,
                                 value.size());
          return false;
        }
        (key == "term" ? db->term : db->index) = base::LoadBe64(value.data());
        return true;
      }));
  return bad;
}

absl::StatusOr<DbFacts> FactsOf(const bolt::ReadTx& tx) {
  DbFacts db{.path = tx.path(), .txid = tx.txid(), .entry_mark = tx.root().sequence()};
  const StoredBuckets buckets{tx};
  RETURN_IF_ERROR(CheckBucketNames(tx));
  RETURN_IF_ERROR(ReadMetaBucket(buckets, &db));
  for (const mvcc::Bucket name : {mvcc::Bucket::kKey, mvcc::Bucket::kLease}) {
    RETURN_IF_ERROR(buckets.ForEach(name, [&db](std::string_view, std::string_view) {
      db.has_data = true;
      return false;
    }));
  }
  ASSIGN_OR_RETURN(db.membership, LoadMembership(buckets, db.path));
  return db;
}

}  // namespace

absl::StatusOr<DbFacts> ReadDbFacts(const MemberOptions& options, const std::string& path,
                                    absl::FunctionRef<void()> on_long_wait) {
  bolt::Options read{.read_only = true, .map_reserve_bytes = 0};
  read.on_lock_wait = [on_long_wait, told = false](base::Duration waited) mutable {
    if (waited >= std::chrono::seconds(10) && !std::exchange(told, true)) on_long_wait();
  };
  const auto file = bolt::DB::Open(*options.files, path, std::move(read), *options.clock);
  if (absl::IsNotFound(file.status())) return DbFacts{.path = path};
  absl::StatusOr<DbFacts> facts = file.ok() ? FactsOf(*(*file)->BeginRead()) : file.status();
  if (!absl::IsDataLoss(facts.status())) return facts;
  // Opening it for writing completes an interrupted creation, and refuses any other such file.
  ASSIGN_OR_RETURN(const base::FileInfo info, options.files->Stat(path));
  if (info.size_bytes <= kUnusedDbBytesMax) return DbFacts{.path = path};
  return facts;
}

}  // namespace member

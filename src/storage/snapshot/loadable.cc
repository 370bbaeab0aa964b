#include "snapshot/loadable.h"

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "absl/functional/function_ref.h"
#include "base/bytes.h"
#include "base/status.h"
#include "base/wire.h"
#include "mvcc/backend.h"
#include "mvcc/key_value.h"
#include "mvcc/revision.h"
#include "snapshot/records.h"

namespace snapshot {
namespace {

// What is wrong with an element of a bucket; empty if nothing.
using ElementCheck =
    absl::FunctionRef<std::string_view(std::string_view key, std::string_view value)>;

absl::Status CheckElements(const bolt::ReadTx& tx, mvcc::Bucket which, ElementCheck check) {
  const std::string_view name = mvcc::BucketName(which);
  ASSIGN_OR_RETURN(const auto bucket, FindBucket(tx, name));
  if (!bucket.has_value()) return absl::OkStatus();
  bolt::Cursor cursor = bucket->cursor();
  ASSIGN_OR_RETURN(bool more, cursor.First());
  while (more) {
    const std::string_view problem =
        cursor.is_bucket() ? "it is a nested bucket" : check(cursor.key(), cursor.value());
    if (!problem.empty()) {
      return base::MakeStatus(absl::StatusCode::kDataLoss, "bucket {}, record {}: {}", name,
                              base::ToHex(cursor.key().substr(0, 32)), problem);
    }
    ASSIGN_OR_RETURN(more, cursor.Next());
  }
  return absl::OkStatus();
}

absl::Status CheckKeyRecords(const bolt::ReadTx& tx) {
  std::optional<mvcc::Revision> last;
  return CheckElements(
      tx, mvcc::Bucket::kKey,
      [&](std::string_view key, std::string_view value) -> std::string_view {
        const std::optional<mvcc::RevisionKey> parsed = mvcc::ParseRevisionKey(key);
        if (!parsed.has_value()) return "the key is not a revision";
        if (std::exchange(last, parsed->revision) == parsed->revision)
          return "the revision has both a put and a delete";
        return mvcc::DecodeKeyValue(value).ok() ? "" : "the value is not a key-value message";
      });
}

// leasepb.Lease under its id, within the limits of lease::Lessor::Load.
std::string_view LeaseProblem(std::string_view key, std::string_view value) {
  constexpr int64_t kLeaseSecondsMax = 9'000'000'000;
  uint64_t id = 0;
  int64_t ttl = 0;
  int64_t remaining = 0;
  base::wire::Reader reader(value);
  while (reader.Next()) {
    if (reader.field() == 1) id = reader.varint();
    if (reader.field() == 2) ttl = static_cast<int64_t>(reader.varint());
    if (reader.field() == 3) remaining = static_cast<int64_t>(reader.varint());
  }
  if (!reader.ok() || key.size() != 8 || base::LoadBe64(key.data()) != id)
    return "the value is not the lease with this id";
  if (ttl > kLeaseSecondsMax || remaining > kLeaseSecondsMax || remaining < 0)
    return "the TTL is out of range";
  return "";
}

// The key is an AlarmMember message.
std::string_view AlarmProblem(std::string_view key, std::string_view /*value*/) {
  base::wire::Reader reader(key);
  while (reader.Next()) {
    if (reader.field() <= 2) reader.Expect(base::wire::Type::kVarint);
  }
  return reader.ok() ? "" : "the key is not an alarm";
}

// Empty when the bucket or the key is missing.
absl::StatusOr<std::string_view> StoredValue(const bolt::ReadTx& tx, mvcc::Bucket which,
                                             std::string_view key) {
  ASSIGN_OR_RETURN(const auto bucket, FindBucket(tx, mvcc::BucketName(which)));
  if (!bucket.has_value()) return std::string_view();
  ASSIGN_OR_RETURN(const auto value, bucket->Get(key));
  return value.value_or(std::string_view());
}

}  // namespace

absl::Status CheckLoadable(const bolt::ReadTx& tx) {
  for (int i = 0; i < mvcc::kBucketCount; ++i)
    RETURN_IF_ERROR(FindBucket(tx, mvcc::BucketName(static_cast<mvcc::Bucket>(i))).status());
  for (const std::string_view key : {kScheduledCompactKey, kFinishedCompactKey})
    RETURN_IF_ERROR(MetaRevision(tx, key).status());
  RETURN_IF_ERROR(CheckKeyRecords(tx));
  RETURN_IF_ERROR(CheckElements(tx, mvcc::Bucket::kLease, LeaseProblem));
  return CheckElements(tx, mvcc::Bucket::kAlarm, AlarmProblem);
}

absl::Status CheckVersions(const bolt::ReadTx& tx, const cluster::Version& server) {
  ASSIGN_OR_RETURN(const std::string storage, StorageVersion(tx));
  // The server removes this placeholder, which earlier releases stored.
  if (storage != cluster::kUndecidedClusterVersion) {
    RETURN_IF_ERROR(base::Annotate(cluster::CheckStorageVersion(server, storage),
                                   "storage version " + storage));
  }

  ASSIGN_OR_RETURN(const std::string_view text,
                   StoredValue(tx, mvcc::Bucket::kCluster, "clusterVersion"));
  if (text.empty()) return absl::OkStatus();
  const auto version = cluster::ParseVersion(text);
  if (!version.ok()) return base::Annotate(version.status(), "cluster version");
  if (std::pair(version->major, version->minor) <= std::pair(server.major, server.minor))
    return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                          "cluster version {} is newer than {}.{}", text, server.major,
                          server.minor);
}

}  // namespace snapshot

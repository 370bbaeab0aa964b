#include "restore/database.h"

#include <fmt/format.h>

#include <optional>
#include <string_view>
#include <utility>

#include "base/bytes.h"
#include "base/sha256.h"
#include "base/status.h"
#include "bolt/db.h"
#include "bolt/tx.h"
#include "snapshot/records.h"
#include "snapshot/replay.h"

namespace restore {
namespace {

constexpr std::string_view kAuthBucket = "auth";
constexpr std::string_view kAuthEnabledKey = "authEnabled";
constexpr int64_t kInspectionTtlSeconds = int64_t{10} * 365 * 86400;

absl::Status ForEachIn(
    const bolt::ReadTx& tx, std::string_view name,
    absl::FunctionRef<absl::Status(std::string_view key, std::string_view value)> visit) {
  ASSIGN_OR_RETURN(const auto bucket, snapshot::FindBucket(tx, name));
  return bucket.has_value() ? snapshot::ForEach(*bucket, visit) : absl::OkStatus();
}

}  // namespace

absl::StatusOr<DbFacts> ReadDbFacts(base::Files& files, base::Clock& clock,
                                    const std::string& path) {
  // Opening it for writing would walk every page to find the free ones.
  ASSIGN_OR_RETURN(const auto db, bolt::DB::Open(files, path, {.read_only = true}, clock));
  const auto tx = db->BeginRead();
  DbFacts facts;
  ASSIGN_OR_RETURN(facts.last_row_revision, snapshot::LatestRevision(*tx));
  ASSIGN_OR_RETURN(const auto index, snapshot::MetaNumber(*tx, snapshot::kConsistentIndexKey));
  facts.applied_index = index.value_or(0);
  RETURN_IF_ERROR(ForEachIn(*tx, snapshot::kMembersBucket,
                            [&](std::string_view, std::string_view value) -> absl::Status {
                              ASSIGN_OR_RETURN(auto member, cluster::DecodeMember(value));
                              facts.members.push_back(std::move(member));
                              return absl::OkStatus();
                            }));

  base::Sha256Stream digest;
  for (const std::string_view name : {"auth", "authUsers", "authRoles", "lease"}) {
    RETURN_IF_ERROR(ForEachIn(*tx, name, [&](std::string_view key, std::string_view value) {
      if (name == kAuthBucket && key == kAuthEnabledKey) facts.auth_enabled = value == "\x01";
      // The remaining time of a lease is no part of the members' agreement.
      if (name == snapshot::kLeaseBucket) value = {};
      digest.Update(fmt::format("{} {} {} {}{}", name, key.size(), value.size(), key, value));
      return absl::OkStatus();
    }));
  }
  facts.unversioned_digest = base::DigestToHex(digest.Finish());
  return facts;
}

absl::Status PrepareForInspection(bolt::WriteTx& tx) {
  ASSIGN_OR_RETURN(bolt::WriteBucket * bucket, tx.CreateBucketIfMissing(snapshot::kLeaseBucket));
  std::vector<std::string> leases;
  bolt::Cursor cursor = bucket->cursor();
  ASSIGN_OR_RETURN(bool more, cursor.First());
  while (more) {
    if (cursor.key().size() == sizeof(int64_t)) leases.emplace_back(cursor.key());
    ASSIGN_OR_RETURN(more, cursor.Next());
  }
  for (const std::string& key : leases) {
    const auto id = static_cast<int64_t>(base::LoadBe64(key.data()));
    RETURN_IF_ERROR(bucket->Put(key, snapshot::LeaseRecord(id, kInspectionTtlSeconds)));
  }
  ASSIGN_OR_RETURN(bucket, tx.CreateBucketIfMissing(kAuthBucket));
  return bucket->Put(kAuthEnabledKey, std::string(1, '\0'));
}

}  // namespace restore

#include "snapshot/origin.h"

#include "base/status.h"
#include "bolt/tx.h"
#include "cluster/membership.h"
#include "snapshot/records.h"

namespace snapshot {
namespace {

constexpr std::string_view kRestoreMarkKey = "engramRestoreMark";
constexpr std::string_view kSalvagedAtKey = "engramSalvagedAt";  // written by member/db_damage.cc

}  // namespace

absl::StatusOr<Origin> ReadOrigin(const bolt::ReadTx& tx) {
  Origin origin;
  ASSIGN_OR_RETURN(const auto mark, MetaValue(tx, kRestoreMarkKey));
  origin.restore_mark = mark.value_or("");
  ASSIGN_OR_RETURN(const auto salvaged, MetaValue(tx, kSalvagedAtKey));
  if (const auto key = mvcc::ParseRevisionKey(salvaged.value_or("")))
    origin.salvaged_at = key->revision.main;

  ASSIGN_OR_RETURN(const auto members, FindBucket(tx, kMembersBucket));
  if (!members.has_value()) return origin;
  RETURN_IF_ERROR(ForEach(*members, [&](std::string_view, std::string_view value) {
    // A record that cannot be read is still a member.
    const auto member = cluster::DecodeMember(value);
    if (!member.ok() || !member->is_learner) ++origin.voters;
    return absl::OkStatus();
  }));
  return origin;
}

absl::Status WriteRestoreMark(bolt::WriteTx& tx, std::string_view mark) {
  ASSIGN_OR_RETURN(bolt::WriteBucket * meta, tx.CreateBucketIfMissing(kMetaBucket));
  return meta->Put(kRestoreMarkKey, mark);
}

}  // namespace snapshot

#include "member/db_check.h"

#include <algorithm>
#include <set>
#include <span>
#include <string>

#include "base/bytes.h"
#include "base/check.h"
#include "base/status.h"
#include "member/fault.h"
#include "member/request.h"
#include "mvcc/entry_mark.h"
#include "raft/codec.h"

namespace member {
namespace {

using AppliedEntries = std::span<const raft::Entry>;

absl::Status WrongDb(const StoredLog& stored, const std::string& finding) {
  return AsUnusableDb(
      base::MakeStatus(absl::StatusCode::kDataLoss, "the db file {} {}", stored.db.path, finding));
}

absl::Status CheckDbTerm(const StoredLog& stored, AppliedEntries applied) {
  const uint64_t in_log = applied.empty() ? stored.start.term : applied.back().term;
  const uint64_t in_db = stored.db.term;
  // etcd stores the term since 3.5.
  if (in_db == in_log || in_db == 0 || in_log == 0) return absl::OkStatus();
  return WrongDb(stored,
                 fmt::format("ends with raft entry {} of term {}, but in the log in {} that "
                             "entry has term {}: they have different histories",
                             stored.db.index, in_db, stored.dir, in_log));
}

absl::Status CheckDbRequest(const StoredLog& stored, AppliedEntries applied) {
  const DbFacts& db = stored.db;
  RequestView request;
  if (applied.empty() || applied.back().type != raft::EntryType::kNormal ||
      !DecodeRequest(applied.back().data.view(), &request) ||
      !mvcc::MarksAnotherRequest(db.entry_mark, {db.txid, db.index, db.term}, request.id)) {
    return absl::OkStatus();
  }
  return WrongDb(stored, fmt::format("ends with raft entry {}, but in the log in {} that entry is "
                                     "another request: they have different histories",
                                     db.index, stored.dir));
}

std::set<uint64_t> MembersAtStart(const StoredLog& stored) {
  const wal::ConfState& start = stored.start.conf_state;
  std::set<uint64_t> ids(start.voters.begin(), start.voters.end());
  ids.insert(start.learners.begin(), start.learners.end());
  return ids;
}

// The db must list every member that the log has certainly added, as present or as removed. Other
// additions may have been refused when they were applied.
absl::Status CheckDbMembers(const StoredLog& stored, AppliedEntries applied) {
  const uint64_t self = stored.recovered.metadata.node_id;
  std::set<uint64_t> added = MembersAtStart(stored);
  for (const raft::Entry& entry : applied) {
    if (entry.type != raft::EntryType::kConfChange) continue;
    ASSIGN_OR_RETURN(const raft::ConfChange change, raft::DecodeConfChange(entry.data.view()));
    const bool founder = entry.term == 1;  // the first leader's term is 2
    if (change.type != raft::ConfChangeType::kRemoveNode && (founder || change.node_id == self)) {
      added.insert(change.node_id);
    }
  }

  const cluster::Membership::View& view = stored.db.membership;
  std::erase_if(added,
                [&](uint64_t id) { return view.Find(id) != nullptr || view.removed.contains(id); });
  if (added.empty()) return absl::OkStatus();
  // It has never run, so no peer has a better db.
  if (stored.start.term == 1 && stored.entries.empty()) {
    return base::MakeStatus(
        absl::StatusCode::kFailedPrecondition,
        "the restored db file {} does not know member {:x} of the log in {}, as after a restore by "
        "etcdctl 3.4. Restore the snapshot again with 'engramutl snapshot restore' and this "
        "member's --name, --initial-cluster and --initial-advertise-peer-urls",
        stored.db.path, *added.begin(), stored.dir);
  }
  if (added.contains(self)) {
    return WrongDb(stored,
                   fmt::format("does not know member {}, whose log is in {}: they are of two "
                               "members",
                               base::IdToHex(self), stored.dir));
  }
  return WrongDb(stored,
                 fmt::format("does not know member {}, which the log in {} has added: they are "
                             "of two clusters",
                             base::IdToHex(*added.begin()), stored.dir));
}

// A restored db has the index, term and members of a cluster that was just founded. Only its
// contents tell it apart: the log has not written any by then.
absl::Status CheckDbNotRestored(const StoredLog& stored, AppliedEntries applied) {
  const auto is_request = [](const raft::Entry& entry) {
    return entry.type == raft::EntryType::kNormal && !entry.data.empty();
  };
  if (stored.start.index > 0 || std::any_of(applied.begin(), applied.end(), is_request))
    return absl::OkStatus();
  if (!stored.db.has_data) return absl::OkStatus();
  return WrongDb(stored,
                 fmt::format("holds data at raft entry {}, before the log in {} wrote any: it "
                             "is a restored snapshot",
                             stored.db.index, stored.dir));
}

// The db holds only entries that were synced to the WAL, so either file may be the wrong one.
absl::Status DbIsAhead(const StoredLog& stored) {
  const std::optional<wal::TornTail>& torn = stored.recovered.torn_tail;
  const std::string ahead = fmt::format("holds raft entries up to {}, but the log in {} ends at {}",
                                        stored.db.index, stored.dir, stored.last_index());
  if (torn.has_value()) {
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "the WAL segment {} is damaged at position {}: the db file {}",
                            torn->path, torn->offset, ahead);
  }
  return base::MakeStatus(
      absl::StatusCode::kDataLoss,
      "the db file {} {}: they are not of the same time. If the db file was replaced, put back the "
      "member's own. If not, the WAL has lost the end of {} or a later segment",
      stored.db.path, ahead, stored.recovered.last_segment);
}

}  // namespace

absl::Status WithAdvice(const absl::Status& status, std::string_view advice) {
  if (!absl::IsDataLoss(status)) return status;
  return base::MakeStatus(status.code(), "{}. {}", base::Message(status), advice);
}

absl::Status CheckDbMatchesLog(const StoredLog& stored) {
  CHECK_OP(stored.db.index, >=, stored.start.index);
  if (stored.db.index > stored.last_index()) return AsDamagedLog(DbIsAhead(stored));
  const AppliedEntries applied(stored.entries.data(), stored.db.index - stored.start.index);
  RETURN_IF_ERROR(CheckDbMembers(stored, applied));
  RETURN_IF_ERROR(CheckDbTerm(stored, applied));
  RETURN_IF_ERROR(CheckDbRequest(stored, applied));
  return CheckDbNotRestored(stored, applied);
}

absl::StatusOr<std::vector<uint64_t>> StaleMembers(const StoredLog& stored) {
  std::vector<uint64_t> stale;
  std::set<uint64_t> known = MembersAtStart(stored);
  if (stored.start.index > 0 && known.empty()) return stale;
  for (const raft::Entry& entry : stored.entries) {
    if (entry.type != raft::EntryType::kConfChange) continue;
    ASSIGN_OR_RETURN(const raft::ConfChange change, raft::DecodeConfChange(entry.data.view()));
    known.insert(change.node_id);
  }
  for (const auto& [id, member] : stored.db.membership.members) {
    if (!known.contains(id)) stale.push_back(id);
  }
  return stale;
}

}  // namespace member

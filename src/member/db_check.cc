#include "member/db_check.h"

#include <algorithm>
#include <set>
#include <span>
#include <string>

#include "base/bytes.h"
#include "base/status.h"
#include "raft/codec.h"

namespace member {
namespace {

using AppliedEntries = std::span<const raft::Entry>;

absl::Status WrongDb(const Bootstrapped& b, const std::string& finding) {
  return base::MakeStatus(absl::StatusCode::kDataLoss, "the db file {} {}. {}", b.paths.db, finding,
                          kWrongDbAdvice);
}

absl::Status CheckDbTerm(const Bootstrapped& b, AppliedEntries applied) {
  const uint64_t in_log = applied.empty() ? b.start_term : applied.back().term;
  const uint64_t in_db = b.backend->term();
  // etcd stores the term since 3.5.
  if (in_db == in_log || in_db == 0 || in_log == 0) return absl::OkStatus();
  return WrongDb(b, fmt::format("ends with raft entry {} of term {}, but in the log in {} that "
                                "entry has term {}: they have different histories",
                                b.backend->consistent_index(), in_db, b.paths.wal_dir, in_log));
}

// The db must list every member that the log has certainly added, as present or as removed. Other
// additions may have been refused when they were applied.
absl::Status CheckDbMembers(const Bootstrapped& b, const wal::ConfState& start,
                            AppliedEntries applied) {
  std::set<uint64_t> added(start.voters.begin(), start.voters.end());
  added.insert(start.learners.begin(), start.learners.end());
  for (const raft::Entry& entry : applied) {
    if (entry.type != raft::EntryType::kConfChange) continue;
    ASSIGN_OR_RETURN(const raft::ConfChange change, raft::DecodeConfChange(entry.data.view()));
    const bool founder = entry.term == 1;  // the first leader's term is 2
    if (change.type != raft::ConfChangeType::kRemoveNode &&
        (founder || change.node_id == b.member_id)) {
      added.insert(change.node_id);
    }
  }

  ASSIGN_OR_RETURN(const auto view, LoadMembership(*b.backend->View(), b.paths.db));
  std::erase_if(added,
                [&](uint64_t id) { return view.Find(id) != nullptr || view.removed.contains(id); });
  if (added.empty()) return absl::OkStatus();
  if (added.contains(b.member_id)) {
    return WrongDb(b, fmt::format("does not know member {}, whose log is in {}: they are of two "
                                  "members",
                                  base::IdToHex(b.member_id), b.paths.wal_dir));
  }
  return WrongDb(b, fmt::format("does not know member {}, which the log in {} has added: they are "
                                "of two clusters",
                                base::IdToHex(*added.begin()), b.paths.wal_dir));
}

// A restored db has the index, term and members of a cluster that was just founded. Only its
// contents tell it apart: the log has not written any by then.
absl::Status CheckDbNotRestored(const Bootstrapped& b, AppliedEntries applied) {
  const auto is_request = [](const raft::Entry& entry) {
    return entry.type == raft::EntryType::kNormal && !entry.data.empty();
  };
  if (b.start_index > 0 || std::any_of(applied.begin(), applied.end(), is_request))
    return absl::OkStatus();

  const mvcc::ViewPtr view = b.backend->View();
  ASSIGN_OR_RETURN(const int64_t revision, view->LastRevision());
  ASSIGN_OR_RETURN(const auto compacted, view->Get(mvcc::Bucket::kMeta, "scheduledCompactRev"));
  bool has_leases = false;
  RETURN_IF_ERROR(view->ForEach(mvcc::Bucket::kLease, [&](std::string_view, std::string_view) {
    has_leases = true;
    return false;
  }));
  if (revision == 0 && !compacted && !has_leases) return absl::OkStatus();
  return WrongDb(b, fmt::format("holds data at raft entry {}, before the log in {} wrote any: it "
                                "is a restored snapshot",
                                b.backend->consistent_index(), b.paths.wal_dir));
}

}  // namespace

absl::Status CheckDbMatchesLog(const Bootstrapped& b, const wal::SnapshotRecord& start) {
  const uint64_t consistent = b.backend->consistent_index();
  const uint64_t last = start.index + b.entries.size();
  if (consistent > last) {
    return WrongDb(b, fmt::format("holds raft entries up to {}, but the log in {} ends at {}: they "
                                  "are not of the same time",
                                  consistent, b.paths.wal_dir, last));
  }
  const AppliedEntries applied(b.entries.data(), std::max(consistent, start.index) - start.index);
  RETURN_IF_ERROR(CheckDbMembers(b, start.conf_state, applied));
  RETURN_IF_ERROR(CheckDbTerm(b, applied));
  return CheckDbNotRestored(b, applied);
}

}  // namespace member

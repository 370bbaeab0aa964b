#include "member/wal_witness.h"

#include <algorithm>
#include <deque>
#include <functional>
#include <string_view>
#include <variant>
#include <vector>

#include "base/status.h"
#include "member/request.h"
#include "member/views.h"
#include "mvcc/key_value.h"
#include "wal/format.h"
#include "wal/records.h"
#include "wal/scan.h"
#include "wal/segment_reader.h"

namespace member {
namespace {

// Each costs a pass over all puts. So many in a row are older than the WAL, not damaged.
constexpr int kChangedInARowMax = 100;
// So many records that are older than the WAL do not match failed puts by chance.
constexpr int kMatchesForCertainty = 16;

// A put of the WAL, or a record of the db.
struct PutDigest {
  size_t key = 0;
  size_t value = 0;
  size_t bytes = 0;
  bool any_value = false;  // ignore_value
  int64_t revision = 0;    // of a record
};

PutDigest DigestOf(std::string_view key, std::string_view value) {
  const std::hash<std::string_view> hash;
  return {.key = hash(key), .value = hash(value), .bytes = key.size() + value.size()};
}

void AddPut(const PutView& put, std::vector<PutDigest>* puts) {
  puts->push_back(DigestOf(put.key, put.value));
  puts->back().any_value = put.ignore_value;
}

void AddPuts(const TxnView& txn, std::vector<PutDigest>* puts) {
  for (const std::vector<OpView>* branch : {&txn.success, &txn.failure}) {
    for (const OpView& op : *branch) {
      if (const auto* put = std::get_if<PutView>(&op)) AddPut(*put, puts);
      if (const auto* nested = std::get_if<TxnView>(&op)) AddPuts(*nested, puts);
    }
  }
}

void AddPuts(const wal::EntryView& entry, std::vector<PutDigest>* puts) {
  RequestView request;
  if (entry.type != 0 || !DecodeRequest(entry.data, &request)) return;
  if (PutView put; request.kind == RequestKind::kPut && DecodePut(request.message, &put))
    AddPut(put, puts);
  if (TxnView txn; request.kind == RequestKind::kTxn && DecodeTxn(request.message, &txn))
    AddPuts(txn, puts);
}

struct LoggedPuts {
  std::vector<PutDigest> puts;  // all that may have been applied since the last gap, oldest first
  bool from_the_beginning = true;
};

// Whether the db got contents with this snapshot that the entries up to `last` did not write: it
// was received, or restored. A restore records one of term 1, behind the entries that add the
// members.
bool BringsOtherContents(const wal::SnapshotRecord& snapshot, const wal::EntryView& last) {
  return snapshot.index > last.index || snapshot.term > last.term || snapshot.term == 1;
}

absl::StatusOr<LoggedPuts> PutsInWal(base::Files& files, const std::string& dir) {
  ASSIGN_OR_RETURN(const std::vector<wal::SegmentName> names, wal::ListSegments(files, dir));
  LoggedPuts logged;
  wal::EntryView last;  // without its data
  for (const wal::SegmentName& name : names) {
    const std::string path = base::JoinPath(dir, wal::FormatSegmentName(name));
    ASSIGN_OR_RETURN(const auto file, files.Open(path, {}));
    ASSIGN_OR_RETURN(const uint64_t size, file->Size());
    wal::SegmentReader reader(*file, path, {.limit = size, .last_segment = name == names.back()});
    while (true) {
      wal::RecordView record;
      ASSIGN_OR_RETURN(const wal::ReadOutcome outcome, reader.Next(&record));
      if (outcome != wal::ReadOutcome::kRecord) break;
      const auto type = static_cast<wal::RecordType>(record.type);
      if (wal::SnapshotRecord snapshot; type == wal::RecordType::kSnapshot &&
                                        wal::DecodeSnapshot(record.data, &snapshot) &&
                                        BringsOtherContents(snapshot, last)) {
        logged = {.puts = {}, .from_the_beginning = false};
      }
      wal::EntryView entry;
      if (type != wal::RecordType::kEntry || !wal::DecodeEntry(record.data, &entry)) continue;
      if (entry.index > last.index + 1) logged = {.puts = {}, .from_the_beginning = false};
      last = {.term = entry.term, .index = entry.index};
      AddPuts(entry, &logged.puts);
    }
  }
  if (last.index == 0) logged.from_the_beginning = false;
  return logged;
}

// The newest `count` records that are no deletions, up to `revision`, oldest first.
absl::StatusOr<std::deque<PutDigest>> NewestRecords(const mvcc::ReadView& view, int64_t revision,
                                                    size_t count) {
  std::deque<PutDigest> records;
  RETURN_IF_ERROR(view.Scan({}, [&](const mvcc::Record& record) {
    if (record.revision.main > revision) return false;
    const auto kv = mvcc::DecodeKeyValue(record.value);
    if (record.tombstone || !kv.ok()) return true;
    records.push_back(DigestOf(kv->key, kv->value));
    records.back().revision = record.revision.main;
    if (records.size() > count) records.pop_front();
    return true;
  }));
  return records;
}

}  // namespace

// The records are a subsequence of the puts. They are matched from the newest, until one is older
// than the WAL. One that only resembles a put is changed if older records match again, or there is
// no older one.
absl::StatusOr<std::optional<ChangedRecord>> FindChangedRecord(base::Files& files,
                                                               const std::string& wal_dir,
                                                               mvcc::Backend& backend) {
  const mvcc::ViewPtr view = backend.View();
  ASSIGN_OR_RETURN(const int64_t revision, view->LastRevision());
  // A record may be applied before the WAL has its put, but it is not committed before.
  RETURN_IF_ERROR(backend.ForceCommit());
  ASSIGN_OR_RETURN(const LoggedPuts logged, PutsInWal(files, wal_dir));
  const std::vector<PutDigest>& puts = logged.puts;
  ASSIGN_OR_RETURN(const std::deque<PutDigest> records,
                   NewestRecords(*view, revision, puts.size() + 1));

  std::optional<ChangedRecord> changed;
  int resembling = 0;
  int matches_since = 0;
  auto next = puts.rbegin();
  for (auto record = records.rbegin(); record != records.rend(); ++record) {
    auto match = std::find_if(next, puts.rend(), [&record](const PutDigest& put) {
      return put.key == record->key && (put.any_value || put.value == record->value);
    });
    if (match == puts.rend()) {
      if (logged.from_the_beginning) return ChangedRecord{record->revision, /*certain=*/true};
      if (matches_since > 0) return changed;
      match = std::find_if(next, puts.rend(), [&record](const PutDigest& put) {
        return put.key == record->key && put.bytes == record->bytes;
      });
      if (match == puts.rend() || ++resembling > kChangedInARowMax) return std::nullopt;
      changed = ChangedRecord{record->revision};
    } else if (changed.has_value() && ++matches_since == kMatchesForCertainty) {
      return ChangedRecord{changed->revision, /*certain=*/true};
    }
    next = match + 1;
  }
  return changed;
}

}  // namespace member

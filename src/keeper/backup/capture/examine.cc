#include "capture/examine.h"

#include <algorithm>
#include <future>
#include <string>
#include <unordered_map>
#include <vector>

#include "base/crc32c.h"
#include "base/status.h"
#include "bolt/db.h"
#include "bolt/tx.h"
#include "mvcc/key_value.h"
#include "snapshot/records.h"
#include "text/encryption_prefix.h"

namespace capture {
namespace {

// Prefixes that are counted apart; a cluster whose keys have no order to them is not described by
// ten thousand lines.
constexpr size_t kPrefixesMax = 1000;
// What is counted goes into the snapshot's record, whose size clients must not decide.
constexpr size_t kPrefixBytesMax = 128;

void CountPrefix(std::string_view key, bool leased, Examination* out) {
  std::string prefix(TopPrefix(key));
  const bool fits = out->prefix_counts.size() < kPrefixesMax || out->prefix_counts.contains(prefix);
  if (!fits || prefix.size() > kPrefixBytesMax) prefix = kOtherPrefixes;
  ++out->prefix_counts[prefix];
  if (leased) ++out->leased_counts[prefix];
}

// Walks the rows in order and gives each revision of the window its digest.
class WindowRows {
 public:
  explicit WindowRows(Examination* out) : out_(*out), current_(out->bounds.compact_revision) {}

  absl::Status Add(const snapshot::KeyRecord& record) {
    const mvcc::Revision at = record.revision.revision;
    if (at.main <= out_.bounds.compact_revision) return absl::OkStatus();
    if (at.main != current_) {
      Close();
      // Revision 1 is the empty store: the first change of all has 2.
      const int64_t next = std::max(current_ + 1, int64_t{2});
      if (at.main != next) {
        return base::MakeStatus(absl::StatusCode::kDataLoss,
                                "revision {} is missing though nothing above {} is compacted", next,
                                out_.bounds.compact_revision);
      }
      current_ = at.main;
    }
    digester_.Add(record.revision.tombstone, record.value);
    open_ = true;
    return absl::OkStatus();
  }
  void Close() {
    if (open_) out_.rows.Append(current_, digester_.Take());
    open_ = false;
  }

 private:
  Examination& out_;
  int64_t current_;
  bool open_ = false;
  RowDigester digester_;
};

// What the rows say: digests of the window's, counts and prefixes of the live ones.
absl::Status ReadRows(const bolt::ReadTx& tx, Examination* out) {
  std::unordered_map<std::string, std::string_view> live;  // values, until the view ends
  WindowRows window(out);
  RETURN_IF_ERROR(
      snapshot::ForEachRecord(tx, [&](const snapshot::KeyRecord& record) -> absl::Status {
        if (record.revision.tombstone || record.value.empty()) {
          live.erase(std::string(record.user_key));
        } else {
          live[std::string(record.user_key)] = record.value;
        }
        return window.Add(record);
      }));
  window.Close();
  out->key_count = live.size();
  RowChecksums& checksums = out->rows.checksums();
  checksums.through = out->bounds.revision;
  // In the order of the file, which may be larger than memory.
  std::vector<std::string_view> values;
  values.reserve(live.size());
  for (const auto& [key, stored] : live) values.push_back(stored);
  std::ranges::sort(values, {}, [](std::string_view stored) { return stored.data(); });
  for (const std::string_view stored : values) {
    ASSIGN_OR_RETURN(const mvcc::KeyValue kv, mvcc::DecodeKeyValue(stored));
    CountPrefix(kv.key, kv.lease != 0, out);
    checksums.rows.push_back({kv.mod_revision, base::Crc32c(0, stored)});
    text::AddEncryptionPrefix(kv.value, &out->encryptions);
  }
  std::ranges::sort(checksums.rows);
  return absl::OkStatus();
}

}  // namespace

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
  Examination out;
  ASSIGN_OR_RETURN(out.bounds, snapshot::BoundsOf(*opened.tx));
  ASSIGN_OR_RETURN(out.storage_version, snapshot::StorageVersion(*opened.tx));
  // Both walk all rows; beside each other they take half the time.
  auto hashing =
      std::async(options.one_thread ? std::launch::deferred : std::launch::async,
                 [view = opened.db->BeginRead()] { return snapshot::HashKvOf(*view, 0); });
  const absl::Status read = ReadRows(*opened.tx, &out);
  auto hash = hashing.get();
  RETURN_IF_ERROR(read);
  ASSIGN_OR_RETURN(out.hash, std::move(hash));
  return out;
}

}  // namespace capture

// The index file, which spares a start the reading of the db's records. Each commit appends what it
// adds to the key bucket or deletes from it, and then names itself in the header. The file is never
// synced, and is ignored unless its header names the db's newest commit. No failure here is more
// than a warning. Design: docs/internals/key-index.md.
//
// Threads. Under the backend's step lock, unless said.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "base/clock.h"
#include "base/files.h"
#include "base/mutex.h"
#include "bolt/damage.h"
#include "bolt/tx.h"
#include "mvcc/batch.h"
#include "mvcc/bolt_view.h"
#include "mvcc/index_format.h"

namespace mvcc {

// Summarizes the leaves of the key bucket, which may come in any order.
class LeafSummarizer {
 public:
  void Add(const bolt::PageView& page);
  // Returns null if a record was malformed.
  std::shared_ptr<const RecordSummaries> Finish();

 private:
  struct Leaf {
    RevisionKey last;
    size_t count = 0;
    std::string entries;
  };
  std::vector<Leaf> leaves_;
  std::string buffer_;
  bool malformed_ = false;
};

class IndexFile {
 public:
  // The references outlive this.
  IndexFile(base::Files& files, const base::Clock& clock, IndexFileOptions options);

  // --- opening a db, which writes nothing ---
  // Reads the index file if the db is the member's own. Unless that fits, the audit has to
  // collect the records.
  bolt::AuditPlan PlanAudit(const bolt::Meta& meta, bool is_own);
  // The db that was audited last is the one in use from now on.
  void OnOpened(const bolt::Meta& meta);
  // On the opening thread, without the lock.
  std::shared_ptr<const RecordSummaries> TakeSummaries() { return std::move(opened_records_); }
  bool was_used() const { return was_used_; }

  // --- following the db ---
  void OnBeginWrite();
  void OnDeleted(const Backend::RecordRun& run, uint64_t records);
  // `tx` has the records of `batches`, and the deletions since OnBeginWrite.
  void BeforeCommit(bolt::WriteTx& tx, std::span<const std::shared_ptr<const Batch>> batches);
  void OnCompacted();
  // `meta` is that of the copy, which has the same records.
  void OnDefragmented(const bolt::Meta& meta);

  // --- writing the file anew, in steps between commits ---
  // Duration::max() if there is nothing to do.
  base::Duration due() const { return rewrite_due_; }
  void Step(const CommittedState& state);
  // At a stop. True if the rest comes from memory, and is worth more steps now.
  bool HurryOrAbandon();

  // Removes the file for good, so that the next start audits the whole db. Any thread.
  void Discard();

 private:
  struct Output {
    std::unique_ptr<base::File> file;
    IndexExtent extent = {};
  };
  struct Rewrite {
    Output output;
    bool began_in_memory = false;
    bool hurried = false;
    size_t parts_written = 0;                        // of unwritten_records_
    std::optional<RevisionKey> last = std::nullopt;  // record written
    uint64_t committed_bytes = 0;                    // since the last step
  };

  absl::StatusOr<DecodedIndex> Read(const bolt::Meta& meta) const;
  void WantRewrite();
  absl::Status AppendCommit(std::span<const std::shared_ptr<const Batch>> batches);
  absl::Status Append(Output& output, std::string_view entries);
  void WriteHeader(const bolt::Meta& meta);
  absl::Status CheckReserve(uint64_t bytes) const;
  absl::Status BeginRewrite();
  // Each of these two returns whether it has reached its end.
  absl::StatusOr<bool> CopyUnwritten();
  absl::StatusOr<bool> CopyRecords(const CommittedState& state);
  absl::Status StepRewrite(const CommittedState& state);
  absl::Status Remove(const std::string& path) const;
  void Forget();
  // Gives up both files if `status` is an error, and tries again later.
  void Settle(const absl::Status& status);

  base::Files& files_;
  const base::Clock& clock_;
  const IndexFileOptions options_;
  const std::string new_path_;

  // From PlanAudit to OnOpened, one of the two.
  std::optional<DecodedIndex> decoded_;
  std::optional<LeafSummarizer> summarizer_;
  std::shared_ptr<const RecordSummaries> opened_records_;
  bool was_used_ = false;

  bolt::TxId txid_ = 0;    // the commit that all below follows
  std::string deletions_;  // of the open transaction
  uint64_t deleted_records_ = 0;
  std::optional<Output> current_;
  std::optional<Rewrite> rewrite_;
  // What the audit collected, until the rewrite has it.
  std::shared_ptr<const RecordSummaries> unwritten_records_;
  base::Duration rewrite_due_ = base::Duration::max();
  base::Duration retry_pause_{};  // 0 unless the last attempt failed

  base::Mutex name_mutex_;
  bool discarded_ ABSL_GUARDED_BY(name_mutex_) = false;
};

}  // namespace mvcc

#include "mvcc/bolt_index_file.h"

#include <algorithm>

#include "base/crc32c.h"
#include "base/log.h"
#include "base/page_cache.h"
#include "base/status.h"
#include "mvcc/disk_reserve.h"

namespace mvcc {
namespace {

constexpr base::Duration kRewritePause = std::chrono::milliseconds(20);
constexpr base::Duration kRewriteRetryMin = std::chrono::minutes(1);
constexpr base::Duration kRewriteRetryMax = std::chrono::hours(1);
// How often the free space is compared with the disk's reserve.
constexpr uint64_t kReserveCheckBytes = 1 << 20;
constexpr uint64_t kWritebackBytes = 256 << 10;

// With checksums, an open db always has a digest.
DbIdentity IdentityOf(const bolt::Meta& meta) { return {meta.txid, meta.digest.value_or(0)}; }

}  // namespace

void LeafSummarizer::Add(const bolt::PageView& page) {
  buffer_.clear();
  std::optional<RevisionKey> at;
  for (uint32_t i = 0; i < page.count() && !malformed_; ++i) {
    bolt::Element element;
    at = page.Get(i, &element) ? ParseRevisionKey(element.key) : std::nullopt;
    malformed_ = !at.has_value() ||
                 !AppendSummary({at->revision, at->tombstone, element.value}, &buffer_).ok();
  }
  if (at.has_value()) leaves_.push_back({*at, page.count(), buffer_});
}

std::shared_ptr<const RecordSummaries> LeafSummarizer::Finish() {
  if (malformed_) return nullptr;
  std::ranges::sort(leaves_, Precedes, &Leaf::last);
  auto records = std::make_shared<RecordSummaries>();
  for (Leaf& leaf : leaves_)
    records->Add(std::string(std::move(leaf.entries)), leaf.count, leaf.last);
  return records;
}

IndexFile::IndexFile(base::Files& files, const base::Clock& clock, IndexFileOptions options)
    : files_(files),
      clock_(clock),
      options_(std::move(options)),
      new_path_(options_.path + ".new") {}

// --- opening ---

absl::StatusOr<DecodedIndex> IndexFile::Read(const bolt::Meta& meta) const {
  if (!meta.digest.has_value())
    return absl::FailedPreconditionError("another program wrote the db last");
  ASSIGN_OR_RETURN(const auto file, files_.Open(options_.path, {}));
  ASSIGN_OR_RETURN(const uint64_t file_bytes, file->Size());
  std::string bytes;
  const auto read = [&](uint64_t wanted) -> absl::Status {
    bytes.resize(wanted);
    ASSIGN_OR_RETURN(const size_t got, file->ReadAt(0, bytes.data(), bytes.size()));
    bytes.resize(got);
    return absl::OkStatus();
  };
  RETURN_IF_ERROR(read(kIndexHeaderBytes));
  ASSIGN_OR_RETURN(const uint64_t body_bytes, CheckIndexHeader(bytes, IdentityOf(meta)));
  RETURN_IF_ERROR(read(kIndexHeaderBytes + std::min(body_bytes, file_bytes)));
  return DecodeIndexFile(bytes, IdentityOf(meta));
}

bolt::AuditPlan IndexFile::PlanAudit(const bolt::Meta& meta, bool is_own) {
  decoded_.reset();
  summarizer_.reset();
  if (options_.path.empty()) return {};
  const std::string_view bucket = BucketName(Bucket::kKey);
  if (const bool is_fresh = meta.txid <= 1; is_own && !is_fresh) {
    absl::StatusOr<DecodedIndex> read = Read(meta);
    if (read.ok()) {
      decoded_ = *std::move(read);
      return {.bucket = bucket,
              .skip = meta.page_count * meta.page_bytes > options_.audit_bytes_max};
    }
    LOG_INFO("the index file cannot be used; reading the whole db", {"path", options_.path},
             {"reason", base::Message(read.status())});
  }
  LeafSummarizer* const summarizer = &summarizer_.emplace();
  return {.bucket = bucket,
          .on_leaf = [summarizer](const bolt::PageView& leaf) { summarizer->Add(leaf); }};
}

void IndexFile::OnOpened(const bolt::Meta& meta) {
  Forget();
  txid_ = meta.txid;
  if (summarizer_.has_value()) {
    unwritten_records_ = opened_records_ = summarizer_->Finish();
    summarizer_.reset();
    return WantRewrite();
  }
  if (!decoded_.has_value()) return;

  was_used_ = true;
  opened_records_ = std::make_shared<RecordSummaries>(std::move(decoded_->records));
  const IndexExtent extent = decoded_->extent;
  decoded_.reset();
  // The file may belong to another user, who cannot keep this one from replacing it.
  if (auto file = files_.Open(options_.path, {.write = true}); file.ok()) {
    current_ = Output{*std::move(file), extent};
    if (base::Exists(files_, new_path_)) WantRewrite();  // one was interrupted
    return OnCompacted();
  }
  unwritten_records_ = opened_records_;
  WantRewrite();
}

// --- following the db ---

void IndexFile::OnBeginWrite() {
  deletions_.clear();
  deleted_records_ = 0;
}

void IndexFile::OnDeleted(const Backend::RecordRun& run, uint64_t records) {
  AppendDeletion(run, &deletions_);
  deleted_records_ += records;
}

void IndexFile::BeforeCommit(bolt::WriteTx& tx,
                             std::span<const std::shared_ptr<const Batch>> batches) {
  if (options_.path.empty()) return;
  if (std::exchange(txid_, tx.txid()) + 1 != tx.txid())
    return Settle(absl::InternalError("it has missed a commit"));
  // Before the rewrite has a file, a deletion could not be noted.
  if (!rewrite_.has_value() && !deletions_.empty()) unwritten_records_.reset();
  Settle(AppendCommit(batches));
  tx.OnMetaWritten([this](const bolt::Meta& meta) { WriteHeader(meta); });
}

absl::Status IndexFile::AppendCommit(std::span<const std::shared_ptr<const Batch>> batches) {
  // It finds the new records in the db.
  if (rewrite_.has_value()) {
    for (const auto& batch : batches) rewrite_->committed_bytes += batch->bytes();
    rewrite_->output.extent.deleted += deleted_records_;
    RETURN_IF_ERROR(Append(rewrite_->output, deletions_));
  }
  if (!current_.has_value()) return absl::OkStatus();

  std::string entries = deletions_;
  for (const auto& batch : batches) {
    for (size_t i = 0; i < batch->record_count(); ++i) {
      const Batch::Entry& record = batch->record(i);
      RETURN_IF_ERROR(
          AppendSummary({record.revision, record.tombstone(), record.value()}, &entries));
    }
    current_->extent.records += batch->record_count();
  }
  current_->extent.deleted += deleted_records_;
  return Append(*current_, entries);
}

absl::Status IndexFile::Append(Output& output, std::string_view entries) {
  if (entries.empty()) return absl::OkStatus();
  IndexExtent& extent = output.extent;
  if (extent.bytes % kReserveCheckBytes + entries.size() >= kReserveCheckBytes)
    RETURN_IF_ERROR(CheckReserve(entries.size() + kReserveCheckBytes));
  RETURN_IF_ERROR(output.file->WriteAt(kIndexHeaderBytes + extent.bytes, entries));
  extent.bytes += entries.size();
  extent.crc = base::Crc32c(extent.crc, entries);
  return absl::OkStatus();
}

void IndexFile::WriteHeader(const bolt::Meta& meta) {
  if (current_.has_value())
    Settle(current_->file->WriteAt(0, EncodeIndexHeader(IdentityOf(meta), current_->extent)));
}

absl::Status IndexFile::CheckReserve(uint64_t bytes) const {
  ASSIGN_OR_RETURN(const uint64_t free, files_.FreeBytes(base::DirName(options_.path)));
  if (free >= kDiskReserveBytes + bytes) return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kResourceExhausted, "only {} bytes are free", free);
}

// So each entry that a commit appends pays for at most one that a rewrite copies.
void IndexFile::OnCompacted() {
  if (current_.has_value() && 2 * current_->extent.deleted > current_->extent.records)
    WantRewrite();
}

void IndexFile::OnDefragmented(const bolt::Meta& meta) {
  txid_ = meta.txid;
  WriteHeader(meta);
  // The db has no trace of the deleted keys any more, so neither should this file.
  if (current_.has_value() && current_->extent.deleted > 0) WantRewrite();
}

// --- writing the file anew ---

void IndexFile::WantRewrite() {
  if (rewrite_due_ == base::Duration::max()) rewrite_due_ = clock_.Monotonic();
}

void IndexFile::Step(const CommittedState& state) {
  if (std::exchange(txid_, state.tx().txid()) != state.tx().txid())
    return Settle(absl::InternalError("it has missed a commit"));
  rewrite_due_ = clock_.Monotonic() + kRewritePause;
  Settle(StepRewrite(state));
}

absl::Status IndexFile::BeginRewrite() {
  RETURN_IF_ERROR(Remove(new_path_));
  if (!current_.has_value()) RETURN_IF_ERROR(Remove(options_.path));
  RETURN_IF_ERROR(CheckReserve(kReserveCheckBytes));
  ASSIGN_OR_RETURN(auto file,
                   files_.Open(new_path_, {.write = true, .create = true, .exclusive = true}));
  rewrite_ = Rewrite{.output = {.file = std::move(file)},
                     .began_in_memory = unwritten_records_ != nullptr};
  return absl::OkStatus();
}

absl::StatusOr<bool> IndexFile::CopyUnwritten() {
  if (unwritten_records_ == nullptr) return true;
  const std::span<const std::string> parts = unwritten_records_->parts();
  for (uint64_t copied = 0; rewrite_->parts_written < parts.size();) {
    if (copied >= options_.step_bytes) return false;
    const std::string& part = parts[rewrite_->parts_written++];
    RETURN_IF_ERROR(Append(rewrite_->output, part));
    copied += part.size();
  }
  rewrite_->output.extent.records = unwritten_records_->size();
  rewrite_->last = unwritten_records_->last();
  unwritten_records_.reset();
  return true;
}

absl::StatusOr<bool> IndexFile::CopyRecords(const CommittedState& state) {
  // More than was committed meanwhile, so that it ends under any load.
  const uint64_t bytes_max = options_.step_bytes + std::exchange(rewrite_->committed_bytes, 0);
  std::optional<RevisionKey>& last = rewrite_->last;
  uint64_t bytes = 0;
  std::string entries;
  absl::Status encoded;
  bool stopped = false;
  const auto visit = [&](const Record& record) {
    const RevisionKey at{record.revision, record.tombstone};
    if (last.has_value() && !Precedes(*last, at)) return true;
    if (bytes >= bytes_max) return false;
    encoded = AppendSummary(record, &entries);
    last = at;
    bytes += kPutKeyBytes + record.value.size();
    ++rewrite_->output.extent.records;
    return encoded.ok();
  };
  RETURN_IF_ERROR(state.Scan(last.value_or(RevisionKey{}).revision, visit, &stopped));
  RETURN_IF_ERROR(encoded);
  RETURN_IF_ERROR(Append(rewrite_->output, entries));
  return !stopped;
}

absl::Status IndexFile::StepRewrite(const CommittedState& state) {
  if (!rewrite_.has_value()) RETURN_IF_ERROR(BeginRewrite());
  Output& output = rewrite_->output;
  const uint64_t bytes_before = output.extent.bytes;
  ASSIGN_OR_RETURN(bool done, CopyUnwritten());
  if (done) {
    ASSIGN_OR_RETURN(done, CopyRecords(state));
  }
  if (!done) {
    // Else the rename writes all of it at once, and the WAL's syncs wait behind that.
    const uint64_t from = bytes_before / kWritebackBytes * kWritebackBytes;
    const uint64_t to = output.extent.bytes / kWritebackBytes * kWritebackBytes;
    if (from == to || rewrite_->hurried) return absl::OkStatus();
    return base::StartWriteback(*output.file, from, to - from);
  }

  RETURN_IF_ERROR(
      output.file->WriteAt(0, EncodeIndexHeader(IdentityOf(state.tx().meta()), output.extent)));
  {
    const base::MutexLock lock(name_mutex_);
    RETURN_IF_ERROR(discarded_ ? Remove(new_path_) : files_.Rename(new_path_, options_.path));
  }
  current_ = std::move(output);
  rewrite_.reset();
  rewrite_due_ = base::Duration::max();
  retry_pause_ = {};
  return absl::OkStatus();
}

bool IndexFile::HurryOrAbandon() {
  if (!rewrite_.has_value()) return false;
  if (rewrite_->began_in_memory) return rewrite_->hurried = true;
  // The empty file tells the next start to begin again.
  const absl::Status emptied = rewrite_->output.file->Truncate(0);
  rewrite_.reset();
  Settle(emptied);
  return false;
}

// --- giving up ---

absl::Status IndexFile::Remove(const std::string& path) const {
  const absl::Status removed = files_.Remove(path);
  return absl::IsNotFound(removed) ? absl::OkStatus() : removed;
}

void IndexFile::Forget() {
  current_.reset();
  rewrite_.reset();
  unwritten_records_.reset();
  rewrite_due_ = base::Duration::max();
}

void IndexFile::Settle(const absl::Status& status) {
  if (status.ok()) return;
  Forget();
  // Only to free their space: a file that stays names an old commit, or none.
  for (const std::string* path : {&options_.path, &new_path_}) Remove(*path).IgnoreError();
  if (retry_pause_ == base::Duration::zero()) {
    LOG_WARN("cannot write the index file; without it, a start reads the whole db",
             {"path", options_.path}, {"error", status});
  }
  retry_pause_ = std::clamp(2 * retry_pause_, kRewriteRetryMin, kRewriteRetryMax);
  rewrite_due_ = clock_.Monotonic() + retry_pause_;
}

void IndexFile::Discard() {
  if (options_.path.empty()) return;
  const base::MutexLock lock(name_mutex_);
  discarded_ = true;
  if (const absl::Status removed = Remove(options_.path); !removed.ok()) {
    LOG_ERROR("cannot remove the index file; delete it, so that the next start finds the damage",
              {"path", options_.path}, {"error", removed});
  }
}

}  // namespace mvcc

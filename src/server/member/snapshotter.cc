#include "member/snapshotter.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/check.h"
#include "base/log.h"
#include "base/page_cache.h"
#include "base/status.h"
#include "member/db_damage.h"

namespace member {
namespace {

// How long the log is retained after a snapshot was sent, and after each read by its receiver.
constexpr base::Duration kCatchUpPatience = std::chrono::seconds(30);
// The WAL retained for a follower may grow by this much, or by the size of the db if that is more.
// Beyond that another snapshot is cheaper.
constexpr uint64_t kRetainedBytesMin = 1 << 30;
// Times log_bytes_max. That much each may be applied, queued for applying and not committed.
constexpr uint64_t kFullLogFactor = 4;
constexpr uint64_t kWritebackBytes = 4 << 20;

wal::SnapshotRecord RecordOf(const raft::SnapshotMetadata& metadata) {
  return {.index = metadata.index,
          .term = metadata.term,
          .conf_state = {.voters = metadata.conf_state.voters,
                         .learners = metadata.conf_state.learners,
                         .auto_leave = false}};
}

// A database on its way in: beside its name until it is whole.
class FileSink final : public peer::SnapshotSink {
 public:
  FileSink(const MemberOptions& options, std::unique_ptr<base::File> file, std::string path)
      : options_(options), files_(*options.files), file_(std::move(file)), path_(std::move(path)) {}
  ~FileSink() override {
    if (file_ == nullptr) return;
    const std::string path = file_->path();
    file_.reset();
    files_.Remove(path).IgnoreError();  // else the next start does it
  }
  absl::Status Write(std::string_view bytes) override {
    if (bytes.empty()) return absl::OkStatus();
    RETURN_IF_ERROR(file_->Append(bytes));
    // Else the disk idles, and then holds up the WAL's syncs with gigabytes at once.
    for (size_ += bytes.size(); size_ - flushed_ >= kWritebackBytes; flushed_ += kWritebackBytes)
      RETURN_IF_ERROR(base::StartWriteback(*file_, flushed_, kWritebackBytes));
    return absl::OkStatus();
  }
  absl::Status Commit() override {
    RETURN_IF_ERROR(file_->Sync());
    if (base::Exists(files_, path_)) return absl::OkStatus();  // sent twice; one will do
    // Once the WAL records the snapshot, no start can do without this file.
    RETURN_IF_ERROR(VerifyReceivedDb(options_, file_->path()));
    RETURN_IF_ERROR(files_.Rename(file_->path(), path_));
    file_.reset();
    return files_.SyncDirectory(base::DirName(path_));
  }

 private:
  const MemberOptions& options_;
  base::Files& files_;
  std::unique_ptr<base::File> file_;
  const std::string path_;
  uint64_t size_ = 0;
  uint64_t flushed_ = 0;
};

}  // namespace

class Snapshotter::ImageSource final : public peer::SnapshotSource {
 public:
  ImageSource(Snapshotter& owner, std::unique_ptr<mvcc::BackendImage> image)
      : owner_(owner), image_(std::move(image)) {
    owner_.being_sent_.fetch_add(1);
  }
  ~ImageSource() override {
    owner_.report_due_ =
        owner_.parts_.options.clock->Monotonic() + owner_.parts_.options.election_timeout();
    owner_.being_sent_.fetch_sub(1);
  }
  uint64_t size_bytes() const override { return image_->size_bytes(); }
  absl::Status Read(uint64_t offset, char* out, size_t n) const override {
    return image_->Read(offset, out, n);
  }

 private:
  Snapshotter& owner_;
  const std::unique_ptr<mvcc::BackendImage> image_;
};

Snapshotter::Snapshotter(Parts parts)
    : parts_(std::move(parts)),
      at_restore_point_(parts_.storage.TermAt(parts_.storage.FirstIndex() - 1) == raft::Term{1}) {
  parts_.status.snapshot_index = parts_.storage.FirstIndex() - 1;
}

void Snapshotter::Request() {
  if (parts_.status.applied_index <= parts_.status.snapshot_index || running_.exchange(true))
    return;
  parts_.apply.Post([this] { CommitThenSave(parts_.status.applied_index); });
}

void Snapshotter::OnApplied(uint64_t applied_index) {
  // All restored dbs of a cluster have the same index and term. Once the log begins later, a start
  // refuses another one that was put in the place of this one.
  const bool leaves_restore_point = at_restore_point_ && parts_.status.applied_term > 1;
  const uint64_t last = parts_.status.snapshot_index;  // a received one may wait to be installed
  const bool due = applied_index > last && applied_index - last > parts_.options.snapshot_count;
  if ((!due && !leaves_restore_point) || running_.exchange(true)) return;
  if (leaves_restore_point) at_restore_point_ = false;
  CommitThenSave(applied_index);
}

void Snapshotter::Tick() {
  const uint64_t wal_reads = parts_.storage.wal_reads();
  if (std::exchange(wal_reads_seen_, wal_reads) != wal_reads && FollowerIsCatchingUp())
    ExtendCatchUp();
  if (parts_.storage.memory().MemoryBytes() > parts_.options.log_bytes_max) Request();
  if (!IsLogFull()) return log_full_since_.reset();
  log_full_since_ = log_full_since_.value_or(parts_.options.clock->Monotonic());
}

bool Snapshotter::IsLogFull() const {
  return running_ &&
         parts_.storage.memory().MemoryBytes() > kFullLogFactor * parts_.options.log_bytes_max;
}

// Between two batches, so that the membership is the one at `index`.
void Snapshotter::CommitThenSave(uint64_t index) {
  parts_.backend.RequestCommit(
      [this, index, view = parts_.membership.view()](const absl::Status& committed) {
        if (!committed.ok()) return;  // the backend ends the process
        parts_.raft.Post([this, index, view] { Save(index, *view); });
      });
}

// The leader's snapshot came meanwhile. A record behind that one's would send etcd's tools, and
// releases that start from the last record, to entries that are gone.
bool Snapshotter::GiveUpIfOvertaken(uint64_t index) {
  if (index > std::max(received_index_, parts_.status.snapshot_index.load())) return false;
  running_.store(false);
  return true;
}

void Snapshotter::Save(uint64_t index, const cluster::Membership::View& view) {
  if (GiveUpIfOvertaken(index)) return;
  CHECK_OP(parts_.backend.durable_index(), >=, index);
  // A db from etcd may be ahead of its snapshot, so that entries needed no commit. It is due again.
  if (index > parts_.status.synced_index) return running_.store(false);
  const std::optional<raft::Term> term = parts_.storage.TermAt(index);
  CHECK(term.has_value());
  raft::SnapshotPtr snapshot = std::make_shared<raft::Snapshot>(raft::Snapshot{
      .data = raft::Buffer::Own(V2StoreOf(view)),
      .metadata = {.conf_state = {.voters = view.Voters(), .learners = view.Learners()},
                   .index = index,
                   .term = *term}});

  snap_file_begun_ = parts_.options.clock->Monotonic();
  parts_.housekeeping.Post([this, own = std::move(snapshot)] {
    if (parts_.status.failed) return;
    if (const absl::Status saved = WriteSnapFile(*own); !saved.ok()) return parts_.on_fatal(saved);
    parts_.raft.Post([this, own] { Record(own); });
  });
}

base::Duration Snapshotter::DiskWait(base::Duration now) const {
  return now - std::min(snap_file_begun_.value_or(now), log_full_since_.value_or(now));
}

void Snapshotter::Record(const raft::SnapshotPtr& snapshot) {
  snap_file_begun_.reset();
  if (GiveUpIfOvertaken(snapshot->metadata.index)) return;
  parts_.writer.Run(
      [snapshot](wal::Log& log) { return log.SaveSnapshotRecord(RecordOf(snapshot->metadata)); },
      [this, snapshot] { OnRecorded(*snapshot); });
}

void Snapshotter::OnRecorded(const raft::Snapshot& snapshot) {
  const raft::Index index = snapshot.metadata.index;
  const auto created =
      parts_.storage.memory().CreateSnapshot(index, snapshot.metadata.conf_state, snapshot.data);
  if (!created.ok()) return parts_.on_fatal(created.status());
  const bool release = TruncateLog(index);
  parts_.status.snapshot_index = index;
  running_.store(false);
  LOG_INFO("saved snapshot to disk", {"snapshot-index", index});
  if (!release) return parts_.on_saved(index);

  parts_.writer.Run(
      [index](wal::Log& log) {
        log.ReleaseTo(index);
        return absl::OkStatus();
      },
      [this, index] { parts_.on_saved(index); });
}

bool Snapshotter::TruncateLog(uint64_t index) {
  MemberLogStorage& storage = parts_.storage;
  const raft::MemoryStorage& memory = storage.memory();
  const uint64_t old = index - std::min(index, parts_.options.snapshot_catchup_entries);
  const uint64_t bytes_max = parts_.options.log_bytes_max;
  const bool full = memory.MemoryBytes() > bytes_max;
  storage.EvictUpTo(old);
  while (full && memory.MemoryBytes() > bytes_max / 4 && memory.FirstIndex() <= index)
    storage.EvictUpTo(memory.FirstIndex());

  const uint64_t written = parts_.status.wal_bytes;
  const uint64_t retained_since = retained_since_bytes_.value_or(written);
  if (FollowerIsCatchingUp() &&
      written - retained_since < std::max(kRetainedBytesMin, parts_.backend.sizes().file_bytes)) {
    retained_since_bytes_ = retained_since;
    return false;
  }
  retained_since_bytes_.reset();
  storage.ForgetUpTo(old);
  return true;
}

bool Snapshotter::FollowerIsCatchingUp() const {
  return being_sent_.load() > 0 ||
         parts_.options.clock->Monotonic() < std::max(report_due_.load(), catch_up_until_.load());
}

void Snapshotter::OnSent(bool ok) {
  if (ok) ExtendCatchUp();
  report_due_ = base::Duration{};
}

void Snapshotter::ExtendCatchUp() {
  catch_up_until_.store(parts_.options.clock->Monotonic() + kCatchUpPatience);
}

absl::StatusOr<peer::OutgoingSnapshot> Snapshotter::OpenOutgoing() {
  ASSIGN_OR_RETURN(auto image, parts_.backend.Image());
  ASSIGN_OR_RETURN(const cluster::Membership::View view, LoadMembership(*image, parts_.paths.db));
  auto snapshot = std::make_shared<raft::Snapshot>();
  snapshot->metadata = {.conf_state = {.voters = view.Voters(), .learners = view.Learners()},
                        .index = image->consistent_index(),
                        .term = image->term()};
  snapshot->data = raft::Buffer::Own(V2StoreOf(view));
  return peer::OutgoingSnapshot{.snapshot = std::move(snapshot),
                                .database = std::make_unique<ImageSource>(*this, std::move(image))};
}

absl::StatusOr<std::unique_ptr<peer::SnapshotSink>> Snapshotter::OpenIncoming(raft::Index index) {
  // The leader would send one after the other, and none could be installed or removed.
  if (parts_.status.fitness == Fitness::kWalHangs)
    return absl::UnavailableError("the disk of this member's WAL does not respond");
  base::Files& files = *parts_.options.files;
  const std::string& dir = parts_.paths.snap_dir;
  // A start removes leftover files of this prefix.
  const std::string scratch = base::JoinPath(dir, fmt::format("tmp{:016x}", ++received_count_));
  ASSIGN_OR_RETURN(auto file,
                   files.Open(scratch, {.write = true, .create = true, .exclusive = true}));
  return std::make_unique<FileSink>(parts_.options, std::move(file), ReceivedDbPath(index));
}

std::string Snapshotter::ReceivedDbPath(raft::Index index) const {
  return base::JoinPath(parts_.paths.snap_dir, wal::SnapDbFileName(index));
}

void Snapshotter::SaveReceived(const raft::SnapshotPtr& snapshot, const raft::HardState& state,
                               base::Executor::Task then) {
  received_index_ = snapshot->metadata.index;
  parts_.writer.Run(
      [this, snapshot, state](wal::Log& log) { return WriteReceived(*snapshot, state, log); },
      [this, snapshot, next = std::move(then)]() mutable {
        const absl::Status replaced = parts_.storage.ApplySnapshot(snapshot);
        if (!replaced.ok()) return parts_.on_fatal(replaced);
        parts_.status.snapshot_index = snapshot->metadata.index;
        next();
      });
}

// The snapshot's db lies beside the member's own, durably. After a crash the log does not begin
// with the snapshot yet, or it does and the start puts that db in place.
absl::Status Snapshotter::WriteReceived(const raft::Snapshot& snapshot,
                                        const raft::HardState& state, wal::Log& log) {
  const raft::Index index = snapshot.metadata.index;
  const std::string database = ReceivedDbPath(index);
  if (!base::Exists(*parts_.options.files, database)) {
    return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                            "a snapshot at {} came without its database {}", index, database);
  }
  RETURN_IF_ERROR(WriteSnapFile(snapshot));
  RETURN_IF_ERROR(log.SaveSnapshotRecord(RecordOf(snapshot.metadata)));
  // The log may begin at a snapshot only once its index is known to be committed. No more than
  // that is claimed: the entries after it are not written yet.
  CHECK(!state.empty());
  RETURN_IF_ERROR(log.Save({},
                           wal::HardState{.term = state.term, .vote = state.vote, .commit = index},
                           /*sync=*/true));
  log.ReleaseTo(index);
  return absl::OkStatus();
}

absl::Status Snapshotter::WriteSnapFile(const raft::Snapshot& snapshot) {
  wal::SnapFile snap{.record = RecordOf(snapshot.metadata),
                     .data = std::string(snapshot.data.view())};
  if (snap.data.empty()) snap.data = V2StoreOf(*parts_.membership.view());
  wal::SnapFileTimes took;
  RETURN_IF_ERROR(wal::WriteSnapFile(*parts_.options.files, parts_.paths.snap_dir, snap, &took));
  parts_.observer.OnSnapFileWritten(took.encode, took.write);
  return absl::OkStatus();
}

}  // namespace member

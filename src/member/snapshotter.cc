#include "member/snapshotter.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/check.h"
#include "base/log.h"
#include "base/status.h"

namespace member {
namespace {

// How long the log is retained after a snapshot was sent, and after each read by its receiver.
constexpr base::Duration kCatchUpPatience = std::chrono::seconds(30);
// The WAL retained for a follower may grow by this much, or by the size of the db if that is more.
// Beyond that another snapshot is cheaper.
constexpr uint64_t kRetainedBytesMin = 1 << 30;

// A database on its way in: beside its name until it is whole.
class FileSink final : public peer::SnapshotSink {
 public:
  FileSink(base::Files& files, std::unique_ptr<base::File> file, std::string path)
      : files_(files), file_(std::move(file)), path_(std::move(path)) {}
  ~FileSink() override {
    if (file_ == nullptr) return;
    const std::string path = file_->path();
    file_.reset();
    files_.Remove(path).IgnoreError();  // else the next start does it
  }
  absl::Status Write(std::string_view bytes) override {
    return bytes.empty() ? absl::OkStatus() : file_->Append(bytes);
  }
  absl::Status Commit() override {
    RETURN_IF_ERROR(file_->Sync());
    if (base::Exists(files_, path_)) return absl::OkStatus();  // sent twice; one will do
    RETURN_IF_ERROR(files_.Rename(file_->path(), path_));
    file_.reset();
    return files_.SyncDirectory(base::DirName(path_));
  }

 private:
  base::Files& files_;
  std::unique_ptr<base::File> file_;
  const std::string path_;
};

}  // namespace

class Snapshotter::ImageSource final : public peer::SnapshotSource {
 public:
  ImageSource(Snapshotter& owner, std::unique_ptr<mvcc::BackendImage> image)
      : owner_(owner), image_(std::move(image)) {
    owner_.being_sent_.fetch_add(1);
  }
  ~ImageSource() override {
    owner_.ExtendCatchUp();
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
}

// Between two batches, so that the membership is the one at `index`.
void Snapshotter::CommitThenSave(uint64_t index) {
  parts_.backend.RequestCommit(
      [this, index, view = parts_.membership.view()](const absl::Status& committed) {
        if (!committed.ok()) return;  // the backend ends the process
        parts_.raft.Post([this, index, view] {
          const absl::Status saved = Save(index, *view);
          if (!saved.ok()) return parts_.on_fatal(saved);
          running_.store(false);
        });
      });
}

absl::Status Snapshotter::Save(uint64_t index, const cluster::Membership::View& view) {
  // The leader's snapshot came while the db was committing. A record behind that one's would send
  // etcd's tools, and releases that start from the last record, to entries that are gone.
  if (index <= parts_.status.snapshot_index) return absl::OkStatus();
  CHECK_OP(parts_.backend.durable_index(), >=, index);

  const std::string data = V2StoreOf(view);
  ASSIGN_OR_RETURN(
      const raft::SnapshotPtr snapshot,
      parts_.storage.memory().CreateSnapshot(
          index, {.voters = view.Voters(), .learners = view.Learners()}, raft::Buffer::Copy(data)));
  const wal::SnapshotRecord record{
      .index = index,
      .term = snapshot->metadata.term,
      .conf_state = {.voters = view.Voters(), .learners = view.Learners(), .auto_leave = false}};
  RETURN_IF_ERROR(Record({.record = record, .data = data}));

  TruncateLog(index);
  parts_.status.snapshot_index = index;
  LOG_INFO("saved snapshot to disk", {"snapshot-index", index});
  parts_.on_saved(index);
  return absl::OkStatus();
}

void Snapshotter::TruncateLog(uint64_t index) {
  MemberLogStorage& storage = parts_.storage;
  const raft::MemoryStorage& memory = storage.memory();
  const uint64_t old = index - std::min(index, parts_.options.snapshot_catchup_entries);
  const uint64_t bytes_max = parts_.options.log_bytes_max;
  const bool full = memory.MemoryBytes() > bytes_max;
  storage.EvictUpTo(old);
  while (full && memory.MemoryBytes() > bytes_max / 4 && memory.FirstIndex() <= index)
    storage.EvictUpTo(memory.FirstIndex());

  const uint64_t written = parts_.log.written_bytes();
  const uint64_t retained_since = retained_since_bytes_.value_or(written);
  if (FollowerIsCatchingUp() &&
      written - retained_since < std::max(kRetainedBytesMin, parts_.backend.sizes().file_bytes)) {
    retained_since_bytes_ = retained_since;
    return;
  }
  retained_since_bytes_.reset();
  storage.ForgetUpTo(old);
  parts_.log.ReleaseTo(index);
}

bool Snapshotter::FollowerIsCatchingUp() const {
  return being_sent_.load() > 0 || parts_.options.clock->Monotonic() < catch_up_until_.load();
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
  base::Files& files = *parts_.options.files;
  const std::string& dir = parts_.paths.snap_dir;
  // A start removes leftover files of this prefix.
  const std::string scratch = base::JoinPath(dir, fmt::format("tmp{:016x}", ++received_count_));
  ASSIGN_OR_RETURN(auto file,
                   files.Open(scratch, {.write = true, .create = true, .exclusive = true}));
  return std::make_unique<FileSink>(files, std::move(file), ReceivedDbPath(index));
}

std::string Snapshotter::ReceivedDbPath(raft::Index index) const {
  return base::JoinPath(parts_.paths.snap_dir, wal::SnapDbFileName(index));
}

absl::Status Snapshotter::SaveReceived(const raft::Snapshot& snapshot) {
  const raft::SnapshotMetadata& metadata = snapshot.metadata;
  const std::string database = ReceivedDbPath(metadata.index);
  if (!base::Exists(*parts_.options.files, database)) {
    return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                            "a snapshot at {} came without its database {}", metadata.index,
                            database);
  }
  const wal::SnapshotRecord record{.index = metadata.index,
                                   .term = metadata.term,
                                   .conf_state = {.voters = metadata.conf_state.voters,
                                                  .learners = metadata.conf_state.learners,
                                                  .auto_leave = false}};
  std::string data(snapshot.data.view());
  if (data.empty()) data = V2StoreOf(*parts_.membership.view());
  return Record({.record = record, .data = data});
}

absl::Status Snapshotter::Record(const wal::SnapFile& snap) {
  wal::SnapFileTimes took;
  RETURN_IF_ERROR(wal::WriteSnapFile(*parts_.options.files, parts_.paths.snap_dir, snap, &took));
  parts_.observer.OnSnapFileWritten(took.encode, took.write);
  return parts_.log.SaveSnapshotRecord(snap.record);
}

}  // namespace member

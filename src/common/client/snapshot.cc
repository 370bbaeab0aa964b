#include "client/snapshot.h"

#include <fmt/format.h>

#include <chrono>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>

#include "base/background_consumer.h"
#include "base/bulk_writer.h"
#include "base/progress.h"
#include "base/status.h"
#include "proto/rpc.pb.h"

namespace client {
namespace {

constexpr size_t kPageBytes = 512;  // the smallest unit a db file consists of

base::Duration ReadTimeout(const SnapshotOptions& options) {
  return options.stall_timeout;  // the whole download is bounded by the stream's deadline
}

}  // namespace

absl::StatusOr<SnapshotResult> StreamSnapshot(
    Client& client, const std::function<absl::Status(std::string_view)>& write,
    const SnapshotOptions& options) {
  ASSIGN_OR_RETURN(std::unique_ptr<Stream> stream,
                   client.OpenServerStream(kSnapshotMethod, pb::SnapshotRequest(),
                                           {.timeout = options.timeout}));
  if (options.on_stream_opened) options.on_stream_opened();
  SnapshotResult result;
  std::optional<base::Progress> progress(std::in_place, "downloading");
  base::TrailingDigest digest;
  base::BackgroundConsumer hasher([&](std::string_view bytes) { digest.Update(bytes); });
  uint64_t remaining = 0;
  pb::SnapshotResponse chunk;
  for (;;) {
    const Stream::ReadResult read = stream->Read(&chunk, ReadTimeout(options));
    if (read == Stream::ReadResult::kTimeout) {
      return absl::DeadlineExceededError("context deadline exceeded");
    }
    if (read == Stream::ReadResult::kEnd) break;
    if (result.version.empty()) result.version = chunk.version();
    RETURN_IF_ERROR(write(chunk.blob()));
    if (options.check_digest) hasher.Write(chunk.blob());
    result.bytes += chunk.blob().size();
    remaining = chunk.remaining_bytes();
    progress->At(result.bytes, result.bytes + remaining);
    if (options.on_progress) {
      options.on_progress({.received_bytes = result.bytes, .remaining_bytes = remaining});
    }
    if (options.may_go_on) RETURN_IF_ERROR(options.may_go_on());
  }
  RETURN_IF_ERROR(stream->Finish());
  hasher.Finish();
  progress.reset();
  if (options.on_read_done) options.on_read_done();
  if (remaining != 0) {
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "snapshot ended {} bytes early, after {} bytes", remaining,
                            result.bytes);
  }
  if (result.bytes % kPageBytes != base::kDigestBytes) {
    return base::MakeStatus(absl::StatusCode::kDataLoss, "sha256 checksum not found [bytes: {}]",
                            result.bytes);
  }
  if (options.check_digest && !digest.Finish().matches) return DigestMismatch(result.bytes);
  return result;
}

absl::Status DigestMismatch(uint64_t bytes) {
  return base::MakeStatus(absl::StatusCode::kDataLoss,
                          "snapshot does not match its sha256 checksum [bytes: {}]", bytes);
}

absl::StatusOr<SnapshotResult> SaveSnapshot(Client& client, base::Files& files,
                                            const std::string& path,
                                            const SnapshotOptions& options) {
  const std::string part = path + ".part";
  auto opened = files.Open(part, {.write = true, .create = true, .truncate = true, .mode = 0600});
  if (!opened.ok()) {
    return base::MakeStatus(absl::StatusCode::kFailedPrecondition, "could not open {} ({})", part,
                            base::Message(opened.status()));
  }
  if (options.on_file_created) options.on_file_created();
  base::BulkWriter writer(**opened,
                          options.durable ? base::Durability::kDurable : base::Durability::kScratch,
                          options.sync_every_bytes);
  const auto tell_written = [&](absl::Status written) {
    if (written.ok() && options.on_written) options.on_written(writer.written_bytes());
    return written;
  };
  absl::StatusOr<SnapshotResult> result = StreamSnapshot(
      client, [&](std::string_view bytes) { return tell_written(writer.Write(bytes)); }, options);
  absl::Status status = result.status();
  if (status.ok()) status = tell_written(writer.Flush());
  if (status.ok() && options.durable) status = (*opened)->Sync();
  opened->reset();
  if (status.ok()) status = files.Rename(part, path);
  if (!status.ok()) {
    // The failure is what matters; a .part file that cannot be removed is at least never taken for
    // a snapshot.
    if (const absl::Status removed = files.Remove(part); !removed.ok()) {
      return base::MakeStatus(status.code(), "{} (and {})", base::Message(status),
                              base::Message(removed));
    }
    return status;
  }
  if (options.durable) RETURN_IF_ERROR(files.SyncDirectory(base::DirName(path)));
  return result;
}

}  // namespace client

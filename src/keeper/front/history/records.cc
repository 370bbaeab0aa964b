#include "history/records.h"

#include <memory>
#include <string>
#include <utility>

#include "base/status.h"
#include "maintenance/scratch.h"
#include "snapshot/inspect.h"
#include "snapshot/records.h"

namespace history {

absl::Status ForEachSnapshotRecord(const Context& context, repository::Fetcher& fetcher,
                                   const catalog::Object& snapshot, changes::OnEvent each) {
  base::Files& files = context.env.files;
  ASSIGN_OR_RETURN(const auto folder,
                   maintenance::ScratchFolder::Make(context.env, context.config.state_dir));
  const std::string path = base::JoinPath(folder->path(), "db");
  RETURN_IF_ERROR(fetcher.Fetch(snapshot, [&]() -> absl::StatusOr<std::unique_ptr<vault::Sink>> {
    ASSIGN_OR_RETURN(auto file,
                     files.Open(path, {.write = true, .create = true, .truncate = true}));
    return std::make_unique<repository::OwnFileSink>(std::move(file), nullptr);
  }));

  // The fetcher has checked the digest.
  ASSIGN_OR_RETURN(
      const snapshot::OpenedDb db,
      snapshot::OpenChecked(files, context.env.clock, path, {.verify_trailer = false}));
  return snapshot::ForEachRecord(*db.tx, [&](const snapshot::KeyRecord& record) -> absl::Status {
    if (record.value.empty()) return absl::OkStatus();
    ASSIGN_OR_RETURN(const mvcc::KeyValue kv, mvcc::DecodeKeyValue(record.value));
    each({.revision = record.revision.revision.main,
          .deleted = record.revision.tombstone,
          .kv = kv});
    return absl::OkStatus();
  });
}

changes::FetchSegment SegmentFetcher(const Context& context, repository::Fetcher& fetcher) {
  return [&context, &fetcher](const catalog::Object& segment) -> absl::StatusOr<std::string> {
    if (context.cancelled != nullptr && *context.cancelled)
      return absl::CancelledError("cancelled");
    return fetcher.FetchBytes(segment);
  };
}

}  // namespace history

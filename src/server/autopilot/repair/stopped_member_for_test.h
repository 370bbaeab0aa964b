// The disk of a member that needs a repair, for the tests of this folder. One thread.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/testing.h"
#include "repair/own_log.h"
#include "support/memory_files.h"
#include "wal/scan.h"

namespace repair {

inline constexpr wal::HardState kOldState{.term = 3, .vote = 2, .commit = 4};
inline constexpr uint64_t kLastIndex = 6;
inline constexpr const char* kDownload = "/data/member/snap/tmp-repair";

// A stopped member whose log has six entries of term 3.
struct StoppedMember {
  StoppedMember() {
    files.Put(paths.db, "wrong");
    files.Put(kDownload, "right");
    const auto log = wal::Log::Create(files, paths.wal_dir, {.node_id = 1, .cluster_id = 9},
                                      {.segment_bytes = 64 << 10})
                         .value();
    std::vector<wal::EntryView> entries;
    for (uint64_t index = 1; index <= kLastIndex; ++index)
      entries.push_back({.term = 3, .index = index});
    EXPECT_OK(log->Save(entries, kOldState, /*sync=*/true));
    EXPECT_OK(log->Close());
  }

  // `fail_at`: see MemoryFiles::FailAt.
  absl::Status Install(uint64_t index, uint64_t term, uint64_t fail_at = 0) {
    OwnLog log = OwnLog::Open(files, paths).value();
    files.FailAt(fail_at, absl::InternalError("power cut"));
    return log.Install(
        {.path = kDownload, .index = index, .term = term, .membership = {.members = {{1, {1}}}}});
  }

  wal::SnapshotScan Scan() { return wal::ValidSnapshotRecords(files, paths.wal_dir).value(); }
  std::string Contents(const std::string& path) const { return files.Contents(path).value_or(""); }

  test_support::MemoryFiles files;
  const member::DataPaths paths = member::PathsOf({.data_dir = "/data"});
};

}  // namespace repair

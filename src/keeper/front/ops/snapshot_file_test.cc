#include "ops/snapshot_file.h"

#include "base/testing.h"
#include "snapshot/trailer.h"
#include "support/memory_files.h"

namespace ops {
namespace {

TEST(PublishSnapshotFile, APowerCutLeavesAWholeFileOrNone) {
  bool reached = true;
  uint64_t at = 1;
  for (; reached; ++at) {
    for (uint64_t seed = 0; seed < 8; ++seed) {
      test_support::MemoryFiles files;
      base::SeededRandom random(seed);
      ASSERT_OK(base::MakeDirectoriesDurably(files, "/work", 0700));
      ASSERT_OK(base::WriteFileAtomically(files, "/work/db", std::string(8192, 'x'), 0600));
      files.FailAt(at, absl::UnavailableError("power is off"));
      const absl::Status published = PublishSnapshotFile(files, "/work/db", "/snapshot");
      reached = files.failure_reached();
      ASSERT_EQ(published.ok(), !reached) << at;
      files.Crash(random);
      if (published.ok() || base::Exists(files, "/snapshot")) {
        EXPECT_THAT(snapshot::VerifyTrailer(files, "/snapshot"), base::IsOkAndHolds(true)) << at;
      }
    }
  }
  EXPECT_GT(at, 4U);
}

}  // namespace
}  // namespace ops

// Snapshots with sound pages whose contents a server cannot load.
#include "snapshot/loadable.h"

#include <string>
#include <vector>

#include "base/clock.h"
#include "base/files.h"
#include "base/status.h"
#include "base/testing.h"
#include "bolt/db.h"
#include "mvcc/revision.h"
#include "snapshot/check.h"
#include "snapshot/restore.h"
#include "snapshot/trailer.h"
#include "support/memory_files.h"

namespace snapshot {
namespace {

struct StoredPair {
  std::string bucket;
  std::string key;
  std::string value;
};

std::string RecordKeyAt(int64_t main, int64_t sub, bool tombstone = false) {
  return std::string(mvcc::RevisionKeyBytes({main, sub}, tombstone).view());
}

class LoadableTest : public testing::Test, public RestoreObserver {
 protected:
  // Makes /s.db: a snapshot of etcd with `pairs` put into it.
  absl::Status MakeSnapshot(const std::vector<StoredPair>& pairs) {
    ASSIGN_OR_RETURN(const std::string golden,
                     base::ReadFile(base::PosixFiles(),
                                    ENGRAM_SOURCE_DIR "/tests/data/bolt/etcd-3.7-snapshot.db"));
    files_.Put("/s.db", golden.substr(0, golden.size() - kTrailerBytes));
    ASSIGN_OR_RETURN(const auto db, bolt::DB::Open(files_, "/s.db", {.map_reserve_bytes = 4 << 20},
                                                   base::SystemClock()));
    ASSIGN_OR_RETURN(const auto tx, db->BeginWrite());
    for (const StoredPair& pair : pairs) {
      ASSIGN_OR_RETURN(bolt::WriteBucket * bucket, tx->CreateBucketIfMissing(pair.bucket));
      RETURN_IF_ERROR(bucket->Put(pair.key, pair.value));
    }
    return tx->Commit().status();
  }

  absl::Status RestoreSnapshot() {
    return Restore(files_, base::SystemClock(),
                   {.snapshot_path = "/s.db",
                    .data_dir = "/data",
                    .skip_hash_check = true,
                    .map_reserve_bytes = 4 << 20,
                    .server_version = cluster::Version{3, 7, 0}},
                   *this)
        .status();
  }

  void ExpectRefused(const std::vector<StoredPair>& pairs, const std::string& reason) {
    ASSERT_OK(MakeSnapshot(pairs));
    EXPECT_THAT(std::string(base::Message(RestoreSnapshot())), testing::HasSubstr(reason));
    EXPECT_FALSE(base::Exists(files_, "/data"));
  }

  test_support::MemoryFiles files_;
};

TEST_F(LoadableTest, RestoreRefusesRecordsThatAreNone) {
  ExpectRefused({{"key", RecordKeyAt(2, 0) + "xx", ""}}, "the key is not a revision");
  ExpectRefused({{"key", std::string(1, '\0'), ""}}, "the key is not a revision");
  ExpectRefused({{"key", RecordKeyAt(2, 7), "\x0a\x05k"}}, "not a key-value message");
  ExpectRefused(
      {{"key", RecordKeyAt(2, 7), "\x0a\x01k"}, {"key", RecordKeyAt(2, 7, true), "\x0a\x01k"}},
      "both a put and a delete");
}

TEST_F(LoadableTest, RestoreRefusesDamageInOtherBuckets) {
  ExpectRefused({{"meta", "finishedCompactRev", "x"}}, "finishedCompactRev");
  ExpectRefused({{"meta", "scheduledCompactRev", "x"}}, "scheduledCompactRev");
  ExpectRefused({{"lease", "12345678", "\x08\x01"}}, "not the lease with this id");
  ExpectRefused({{"alarm", "\x08", ""}}, "not an alarm");

  const auto checked = Check(files_, base::SystemClock(), "/s.db");
  ASSERT_OK(checked);
  EXPECT_THAT(checked->findings, testing::ElementsAre(testing::HasSubstr("not an alarm")));
}

TEST_F(LoadableTest, RestoreRefusesVersionsThatTheServerDoesNotRead) {
  ExpectRefused({{"meta", "storageVersion", "3.8.0"}}, "storage version 3.8.0");
  ExpectRefused({{"cluster", "clusterVersion", "3.8.0"}}, "cluster version 3.8.0 is newer");
  ExpectRefused({{"cluster", "clusterVersion", "x"}}, "cluster version");
}

TEST_F(LoadableTest, RestoreTakesASnapshotWithAuthEnabled) {
  ASSERT_OK(MakeSnapshot({{"auth", "authEnabled", "\x01"}}));
  EXPECT_OK(RestoreSnapshot());
}

}  // namespace
}  // namespace snapshot

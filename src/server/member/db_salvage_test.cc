// What db_damage.h finds in, keeps of and refuses to do with a db, for each kind of damaged page.
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/log.h"
#include "base/log_output.h"
#include "member/data_dir_for_test.h"
#include "member/db_damage.h"
#include "mvcc/key_value.h"
#include "mvcc/revision.h"
#include "support/db_edits.h"

namespace member {
namespace {

class DbSalvageTest : public DataDirTest {
 protected:
  static constexpr int64_t kBump = 1'000'000'000;
  static constexpr size_t kPageBytes = test_support::kDbPageBytes;

  struct Lines final : base::LogOutput {
    bool Write(std::string_view line, base::LogLevel) override {
      text += line;
      return true;
    }
    std::string text;
  };

  // Revisions and leases 10 to 29, with two on a page. Only "k10" is written twice.
  void SetUp() override {
    DataDirTest::SetUp();
    LogEntries(1, 3, 2);
    for (int i = 10; i < 30; ++i) {
      db_["key"][At(i)] =
          Record(fmt::format("k{}", i == 29 ? 10 : i), fmt::format("value-{:<900}", i));
      db_["lease"][BigEndian(static_cast<uint64_t>(i))] = fmt::format("lease-{:<900}", i);
    }
    base::DivertLog(&log_);
  }
  void TearDown() override { base::DivertLog(nullptr); }

  static std::string At(int64_t revision) { return mvcc::EncodeRevisionKey({revision, 0}); }
  static std::string Record(std::string_view key, std::string_view value) {
    std::string bytes;
    mvcc::AppendKeyValue({.key = key, .value = value}, &bytes);
    return bytes;
  }

  std::string File() const { return disk_.Contents(paths_.db).value(); }
  std::unique_ptr<bolt::ReadTx> Read() {
    return bolt::DB::Open(disk_, paths_.db, {.read_only = true, .map_reserve_bytes = 0},
                          *options_.clock)
        .value()
        ->BeginRead();
  }
  size_t PageWith(std::string_view text) const { return File().find(text) / kPageBytes; }
  size_t RootOf(std::string_view bucket) { return Read()->bucket(bucket).value().root_page(); }
  void Overwrite(size_t offset, std::string_view bytes) {
    const auto file = disk_.Open(paths_.db, {.write = true}).value();
    ASSERT_OK(file->WriteAt(offset, bytes));
    ASSERT_OK(file->Sync());
  }
  // Only a checksum shows the first; the structure also shows the second.
  void Scratch(size_t page) { Overwrite((page + 1) * kPageBytes - 1, "X"); }
  void Wipe(size_t page) { Overwrite(page * kPageBytes, std::string(kPageBytes, '\0')); }
  void RemoveChecksumFile() { ASSERT_OK(disk_.Remove(mvcc::ChecksumFileOf(paths_.db))); }
  // A new db, in which revisions 20 and 21 are damaged.
  void WriteDamaged(const Buckets& buckets) {
    ASSERT_OK(base::RemoveTree(disk_, paths_.db));
    ASSERT_OK(base::RemoveTree(disk_, kept_));
    Commit(buckets);
    Scratch(PageWith("value-20"));
  }
  void DamageListOfBucketsInNextCommit() {
    LogEntries(4, 4, 2);
    Commit(DbAt(4, 2));
    Scratch(Read()->meta().root);
  }

  // `db_` after a loss: without these revisions, superseded ones and the history up to `newest`.
  Buckets Without(const std::vector<int64_t>& lost, int64_t newest = 29) const {
    Buckets left = db_;
    left["key"].erase(At(10));
    for (const int64_t revision : lost) left["key"].erase(At(revision));
    left["key"][At(newest + kBump)] = "";
    left["meta"]["engramSalvagedAt"] = At(newest + kBump);
    left["meta"]["scheduledCompactRev"] = At(newest + kBump);
    return left;
  }
  void ExpectSalvaged(const Buckets& expected) {
    ASSERT_OK(SalvageDb(options_));
    const auto tx = Read();
    EXPECT_TRUE(tx->meta().digest.has_value());
    for (const auto& [name, pairs] : expected) {
      Pairs found;
      bolt::Cursor cursor = tx->bucket(name).value().cursor();
      for (bool more = cursor.First().value(); more; more = cursor.Next().value())
        found.emplace(cursor.key(), cursor.value());
      EXPECT_TRUE(found == pairs) << name << ": " << found.size() << " of " << pairs.size();
    }
  }
  void ExpectRefused(std::string_view reason) {
    const std::string before = File();
    const std::vector<std::string> names = disk_.AllPaths();
    EXPECT_TRUE(FailsWith(SalvageDb(options_), std::nullopt, reason)) << reason;
    EXPECT_TRUE(File() == before);
    EXPECT_EQ(disk_.AllPaths(), names);
  }
  bool Logged(std::string_view text) const { return log_.text.find(text) != std::string::npos; }

  const std::string kept_ = "/data/member/damaged.db";
  const std::string salvaged_ = "/data/member/salvaged.db";
  Buckets db_ = DbAt(3, 2);
  Lines log_;
};

TEST_F(DbSalvageTest, IsAdvisedOnlyForDamageThatChecksumsProve) {
  EXPECT_TRUE(
      FailsWith(WithDbAdvice(absl::DataLossError("short")), Fault::kUnusableDb, "Put back"));
  EXPECT_EQ(WithDbAdvice(absl::InternalError("busy")), absl::InternalError("busy"));

  EXPECT_OK(FindDbDamage(options_));
  EXPECT_FALSE(base::Exists(disk_, paths_.db));
  Commit(db_);
  EXPECT_OK(FindDbDamage(options_));
  Scratch(PageWith("value-20"));
  EXPECT_TRUE(FailsWith(FindDbDamage(options_), Fault::kDamagedDb, "--engram-salvage-db"));
  disk_.Put(paths_.db, garbage_);
  EXPECT_OK(FindDbDamage(options_));
  ExpectRefused("invalid database");
}

TEST_F(DbSalvageTest, AReceivedDbMustExistAndMatchItsChecksums) {
  EXPECT_TRUE(absl::IsNotFound(VerifyReceivedDb(options_, paths_.db)));
  Commit(db_);
  EXPECT_OK(VerifyReceivedDb(options_, paths_.db));
  Scratch(PageWith("value-20"));
  EXPECT_TRUE(bolt::IsDamage(VerifyReceivedDb(options_, paths_.db)));
}

TEST_F(DbSalvageTest, LeavesAnIntactDbAlone) {
  Commit(db_);
  disk_.FailAt(1, absl::InternalError("a file was changed"));
  EXPECT_OK(SalvageDb(options_));
}

TEST_F(DbSalvageTest, KeepsTheNewestIntactRecordOfEachKeyAndNamesTheLoss) {
  WriteDamaged(db_);
  const std::string damaged = File();
  ExpectSalvaged(Without({20, 21}));
  EXPECT_TRUE(disk_.Contents(kept_).value() == damaged);
  EXPECT_TRUE(Logged("revisions 20 to 21"));
  EXPECT_TRUE(Logged(kept_));
  EXPECT_FALSE(Logged("no checksum vouches"));
  EXPECT_FALSE(Logged("applied again"));
}

TEST_F(DbSalvageTest, DropsDamagedLeases) {
  Commit(db_);
  Wipe(PageWith("lease-20"));
  db_["lease"].erase(BigEndian(20));
  db_["lease"].erase(BigEndian(21));
  ExpectSalvaged(Without({}));
}

TEST_F(DbSalvageTest, DamagedBranchPagesLoseNothing) {
  Commit(db_);
  Scratch(RootOf("key"));
  Scratch(RootOf("lease"));
  const uint64_t half_full_bytes = Read()->size_bytes();
  ExpectSalvaged(db_);
  EXPECT_LT(Read()->size_bytes(), half_full_bytes);
}

TEST_F(DbSalvageTest, DropsADamagedLeafBelowADamagedBranch) {
  WriteDamaged(db_);
  Scratch(RootOf("key"));
  ExpectSalvaged(Without({20, 21}));
}

TEST_F(DbSalvageTest, TheRevisionJumpsFromTheLastCompactionIfThatIsNewer) {
  db_["meta"]["finishedCompactRev"] = At(40);
  db_["meta"]["other"] = At(50);
  db_["authUsers"]["finishedCompactRev"] = At(60);
  WriteDamaged(db_);
  ExpectSalvaged(Without({20, 21}, 40));
}

TEST_F(DbSalvageTest, OnlyARevisionInTheKeyBucketSupersedesARecord) {
  db_["authUsers"][At(50)] = Record("k11", "");
  const Buckets expected = Without({20, 21});
  db_["key"]["stray"] = Record("k12", "");
  WriteDamaged(db_);
  ExpectSalvaged(expected);
}

TEST_F(DbSalvageTest, DoesNotGuessTheBucketOfAStrayPair) {
  db_["key"]["stray"] = "";
  Commit(db_);
  Scratch(RootOf("key"));
  ExpectRefused("a page belongs to no bucket");
}

TEST_F(DbSalvageTest, RefusesAResultThatTheMemberCouldNotStartOn) {
  const struct {
    std::string bucket, key, value, reason;
  } cases[] = {
      {"key", At(12), "\xff", std::string(base::Message(mvcc::DecodeKeyValue("\xff").status()))},
      {"", "stray", "pair", "bucket name required"},
      {"members", "1", "{", "holds no member of that id"},
      {"meta", "consistent_index", BigEndian(0), "its position in the log is lost"},
      {"meta", "term", BigEndian(3), "different histories"}};
  for (const auto& c : cases) {
    Buckets changed = db_;
    changed[c.bucket][c.key] = c.value;
    WriteDamaged(changed);
    ExpectRefused(c.reason);
  }
}

TEST_F(DbSalvageTest, AMemberWithPeersMustForceANewCluster) {
  db_["members"]["2"] = cluster::EncodeMember({.id = 2});
  WriteDamaged(db_);
  ExpectRefused("add --force-new-cluster");
  options_.force_new_cluster = true;
  ExpectSalvaged(Without({20, 21}));
}

TEST_F(DbSalvageTest, DoesNotOverwriteTheDbThatAnEarlierSalvageKept) {
  WriteDamaged(db_);
  disk_.Put(kept_, "earlier");
  ExpectRefused("it was salvaged before");
}

TEST_F(DbSalvageTest, NeverDropsAuthSettings) {
  db_["authUsers"]["root"] = std::string(2000, 'u');
  Commit(db_);
  Commit(DbAt(3, 2));
  Scratch(RootOf("authUsers"));
  ExpectRefused("(bucket \"authUsers\"). Restore a backup");
}

TEST_F(DbSalvageTest, WithoutAChecksumFileOnlyTheStructureLocatesSeveralPages) {
  WriteDamaged(db_);
  Scratch(PageWith("value-14"));
  RemoveChecksumFile();
  ExpectRefused("no current checksum file tells which");
  Wipe(PageWith("value-14"));
  ExpectSalvaged(Without({14, 15}));
  EXPECT_TRUE(Logged("no checksum vouches"));
}

TEST_F(DbSalvageTest, ThePreviousCommitReplacesADamagedListOfBuckets) {
  Commit(db_);
  DamageListOfBucketsInNextCommit();
  ExpectSalvaged(db_);
  EXPECT_FALSE(Logged("no checksum vouches"));
  EXPECT_FALSE(Logged("applied again"));
}

TEST_F(DbSalvageTest, ThePreviousCommitMayLoseKeysToo) {
  Commit(db_);
  DamageListOfBucketsInNextCommit();
  Scratch(PageWith("value-20"));
  ExpectSalvaged(Without({20, 21}));
  EXPECT_TRUE(Logged("applied again"));
}

TEST_F(DbSalvageTest, ThePreviousCommitMustLocateItsDamage) {
  Commit(db_);
  DamageListOfBucketsInNextCommit();
  Scratch(PageWith("value-20"));
  Wipe(PageWith("value-14"));
  ExpectRefused("Restore a backup");
}

TEST_F(DbSalvageTest, ThePreviousCommitMustHaveChecksums) {
  Commit(db_, /*checksums=*/false);
  DamageListOfBucketsInNextCommit();
  ExpectRefused("Restore a backup");
}

TEST_F(DbSalvageTest, ThePreviousCommitMustFitTheFile) {
  Commit(db_);
  bolt::Meta previous = Read()->meta();
  DamageListOfBucketsInNextCommit();
  previous.page_count = 1000;
  std::string page(kPageBytes, '\0');
  bolt::EncodeMetaPage(previous, previous.txid % 2, page.data());
  Overwrite(previous.txid % 2 * kPageBytes, page);
  ExpectRefused("Restore a backup");
}

TEST_F(DbSalvageTest, ResumesWithoutADbOnlyBetweenItsTwoRenames) {
  for (const std::string& alone : {kept_, salvaged_}) {
    disk_.Put(alone, "alone");
    EXPECT_OK(SalvageDb(options_));
    EXPECT_FALSE(base::Exists(disk_, paths_.db));
    ASSERT_OK(disk_.Remove(alone));
  }
  disk_.Put(kept_, "old");
  disk_.Put(salvaged_, "new");
  constexpr auto kSyncs = test_support::MemoryFiles::Operation::kSyncDirectory;
  const uint64_t before = disk_.counters()[kSyncs];
  ASSERT_OK(SalvageDb(options_));
  EXPECT_EQ(File(), "new");
  EXPECT_EQ(disk_.counters()[kSyncs] - before, 2U);  // the rename changes two directories
}

TEST_F(DbSalvageTest, ReportsEachDiskErrorAndSucceedsOnRetry) {
  bool failed = true;
  for (uint64_t n = 1; failed; ++n) {
    SCOPED_TRACE(n);
    WriteDamaged(db_);
    disk_.Put(salvaged_, garbage_);
    disk_.FailAt(n, absl::UnavailableError("bad cable"), /*only_once=*/true);
    const absl::Status status = SalvageDb(options_);
    failed = disk_.failure_reached();
    EXPECT_EQ(status.code(), failed ? absl::StatusCode::kUnavailable : absl::StatusCode::kOk);
    disk_.FailAt(0, absl::OkStatus());
    ExpectSalvaged(Without({20, 21}));
  }
}

TEST_F(DbSalvageTest, CommitsAfterEach16MiB) {
  db_["key"][At(30)] = Record("large", std::string(size_t{16} << 20, 'v'));
  Commit(db_);
  const bolt::TxId after_one_commit = Read()->txid();
  Scratch(RootOf("lease"));
  disk_.SetCapacity(disk_.used_bytes() + (1 << 20));
  EXPECT_TRUE(absl::IsResourceExhausted(SalvageDb(options_)));
  disk_.SetCapacity(1 << 30);
  ExpectSalvaged(db_);
  EXPECT_EQ(Read()->txid(), after_one_commit + 1);
}

}  // namespace
}  // namespace member

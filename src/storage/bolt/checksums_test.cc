// Checksums: every changed byte is found before it is used, and nothing else raises an alarm.
#include "base/page_cache.h"
#include "bolt/compact.h"
#include "bolt/damage.h"
#include "bolt/db.h"
#include "bolt/model_for_test.h"
#include "bolt/sums_file.h"
#include "support/memory_files.h"

namespace bolt {
namespace {

class ChecksumsTest : public testing::TestWithParam<uint32_t> {
 protected:
  void SetUp() override {
    ASSERT_OK(Open());
    for (uint32_t i = 0; i < 40; ++i) {
      const std::string key = fmt::format("key-{:02}", i);
      values_[key] = fmt::format("value-{:02}", i) + std::string(GetParam() * (i % 9) / 7, 'v');
    }
    ASSERT_OK(Put(values_));
  }

  absl::Status Open(bool checksums = true, const std::string& path = "/db") {
    db_.reset();
    alarms_ = 0;
    Options options{.page_bytes = GetParam(), .map_reserve_bytes = 0};
    options.checksums = {.enabled = checksums,
                         .path = "/sums",
                         .on_damage = [this](const absl::Status&) { ++alarms_; }};
    ASSIGN_OR_RETURN(db_, DB::Open(files_, path, std::move(options), base::SystemClock()));
    return absl::OkStatus();
  }

  absl::Status Put(const std::map<std::string, std::string>& pairs) {
    ASSIGN_OR_RETURN(const auto tx, db_->BeginWrite());
    ASSIGN_OR_RETURN(WriteBucket* const bucket, tx->CreateBucketIfMissing("b"));
    for (const auto& [key, value] : pairs) RETURN_IF_ERROR(bucket->Put(key, value));
    return tx->Commit().status();
  }

  void Flip(uint64_t at, uint64_t mask = 1) {
    const auto file = files_.Open("/db", {.write = true}).value();
    char byte = 0;
    ASSERT_OK(file->ReadAt(at, &byte, 1));
    byte = static_cast<char>(byte ^ static_cast<char>(mask));
    ASSERT_OK(file->WriteAt(at, {&byte, 1}));
  }

  uint64_t OffsetOf(std::string_view text) { return files_.Contents("/db")->find(text); }

  void ExpectNamed(const absl::Status& status, uint64_t at) {
    EXPECT_TRUE(IsDamage(status)) << status;
    EXPECT_THAT(std::string(status.message()),
                testing::HasSubstr(fmt::format("page {} does not match", at / GetParam())));
  }

  void ExpectRightOrRefused(const ReadTx& tx, const Bucket& bucket) {
    for (const auto& [name, value] : values_) {
      const std::string_view key = name;
      std::optional<std::string_view> found;
      absl::Status status = bucket.LocateMany({&key, 1}, {&found, 1});
      if (status.ok() && found.has_value()) status = tx.Verify({&*found, 1});
      EXPECT_TRUE(status.ok() ? found == value : IsDamage(status)) << key << ": " << status;
    }
  }

  test_support::MemoryFiles files_;
  std::map<std::string, std::string> values_;
  std::unique_ptr<DB> db_;
  int alarms_ = 0;
};
INSTANTIATE_TEST_SUITE_P(PageSizes, ChecksumsTest, testing::Values(4096, 16384, 65536));

TEST_P(ChecksumsTest, AFlipIsFoundByEveryReader) {
  base::SeededRandom random(base::TestSeed());
  for (uint32_t turn = 0; turn < (1U << 21) / GetParam() && !HasFailure(); ++turn) {
    auto tx = db_->BeginRead();
    ASSERT_OK_AND_ASSIGN(const Bucket bucket, tx->bucket("b"));
    // The first commit has freed only pages 2 and 3.
    const PageId page = 4 + random.Below(tx->meta().page_count - 4);
    const uint64_t at = page * GetParam() + random.Below(random.OneIn(2) ? 80 : GetParam());
    const uint64_t mask = 1 + random.Below(255);
    if (random.OneIn(2)) ExpectRightOrRefused(*tx, bucket);
    Flip(at, mask);
    ExpectRightOrRefused(*tx, bucket);
    ExpectNamed(ReadBucket(tx->root()).status(), at);
    std::string image(tx->ImageSize(), '\0');
    ExpectNamed(tx->ReadImage(1, image.data(), image.size() - 1), at);
    ExpectNamed(db_->Scrub(0, image.size()).status(), at);
    ExpectNamed(db_->BeginWrite().status(), at);
    EXPECT_EQ(alarms_, 1);
    tx.reset();
    ExpectNamed(Open(), at);
    ASSERT_OK(files_.Rename("/sums", "/away"));
    EXPECT_TRUE(IsDamage(Open()));
    ASSERT_OK(files_.Rename("/away", "/sums"));
    Flip(at, mask);
    ASSERT_OK(Open());
  }
}

TEST_P(ChecksumsTest, AValueThatWasReadBeforeIsVerifiedAgainWithItsElementAndKey) {
  for (const size_t padding : {0U, 60U}) {
    values_.clear();
    for (const char name : {'0', '1', '2', '3'})
      values_[name + std::string(padding, 'k')] = fmt::format("small-{}-{}", padding, name);
    db_.reset();
    ASSERT_OK(files_.Remove("/db"));
    ASSERT_OK(Open());
    ASSERT_OK(Put({{"so that the bucket is not inline", std::string(GetParam() / 2, 'v')}}));
    ASSERT_OK(Put(values_));
    const auto tx = db_->BeginRead();
    ASSERT_OK_AND_ASSIGN(const Bucket bucket, tx->bucket("b"));
    ExpectRightOrRefused(*tx, bucket);
    ASSERT_EQ(alarms_, 0);
    const uint64_t end = OffsetOf(values_.rbegin()->second) + 10;
    for (uint64_t bit = (end - end % GetParam()) * 8; bit < end * 8 && !HasFailure(); ++bit) {
      Flip(bit / 8, 1U << bit % 8);
      ExpectRightOrRefused(*tx, bucket);
      Flip(bit / 8, 1U << bit % 8);
    }
    EXPECT_EQ(alarms_, 1);
  }
}

TEST_P(ChecksumsTest, APageThatChangesInsideATransactionIsNotCommitted) {
  const uint64_t at = OffsetOf("value-01");
  ASSERT_OK_AND_ASSIGN(auto tx, db_->BeginWrite());
  ASSERT_OK(tx->bucket("b").value()->Put("key-00", "new"));
  Flip(at);
  ExpectNamed(tx->Commit().status(), at);
  tx.reset();
  ExpectNamed(Open(), at);
}

TEST_P(ChecksumsTest, ARangeDeletionCarriesNoChangeIntoNewPages) {
  const std::string intact = *files_.Contents("/db");
  const auto all = values_;
  for (int first = 1; first < 32; ++first) {
    for (const int neighbour : {first - 1, first + 8}) {
      db_.reset();
      files_.Put("/db", intact);
      ASSERT_OK(Open());
      const std::string begin = fmt::format("key-{:02}", first);
      const std::string end = fmt::format("key-{:02}", first + 8);
      values_ = all;
      values_.erase(values_.find(begin), values_.find(end));
      ASSERT_OK_AND_ASSIGN(const auto tx, db_->BeginWrite());
      ASSERT_EQ(tx->bucket("b").value()->DeleteRange(begin, end).value(), 8U);
      const uint64_t at = intact.find(fmt::format("value-{:02}", neighbour));
      Flip(at);
      if (const absl::Status status = tx->Commit().status(); !status.ok()) ExpectNamed(status, at);
      const auto read = db_->BeginRead();
      ExpectRightOrRefused(*read, read->bucket("b").value());
    }
  }
}

TEST_P(ChecksumsTest, APageThatChangesUnderACopyFailsIt) {
  ASSERT_OK_AND_ASSIGN(const auto to,
                       DB::Open(files_, "/to", {.map_reserve_bytes = 0}, base::SystemClock()));
  const auto tx = db_->BeginRead();
  CompactCopier copier(*tx, *to);
  absl::StatusOr<bool> done = copier.Step(1);
  const uint64_t at = OffsetOf("value-01");
  Flip(at);
  while (done.ok() && !*done) done = copier.Step(1 << 20);
  ExpectNamed(done.status(), at);
}

TEST_P(ChecksumsTest, AWrongChecksumFileNeitherRaisesNorHidesAnAlarm) {
  const std::string stale = *files_.Contents("/sums");
  ASSERT_OK(Put({{"later", "v"}}));
  std::string flipped = *files_.Contents("/sums");
  flipped[40] ^= 1;
  const uint64_t at = OffsetOf("value-20");
  for (const std::string& wrong : {stale, flipped, std::string(), std::string(flipped.size(), 0)}) {
    db_.reset();
    files_.Put("/sums", wrong);
    Flip(at);
    ExpectNamed(Open(), at);
    EXPECT_EQ(*files_.Contents("/sums"), wrong);
    Flip(at);
    ASSERT_OK(Open());
    ASSERT_OK(db_->Scrub(0, 1 << 30));
    EXPECT_TRUE(internal::ReadSumsFile(files_, "/sums", db_->BeginRead()->meta()).has_value());
  }
}

TEST_P(ChecksumsTest, CommitsGoOnWithoutTheChecksumFileAndSyncNoMore) {
  const auto syncs = [this] {
    return files_.counters()[test_support::MemoryFiles::Operation::kSync];
  };
  ASSERT_OK(files_.Remove("/sums"));
  files_.Put("/sums/in-the-way", "");
  ASSERT_OK(Open());
  ASSERT_OK(Put({{"a", "v"}}));
  ASSERT_OK(base::RemoveTree(files_, "/sums"));
  for (int i = 0; i < 101; ++i) ASSERT_OK(Put({{"a", "v"}}));
  const uint64_t before = syncs();
  ASSERT_OK(Put({{"a", "w"}}));
  EXPECT_EQ(syncs() - before, 2U);
  EXPECT_TRUE(internal::ReadSumsFile(files_, "/sums", db_->BeginRead()->meta()).has_value());
}

TEST_P(ChecksumsTest, ADamagedMetaPageIsNotTakenForAnotherWriter) {
  ASSERT_OK(Put({{"later", "v"}}));
  for (uint64_t i = 0; i < 240; i += GetParam() == 4096 ? 1U : 7U) {
    const uint64_t at = i % 2 * GetParam() + i / 2;
    Flip(at);
    ASSERT_OK(Open());
    EXPECT_TRUE(db_->opened().verified) << at;
    EXPECT_EQ(db_->opened().damaged_meta, i % 2) << at;
    Flip(at);
  }
}

TEST_P(ChecksumsTest, OtherWritersAndOtherFilesRaiseNoAlarm) {
  // A peer's file may have the same meta fields.
  ASSERT_OK(Open(true, "/peer"));
  values_["key-05"][0] = 'X';
  ASSERT_OK(Put(values_));
  ASSERT_EQ(files_.Contents("/peer")->substr(0, 80), files_.Contents("/db")->substr(0, 80));
  ASSERT_OK(Open());
  EXPECT_TRUE(db_->opened().verified);

  ASSERT_OK(Open(false));
  ASSERT_OK(Put({{"theirs", "v"}}));
  ASSERT_OK(Open());
  EXPECT_FALSE(db_->opened().verified);

  std::string image(db_->size_bytes(), '\0');
  ASSERT_OK(db_->BeginRead()->ReadImage(0, image.data(), image.size()));
  files_.Put("/image", image);
  ASSERT_OK(Open(true, "/image"));
  EXPECT_TRUE(db_->opened().verified);
}

TEST(DeviceReadTest, ReadsWhatACachedReadDoes) {
  ASSERT_OK_AND_ASSIGN(const auto file, base::PosixFiles().Open("/proc/self/exe", {}));
  ASSERT_OK_AND_ASSIGN(const uint64_t size, file->Size());
  for (const uint64_t offset : {uint64_t{0}, uint64_t{65535}, size - 777, size, size + 9}) {
    std::string cached(70'001, '\0');
    std::string direct = cached;
    EXPECT_EQ(base::ReadFromDevice(*file, offset, direct.data(), direct.size()).value(),
              file->ReadAt(offset, cached.data(), cached.size()).value());
    EXPECT_TRUE(direct == cached) << offset;
  }
}

}  // namespace
}  // namespace bolt

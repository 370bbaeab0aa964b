#include "member/wal_witness.h"

#include <optional>
#include <string>

#include "member/fixture_for_test.h"
#include "support/db_edits.h"

namespace member {
namespace {

class WalWitnessTest : public testing::Test {
 protected:
  // Old keys, then so much that the WAL loses them if it `truncates`, then new keys.
  void Fill(bool truncates) {
    t_.options.snapshot_count = truncates ? 20 : 10'000;
    t_.options.max_wals = 1;
    ASSERT_OK(t_.StartReady());
    for (int i = 0; i < 10; ++i) t_.Put(fmt::format("old{}", i), fmt::format("ancient-{}", i));
    for (int i = 0; i < 100; ++i) t_.Put("large", std::string(2000, 'v'));
    for (int i = 10; i < 40; ++i) t_.Put(fmt::format("new{}", i), fmt::format("precious-{}", i));
    t_.Delete("new10");
    t_.Put("old1", "ancient-1");
    t_.Put("old2", "refused", /*lease=*/7);
  }
  void ChangeDb(const std::string& from, const std::string& to) {
    ASSERT_OK(t_.member->Stop());
    t_.member.reset();
    {
      ASSERT_OK_AND_ASSIGN(const auto file, t_.disk.Open(PathsOf(t_.options).db, {.write = true}));
      ASSERT_OK_AND_ASSIGN(const uint64_t size, file->Size());
      std::string bytes(size, '\0');
      ASSERT_OK(file->ReadAt(0, bytes.data(), bytes.size()));
      ASSERT_OK(file->WriteAt(0, test_support::WithoutChecksums(bytes.substr(0, 8192))));
      for (size_t at = bytes.find(from); at != std::string::npos; at = bytes.find(from, at + 1))
        ASSERT_OK(file->WriteAt(at, to));
    }
    ASSERT_OK(t_.StartReady());
  }
  std::optional<ChangedRecord> Find() {
    const auto found =
        FindChangedRecord(t_.disk, PathsOf(t_.options).wal_dir, t_.member->backend());
    EXPECT_OK(found);
    return found.value_or(std::nullopt);
  }
  static auto Changed(int64_t revision, bool certain) {
    return testing::Optional(testing::FieldsAre(revision, certain));
  }

  TestMember t_;
};

TEST_F(WalWitnessTest, AWholeWalShowsAnyChangedKeyOrValue) {
  Fill(/*truncates=*/false);
  EXPECT_FALSE(Find().has_value());
  ChangeDb("ancient-0", "ancient-X");
  EXPECT_THAT(Find(), Changed(2, true));
  ChangeDb("new39", "nXw39");
  EXPECT_THAT(Find(), Changed(141, true));
}

TEST_F(WalWitnessTest, ATruncatedWalShowsOnlyTheValuesThatItCovers) {
  Fill(/*truncates=*/true);
  EXPECT_FALSE(Find().has_value());
  ChangeDb("ancient-0", "ancient-X");
  EXPECT_FALSE(Find().has_value());
  ChangeDb("precious-38", "precious-XX");
  EXPECT_THAT(Find(), Changed(140, true));
}

}  // namespace
}  // namespace member

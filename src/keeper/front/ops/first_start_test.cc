#include "ops/first_start.h"

#include <vector>

#include "base/testing.h"
#include "support/memory_files.h"

namespace ops {
namespace {

std::vector<std::string> PublicKeysOf(const FirstKeys& keys) {
  return {keys.identity.public_key, keys.recovery.public_key, keys.signing.public_key};
}

TEST(EnsureKeys, APowerCutLeavesWholeKeysAndThoseThatWereReported) {
  bool reached = true;
  uint64_t at = 1;
  for (; reached; ++at) {
    for (uint64_t seed = 0; seed < 4; ++seed) {
      test_support::MemoryFiles files;
      base::SeededRandom random(seed);
      const repository::Environment env{files, base::SystemClock(), random};
      files.FailAt(at, absl::UnavailableError("power is off"));
      const absl::StatusOr<FirstKeys> first = EnsureKeys(env, "/etc/keeper");
      reached = files.failure_reached();
      ASSERT_EQ(first.ok(), !reached) << at;
      files.Crash(random);
      ASSERT_OK_AND_ASSIGN(const FirstKeys again, EnsureKeys(env, "/etc/keeper"));
      if (first.ok()) {
        EXPECT_EQ(PublicKeysOf(again), PublicKeysOf(*first));
      }
    }
  }
  EXPECT_GT(at, 12U);
}

TEST(EnsureKeys, AFileThatIsNoKeyIsLeftAlone) {
  test_support::MemoryFiles files;
  const repository::Environment env{files, base::SystemClock(), base::SystemRandom()};
  ASSERT_OK(WriteNewFile(env, "/identity", "my notes"));
  EXPECT_THAT(EnsureKeys(env, "/"),
              base::StatusIs(absl::StatusCode::kInvalidArgument, testing::HasSubstr("/identity")));
  EXPECT_THAT(WriteNewFile(env, "/identity", "x"),
              base::StatusIs(absl::StatusCode::kAlreadyExists));
  EXPECT_THAT(base::ReadFile(files, "/identity"), base::IsOkAndHolds("my notes"));
}

}  // namespace
}  // namespace ops

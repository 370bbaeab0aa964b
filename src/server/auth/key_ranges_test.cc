#include "auth/key_ranges.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "base/random.h"

namespace auth {
namespace {

KeyRanges RangesOf(const std::vector<Permission>& permissions) {
  std::vector<const Permission*> pointers;
  pointers.reserve(permissions.size());
  for (const Permission& permission : permissions) pointers.push_back(&permission);
  return KeyRanges(pointers);
}

bool Holds(std::string_view begin, std::string_view end, std::string_view key) {
  return end.empty() ? key == begin : key >= begin && (end == kOpenEnd || key < end);
}

TEST(KeyRanges, CoversARangeOnlyIfEachKeyInItIsPermitted) {
  // Bounds, each followed by its successor and by a key between that and the next bound.
  std::vector<std::string> bounds;
  std::vector<std::string> keys;
  for (const char c : std::string("abcdef")) {
    bounds.insert(bounds.end(), {std::string{c}, std::string{c, '\0'}});
    keys.insert(keys.end(), {std::string{c}, std::string{c, '\0'}, std::string{c, 'x'}});
  }
  base::SeededRandom random(1);
  const auto draw = [&] {
    const size_t begin = random.Below(bounds.size());
    const size_t end = begin + random.Below(bounds.size() + 1 - begin);
    return Permission{.key = bounds[begin],
                      .range_end = end == begin           ? ""
                                   : end == bounds.size() ? std::string(kOpenEnd)
                                                          : bounds[end]};
  };

  for (int round = 0; round < 300; ++round) {
    std::vector<Permission> granted(random.Below(6));
    std::generate(granted.begin(), granted.end(), draw);
    const KeyRanges ranges = RangesOf(granted);
    for (int i = 0; i < 20; ++i) {
      const Permission asked = draw();
      const bool expected = std::all_of(keys.begin(), keys.end(), [&](const std::string& key) {
        return !Holds(asked.key, asked.range_end, key) ||
               std::any_of(granted.begin(), granted.end(),
                           [&](const Permission& p) { return Holds(p.key, p.range_end, key); });
      });
      ASSERT_EQ(ranges.Covers(asked.key, asked.range_end), expected) << "round " << round;
    }
  }
}

TEST(KeyRanges, ImpossiblePermissionsGrantNothing) {
  const KeyRanges ranges =
      RangesOf({{.key = "", .range_end = std::string(kOpenEnd)}, {.key = "z", .range_end = "a"}});
  for (const char* key : {"", "a", "m", "z"}) EXPECT_FALSE(ranges.Covers(key, "")) << key;
}

TEST(KeyRanges, AnInvertedRangeDependsOnTheOrderOfPermissionsAsInEtcd) {
  const Permission between{.key = "c"};
  const Permission around{.key = "m", .range_end = "p"};
  EXPECT_TRUE(RangesOf({around, between}).Covers("n", "b"));
  EXPECT_FALSE(RangesOf({between, around}).Covers("n", "b"));
  EXPECT_TRUE(RangesOf({between, around}).Covers("n", "d"));
  EXPECT_FALSE(RangesOf({around, between}).Covers("q", "n"));
}

}  // namespace
}  // namespace auth

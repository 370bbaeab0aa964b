#include "repair/fingerprints.h"

#include <gtest/gtest.h>

namespace repair {
namespace {

TEST(FingerprintsTest, ItemsThatChangedBetweenTheReportsMayBeThereOrNot) {
  const Fingerprints before = {1, 2, 3};
  const Fingerprints after = {2, 3, 4};
  EXPECT_TRUE(LiesBetween({2, 3}, before, after));
  EXPECT_TRUE(LiesBetween({1, 2, 3, 4}, before, after));
  EXPECT_FALSE(LiesBetween({1, 2, 4}, before, after));
  EXPECT_FALSE(LiesBetween({2, 3, 5}, before, after));
}

TEST(FingerprintsTest, OnlyWholeAscendingListsAreDecoded) {
  const Fingerprints list = {0, 7, UINT64_MAX};
  EXPECT_EQ(DecodeFingerprints(EncodeFingerprints(list)).value(), list);
  EXPECT_FALSE(DecodeFingerprints(EncodeFingerprints(list) + "x").ok());
  EXPECT_FALSE(DecodeFingerprints(EncodeFingerprints({7, 7})).ok());
  EXPECT_FALSE(DecodeFingerprints(EncodeFingerprints({8, 7})).ok());
}

}  // namespace
}  // namespace repair

#include "api/scan_pacer.h"

#include <gtest/gtest.h>

namespace api {
namespace {

using std::chrono::milliseconds;

TEST(ScanPauses, ComeOnlyForASecondAfterAWrite) {
  ScanPauses pauses(7);
  const ScanPauses::Turn turn{.took = milliseconds(1), .cpu = milliseconds(1)};
  EXPECT_EQ(pauses.After(turn, 7, milliseconds(0)), milliseconds(0));
  EXPECT_EQ(pauses.After(turn, 8, milliseconds(100)), milliseconds(3));
  EXPECT_EQ(pauses.After(turn, 8, milliseconds(1099)), milliseconds(3));
  EXPECT_EQ(pauses.After(turn, 8, milliseconds(1100)), milliseconds(0));
}

TEST(ScanPauses, AreShorterByTheWaitForTheDisk) {
  ScanPauses pauses(7);
  const auto after = [&](int took_ms) {
    return pauses.After({.took = milliseconds(took_ms), .cpu = milliseconds(1)}, 8,
                        milliseconds(0));
  };
  EXPECT_EQ(after(3), milliseconds(1));
  EXPECT_EQ(after(4), milliseconds(0));
  EXPECT_EQ(after(3000), milliseconds(0));
}

TEST(ScanPauses, DoNotMultiplyOneLongTurn) {
  const ScanPauses::Turn turn{.took = milliseconds(9000), .cpu = milliseconds(9000)};
  EXPECT_EQ(ScanPauses(7).After(turn, 8, milliseconds(0)), milliseconds(100));
}

}  // namespace
}  // namespace api

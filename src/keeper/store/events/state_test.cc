#include "events/state.h"

#include <gtest/gtest.h>

#include <string>

namespace events {
namespace {

TEST(LiveRows, DependOnTheRowsAndTheRevisionAlone) {
  LiveRows direct;
  direct.Put("b", "two");
  direct.Put("a", "one");
  LiveRows replayed;
  replayed.Put("a", "older");
  replayed.Put("gone", "three");
  replayed.Put("b", "two");
  EXPECT_NE(replayed.DigestAt(7), direct.DigestAt(7));
  replayed.Erase("gone");
  replayed.Erase("never there");
  replayed.Put("a", "one");
  EXPECT_EQ(replayed.DigestAt(7), direct.DigestAt(7));
  EXPECT_EQ(replayed.size(), 2u);
  EXPECT_NE(direct.DigestAt(8), direct.DigestAt(7));
}

// Stores hold these numbers. They were computed with Python's hashlib and libxxhash.
TEST(LiveRows, KeepTheirFormat) {
  LiveRows rows;
  EXPECT_EQ(rows.DigestAt(1), 0x54301a433524372bu);
  rows.Put("a", "one");
  rows.Put("b", "two");
  EXPECT_EQ(rows.DigestAt(7), 0xa684f0edcd842d29u);
}

TEST(LiveRows, TakeAtMost32BytesAKey) {
  constexpr size_t kKeys = 200'000;
  LiveRows rows;
  rows.Put("first", "row");
  const size_t fixed = rows.memory_bytes();
  for (size_t i = 0; i < kKeys; ++i) rows.Put(std::to_string(i), "row");
  EXPECT_LE(rows.memory_bytes() - fixed, 32 * rows.size());
  for (size_t i = 0; i < kKeys / 2; ++i) rows.Erase(std::to_string(i));
  EXPECT_EQ(rows.size(), kKeys / 2 + 1);
  EXPECT_LE(rows.memory_bytes() - fixed, 32 * rows.size());
}

}  // namespace
}  // namespace events

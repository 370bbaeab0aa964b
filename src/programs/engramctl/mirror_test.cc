#include "mirror.h"

#include <gtest/gtest.h>

namespace engramctl {
namespace {

TEST(MirrorPosition, KeepsTheOwnRevisionsInBoundedText) {
  MirrorPosition position{.cluster_id = 1, .revision = 2, .prefix = "a\nb"};
  for (int64_t revision = 1; revision < 1000; revision += revision < 100 ? 1 : 2)
    position.written.Add(7, revision);
  const std::string text = FormatPosition(position);
  EXPECT_LT(text.size(), 400U);
  MirrorPosition read;
  ASSERT_TRUE(ParsePosition(text, &read));
  EXPECT_EQ(read.prefix, "a\nb");
  EXPECT_TRUE(read.written.Has(1) && read.written.Has(100) && read.written.Has(998));
  for (int64_t other = 101; other < 1000; other += 2) EXPECT_FALSE(read.written.Has(other));

  for (size_t size = 0; size < text.size(); ++size) {
    MirrorPosition cut;
    if (!ParsePosition(text.substr(0, size), &cut)) continue;
    EXPECT_FALSE(cut.written.Has(997));
  }
}

TEST(MirrorPosition, ForgetsTheRevisionsOfAnotherHistory) {
  OwnRevisions own;
  own.Add(7, 10);
  own.Add(8, 11);
  EXPECT_FALSE(own.Has(10));
  own.Add(8, 5);
  EXPECT_FALSE(own.Has(11));
}

TEST(MirrorPosition, MayLackTheOwnRevisions) {
  MirrorPosition position;
  ASSERT_TRUE(ParsePosition("a1 5 \"k\"", &position));
  EXPECT_EQ(position.revision, 5);
  EXPECT_TRUE(position.written.runs.empty());
}

}  // namespace
}  // namespace engramctl

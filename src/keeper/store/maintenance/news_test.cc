#include "maintenance/news.h"

#include "base/testing.h"

namespace maintenance {
namespace {

TEST(NewsTest, ATroubleIsToldOnceWhateverItsFigures) {
  News news;
  EXPECT_FALSE(news.Is(""));
  EXPECT_TRUE(news.Is("this machine's clock is 71 s ahead of store s3's: set it"));
  EXPECT_FALSE(news.Is("this machine's clock is 71 s ahead of store s3's: set it"));
  EXPECT_FALSE(news.Is("this machine's clock is 72 s ahead of store s3's: set it"));
  EXPECT_FALSE(news.Is("this machine's clock is 810 s ahead of store s3's: set it"));
  EXPECT_TRUE(news.Is("this machine's clock is 810 s ahead of store s4's: set it"));
  EXPECT_TRUE(news.Is(""));
  EXPECT_FALSE(news.Is(""));
  EXPECT_TRUE(news.Is("this machine's clock is 810 s ahead of store s4's: set it"));
}

TEST(NewsTest, WhatAServerNumbersItsAnswersWithIsNoNews) {
  News news;
  EXPECT_TRUE(news.Is("store a: DELETE 00a1-00b2.seg: AccessDenied (request CAFE01): allow it"));
  EXPECT_FALSE(news.Is("store a: DELETE 00c3-00d4.seg: AccessDenied (request F00D02): allow it"));
  EXPECT_TRUE(news.Is("store a: DELETE 00c3-00d4.seg: SlowDown (request F00D03)"));
  EXPECT_TRUE(news.Is("store b: DELETE 00c3-00d4.seg: SlowDown (request F00D03)"));
}

}  // namespace
}  // namespace maintenance

// The texts here are those that releases have stored. They must never be changed.
#include "catalog/suspicion_cause.h"

#include "base/testing.h"

namespace catalog {
namespace {

template <typename Cause>
bool IsParsedAs(std::string_view stored) {
  return std::holds_alternative<Cause>(ParseSuspicion(stored));
}

TEST(ParseSuspicion, KnowsEachStoredCause) {
  EXPECT_TRUE(IsParsedAs<cause::None>(""));
  EXPECT_TRUE(IsParsedAs<cause::Break>(
      "the cluster's history broke, and not by a restore of engram-keeper: "
      "the revision fell from 9 to 2"));
  EXPECT_TRUE(
      IsParsedAs<cause::KeysLost>("in all: 61 keys of 120 are gone; a/: all 60 keys are gone"));
  EXPECT_TRUE(IsParsedAs<cause::KeysLost>("revision 1 is not what x/: all 60 keys are gone"));
  EXPECT_TRUE(IsParsedAs<cause::CorruptSource>("the member that sent it has a CORRUPT alarm"));
  EXPECT_TRUE(IsParsedAs<cause::Salvage>(
      "the member's db was salvaged, which drops the keys of damaged pages"));
  EXPECT_TRUE(
      IsParsedAs<cause::Follows>("it follows a suspect snapshot: a/: all 60 keys are gone"));
  EXPECT_TRUE(IsParsedAs<cause::Distrusted>(
      "not trusted, because members disagreed: revision 7 is not what the archive has"));
  EXPECT_TRUE(IsParsedAs<cause::Unknown>("revision 7 looks odd"));
}

TEST(ParseSuspicion, FindsTheOtherSideOfADispute) {
  const auto side = [](std::string_view stored) {
    const auto dispute = std::get<cause::Dispute>(ParseSuspicion(stored));
    return dispute.with_archive ? "archive" : dispute.with_snapshot;
  };
  EXPECT_EQ(side("revision 7 is not what the archive has (members a and b disagree)"), "archive");
  EXPECT_EQ(side("revision 7 is not what c/t/w/fulls/7.db.zst has"), "c/t/w/fulls/7.db.zst");
  EXPECT_EQ(side("HashKV at revision 7 is 0000000a, and 0000000b in c/t/w/fulls/7.db.zst"),
            "c/t/w/fulls/7.db.zst");
  EXPECT_EQ(side("HashKV at revision 7 is 0000000a in the snapshot, and member b reports 0000000b"),
            "");
}

}  // namespace
}  // namespace catalog

#include "repository/kit_record.h"

#include <gtest/gtest.h>

#include <string>

namespace repository {
namespace {

KitRecord WithStore(KitRecord record, const std::string& cluster, const std::string& store) {
  record.SetStoresOf(cluster, {{.location = store}});
  return record;
}

KitRecord WithSigner(KitRecord record, const std::string& signer) {
  record.signers.try_emplace(signer);
  return record;
}

KitRecord Written(KitRecord record) {
  ++record.generation;
  return record;
}

KitRecord OfTrade() { return WithStore(WithStore(Written({}), "trade", "/a"), "search", "/a"); }

TEST(KitRecordTest, TwoClustersThatAreAddedAtOnceAreBothNamed) {
  const KitRecord read = OfTrade(), stored = Written(WithStore(read, "ops", "/b"));
  EXPECT_EQ(Rebased(WithStore(read, "shop", "/c"), read, stored, "trade"),
            WithStore(stored, "shop", "/c"));
}

TEST(KitRecordTest, ADecisionAndAnotherClustersMoveBothHoldInEitherOrder) {
  const KitRecord read = OfTrade(), moved = WithStore(read, "search", "/b");
  KitRecord decided = WithStore(WithSigner(read, "node1"), "trade", "/c");
  decided.recipient = "new";
  KitRecord both = Written(WithStore(decided, "search", "/b"));
  EXPECT_EQ(Rebased(moved, read, Written(decided), "trade"), both);
  both.decided = both.generation + 1;
  EXPECT_EQ(Rebased(decided, read, Written(moved), "trade"), both);
}

TEST(KitRecordTest, ACommandThatHasMissedADecisionAboutItsClusterStops) {
  const KitRecord read = OfTrade();
  for (const KitRecord& other : {WithSigner(read, "node2"), WithStore(read, "trade", "/b")}) {
    for (const KitRecord& own : {read, WithSigner(read, "node1"), WithStore(read, "trade", "/c")})
      EXPECT_EQ(Rebased(own, read, Written(other), "trade"), std::nullopt);
  }
}

}  // namespace
}  // namespace repository

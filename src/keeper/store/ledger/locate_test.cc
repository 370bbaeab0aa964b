#include "ledger/locate.h"

#include <gtest/gtest.h>

namespace ledger {
namespace {

// A segment whose `stored` record names the store by its id, and whose roll-up's `reread` does not.
catalog::Object AdoptedFrom(const std::vector<std::string>& listed) {
  catalog::Inventory inventory;
  catalog::Object& segment = inventory.objects.emplace_back();
  segment.kind = catalog::Kind::kSegment;
  segment.name = "segment";
  segment.stores = std::set<std::string>{"new", "old"};
  segment.held["old"] = {.name = std::string("roll-up"), .offset = 7};

  Listing listing;
  for (const std::string& name : listed) listing.Add({.name = name});
  AdoptRenamedCopies({"new"}, {{"new", &listing}}, &inventory);
  return segment;
}

TEST(LocateTest, FindsASegmentThatWasRolledUpUnderTheStoresOldName) {
  const catalog::Object segment = AdoptedFrom({"roll-up"});
  EXPECT_EQ(*segment.In("new").name, "roll-up");
  EXPECT_EQ(segment.In("new").offset, 7U);
  EXPECT_FALSE(segment.stores.contains("old"));
}

// Nobody has read this store's roll-up back, so nothing may be deleted for it.
TEST(LocateTest, ASegmentThatTheStoreStillHasStaysWhereItIs) {
  EXPECT_FALSE(AdoptedFrom({"segment", "roll-up"}).held.contains("new"));
}

}  // namespace
}  // namespace ledger

#include "agent/sufficiency.h"

#include <string>
#include <vector>

#include "base/testing.h"
#include "catalog/test_inventory.h"

namespace agent {
namespace {

using catalog::Full;
using catalog::Segment;

// At second 1000, with a minute of lag allowed. Store "far" lacks what is `only_on_disk`.
Sufficiency SufficiencyOf(const std::vector<catalog::Object>& in_both,
                          const std::vector<catalog::Object>& only_on_disk,
                          const std::vector<std::string>& recipients = {}) {
  catalog::Inventory inventory = catalog::Of(only_on_disk);
  for (const catalog::Object& o : in_both) inventory.objects.emplace_back(o).stores.insert("far");
  return CheckSufficiency(catalog::PartsOf(inventory, catalog::kFirst),
                          {.recipients = recipients,
                           .stores = {"disk", "far"},
                           .now = catalog::At(1000),
                           .lag_max = catalog::At(60)});
}

bool FarStoreLags(const std::vector<catalog::Object>& in_both,
                  const std::vector<catalog::Object>& only_on_disk,
                  const std::vector<std::string>& recipients = {}) {
  const Sufficiency found = SufficiencyOf(in_both, only_on_disk, recipients);
  if (found.Enough()) return false;
  EXPECT_EQ(found.lagging_stores, std::vector<std::string>{"far"});
  return true;
}

catalog::Object SealedFor(const std::vector<std::string>& recipients, catalog::Object object) {
  object.recipients = recipients;
  return object;
}

TEST(CheckSufficiency, AStoreWithTheNewestRevisionNeverLags) {
  EXPECT_FALSE(FarStoreLags({Full(1, 100, 10)}, {Full(1, 50, 5)}));
  EXPECT_FALSE(FarStoreLags({}, {}));
}

TEST(CheckSufficiency, AStoreThatRestoresNothingLagsAtOnce) {
  EXPECT_TRUE(FarStoreLags({Segment(1, 100, 1000, 1000)}, {Full(1, 100, 1000)}));
}

TEST(CheckSufficiency, AMissingObjectMayBeDatedWithinTheAllowedLagOfNow) {
  for (const int64_t at : {939, 940, 1060, 1061}) {
    SCOPED_TRACE(at);
    const bool lags = at == 939 || at == 1061;
    EXPECT_EQ(FarStoreLags({Full(1, 100, 10), Segment(101, 105, 20, 20)}, {Full(1, 110, at)}),
              lags);
    EXPECT_EQ(FarStoreLags({Full(1, 100, 1000)}, {Segment(101, 110, at, at)}), lags);
  }
}

TEST(CheckSufficiency, LagCountsFromWhenTheStoresRevisionWasLastTheNewest) {
  // What is seen at one second is known not to have come before the previous one.
  for (const int64_t at : {940, 941}) {
    SCOPED_TRACE(at);
    EXPECT_EQ(FarStoreLags({Full(1, 100, at)}, {Full(1, 101, 990)}), at == 940);
    EXPECT_EQ(FarStoreLags({Full(1, 100, 10)}, {Segment(101, 110, at, 990)}), at == 940);
    EXPECT_EQ(FarStoreLags({Full(1, 100, 10)}, {Segment(90, 101, 5, at)}), at == 940);
    EXPECT_TRUE(FarStoreLags({Full(1, 100, 10)}, {Segment(90, 102, 5, at)}));
  }
}

TEST(CheckSufficiency, ADateInTheFutureHidesNoLag) {
  EXPECT_FALSE(FarStoreLags({Full(1, 100, 1061)}, {Segment(101, 110, 10, 990)}));
  EXPECT_TRUE(FarStoreLags({Full(1, 100, 1062)}, {Segment(101, 110, 10, 990)}));
}

TEST(CheckSufficiency, ASegmentBehindAGapIsNotMissed) {
  EXPECT_FALSE(
      FarStoreLags({Full(1, 100, 990)}, {Segment(101, 110, 990, 990), Segment(120, 130, 10, 10)}));
}

TEST(CheckSufficiency, AnyOneRecipientOfAllThatTheNewestRevisionNeedsIsEnough) {
  const catalog::Object full = SealedFor({"a", "b"}, Full(1, 100, 10));
  const catalog::Object segment = Segment(101, 110, 20, 20);
  EXPECT_TRUE(SufficiencyOf({full, SealedFor({"a"}, segment)}, {}).Enough());
  EXPECT_TRUE(SufficiencyOf({full, SealedFor({"b"}, segment)}, {}).Enough());
  EXPECT_TRUE(SufficiencyOf({full, SealedFor({"c"}, Full(1, 110, 20))}, {}).Enough());

  const Sufficiency found = SufficiencyOf({full, SealedFor({"c"}, segment)}, {});
  EXPECT_TRUE(found.no_common_recipient);
  EXPECT_FALSE(found.own_recipients_lag);
  EXPECT_TRUE(found.lagging_stores.empty());
}

TEST(CheckSufficiency, BackupsOnlyForOtherKeepersAreNoFaultOfAStore) {
  const Sufficiency found = SufficiencyOf({SealedFor({"theirs"}, Full(1, 100, 10))}, {}, {"ours"});
  EXPECT_FALSE(found.no_common_recipient);
  EXPECT_TRUE(found.own_recipients_lag);
  EXPECT_TRUE(found.lagging_stores.empty());
}

TEST(CheckSufficiency, EachStoreMustServeOneOfThisKeepersRecipients) {
  const catalog::Object theirs = SealedFor({"theirs"}, Full(1, 100, 10));
  const catalog::Object ours = SealedFor({"ours"}, Full(1, 100, 11));
  EXPECT_TRUE(FarStoreLags({theirs}, {ours}, {"ours"}));
  EXPECT_FALSE(FarStoreLags({theirs}, {ours}));
  EXPECT_TRUE(FarStoreLags({theirs, SealedFor({"ours"}, Segment(101, 110, 20, 20))}, {ours}));
}

}  // namespace
}  // namespace agent

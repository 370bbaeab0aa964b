#include "ledger/findings.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/sha256.h"
#include "ledger/load.h"

namespace ledger {
namespace {

// The texts are those of release e091f35, whose acknowledgements lie in users' stores.
TEST(Findings, StoredAcknowledgementsHoldByTheStoresNameOrId) {
  const std::string hidden =
      "h is hidden by a delete marker, so backups were deleted; --include-deleted reads them";
  const std::vector<std::pair<Finding, std::vector<std::string>>> cases = {
      {{.what = "w"}, {"w"}},
      {{.store = "a", .what = "w"}, {"store a: w", "store #1: w"}},
      {Finding::LostCopy("a", "o"), {"store a: o is lost", "store #1: o is lost"}},
      {{Finding::Kind::kHiddenHead, "a", "h"}, {"a: " + hidden, "store #1: " + hidden}}};
  for (const auto& one : cases) {
    EXPECT_EQ(one.first.Text(), one.second.front());
    for (const std::string& text : one.second) {
      Catalog known;
      known.inventory.cluster = "prod";
      known.store_ids["a"] = "1";
      AddFinding(one.first, &known);
      known.acknowledgements = {"prod/findings/" + base::DigestToHex(base::Sha256(text))};
      AddFinding(one.first, &known);
      EXPECT_THAT(known.findings, testing::ElementsAre(one.first)) << text;
      EXPECT_THAT(known.acknowledged, testing::ElementsAre(one.first)) << text;
    }
  }
}

TEST(Findings, AnIdThatTwoStoresShareAcknowledgesNothing) {
  Catalog known;
  known.store_ids["a"] = "1";
  EXPECT_EQ(Acknowledgement(known, Finding::LostCopy("a", "o")).size(), 2u);
  known.store_ids["b"] = "1";
  EXPECT_EQ(Acknowledgement(known, Finding::LostCopy("a", "o")).size(), 1u);
}

}  // namespace
}  // namespace ledger

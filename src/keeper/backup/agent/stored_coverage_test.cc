#include "agent/stored_coverage.h"

#include "base/testing.h"

namespace agent {
namespace {

TEST(StoredCoverage, StandsStillAtTheFirstObjectThatNoStoreHas) {
  using base::Duration;
  StoredCoverage coverage;
  coverage.Captured(Duration(1));
  EXPECT_EQ(coverage.covered(), std::nullopt);
  coverage.Submitted("a");
  coverage.Captured(Duration(2));
  coverage.Submitted("b");
  coverage.Captured(Duration(3));
  coverage.Captured(Duration(4));

  coverage.Settle([](const std::string& name) { return name == "b"; });
  EXPECT_EQ(coverage.covered(), Duration(1));
  coverage.Settle([](const std::string& name) { return name == "a"; });
  EXPECT_EQ(coverage.covered(), Duration(2));
  coverage.Settle([](const std::string&) { return true; });
  EXPECT_EQ(coverage.covered(), Duration(4));
}

}  // namespace
}  // namespace agent

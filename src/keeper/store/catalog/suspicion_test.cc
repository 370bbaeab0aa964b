#include "catalog/suspicion.h"

#include "base/testing.h"
#include "catalog/prefixes.h"
#include "catalog/test_inventory.h"

namespace catalog {
namespace {

using testing::AllOf;
using testing::HasSubstr;
using testing::Not;

Object With(int64_t revision, std::map<std::string, uint64_t> counts) {
  Object full = Full(1, revision, revision);
  full.prefix_counts = std::move(counts);
  for (const auto& [prefix, count] : full.prefix_counts) full.key_count += count;
  return full;
}

TEST(Suspicion, NothingLostIsFine) {
  const Object before = With(10, {{"/registry/pods/", 1000}, {"/registry/secrets/", 50}});
  EXPECT_EQ(Suspicion(before, With(20, before.prefix_counts)), "");
  EXPECT_EQ(Suspicion(before, With(20, {{"/registry/pods/", 501}, {"/registry/secrets/", 50}})),
            "");
  EXPECT_EQ(Suspicion(before, With(20, {{"/registry/pods/", 9000}, {"/registry/secrets/", 50}})),
            "");
}

TEST(Suspicion, JobsThatAreCleanedUpWithTheirPodsHideNoOtherLoss) {
  const Object before =
      With(10, {{"/registry/jobs/", 900}, {"/registry/pods/", 2000}, {"/registry/secrets/", 50}});
  EXPECT_EQ(Suspicion(before, With(20, {{"/registry/pods/", 30}, {"/registry/secrets/", 50}})), "");
  EXPECT_THAT(Suspicion(before, With(20, {{"/registry/secrets/", 20}})),
              HasSubstr("30 keys of 50"));
}

TEST(Suspicion, MoreThanHalfOfAllKeys) {
  const Object before = With(10, {{"a/", 60}, {"b/", 60}});
  EXPECT_EQ(Suspicion(before, With(20, {{"a/", 30}, {"b/", 30}})), "");
  EXPECT_EQ(Suspicion(before, With(20, {{"a/", 29}, {"b/", 30}})),
            "in all: 61 keys of 120 are gone");
  EXPECT_EQ(Suspicion(before, With(20, {{"a/", 60}, {"b/", 40}}), {.share = 0.1}),
            "in all: 20 keys of 120 are gone");
}

TEST(Suspicion, MoreThanHalfOfALargePrefix) {
  const Object before = With(10, {{"/registry/secrets/", 100}, {"/registry/big/", 5000}});
  EXPECT_EQ(Suspicion(before, With(20, {{"/registry/secrets/", 49}, {"/registry/big/", 5000}})),
            "/registry/secrets/: 51 keys of 100 are gone");
  const Object smaller = With(10, {{"/registry/secrets/", 99}, {"/registry/big/", 5000}});
  EXPECT_EQ(Suspicion(smaller, With(20, {{"/registry/secrets/", 40}, {"/registry/big/", 5000}})),
            "");
}

TEST(Suspicion, AWholePrefixGoneUnlessItWasSmall) {
  const Object before = With(10, {{"/registry/secrets/", 10}, {"/registry/csr/", 9}, {"x/", 900}});
  EXPECT_EQ(Suspicion(before, With(20, {{"x/", 900}})), "/registry/secrets/: all 10 keys are gone");
}

TEST(Suspicion, WhatExpiresByItselfSaysNothing) {
  const Object before = With(10, {{"/registry/events/", 9000}, {"/registry/pods/", 50}});
  EXPECT_EQ(Suspicion(before, With(20, {{"/registry/pods/", 50}})), "");
  EXPECT_THAT(Suspicion(before, With(20, {{"/registry/events/", 9000}, {"/registry/pods/", 5}})),
              HasSubstr("in all: 45 keys of 50"));
}

TEST(Suspicion, WhatKubernetesCleansUpSaysNothing) {
  const Object now = With(20, {{"/registry/configmaps/", 300}});
  for (const char* prefix : {"/registry/certificatesigningrequests/", "/registry/jobs/",
                             "/registry/pods/", "/registry/argoproj.io/", "/kubernetes.io/jobs/"}) {
    EXPECT_EQ(Suspicion(With(10, {{"/registry/configmaps/", 300}, {prefix, 200}}), now), "");
  }
  EXPECT_EQ(Suspicion(With(10, {{"/registry/configmaps/", 300},
                                {"/registry/certificatesigningrequests/", 5000}}),
                      now),
            "");
  EXPECT_EQ(Suspicion(With(10, {{"/registry/configmaps/", 300}, {"/registry/pods/", 900}}), now),
            "in all: 900 keys of 1200 are gone; /registry/pods/: all 900 keys are gone");
}

TEST(Suspicion, KeysWithALeaseAreNoLossAndHideNone) {
  Object before = With(10, {{"locks/", 500}, {"data/", 50}});
  before.leased_counts = {{"locks/", 500}};
  EXPECT_EQ(Suspicion(before, With(20, {{"data/", 50}})), "");

  Object now = With(20, {{"locks/", 500}, {"data/", 5}});
  now.leased_counts = before.leased_counts;
  EXPECT_EQ(Suspicion(before, now), "in all: 45 keys of 50 are gone");
  before.leased_counts.clear();  // as an earlier release recorded it
  EXPECT_EQ(Suspicion(before, now), "");
}

TEST(Suspicion, APrefixThatIsNoLongerCountedApartIsNotGone) {
  const Object before = With(10, {{"a/", 20}, {"b/", 20}, {"(other)", 500}});
  EXPECT_EQ(Suspicion(before, With(20, {{"c/", 20}, {"b/", 20}, {"(other)", 500}})), "");
  EXPECT_THAT(Suspicion(before, With(20, {{"c/", 20}, {"(other)", 100}})), HasSubstr("in all"));
}

TEST(Suspicion, ATinyClusterIsBeingSetUp) {
  EXPECT_EQ(Suspicion(With(10, {{"a/", 9}}), With(20, {})), "");
  EXPECT_THAT(Suspicion(With(10, {{"a/", 10}}), With(20, {})), HasSubstr("all 10 keys"));
}

TEST(Suspicion, ComparesOnlyASuccessorOfTheSameTimeline) {
  const Object before = With(10, {{"a/", 1000}});
  EXPECT_EQ(Suspicion(before, With(9, {})), "");
  Object other = With(20, {});
  other.timeline = kSecond;
  EXPECT_EQ(Suspicion(before, other), "");
}

TEST(Suspicion, NamesAFewPrefixesAndCountsTheRest) {
  std::map<std::string, uint64_t> counts;
  for (int i = 0; i < 9; ++i) counts["p" + std::to_string(i) + "/"] = 20;
  const std::string reason = Suspicion(With(10, counts), With(20, {}));
  EXPECT_THAT(reason, AllOf(HasSubstr("in all: 180"), HasSubstr("p3/"), Not(HasSubstr("p4/")),
                            HasSubstr("and 5 more")));
}

TEST(Suspicion, APrefixThatIsNotNamedIsStillMissed) {
  constexpr char kPrefix[] = "/sessions/token/";
  const auto with = [&](int64_t revision, uint64_t keys) {
    std::map<std::string, uint64_t> counts = {{"/registry/pods/", 500}};
    if (keys > 0) counts[PrefixName(kPrefix, keys)] = keys;
    return With(revision, counts);
  };
  EXPECT_EQ(Suspicion(with(10, 12), with(20, 9)), "");
  EXPECT_EQ(Suspicion(with(10, 9), with(20, 0)), "");
  EXPECT_THAT(Suspicion(with(10, 12), with(20, 0)),
              testing::MatchesRegex(R"(\(prefix #..\): all 12 keys are gone)"));

  const Object of_format_2 = With(10, {{"/registry/pods/", 500}, {kPrefix, 12}});
  EXPECT_EQ(Suspicion(of_format_2, with(20, 12)), "");
  EXPECT_NE(Suspicion(of_format_2, with(20, 0)), "");
}

}  // namespace
}  // namespace catalog

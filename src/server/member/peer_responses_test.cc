#include "member/peer_responses.h"

#include <string>

#include "base/testing.h"
#include "base/wire.h"
#include "cluster/downgrade.h"
#include "proto/rpc.pb.h"

namespace member {
namespace {

TEST(PeerResponsesTest, DeeplyNestedMembersDoNotOverflowTheStack) {
  const std::string deep = std::string(300'000, '[') + std::string(300'000, ']');
  const peer::Answer response{.status = 200, .cluster_id = "c1", .body = deep};
  EXPECT_TRUE(absl::IsUnavailable(DecodeRemoteCluster(response).status()));
  EXPECT_TRUE(absl::IsUnavailable(DecodePromotion(response).status()));
}

TEST(PeerResponsesTest, OnlyAMemberCanSayThatALeaseIsGone) {
  const peer::Answer gone{.status = 404, .body = "lease not found\n"};
  EXPECT_THAT(DecodeRenewals(gone, 7, 2).value().ttls, testing::ElementsAre(base::IsOkAndHolds(0)));
  EXPECT_FALSE(DecodeTimeToLive(gone, 7).value().has_value());

  for (const peer::Answer& of_a_proxy :
       {peer::Answer{.status = 404, .body = "404 page not found\n"}, peer::Answer{.status = 200}}) {
    EXPECT_TRUE(absl::IsUnavailable(DecodeRenewals(of_a_proxy, 7, 1).status()));
    EXPECT_TRUE(absl::IsUnavailable(DecodeTimeToLive(of_a_proxy, 7).status()));
  }
}

TEST(PeerResponsesTest, AResponseCountsOnlyForItsLease) {
  etcdserverpb::LeaseKeepAliveResponse renewal;
  renewal.set_id(7);
  renewal.set_ttl(60);
  const peer::Answer renewed{.status = 200, .body = renewal.SerializeAsString()};
  EXPECT_THAT(DecodeRenewals(renewed, 7, 2).value().ttls,
              testing::ElementsAre(base::IsOkAndHolds(60)));
  EXPECT_FALSE(DecodeRenewals(renewed, 8, 1).ok());

  peer::Answer found{.status = 200};
  base::wire::AppendBytes(&found.body, 1, renewed.body);  // id and TTL have the same numbers
  EXPECT_EQ(DecodeTimeToLive(found, 7).value().value_or(LeaseTtl{}).remaining_seconds, 60);
  EXPECT_FALSE(DecodeTimeToLive(found, 8).ok());
}

TEST(PeerResponsesTest, ABatchOfRenewalsHasOneResultForEachLease) {
  peer::Answer batch{.status = 200};
  base::wire::AppendUint(&batch.body, 2, 7);
  for (const int64_t ttl : {60, 0, -1})
    base::wire::AppendUint(&batch.body, kRenewalBatchField, static_cast<uint64_t>(ttl));

  EXPECT_THAT(DecodeRenewals(batch, 7, 3).value().ttls,
              testing::ElementsAre(base::IsOkAndHolds(60), base::IsOkAndHolds(0),
                                   base::StatusIs(absl::StatusCode::kUnavailable)));
  for (const size_t count : {1, 2, 4}) EXPECT_FALSE(DecodeRenewals(batch, 7, count).ok());
}

TEST(PeerResponsesTest, TheClusterVersionMayBeUndecided) {
  ASSERT_OK_AND_ASSIGN(
      const MemberVersions versions,
      DecodeVersions(
          {.status = 200, .body = R"({"etcdserver":"3.6.8","etcdcluster":"not_decided"})"}));
  EXPECT_EQ(cluster::VersionText(versions.server), "3.6.8");
  EXPECT_FALSE(versions.cluster.has_value());
  EXPECT_FALSE(DecodeVersions({.status = 200, .body = "[]"}).ok());
}

}  // namespace
}  // namespace member

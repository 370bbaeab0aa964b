// Arbitrary bytes as a peer's response to each call of a member. None may be taken for damage of
// this member's own data, and members that are accepted survive being encoded again.
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "cluster/membership.h"
#include "member/peer_responses.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  constexpr int64_t kLease = 7;
  peer::Answer response{.cluster_id = "c1", .body = {reinterpret_cast<const char*>(data), size}};
  for (const int http_status : {200, 404, 412, 500}) {
    response.status = http_status;
    const auto remote = member::DecodeRemoteCluster(response);
    for (const absl::Status& outcome : {remote.status(), member::DecodeVersions(response).status(),
                                        member::DecodeRenewals(response, kLease, 2).status(),
                                        member::DecodeTimeToLive(response, kLease).status(),
                                        member::DecodePromotion(response).status()}) {
      CHECK(!absl::IsDataLoss(outcome));
      CHECK(!outcome.ok() || http_status == 200 || http_status == 404);
    }
    if (!remote.ok()) continue;
    for (const cluster::Member& listed : remote->members) {
      const auto again = cluster::DecodeMember(cluster::EncodeMember(listed));
      CHECK(again.ok() && again->id == listed.id && again->peer_urls == listed.peer_urls);
    }
  }
  return 0;
}

// The leases that the keys of a run have, and their TTLs, which a watch does not tell.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <string_view>
#include <unordered_map>
#include <unordered_set>
#include <vector>

#include "base/clock.h"
#include "capture/network.h"
#include "client/client.h"
#include "events/segment.h"

namespace capture {

class MetLeases {
 public:
  MetLeases(Network& network, base::Clock& clock) : network_(network), clock_(clock) {}

  // `key` has `lease` (0: none) from `revision` on, which was not there at the wall time `since`
  // (0: unknown).
  void Meet(std::string_view key, int64_t lease, int64_t revision, base::Duration since);

  // Whether a TTL is missing, and the member has answered the last look-up.
  bool worth_asking() const { return !waiting_.empty() && member_answers_; }

  // Asks for the missing TTLs, many in one round trip, up to the first that gets no answer.
  void LookUp(client::Client& member);

  struct Grants {
    std::vector<events::LeaseGrant> all;
    bool complete = true;  // the member has answered for each
  };
  // Those of the leases that were met since the last call, for a segment.
  Grants Take(client::Client& member);

 private:
  struct Waiting {
    int64_t id = 0;
    int64_t revision = 0;
    base::Duration since{0};
  };

  void Forget();

  Network& network_;
  base::Clock& clock_;
  std::unordered_set<int64_t> known_;
  std::unordered_map<size_t, int64_t> lease_by_key_;  // by its hash
  std::deque<Waiting> waiting_;
  std::vector<events::LeaseGrant> grants_;
  bool member_answers_ = true;
};

}  // namespace capture

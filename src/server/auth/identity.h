// Who makes a request. It travels in the header of the request's raft entry.
#pragma once

#include <cstdint>
#include <string>

namespace auth {

struct Identity {
  std::string user;
  // The auth revision at which the user was identified. Key operations are refused once it is old.
  uint64_t revision = 0;

  // A certificate without a common name is not anonymous: it has a revision, but no rights.
  bool anonymous() const { return user.empty() && revision == 0; }
};

}  // namespace auth

// A recovery cannot ask a cluster for its hosts: it finds them by the backups, the journals and the
// members that are left. Blocking; for one thread.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "engine/fleet.h"
#include "recover/roster.h"

namespace recover {

class Fleet : public engine::Fleet {
 public:
  using engine::Fleet::Fleet;

  // Replaces `seen->hosts` by the hosts of the placement and of every member that the evidence
  // names. AlreadyExists if somebody else has the lock of one; a host's other errors are in it.
  // Where the stores have no bundle, it adds BorrowedBundles().
  absl::Status Observe(const Placement& placement, Observations* seen);
  // Follows Observe(): CompareData() of the members that have a quorum.
  void CompareMembers(const Placement& placement, Observations* seen);

 private:
  absl::Status ReadHosts(const Placement& placement, Observations* seen);
  absl::Status ReadHost(const Remote& remote, const Known& known, const Seat& seat, Host* host,
                        std::optional<MemberClient>* responding) const;

  std::map<std::string, std::optional<MemberClient>> responding_;  // by destination
};

}  // namespace recover

// Serves the requests of other members that are not raft's: the server side of PeerClient, with
// etcd's paths, status codes and bodies. It knows no sockets; api::PeerHttp adapts it to HTTP.
// Thread-safe. `done` runs on any thread, perhaps the caller's.
#pragma once

#include <string>
#include <string_view>

#include "absl/functional/any_invocable.h"
#include "member/apply/state_machine.h"
#include "member/lease_service.h"
#include "member/options.h"
#include "member/status.h"

namespace member {

struct PeerResponse {
  int status = 200;
  std::string_view content_type = "text/plain; charset=utf-8";  // a literal
  std::string body;
};

class PeerService {
 public:
  using Done = absl::AnyInvocable<void(PeerResponse)>;

  // All of them outlive the service.
  struct Parts {
    const MemberOptions& options;
    const MemberStatus& status;
    StateMachine& state;
    LeaseService& leases;
  };
  explicit PeerService(const Parts& parts) : parts_(parts) {}

  // GET /members and GET /version.
  std::string MembersJson() const;
  std::string VersionJson() const;
  // POST /leases and POST /leases/internal.
  void RenewLease(const std::string& body, Done done);
  void LeaseTimeToLive(std::string_view body, Done done);

  // Empty while unknown.
  std::string storage_version() const;

 private:
  const Parts parts_;
};

}  // namespace member

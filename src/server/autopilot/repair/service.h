// The peer routes through which a member helps another one to replace its db. Thread-safe.
#pragma once

#include <memory>
#include <string_view>
#include <utility>

#include "api/context.h"
#include "member/member.h"
#include "net/http.h"
#include "repair/caller.h"

namespace repair {

// Both respond with the applied raft index in kIndexHeader, in hex.
inline constexpr std::string_view kStatePath = "/engram/repair/state";  // EncodeFingerprints
inline constexpr std::string_view kDbPath = "/engram/repair/db";        // an image of the db file
inline constexpr std::string_view kIndexHeader = "X-Engram-Index";

class Service final : public net::HttpHandler {
 public:
  // `next` serves all other paths. Both outlive the service.
  Service(member::Member& member, OwnIdentity own, net::HttpHandler& next)
      : member_(member), own_(std::move(own)), next_(next) {}
  void OnRequest(std::shared_ptr<net::HttpExchange> exchange) override;
  // Before the member and the loops stop.
  void Stop() {
    stopping_.Set();
    worker_.Stop();
  }

 private:
  void SendState(const std::shared_ptr<net::HttpExchange>& exchange);

  member::Member& member_;
  const OwnIdentity own_;
  net::HttpHandler& next_;
  net::Interrupt stopping_;
  api::TaskLane worker_{/*threads=*/1, /*queue_max=*/16};
};

}  // namespace repair

// Ends the streams that require a leader (metadata `hasleader: true`) once this member has had none
// for three election timeouts, so that their clients move to another member. A normal election is
// shorter and ends no stream. One instance per loop; loop thread only.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "base/clock.h"
#include "net/loop.h"
#include "rpc/call.h"

namespace api {

class LeaderMonitor {
 public:
  // `loop` must be stopped before the monitor is destroyed.
  LeaderMonitor(net::Loop& loop, base::Duration election_timeout, std::function<bool()> has_leader);

  // `stream` lives on the monitor's loop and was accepted while there was a leader.
  void Add(rpc::Call& stream);

 private:
  void Check();

  net::Loop& loop_;
  const base::Duration election_timeout_;
  const std::function<bool()> has_leader_;
  std::vector<std::weak_ptr<rpc::Call>> streams_;  // a check is scheduled unless this is empty
  int checks_without_leader_ = 0;                  // consecutive
};

}  // namespace api

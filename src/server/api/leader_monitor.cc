#include "api/leader_monitor.h"

#include <utility>

#include "member/errors.h"

namespace api {
namespace {

constexpr int kChecksWithoutLeaderMax = 3;  // as etcd

}  // namespace

LeaderMonitor::LeaderMonitor(net::Loop& loop, base::Duration election_timeout,
                             std::function<bool()> has_leader)
    : loop_(loop), election_timeout_(election_timeout), has_leader_(std::move(has_leader)) {}

void LeaderMonitor::Add(rpc::Call& stream) {
  if (streams_.empty()) loop_.RunAfter(election_timeout_, [this] { Check(); });
  streams_.push_back(stream.weak_from_this());
  checks_without_leader_ = 0;
}

void LeaderMonitor::Check() {
  checks_without_leader_ = has_leader_() ? 0 : checks_without_leader_ + 1;
  if (checks_without_leader_ >= kChecksWithoutLeaderMax) {
    for (const std::weak_ptr<rpc::Call>& weak : std::exchange(streams_, {})) {
      if (const rpc::CallPtr stream = weak.lock()) stream->Abort(member::NoLeaderError());
    }
    return;
  }

  std::erase_if(streams_, [](const std::weak_ptr<rpc::Call>& weak) { return weak.expired(); });
  if (!streams_.empty()) loop_.RunAfter(election_timeout_, [this] { Check(); });
}

}  // namespace api

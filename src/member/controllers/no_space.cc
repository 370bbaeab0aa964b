#include "member/controllers/no_space.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/log.h"
#include "proto/rpc.pb.h"

namespace member {
namespace {

namespace pb = etcdserverpb;

constexpr base::Duration kLiftCheckInterval = std::chrono::seconds(4);

pb::AlarmRequest NoSpaceRequest(pb::AlarmRequest::AlarmAction action, uint64_t member_id) {
  pb::AlarmRequest request;
  request.set_action(action);
  request.set_memberid(member_id);
  request.set_alarm(pb::NOSPACE);
  return request;
}

}  // namespace

void NoSpaceAlarm::Tick(base::Duration now) {
  // In a cluster of one, such a write is only replayed: it was admitted here before.
  if (context_.state.quota().TakeExceeded() &&
      context_.state.membership().view()->members.size() > 1)
    Raise([](const absl::Status&) {});  // if that fails, the next write tries again

  if (!context_.options.auto_disarm_no_space || now < next_lift_check_) return;
  next_lift_check_ = now + kLiftCheckInterval;
  LiftIfThereIsRoom();
}

void NoSpaceAlarm::Raise(StatusCallback done) {
  if (context_.state.alarms().HasNoSpace()) return done(absl::OkStatus());
  LOG_WARN("message exceeded backend quota; raising alarm",
           {"quota-size-bytes", context_.state.quota().bytes()},
           {"db-size-bytes", context_.backend.sizes().file_bytes},
           {"local-member-id", base::IdToHex(context_.id)});
  context_.raft.Propose(
      RequestKind::kAlarm,
      NoSpaceRequest(pb::AlarmRequest::ACTIVATE, context_.id).SerializeAsString(),
      std::make_unique<CallbackProposal>(
          [reply = std::move(done)](const ApplyResult& result) mutable { reply(result.status); }));
}

void NoSpaceAlarm::LiftIfThereIsRoom() {
  const std::vector<Alarm> raised = context_.state.alarms().List(pb::NOSPACE);
  // Nobody else would lift the alarm of a member that was removed.
  const auto view = context_.state.membership().view();
  for (const Alarm& alarm : raised) {
    if (!context_.status.is_leader || !view->removed.contains(alarm.member_id)) continue;
    LOG_INFO("lifting the NOSPACE alarm of a removed member",
             {"member-id", base::IdToHex(alarm.member_id)});
    context_.Propose(RequestKind::kAlarm,
                     NoSpaceRequest(pb::AlarmRequest::DEACTIVATE, alarm.member_id));
  }
  const auto is_own = [this](const Alarm& alarm) { return alarm.member_id == context_.id; };
  if (std::none_of(raised.begin(), raised.end(), is_own)) return;
  // Room for the largest request, so that the alarm does not flap.
  if (!context_.state.quota().HasRoom(context_.options.max_request_bytes)) return;
  LOG_INFO("there is room again; lifting the NOSPACE alarm",
           {"local-member-id", base::IdToHex(context_.id)});
  context_.Propose(RequestKind::kAlarm, NoSpaceRequest(pb::AlarmRequest::DEACTIVATE, context_.id));
}

}  // namespace member

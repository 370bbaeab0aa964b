#include <vector>

#include "base/wire.h"
#include "member/apply/requests.h"
#include "member/views.h"
#include "proto/rpc.pb.h"

namespace member {

namespace pb = etcdserverpb;

ApplyResult ApplyAlarmRequest(const ApplyContext& c) {
  if (!HasWholeFields(c.request.message)) {
    return c.Failed(absl::InternalError("malformed alarm in the log"));
  }
  const Alarm wanted{.member_id = VarintField(c.request.message, 2),
                     .type = static_cast<int>(VarintField(c.request.message, 3))};
  std::vector<Alarm> answer;
  switch (static_cast<int32_t>(VarintField(c.request.message, 1))) {
    case pb::AlarmRequest::GET:
      answer = c.state.alarms().List(wanted.type);
      break;
    case pb::AlarmRequest::ACTIVATE:
      answer = c.state.alarms().Activate(wanted);
      for (const auto& a : answer) c.observer.OnAlarm(a, true);
      break;
    case pb::AlarmRequest::DEACTIVATE:
      answer = c.state.alarms().Deactivate(wanted);
      for (const auto& a : answer) c.observer.OnAlarm(a, false);
      break;
    default:
      break;  // refused by the API; an entry of another server has no effect
  }
  ApplyResult result{.revision = c.state.store().current_revision()};
  for (const auto& a : answer) base::wire::AppendBytes(&result.body, 2, EncodeAlarm(a));
  return result;
}

}  // namespace member

#include "member/controllers/no_space.h"

#include <memory>
#include <utility>

#include "base/bytes.h"
#include "base/log.h"
#include "proto/rpc.pb.h"

namespace member {
namespace {

namespace pb = etcdserverpb;

constexpr base::Duration kLiftCheckInterval = std::chrono::seconds(4);
constexpr int kAlarmOwnerPatience = 10;  // election timeouts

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
      context_.state.membership().view()->members.size() > 1) {
    if (context_.options.quota_counts_live_pages) {
      suspects_no_space_ = true;
    } else {
      Raise([](const absl::Status&) {});  // if that fails, the next write tries again
    }
  }
  if (suspects_no_space_ && !judging_) JudgeOnceCaughtUp();

  if (!context_.options.auto_disarm_no_space || now < next_lift_check_) return;
  next_lift_check_ = now + kLiftCheckInterval;
  LiftIfThereIsRoom(now);
}

void NoSpaceAlarm::Raise(StatusCallback done) {
  if (context_.state.alarms().HasNoSpace()) return done(absl::OkStatus());
  if (MayFreePages()) {
    suspects_no_space_ = true;
    return done(absl::OkStatus());
  }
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

// Only a quota of live pages gains from a compaction.
bool NoSpaceAlarm::MayFreePages() const {
  return context_.options.quota_counts_live_pages &&
         context_.state.store().stats().compactions_running > 0;
}

// A member that catches up applies puts faster than the compactions between them free pages. Its
// size says something about the cluster only once it has applied the log and finished those.
void NoSpaceAlarm::JudgeOnceCaughtUp() {
  judging_ = true;
  context_.raft.Read([this](const absl::Status& read) {
    context_.raft.Post([this, caught_up = read.ok()] {
      judging_ = false;
      if (!caught_up || MayFreePages()) return;
      suspects_no_space_ = false;
      if (!context_.state.quota().HasRoom(1)) Raise([](const absl::Status&) {});
    });
  });
}

void NoSpaceAlarm::LiftIfThereIsRoom(base::Duration now) {
  // Room for the largest request, so that the alarm does not flap.
  const bool has_room = context_.state.quota().HasRoom(context_.options.max_request_bytes);
  const auto view = context_.state.membership().view();
  const auto unreachable_before = std::exchange(unreachable_since_, {});
  for (const Alarm& alarm : context_.state.alarms().List(pb::NOSPACE)) {
    const uint64_t owner = alarm.member_id;
    if (owner == context_.id) {
      if (!has_room) continue;
      LOG_INFO("there is room again; lifting the NOSPACE alarm",
               {"local-member-id", base::IdToHex(owner)});
    } else if (!context_.status.is_leader) {
      continue;
    } else if (view->removed.contains(owner)) {
      LOG_INFO("lifting the NOSPACE alarm of a removed member",
               {"member-id", base::IdToHex(owner)});
    } else if (!view->members.contains(owner)) {
      // A restored snapshot has the alarms of the cluster that it was taken of.
      if (!has_room) continue;
      LOG_INFO("there is room; lifting the NOSPACE alarm of an id that is not a member",
               {"member-id", base::IdToHex(owner)});
    } else {
      if (context_.transport.ActiveSince(owner).has_value()) continue;
      const auto known = unreachable_before.find(owner);
      const base::Duration since = known == unreachable_before.end() ? now : known->second;
      unreachable_since_[owner] = since;
      if (!has_room || now - since < kAlarmOwnerPatience * context_.options.election_timeout())
        continue;
      // It raises the alarm again if it returns without room.
      LOG_INFO("there is room; lifting the NOSPACE alarm of an unreachable member",
               {"member-id", base::IdToHex(owner)});
    }
    context_.Propose(RequestKind::kAlarm, NoSpaceRequest(pb::AlarmRequest::DEACTIVATE, owner));
  }
}

}  // namespace member

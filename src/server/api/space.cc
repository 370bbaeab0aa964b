#include "api/space.h"

#include <algorithm>
#include <string>
#include <utility>

#include "api/access.h"
#include "member/errors.h"
#include "proto/engram.pb.h"
#include "space/admission.h"

namespace api {
namespace {

constexpr base::Duration kWriteDelayMax = std::chrono::seconds(3);
constexpr base::Duration kWriteDelayStep = std::chrono::milliseconds(20);

struct DelayedWrite {
  rpc::CallPtr call;
  std::string request;
  UnaryHandler handler;
  WaitingCall counted;
};

bool MayDelay(const Context& context, const rpc::Call& call) {
  return context.clock.Monotonic() < call.started_at() + kWriteDelayMax;
}

void DelayWrite(const Context& context, DelayedWrite write) {
  net::Loop& loop = write.call->loop();
  loop.RunAfter(kWriteDelayStep, [&context, held = std::move(write)]() mutable {
    if (held.call->done()) return;
    if (context.options.admission->delays_any() && MayDelay(context, *held.call))
      return DelayWrite(context, std::move(held));
    held.handler(context, std::move(held.call), held.request);
  });
}

bool AutopilotAdmitsAll(const Context& context) {
  return context.options.admission == nullptr || context.options.admission->AdmitsAll();
}

// NOLINTNEXTLINE(performance-unnecessary-value-param): it is a UnaryHandler
void ServeUsage(const Context& context, rpc::CallPtr call, std::string_view) {
  const mvcc::UsageSample sample = context.options.admission->meter().Sample();
  engrampb::UsageResponse response;
  response.set_revision(context.member.store().current_revision());
  response.set_compact_revision(std::max<int64_t>(context.member.store().compact_revision(), 0));
  response.set_db_bytes(context.member.backend().sizes().file_bytes);
  response.set_folded(sample.folded);
  for (const auto& [prefix, counts] : sample.rows) {
    engrampb::PrefixUsage& row = *response.add_prefixes();
    row.set_prefix(prefix);
    row.set_keys(static_cast<uint64_t>(counts.keys));
    row.set_live_bytes(static_cast<uint64_t>(counts.live_bytes));
    row.set_history_versions(static_cast<uint64_t>(counts.history_versions));
    row.set_history_bytes(static_cast<uint64_t>(counts.history_bytes));
    row.set_uncompacted_writes(static_cast<uint64_t>(counts.uncompacted_writes));
    row.set_writes(static_cast<uint64_t>(counts.writes));
    row.set_written_bytes(static_cast<uint64_t>(counts.written_bytes));
  }
  call->Respond(rpc::Message(response.SerializeAsString()));
}

}  // namespace

bool PassesAutopilot(const Context& context, const rpc::CallPtr& call, const member::TxnView& txn,
                     std::string_view request, UnaryHandler handler) {
  if (AutopilotAdmitsAll(context)) return true;
  // A refusal tells whether a key exists. Without permission, the write fails when it is applied.
  if (!CheckRead(context, *call, txn).ok()) return true;

  space::Admission& admission = *context.options.admission;
  const space::Verdict verdict = admission.Judge(txn);
  if (verdict == space::Verdict::kRefuse) {
    call->Finish(member::NoSpaceError());
    return false;
  }
  if (verdict == space::Verdict::kAdmit) return true;
  const bool overdue = !MayDelay(context, *call);
  if (overdue && admission.AdmitOverdue(std::ssize(request))) return true;
  WaitingCall counted(request.size());
  if (!overdue && counted.admitted()) {
    admission.CountDelay();
    DelayWrite(context, {call, std::string(request), handler, std::move(counted)});
  } else {
    call->Finish(member::TooManyRequestsError());
  }
  return false;
}

bool PassesAutopilot(const Context& context, const rpc::CallPtr& call, const member::PutView& put,
                     std::string_view request, UnaryHandler handler) {
  return AutopilotAdmitsAll(context) ||
         PassesAutopilot(context, call, member::TxnView{.success = {put}}, request, handler);
}

void RegisterSpace(rpc::Server& server, const Context& context) {
  if (context.options.admission != nullptr)
    RegisterUnary(server, context, "/engrampb.Space/Usage", ServeUsage);
}

}  // namespace api

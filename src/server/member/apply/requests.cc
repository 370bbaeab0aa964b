#include "member/apply/requests.h"

#include "base/status.h"
#include "base/wire.h"
#include "member/errors.h"
#include "member/views.h"

namespace member {

absl::Status Admit(const ApplyContext& c, uint64_t cost, PermissionCheck permitted) {
  if (c.state.alarms().HasCorrupt()) return CorruptError();
  if (cost > 0 && c.state.alarms().HasNoSpace()) return NoSpaceError();
  if (c.state.auth().enabled()) RETURN_IF_ERROR(permitted(c.state.auth().current()));
  // For a client of this member, the quota was checked before the write was proposed.
  if (c.proposal == nullptr) c.state.quota().NoteRemoteWrite(cost);
  return absl::OkStatus();
}

absl::Status Admit(const ApplyContext& c, uint64_t cost) {
  return Admit(c, cost, [](const auth::Policy&) { return absl::OkStatus(); });
}

bool HasWholeFields(std::string_view message) {
  base::wire::Reader r(message);
  while (r.Next()) {
  }
  return r.ok();
}

int64_t Int64Field(std::string_view message, uint32_t field) {
  return static_cast<int64_t>(VarintField(message, field));
}

}  // namespace member

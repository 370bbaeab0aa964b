#include "member/controllers/compactor.h"

#include "base/log.h"
#include "proto/rpc.pb.h"

namespace member {

Compactor::Compactor(const ControllerContext& context)
    : context_(context),
      schedule_(context.options.auto_compaction_mode, context.options.auto_compaction_period,
                context.options.auto_compaction_revisions, context.Now()) {}

void Compactor::Tick(base::Duration now) {
  const auto due =
      schedule_.Due(now, context_.state.store().current_revision(), context_.status.is_leader);
  if (!due) return;
  LOG_INFO("starting auto compaction", {"revision", *due});
  etcdserverpb::CompactionRequest request;
  request.set_revision(*due);
  context_.Propose(
      RequestKind::kCompaction, request, [revision = *due](const absl::Status& outcome) {
        if (outcome.ok() || absl::IsOutOfRange(outcome)) {
          LOG_INFO("completed auto compaction", {"revision", revision});
        } else {
          LOG_WARN("failed auto compaction", {"revision", revision}, {"error", outcome});
        }
      });
}

}  // namespace member

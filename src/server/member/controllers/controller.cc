#include "member/controllers/controller.h"

#include <google/protobuf/message_lite.h>

#include <memory>

namespace member {

void ControllerContext::Propose(RequestKind kind, const google::protobuf::MessageLite& request,
                                StatusCallback done) const {
  CallbackProposal::Fn on_result;
  if (done != nullptr) {
    on_result = [&inbox = raft, reply = std::move(done)](const ApplyResult& result) mutable {
      inbox.Post([run = std::move(reply), outcome = result.status]() mutable { run(outcome); });
    };
  }
  raft.Propose(kind, request.SerializeAsString(),
               std::make_unique<CallbackProposal>(std::move(on_result)));
}

}  // namespace member

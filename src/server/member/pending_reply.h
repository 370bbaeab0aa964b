// Holds a call's completion while it travels in a task. An executor that has stopped destroys its
// tasks; the call then ends with "server stopped".
#pragma once

#include <type_traits>
#include <utility>

#include "absl/status/status.h"
#include "member/errors.h"
#include "member/proposal.h"

namespace member {

// `Reply` is a ProposalPtr, or a callback that accepts a status.
template <typename Reply>
class PendingReply {
 public:
  explicit PendingReply(Reply reply) : reply_(std::move(reply)) {}
  PendingReply(PendingReply&& other) noexcept : reply_(other.Take()) {}
  PendingReply& operator=(PendingReply&&) = delete;
  ~PendingReply() {
    if (reply_ == nullptr) return;
    if constexpr (std::is_same_v<Reply, ProposalPtr>) {
      reply_->Done({.status = StoppedError()});
    } else {
      reply_(StoppedError());
    }
  }

  // The caller has to complete it now.
  Reply Take() { return std::exchange(reply_, nullptr); }

 private:
  Reply reply_;
};

}  // namespace member

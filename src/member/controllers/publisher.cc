#include "member/controllers/publisher.h"

#include <fmt/ranges.h>

#include <string>
#include <utility>

#include "base/bytes.h"
#include "base/log.h"
#include "member/errors.h"
#include "proto/internal.pb.h"

namespace member {

void Publisher::Tick(base::Duration now) {
  if (!published_ && now >= next_attempt_ && context_.status.leader != raft::kNoNode) Publish(now);
  MarkReadyIfDue();
}

void Publisher::WhenReady(absl::AnyInvocable<void()> done) {
  if (ready()) return done();
  waiting_.push_back(std::move(done));
}

void Publisher::Publish(base::Duration now) {
  const MemberOptions& options = context_.options;
  next_attempt_ = now + options.request_timeout();
  etcdserverpb::ClusterMemberAttrSetRequest request;
  request.set_member_id(context_.id);
  request.mutable_member_attributes()->set_name(options.name);
  for (const std::string& url : options.client_urls)
    request.mutable_member_attributes()->add_client_urls(url);
  context_.Propose(RequestKind::kClusterMemberAttrSet, request,
                   [this](const absl::Status& outcome) { OnOutcome(outcome); });
}

void Publisher::OnOutcome(const absl::Status& outcome) {
  if (published_) return;
  // The latter lasts only while this member applies a backlog.
  if (outcome == TimeoutLeaderFailError() || outcome == TooManyRequestsError()) return RetrySoon();
  if (!outcome.ok()) {
    LOG_WARN("failed to publish local member to cluster through raft",
             {"local-member-id", base::IdToHex(context_.id)}, {"error", outcome});
    return;
  }

  published_ = true;
  const MemberOptions& options = context_.options;
  LOG_INFO("published local member to cluster through raft",
           {"local-member-id", base::IdToHex(context_.id)},
           {"local-member-attributes", fmt::format("{{Name:{} ClientURLs:[{}]}}", options.name,
                                                   fmt::join(options.client_urls, " "))},
           {"cluster-id", base::IdToHex(context_.cluster_id)},
           {"publish-timeout", base::DurationText(options.request_timeout())});
  MarkReadyIfDue();
}

void Publisher::MarkReadyIfDue() {
  if (!published_ || ready()) return;
  // A learner that was added in place of a voter serves only once it is one.
  const auto view = context_.state.membership().view();
  const cluster::Member* self = view->Find(context_.id);
  if (self != nullptr &&
      (self->promote_when_ready || self->is_learner != context_.status.is_learner))
    return;
  ready_.store(true);
  for (auto& done : std::exchange(waiting_, {})) done();
}

}  // namespace member

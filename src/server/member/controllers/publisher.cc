#include "member/controllers/publisher.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/log.h"
#include "member/errors.h"
#include "proto/internal.pb.h"

namespace member {

void Publisher::Tick(base::Duration now) {
  // To the others, published client URLs mean that this member's log holds more than the founding
  // entries of term 1. Until it is ready it applies only what it has synced, so they are right even
  // after a power cut.
  const MemberStatus& status = context_.status;
  if (!ready() && now >= next_attempt_ && status.leader != raft::kNoNode &&
      status.applied_index > 0 && context_.backend.term() != 1) {
    published_ ? PromoteSelf(now) : Publish(now);
  }
  MarkReadyIfDue();
  if (!ready() && status.leader == raft::kNoNode && now >= next_warning_) WarnIfMoved(now);
}

// As text, since the resolver may be what is wrong.
void Publisher::WarnIfMoved(base::Duration now) {
  next_warning_ = now + std::chrono::seconds(30);
  const auto view = context_.state.membership().view();
  const cluster::Member* const self = view->Find(context_.id);
  if (self == nullptr || std::ranges::is_permutation(self->peer_urls, context_.options.peer_urls))
    return;
  std::vector<std::string> stored;
  for (const auto& [id, listed] : view->members)
    stored.insert(stored.end(), listed.peer_urls.begin(), listed.peer_urls.end());
  LOG_WARN(
      "no leader: members call each other at their stored peer URLs, not at those of the flags",
      {"stored-peer-urls", stored}, {"initial-advertise-peer-urls", context_.options.peer_urls},
      {"hint",
       "if the members have moved, give a majority its old addresses back, and move one at a "
       "time with 'engramctl member update'. Or stop all, start the one with the newest data "
       "once with --force-new-cluster, update its URL, and add the others with empty data "
       "directories"});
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
  next_attempt_ = context_.Now() + 2 * context_.options.election_timeout();
  const MemberOptions& options = context_.options;
  LOG_INFO("published local member to cluster through raft",
           {"local-member-id", base::IdToHex(context_.id)},
           {"local-member-attributes", fmt::format("{{Name:{} ClientURLs:[{}]}}", options.name,
                                                   fmt::join(options.client_urls, " "))},
           {"cluster-id", base::IdToHex(context_.cluster_id)},
           {"publish-timeout", base::DurationText(options.request_timeout())});
  MarkReadyIfDue();
}

// A leader that is etcd does not know that this learner stands for a voter. The learner has applied
// its own entry, so it has caught up.
void Publisher::PromoteSelf(base::Duration now) {
  const auto view = context_.state.membership().view();
  const cluster::Member* self = view->Find(context_.id);
  if (self == nullptr || !self->promote_when_ready) return;
  next_attempt_ = now + context_.options.request_timeout();
  LOG_INFO("proposing the promotion of this member, which was added in place of a voter",
           {"local-member-id", base::IdToHex(context_.id)});
  context_.raft.ProposeConfChange(
      {.type = raft::ConfChangeType::kAddNode,
       .node_id = context_.id,
       .context =
           cluster::EncodeChangeContext({.member = {.id = context_.id}, .is_promote = true})},
      std::make_unique<CallbackProposal>([](const ApplyResult& result) {
        if (result.status.ok()) return;
        LOG_WARN("this member serves no clients until 'member promote' has made it a voter",
                 {"error", result.status});
      }));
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

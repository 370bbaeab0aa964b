// Replaces a member that has lost its data: removes its old id, moves its files aside, adds it as a
// learner and promotes it. Each step follows from what is observed, so a start after a crash
// resumes. Blocking; one thread.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "cluster/membership.h"
#include "member/options.h"
#include "replace/decide.h"
#include "replace/others.h"

namespace member {
class Member;
}

namespace replace {

enum class StartKind : uint8_t { kRestart, kFirstStart, kJoin };

// Call it before a member starts, with its peer port open. `found` is what an earlier start has
// shown. Waits for as long as waiting may help, and makes `options` join the cluster if the member
// has a new id. The error says why it must not start. If it has to wait for longer than `patience`
// and has begun nothing, it returns kRestart, so that the caller can try to repair the files.
absl::StatusOr<StartKind> PrepareStart(std::optional<Cause> found, Others& others,
                                       member::MemberOptions* options,
                                       std::optional<base::Duration> patience = std::nullopt);

// The same for a pod without usable data, whose peers at `peer_urls` have a quorum. It adds itself
// if it is not listed, and does not wait: an error says why it has not joined yet.
absl::Status TryToJoinAsPod(const OwnData& data, const std::set<std::string>& peer_urls,
                            Others& others, member::MemberOptions* options);

// The client URLs that `view` gives for its own member.
std::vector<std::string> ClientUrlsOf(const PeerView& view);

// What a running member knows of itself.
struct Standing {
  cluster::Membership::ViewPtr membership;
  uint64_t leader = 0;
  bool is_learner = false;
  bool has_promotion_lease = false;
  uint64_t cluster_id = 0;
};
Standing StandingOf(member::Member& member);

// Call it once member `id` has caught up. Ends a pending replacement, and returns when the member
// has its vote back. An error of `standing` ends the wait.
absl::Status FinishStart(const member::MemberOptions& options, uint64_t id, Others& others,
                         absl::FunctionRef<absl::StatusOr<Standing>()> standing);

// For a running member that is the only voter; see HasLostItsCluster. Makes no request unless a
// stranger has called.
bool IsCalledByItsCluster(const member::MemberOptions& options, const LoneVoter& voter,
                          absl::FunctionRef<cluster::Membership::ViewPtr()> membership,
                          Others& others);

}  // namespace replace

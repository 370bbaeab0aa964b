// A member that runs as a pod of a StatefulSet: reads the facts for table.h, and carries out its
// steps. One object lasts as long as the process, through all starts of its member.
//
//   PrepareStart ──▶ Member::Start ──▶ (caught up) Admit ──▶ replace::FinishStart ──▶ clients
//                         └──▶ Watch, Watch, ... on another thread ──▶ OnClosed
#pragma once

#include <atomic>
#include <optional>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "base/mutex.h"
#include "member/member.h"
#include "pods/table.h"
#include "pods/waiting.h"
#include "replace/replace.h"

namespace pods {

inline constexpr base::Duration kWatchInterval = std::chrono::milliseconds(250);
// After SIGTERM. The chart's grace period is 10 s longer.
inline constexpr base::Duration kStayTimeMax = std::chrono::seconds(50);

struct PodOptions {
  Names names;
  std::string uid;  // Kubernetes' id of the pod, which outlasts its containers
  std::string restore = kRestoreLatest;
  base::Duration undo_until{};
  int bcrypt_cost = 10;
};

class Pod {
 public:
  // `release` and `clock` outlive this.
  Pod(PodOptions options, Release& release, const base::Clock& clock);

  // --- the starting thread ---
  // In place of replace::PrepareStart. It waits, and says for what, where that would fail.
  // `options` has no other member in its initial cluster.
  absl::StatusOr<replace::StartKind> PrepareStart(std::optional<replace::Cause> found,
                                                  std::optional<base::Duration> patience,
                                                  replace::Others& others,
                                                  member::MemberOptions* options);
  // Returns once the member may be promoted and serve: the record has it, and auth is on. An error
  // of `loss` ends the wait.
  absl::Status Admit(member::Member& member, absl::FunctionRef<absl::Status()> loss);
  // After the last Watch of a member.
  void OnClosed();

  // --- the watching thread ---
  // Every kWatchInterval while the member is open. An error has a Fault, for the supervisor.
  absl::Status Watch(member::Member& member);

  // --- any thread ---
  PodState state() const;
  const Names& names() const { return options_.names; }
  // On SIGTERM. The process should end once MayStop(), and after kStayTimeMax at the latest.
  void BeginStop() { is_stopping_ = true; }
  bool MayStop() const;

 private:
  class Starter;

  absl::Status ReadAdmission(const member::MemberOptions& options);
  absl::Status WriteAdmission(const member::MemberOptions& options, const Admission& admission);
  std::optional<Admission> admission() const;
  void Publish(const PodState& state);
  // Without its peers.
  Surroundings ReadRelease();
  void AskPeers(const cluster::Membership::View& view, Surroundings* around);
  MemberFacts FactsOf(member::Member& member) const;
  absl::Status UpdateRecord(member::Member& member, MemberFacts facts);
  absl::Status TryToAdmit(member::Member& member);
  absl::Status Take(const RunDecision& decision, member::Member& member, const MemberFacts& facts);
  absl::Status CheckNotLeftOut(const MemberFacts& facts);
  absl::Status Retire(const RunDecision& decision, uint64_t cluster_id);

  const PodOptions options_;
  Release& release_;
  const base::Clock& clock_;
  WaitLog watch_log_;
  base::Duration next_look_{};                    // monotonic
  base::Duration next_position_{};                // monotonic
  std::optional<base::Duration> left_out_since_;  // monotonic
  bool has_looked_while_stopping_ = false;
  std::atomic<bool> is_stopping_{false};
  std::atomic<bool> may_campaign_{false};
  std::atomic<bool> has_let_go_{false};
  std::atomic<uint64_t> next_epoch_{0};       // above 0: it goes on alone at the next start
  std::atomic<uint64_t> retired_cluster_{0};  // of its files, while the record names another
  std::atomic<bool> may_be_member_{false};    // although it has ended as removed
  mutable base::Mutex mutex_;
  PodState state_ ABSL_GUARDED_BY(mutex_);
  std::optional<Admission> admission_ ABSL_GUARDED_BY(mutex_);  // as on the volume
};

}  // namespace pods

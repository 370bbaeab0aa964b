#include "member/fitness.h"

#include <algorithm>
#include <tuple>

namespace member {
namespace {

constexpr int kSlowSyncsMin = 3;
// One commit may write 64 MiB, and nobody waits for it.
constexpr base::Duration kDbWaitMax = std::chrono::seconds(5);

}  // namespace

std::string_view FitnessText(Fitness fitness) {
  switch (fitness) {
    case Fitness::kFit:
      return "it is fit to lead";
    case Fitness::kSlowWal:
      return "its WAL syncs are slow";
    case Fitness::kBehind:
      return "it is far behind with applying entries";
    case Fitness::kUnverified:
      return "it has not passed the initial corruption check";
    case Fitness::kCorrupt:
      return "a CORRUPT alarm names it, or its db is damaged";
    case Fitness::kDbHangs:
      return "its db is not written in time: the disk is slow, or a request takes long to apply";
    case Fitness::kWalHangs:
      return "the disk of its WAL does not respond";
    case Fitness::kSilent:
      break;
  }
  return "it does not respond";
}

Fitness FitnessOf(const FitnessFacts& facts, base::Duration election_timeout) {
  if (facts.wal_wait >= election_timeout / 2) return Fitness::kWalHangs;
  if (facts.db_wait >= kDbWaitMax) return Fitness::kDbHangs;
  if (facts.named_by_corrupt_alarm || facts.damaged) return Fitness::kCorrupt;
  if (!facts.verified) return Fitness::kUnverified;
  if (facts.backlogged || facts.unapplied_entries > kUnappliedEntriesMax) return Fitness::kBehind;
  return facts.slow_syncs >= kSlowSyncsMin ? Fitness::kSlowWal : Fitness::kFit;
}

raft::NodeId BestSuccessor(std::span<const Successor> successors) {
  const auto is_better = [](const Successor& a, const Successor& b) {
    return std::tie(a.fitness, b.match, a.connected_since) <
           std::tie(b.fitness, a.match, b.connected_since);
  };
  const auto best = std::min_element(successors.begin(), successors.end(), is_better);
  return best == successors.end() ? raft::kNoNode : best->id;
}

bool ShouldHandOver(Fitness own, std::span<const Successor> successors, size_t voters) {
  // Applying ahead hides a slow WAL, and each hand-over restarts every lease.
  if (own == Fitness::kSlowWal) return false;
  const auto fitter = std::count_if(successors.begin(), successors.end(),
                                    [own](const Successor& other) { return other.fitness < own; });
  if (fitter == 0 || own != Fitness::kWalHangs) return fitter > 0;
  // A successor that needs this member's WAL for its quorum would wait for it as well. But while
  // that WAL hangs, a voter can catch up only from a successor.
  const auto joining = std::ranges::count(successors, true, &Successor::catching_up);
  return static_cast<size_t>(fitter + joining) > voters / 2;
}

}  // namespace member

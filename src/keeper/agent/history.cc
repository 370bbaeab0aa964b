#include "agent/history.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/sha256.h"
#include "base/status.h"
#include "catalog/breaks.h"
#include "catalog/windows.h"
#include "ledger/record.h"

namespace agent {
namespace {

bool Remembers(const HistoryEvidence& evidence, const catalog::Timeline& timeline) {
  return evidence.remembered.has_value() && evidence.remembered->timeline == timeline;
}

// Why the cluster is not on `timeline` any more; empty: nothing speaks against it.
std::string WhyEnded(const catalog::Inventory& stored, const HistoryEvidence& evidence,
                     const catalog::Timeline& timeline) {
  capture::HistoryMark mark = MarkOf(stored, timeline);
  mark.revision = std::max(mark.revision, stored.StartOf(timeline).revision);
  if (Remembers(evidence, timeline)) {
    if (!evidence.diverged.empty()) return evidence.diverged;
    mark.revision = std::max(mark.revision, evidence.remembered->mark.revision);
    mark.raft_index = std::max(mark.raft_index, evidence.remembered->mark.raft_index);
  }
  return capture::WhyAnotherHistory(mark, evidence.now);
}

// Why a snapshot of the timeline is suspect, if nobody has accepted that.
std::string OpenSuspicion(const catalog::Inventory& stored, const catalog::Timeline& timeline) {
  for (const catalog::Object& o : stored.objects) {
    if (o.timeline != timeline || o.pruned || o.suspect.empty() || catalog::IsDistrusted(o))
      continue;
    return "it continues the suspect timeline " + timeline.Name();
  }
  return "";
}

// The break between the newest of `earlier` that has a snapshot and the cluster as it is. None
// where there is nothing to lose, or the two are one history under two names.
std::optional<catalog::Break> BreakAfter(const catalog::Inventory& stored,
                                         const HistoryEvidence& evidence,
                                         const std::vector<catalog::Timeline>& earlier) {
  // Other names of this history are no earlier runs of the cluster, which use up a restore's mark.
  std::vector<catalog::Timeline> ended = earlier;
  while (!ended.empty() && WhyEnded(stored, evidence, ended.back()).empty()) ended.pop_back();

  for (size_t i = earlier.size(); i-- > 0;) {
    const bool own = Remembers(evidence, earlier[i]);
    // The first snapshot after an earlier break was never taken.
    if (own && evidence.remembered->history_break.has_value()) {
      return catalog::Break{.why = evidence.remembered->history_break->why, .earlier = ended};
    }
    const bool has_snapshot = catalog::NewestSnapshot(stored, earlier[i]) != nullptr ||
                              (own && evidence.remembered->last_full.has_value());
    if (!has_snapshot) continue;
    std::string why = WhyEnded(stored, evidence, earlier[i]);
    // A cluster may outgrow an older timeline, but not once a later one was seen to end.
    if (why.empty()) why = WhyEnded(stored, evidence, earlier.back());
    if (!why.empty()) return catalog::Break{.why = std::move(why), .earlier = ended};
    // Another name for the same history does not end its alarm.
    why = OpenSuspicion(stored, earlier[i]);
    if (why.empty()) return std::nullopt;
    return catalog::Break{.why = std::move(why), .earlier = earlier};
  }
  return std::nullopt;
}

// Another keeper may have begun a timeline that no store shows yet, and a cluster may come back
// with the same id and revision. So the number is made of all that tells two histories apart. It is
// not random, so that keepers which see a new history at the same time agree at once.
int64_t NumberOfNewTimeline(const HistoryEvidence& evidence) {
  constexpr uint64_t kAboveRevisions = uint64_t{1} << 62;
  const base::Digest digest =
      base::Sha256(fmt::format("{} {} {}", evidence.now.revision, evidence.now.raft_index,
                               std::chrono::floor<std::chrono::minutes>(evidence.at).count()));
  const uint64_t bits = base::LoadBe64(base::DigestBytes(digest).data());
  return static_cast<int64_t>(kAboveRevisions + bits % (kAboveRevisions / 2));
}

}  // namespace

capture::HistoryMark MarkOf(const catalog::Inventory& inventory,
                            const catalog::Timeline& timeline) {
  capture::HistoryMark mark{.cluster_id = timeline.cluster_id,
                            .raft_index = inventory.StartOf(timeline).raft_index};
  for (const catalog::Object& object : inventory.objects) {
    if (object.timeline != timeline) continue;
    mark.revision = std::max(mark.revision, object.last_revision);
    mark.raft_index = std::max(mark.raft_index, object.raft_index);
  }
  return mark;
}

absl::Status SurvivorIsBehind(const std::string& why) {
  return base::MakeStatus(
      absl::StatusCode::kUnavailable,
      "the cluster has no quorum, and no member that responds has all that was seen before: {}",
      why);
}

absl::StatusOr<TimelineChoice> ChooseTimeline(
    const catalog::Inventory& stored, const HistoryEvidence& evidence,
    absl::FunctionRef<bool(const catalog::Timeline&)> taken) {
  const capture::HistoryMark& now = evidence.now;
  std::vector<catalog::Timeline> known = catalog::TimelinesOf(stored);
  const auto is_known = [&](const catalog::Timeline& timeline) {
    return std::find(known.begin(), known.end(), timeline) != known.end();
  };
  TimelineChoice choice;
  if (evidence.remembered.has_value()) {
    if (!is_known(evidence.remembered->timeline)) known.push_back(evidence.remembered->timeline);
    choice.state.retention = evidence.remembered->retention;
    choice.state.clock = evidence.remembered->clock;
  }
  choice.state.mark = now;
  choice.why =
      known.empty() ? std::string(ledger::kFirstSeen) : WhyEnded(stored, evidence, known.back());

  // The current timeline goes on.
  if (choice.why.empty() && Remembers(evidence, known.back())) {
    choice.state = *evidence.remembered;
    choice.state.mark.revision = now.revision;
    choice.state.mark.quorum = now.quorum;
    choice.state.mark.raft_index = std::max(choice.state.mark.raft_index, now.raft_index);
    return choice;
  }
  if (choice.why.empty()) {
    choice.why = "another writer joined";
    choice.state.timeline = known.back();
    known.pop_back();
    if (catalog::NewestSnapshot(stored, choice.state.timeline) == nullptr) {
      choice.state.history_break = BreakAfter(stored, evidence, known);
    }
    return choice;
  }

  // A new one begins.
  if (!known.empty()) {
    if (!now.quorum) return SurvivorIsBehind(choice.why);
    choice.follows = known.back();
    choice.state.history_break = BreakAfter(stored, evidence, known);
  }
  choice.state.timeline = {.cluster_id = now.cluster_id, .number = NumberOfNewTimeline(evidence)};
  while (is_known(choice.state.timeline) || (!known.empty() && taken(choice.state.timeline))) {
    ++choice.state.timeline.number;
  }
  return choice;
}

}  // namespace agent

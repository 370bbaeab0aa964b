#include "agent/history.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <utility>
#include <vector>

#include "agent/open_alarm.h"
#include "base/bytes.h"
#include "base/sha256.h"
#include "base/status.h"
#include "catalog/breaks.h"
#include "catalog/windows.h"
#include "ledger/record.h"

namespace agent {
namespace {

constexpr char kRunsAgain[] =
    "members that `recover` left behind run the old cluster again; to keep the recovered one, stop "
    "them and run `engram-keeper recover --to latest`";

bool ContinuesAnyOf(const catalog::Inventory& stored, const std::set<catalog::Timeline>& timelines,
                    const capture::HistoryMark& mark) {
  // A wiped member's timeline is so short that the next wiped member seems to continue it.
  return std::ranges::any_of(timelines, [&](const catalog::Timeline& one) {
    return !catalog::IsUnaccepted(stored, one) &&
           capture::WhyAnotherHistory(MarkOf(stored, one), mark).empty();
  });
}

bool Remembers(const HistoryEvidence& evidence, const catalog::Timeline& timeline) {
  return evidence.remembered.has_value() && evidence.remembered->timeline == timeline;
}

// Oldest first.
std::vector<catalog::Timeline> KnownTimelines(const catalog::Inventory& stored,
                                              const std::optional<StateFile>& remembered) {
  std::vector<catalog::Timeline> known = catalog::TimelinesOf(stored);
  if (!remembered.has_value()) return known;
  if (std::ranges::count(known, remembered->timeline) == 0) known.push_back(remembered->timeline);
  const std::optional<LeftTimeline>& left = remembered->left;
  if (left.has_value() && std::ranges::count(known, left->timeline) == 0 &&
      catalog::IsUnaccepted(stored, remembered->timeline)) {
    known.insert(std::ranges::find(known, remembered->timeline), left->timeline);
  }
  return known;
}

// The one that this keeper was on, or else the newest, accepted or not. Requires that there is one.
catalog::Timeline FollowedTimeline(const catalog::Inventory& stored,
                                   const std::optional<StateFile>& remembered) {
  return remembered.has_value() ? remembered->timeline : catalog::TimelinesOf(stored).back();
}

// Whether a timeline was the cluster's by right. Where the stores have no snapshot of it, the state
// file may know.
bool WasAccepted(const catalog::Inventory& stored, const std::optional<StateFile>& remembered,
                 const catalog::Timeline& timeline) {
  if (!remembered.has_value() || catalog::NewestSnapshot(stored, timeline) != nullptr) {
    return !catalog::IsUnaccepted(stored, timeline);
  }
  if (remembered->left.has_value()) return remembered->left->timeline == timeline;
  return remembered->timeline == timeline && remembered->last_full.has_value() &&
         !remembered->alarm.has_value();
}

// Null: the state file does not know that timeline.
const capture::HistoryMark* RememberedMark(const std::optional<StateFile>& remembered,
                                           const catalog::Timeline& timeline) {
  if (!remembered.has_value()) return nullptr;
  if (remembered->timeline == timeline) return &remembered->mark;
  const std::optional<LeftTimeline>& left = remembered->left;
  return left.has_value() && left->timeline == timeline ? &left->mark : nullptr;
}

// Why the cluster is not on `timeline` any more; empty: nothing speaks against it.
std::string WhyEnded(const catalog::Inventory& stored, const HistoryEvidence& evidence,
                     const catalog::Timeline& timeline) {
  if (Remembers(evidence, timeline) && !evidence.diverged.empty()) return evidence.diverged;
  if (evidence.foreign.contains(timeline)) return "the cluster does not have its data";
  const std::string why =
      capture::WhyAnotherHistory(KnownMark(stored, evidence.remembered, timeline), evidence.now);
  return why.empty() && evidence.ended.contains(timeline) ? kRunsAgain : why;
}

// Whether `later` is the timeline of another cluster than the one that continues `own`. Revisions
// cannot tell: the real cluster is far ahead of a wiped member, as if it had grown from it.
bool CanOutlive(const catalog::Inventory& stored, const HistoryEvidence& evidence,
                const catalog::Timeline& own, const catalog::Timeline& later) {
  if (catalog::OutlivedBy(stored, later).contains(own.Name())) return false;
  // To return from a timeline that was the cluster's by right is another break.
  if (Remembers(evidence, later) && !catalog::IsUnaccepted(stored, later)) return false;
  if (evidence.foreign.contains(later) && !catalog::IsUnaccepted(stored, own)) return true;
  const capture::HistoryMark& now = evidence.now;
  const capture::HistoryMark other = KnownMark(stored, evidence.remembered, later);
  if (other.cluster_id != now.cluster_id || capture::MemberThatIsBack(other, now) != 0) return true;
  // Until it has a snapshot its members are unknown, and only its start shows the break.
  return other.members.empty() && catalog::NewestSnapshot(stored, later) == nullptr &&
         now.members.size() > 1 && other.revision < MarkOf(stored, own).revision;
}

// Removes the last timelines from `known` if the cluster has outlived them. Returns their names.
std::set<std::string> TakeOutlived(const catalog::Inventory& stored,
                                   const HistoryEvidence& evidence,
                                   std::vector<catalog::Timeline>* known) {
  if (known->empty()) return {};
  for (auto later = known->end() - 1; later != known->begin(); --later) {
    const catalog::Timeline& own = *(later - 1);
    const auto is_outlived = [&](const auto& one) {
      return CanOutlive(stored, evidence, own, one);
    };
    if (!WhyEnded(stored, evidence, own).empty() ||
        !std::all_of(later, known->end(), is_outlived)) {
      continue;
    }
    std::set<std::string> names;
    for (auto one = later; one != known->end(); ++one) {
      // Which of the two is production only a person knows: the recovery may have been a rehearsal.
      const bool contests =
          one->cluster_id != own.cluster_id &&
          HasReturned(stored, evidence.ended, *one, KnownMark(stored, evidence.remembered, *one));
      if (!contests) names.insert(one->Name());
    }
    known->erase(later, known->end());
    return names;
  }
  return {};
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
  for (const catalog::Timeline& timeline : earlier) {
    // A copy's restore mark does not count once the original has gone on beside it.
    if (catalog::OutlivedBy(stored, earlier.back()).contains(timeline.Name()) &&
        WhyEnded(stored, evidence, timeline).empty() &&
        !WhyEnded(stored, evidence, earlier.back()).empty()) {
      return catalog::Break{.why = fmt::format("timeline {} went on beside it on another cluster",
                                               earlier.back().Name())};
    }
  }

  if (!earlier.empty() && earlier.back().cluster_id != evidence.now.cluster_id &&
      ContinuesAnyOf(stored, evidence.ended, evidence.now)) {
    return catalog::Break{.why = kRunsAgain};
  }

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

// Adds to the state of a timeline that is entered what must outlast a loss of the stores.
void RememberAlarm(const catalog::Inventory& stored, const HistoryEvidence& evidence,
                   StateFile* state) {
  const std::optional<StateFile>& remembered = evidence.remembered;
  // Another name for the same history does not end its alarm.
  if (remembered.has_value() && remembered->alarm.has_value() &&
      StoresLack(stored, *remembered->alarm) &&
      WhyEnded(stored, evidence, remembered->timeline).empty()) {
    state->alarm = remembered->alarm;
  }
  state->alarm = AlarmAfterReading(stored, state->timeline, state->alarm);
  if (!state->alarm.has_value() && !state->history_break.has_value()) return;

  const std::optional<catalog::Timeline> real = ExpectedTimeline(stored, remembered);
  if (real.has_value() && real != state->timeline && WasAccepted(stored, remembered, *real) &&
      !WhyEnded(stored, evidence, *real).empty()) {
    state->left = {.timeline = *real, .mark = KnownMark(stored, remembered, *real)};
  }
}

// Another keeper may have begun a timeline that no store shows yet, and a cluster may come back
// with the same id and revision. So the number is made of all that tells two histories apart. It is
// not random, so that keepers which see a new history at the same time agree at once. After a
// restore the new id tells it apart, while the revision and raft index differ from call to call.
int64_t NumberOfNewTimeline(const HistoryEvidence& evidence,
                            const std::vector<catalog::Timeline>& known) {
  constexpr uint64_t kAboveRevisions = uint64_t{1} << 62;
  const capture::HistoryMark& now = evidence.now;
  const bool new_id = !known.empty() && std::ranges::count(known, now.cluster_id,
                                                           &catalog::Timeline::cluster_id) == 0;
  const base::Digest digest =
      base::Sha256(fmt::format("{} {} {}", new_id ? 0 : now.revision, new_id ? 0 : now.raft_index,
                               std::chrono::floor<std::chrono::minutes>(evidence.at).count()));
  const uint64_t bits = base::LoadBe64(base::DigestBytes(digest).data());
  return static_cast<int64_t>(kAboveRevisions + bits % (kAboveRevisions / 2));
}

}  // namespace

capture::HistoryMark MarkOf(const catalog::Inventory& inventory,
                            const catalog::Timeline& timeline) {
  capture::HistoryMark mark{.cluster_id = timeline.cluster_id,
                            .raft_index = inventory.StartOf(timeline).raft_index};
  const catalog::Object* listing = nullptr;  // has the newest list of members
  std::vector<const catalog::Object*> lists;
  for (const catalog::Object& object : inventory.objects) {
    if (!object.members.empty()) lists.push_back(&object);
    if (object.timeline != timeline) continue;
    mark.revision = std::max(mark.revision, object.last_revision);
    mark.raft_index = std::max(mark.raft_index, object.raft_index);
    if (!object.members.empty() &&
        (listing == nullptr || object.raft_index >= listing->raft_index)) {
      listing = &object;
    }
  }
  if (listing == nullptr) return mark;
  mark.members = listing->members;
  std::ranges::sort(mark.members, {}, &catalog::Member::id);

  // A timeline that broke off has also left behind the members of the one before.
  const bool broke_off = catalog::IsUnaccepted(inventory, timeline);
  for (const catalog::Object* other : lists) {
    const bool earlier = other->timeline == timeline
                             ? other->raft_index < listing->raft_index
                             : broke_off && other->timeline.cluster_id == timeline.cluster_id;
    if (earlier) capture::AddFormerMembers(other->members, &mark);
  }
  return mark;
}

capture::HistoryMark KnownMark(const catalog::Inventory& stored,
                               const std::optional<StateFile>& remembered,
                               const catalog::Timeline& timeline) {
  capture::HistoryMark mark = MarkOf(stored, timeline);
  mark.revision = std::max(mark.revision, stored.StartOf(timeline).revision);
  const capture::HistoryMark* const in_file = RememberedMark(remembered, timeline);
  if (in_file == nullptr) return mark;
  const capture::HistoryMark& own = *in_file;
  const bool newer = own.revision > mark.revision || own.raft_index > mark.raft_index;
  if (mark.members.empty() || (newer && !own.members.empty())) mark.members = own.members;
  mark.revision = std::max(mark.revision, own.revision);
  mark.raft_index = std::max(mark.raft_index, own.raft_index);
  mark.former_members.insert(own.former_members.begin(), own.former_members.end());
  return mark;
}

std::vector<catalog::Object> NewestStates(const catalog::Inventory& stored,
                                          const catalog::Timeline& timeline) {
  std::map<std::pair<std::string, catalog::Kind>, const catalog::Object*> by_writer;
  for (const catalog::Object& o : stored.objects) {
    if (o.timeline != timeline || o.state == 0 || o.pruned || catalog::IsDistrusted(o)) continue;
    const catalog::Object*& newest = by_writer[{*o.writer, o.kind}];
    if (newest == nullptr || o.last_revision >= newest->last_revision) newest = &o;
  }
  std::vector<catalog::Object> all;
  for (const auto& [writer, newest] : by_writer) all.push_back(*newest);
  std::ranges::stable_sort(all, {}, &catalog::Object::last_revision);
  return all;
}

std::optional<catalog::Timeline> ExpectedTimeline(const catalog::Inventory& stored,
                                                  const std::optional<StateFile>& remembered) {
  const std::vector<catalog::Timeline> known = KnownTimelines(stored, remembered);
  if (known.empty()) return std::nullopt;
  const catalog::Timeline own = FollowedTimeline(stored, remembered);
  if (WasAccepted(stored, remembered, own)) return own;
  const auto accepted = std::find_if(known.rbegin(), known.rend(), [&](const auto& timeline) {
    return WasAccepted(stored, remembered, timeline);
  });
  return accepted == known.rend() ? own : *accepted;
}

capture::ExpectedHistory ExpectedMarks(const catalog::Inventory& stored,
                                       const std::optional<StateFile>& remembered) {
  const std::optional<catalog::Timeline> real = ExpectedTimeline(stored, remembered);
  if (!real.has_value()) return {};
  return {.accepted = KnownMark(stored, remembered, *real),
          .followed = KnownMark(stored, remembered, FollowedTimeline(stored, remembered))};
}

bool HasReturned(const catalog::Inventory& stored, const std::set<catalog::Timeline>& ended,
                 const catalog::Timeline& timeline, const capture::HistoryMark& mark) {
  return !ended.contains(timeline) && ContinuesAnyOf(stored, ended, mark);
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
  std::vector<catalog::Timeline> known = KnownTimelines(stored, evidence.remembered);
  const auto is_known = [&](const catalog::Timeline& timeline) {
    return std::find(known.begin(), known.end(), timeline) != known.end();
  };
  TimelineChoice choice{.outlives = TakeOutlived(stored, evidence, &known)};
  // A survivor may be all that a restore has left of the old cluster, so it outlives nothing.
  if (!now.quorum && !choice.outlives.empty()) {
    return SurvivorIsBehind(
        fmt::format("another cluster has begun timeline {}", *choice.outlives.begin()));
  }
  if (evidence.remembered.has_value()) {
    choice.state.retention = evidence.remembered->retention;
    choice.state.clock = evidence.remembered->clock;
  }
  choice.state.mark = now;
  choice.why =
      known.empty() ? std::string(ledger::kFirstSeen) : WhyEnded(stored, evidence, known.back());

  // The current timeline goes on.
  if (choice.why.empty() && Remembers(evidence, known.back())) {
    choice.state = *evidence.remembered;
    capture::Advance(now, &choice.state.mark);
    return choice;
  }
  if (choice.why.empty()) {
    choice.why = "another writer joined";
    choice.state.timeline = known.back();
    choice.state.mark.former_members = MarkOf(stored, known.back()).former_members;
    known.pop_back();
    if (catalog::NewestSnapshot(stored, choice.state.timeline) == nullptr) {
      choice.state.history_break = BreakAfter(stored, evidence, known);
    }
    RememberAlarm(stored, evidence, &choice.state);
    return choice;
  }

  // A new one begins.
  if (!known.empty()) {
    if (!now.quorum) return SurvivorIsBehind(choice.why);
    choice.follows = known.back();
    capture::AddFormerMembers(KnownMark(stored, evidence.remembered, known.back()).members,
                              &choice.state.mark);
    choice.state.history_break = BreakAfter(stored, evidence, known);
  }
  choice.state.timeline = {.cluster_id = now.cluster_id,
                           .number = NumberOfNewTimeline(evidence, known)};
  while (is_known(choice.state.timeline) || (!known.empty() && taken(choice.state.timeline))) {
    ++choice.state.timeline.number;
  }
  RememberAlarm(stored, evidence, &choice.state);
  return choice;
}

}  // namespace agent

#include "pods/table.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <tuple>
#include <utility>
#include <vector>

#include "base/go_text.h"
#include "base/status.h"
#include "base/time_text.h"

namespace pods {
namespace {

// --- what a person can do ---

std::string Kubectl(const Names& names) { return "kubectl -n " + names.in_namespace; }

std::string DeleteRecordCommand(const Names& names) {
  return fmt::format("{} delete configmap {}", Kubectl(names), names.Record());
}

// The annotation for a pod that is known to lack writes says so, which a routine step does not.
std::string SurvivorName(const Names& names, int ordinal, bool is_behind) {
  return names.Pod(ordinal) + (is_behind ? ":behind" : "");
}

std::string LostQuorum(const Names& names, int survivor, bool is_behind, int64_t own_revision) {
  const std::string command =
      fmt::format("{} annotate --overwrite configmap {} {}={}", Kubectl(names), names.Record(),
                  kSurvivorAnnotation, SurvivorName(names, survivor, is_behind));
  if (!is_behind) {
    return fmt::format(
        "a majority of the members has lost its data. To go on with that of {}, run: {}",
        names.Pod(survivor), command);
  }
  if (survivor != names.ordinal)
    return "no volume has the last writes. The newest is that of " + names.Pod(survivor) +
           "; see its log";
  // Backups may be older than any volume, as after an outage of the bucket.
  return fmt::format(
      "no volume has the last writes: the others are lost or old copies, and this one ends at "
      "revision {}. Put a newer one back if you can. Only if there are backups, and the last line "
      "of '{} exec {} -c "
      "keeper -- engram-keeper windows' has that revision or a later one, restore them by "
      "deleting all claims and pods. Otherwise run: {}",
      own_revision, Kubectl(names), names.Pod(survivor), command);
}

// A silent pod may hold anything.
std::optional<std::string> Silence(const Names& names, const Surroundings& around) {
  if (around.peers.empty()) return std::nullopt;
  const int highest = around.peers.rbegin()->first;
  if (around.replicas.ok() && highest >= *around.replicas && !around.peers.at(highest).ok()) {
    return fmt::format(
        "{} is a member, but beyond the replicas. Set them to {} until the cluster has a quorum",
        names.Pod(highest), highest + 1);
  }
  for (const auto& [ordinal, state] : around.peers) {
    if (state.ok()) continue;
    return fmt::format(
        "{} does not respond ({}). If it runs with earlier values, such as without TLS, delete the "
        "pod. Only if it stays pending because its volume is gone for good, delete its claim too",
        names.Pod(ordinal), base::Message(state.status()));
  }
  return std::nullopt;
}

std::optional<std::string> Unread(const Names& names, const Surroundings& around) {
  if (!around.record.ok()) {
    return fmt::format("the ConfigMap {} cannot be read: {}", names.Record(),
                       base::Message(around.record.status()));
  }
  if (around.replicas.ok()) return std::nullopt;
  return fmt::format("the StatefulSet {} cannot be read: {}", names.statefulset,
                     base::Message(around.replicas.status()));
}

std::optional<std::string> DoubtOfBackups(const absl::StatusOr<Backups>& backups) {
  if (!backups.ok())
    return fmt::format("the backups cannot be read: {}", base::Message(backups.status()));
  if (backups->kind != Backups::kLive) return std::nullopt;
  return "another running cluster backs up under this release's name. Stop it, or make this "
         "release's Secret with another --name. One that was killed counts for a few minutes";
}

// Raft's order of logs. Among equals, the lowest ordinal is the best.
auto Rank(int ordinal, const PodState& state) {
  return std::tuple(state.last_term, state.last_index, -ordinal);
}

// --- a start ---

template <typename... Args>
StartDecision WaitToStart(fmt::format_string<Args...> format, Args&&... args) {
  return {.reason = fmt::format(format, std::forward<Args>(args)...)};
}

// Requires that every peer has responded.
std::optional<StartDecision> WaitForHolders(const Names& names, const StartFacts& facts) {
  std::vector<std::string> running;
  std::vector<std::string> unusable;
  if (facts.own != Holding::kNothing) unusable.push_back(names.Pod(names.ordinal));
  for (const auto& [ordinal, state] : facts.around.peers) {
    if (state->holding == Holding::kNothing) continue;
    const bool may_run = state->holding == Holding::kMember || state->holding == Holding::kFiles;
    (may_run ? running : unusable).push_back(names.Pod(ordinal));
  }
  if (!running.empty()) {
    return WaitToStart(
        "there is data on {}, but no quorum yet. If this lasts, see that pod's log: {} logs {}",
        fmt::join(running, ", "), Kubectl(names), running.front());
  }
  if (unusable.empty()) return std::nullopt;
  return WaitToStart(
      "the only data is on {}, and is damaged or not that of a member in the record. If the record "
      "or the volumes were put back, keep the volumes, and run: {}. Otherwise, to give that data "
      "up and start from the backups, delete those claims and pods",
      fmt::join(unusable, ", "), DeleteRecordCommand(names));
}

// Values outlast the wish that they express. So a point or a file undoes only what a person has
// given up with it, and that cannot include the future.
StartDecision DecideGoingBack(const Names& names, const StartFacts& facts) {
  const Record* const record = facts.around.known_record();
  if (IsSnapshotFile(facts.restore) && record != nullptr && record->served &&
      record->restored == facts.restore) {
    return WaitToStart(
        "the values ask to restore {}, but a cluster has run with that value, whose writes it "
        "would undo. For the newest backup, take it out of the values and delete the pods. To "
        "restore it all the same, run: {} patch configmap {} -p "
        "'data: {{restored: none}}'",
        base::GoQuote(facts.restore), Kubectl(names), names.Record());
  }
  const Backups& backups = **facts.backups;
  if (backups.kind == Backups::kNone) return {.step = StartStep::kRestore};
  if (facts.undo_until < backups.end) {
    return WaitToStart(
        "the values ask to restore {0}, but the backups go on until {1}, which is later than "
        "restore.undoUntil. For the newest backup, take the restore out of the values. To give up "
        "all that came after {0}, set restore.undoUntil to {1}. Then delete the pods",
        base::GoQuote(facts.restore), base::Rfc3339(backups.end, 0));
  }
  if (facts.undo_until <= std::max(facts.started, backups.end))
    return {.step = StartStep::kRestore};
  return WaitToStart(
      "restore.undoUntil was in the future when this pod started. For the newest backup, take the "
      "restore out of the values. To give up all that came after {}, set restore.undoUntil to {}. "
      "Then delete the pods",
      base::GoQuote(facts.restore), base::Rfc3339(backups.end, 0));
}

// No pod has data, and this is pod 0.
StartDecision DecideOrigin(const Names& names, const StartFacts& facts) {
  if (!facts.backups.has_value()) return {.step = StartStep::kFindBackups};
  if (auto doubt = DoubtOfBackups(*facts.backups)) return {.reason = *std::move(doubt)};
  const Backups::Kind backups = (*facts.backups)->kind;
  if (NamesAPoint(facts.restore)) return DecideGoingBack(names, facts);
  if (backups == Backups::kExist) {
    if (facts.restore == kRestoreLatest) return {.step = StartStep::kRestore};
    return WaitToStart(
        "no pod has data, and there are backups, but the values say never to restore. Set what to "
        "restore, and delete the pods");
  }
  const Record* const record = facts.around.known_record();
  if (record == nullptr || record->is_only_begun()) return {.step = StartStep::kFound};
  return WaitToStart(
      "this release has had data, but its pods' volumes are empty and there are no backups. Put "
      "the volumes back, or name a snapshot file in the values and delete the pods. To start an "
      "empty cluster instead, run: {}",
      DeleteRecordCommand(names));
}

// --- a running member ---

RunDecision WaitToRun(std::string reason) {
  return {.step = RunStep::kWait, .reason = std::move(reason)};
}

// Null unless that member runs in its pod, and says so.
const PodState* StateOf(const Names& names, const MemberFacts& facts, uint64_t id) {
  if (id == facts.own.member_id) return &facts.own;
  for (const auto& [ordinal, state] : facts.around.peers) {
    if (state.ok() && state->holding == Holding::kMember && state->member_id == id &&
        state->cluster_id == facts.own.cluster_id &&
        names.OrdinalOf(*facts.view->Find(id)) == ordinal) {
      return &*state;
    }
  }
  return nullptr;
}

std::optional<std::string> Unlisted(const Names& names, const MemberFacts& facts) {
  const Record* const record = facts.around.known_record();
  if (record == nullptr || !facts.was_recorded || record->members.contains(facts.own.member_id))
    return std::nullopt;
  return fmt::format(
      "the record does not list this member. If the record is an older copy, run: {}. Otherwise "
      "the member has left the cluster, and its data is out of date: start the present members, or "
      "if those have lost their data, delete this pod's claim and the pod",
      DeleteRecordCommand(names));
}

// As when TLS was turned on or off: the others would call it in vain.
std::optional<std::string> Moved(const Names& names, const MemberFacts& facts) {
  const cluster::Member* const own = facts.view->Find(facts.own.member_id);
  if (own == nullptr || names.OrdinalOf(*own) == names.ordinal) return std::nullopt;
  return fmt::format(
      "its cluster knows it as {}, but the values make it {}. Set TLS, the name and the domain "
      "back, and delete this pod. To change them, first scale to 1",
      fmt::join(own->peer_urls, ","), names.PeerUrl(names.ordinal));
}

// Requires that every peer has responded.
bool NoLogMayLead(const Names& names, const MemberFacts& facts) {
  const Record* const record = facts.around.known_record();
  if (MayCampaign(names, facts) || !facts.around.record.ok()) return false;
  return record == nullptr || std::ranges::all_of(facts.around.peers, [&](const auto& peer) {
           return peer.second->cluster_id != record->cluster_id ||
                  peer.second->last_index < record->position;
         });
}

RunDecision DecideWithoutLeader(const Names& names, const MemberFacts& facts) {
  if (auto moved = Moved(names, facts)) return WaitToRun(*std::move(moved));
  if (auto silence = Silence(names, facts.around)) return WaitToRun(*std::move(silence));
  if (auto unlisted = Unlisted(names, facts)) return WaitToRun(*std::move(unlisted));
  if (!facts.own.has_joined) {
    return WaitToRun(
        "there is no leader, and this pod had not finished joining. If the other pods have lost "
        "their data, delete its claim and the pod");
  }
  // Only a pod that has shown another past can never vote again.
  size_t gone = 0;
  const std::vector<uint64_t> voters = facts.view->Voters();
  for (const uint64_t id : voters) {
    const auto peer = facts.around.peers.find(names.OrdinalOf(*facts.view->Find(id)).value_or(-1));
    if (peer == facts.around.peers.end() || StateOf(names, facts, id) != nullptr) continue;
    if (peer->second->holding == Holding::kDamaged) {
      return WaitToRun(
          fmt::format("there is no leader, and the data of {} is damaged. If this lasts, delete "
                      "its claim and the pod",
                      names.Pod(peer->first)));
    }
    if (peer->second->holding != Holding::kFiles) ++gone;
  }
  if (voters.size() - gone > voters.size() / 2 && !NoLogMayLead(names, facts))
    return WaitToRun(Unread(names, facts.around).value_or("the members have no leader yet"));

  auto best = Rank(names.ordinal, facts.own);
  bool has_rival = false;
  for (const auto& [ordinal, state] : facts.around.peers) {
    // This member's list of voters may be out of date.
    if (state->holding == Holding::kFiles || state->has_quorum)
      return WaitToRun(names.Pod(ordinal) + " is starting, or knows a leader");
    if (state->holding != Holding::kMember || !state->has_joined) continue;
    has_rival |= state->cluster_id != facts.own.cluster_id;
    if (state->cluster_id == facts.own.cluster_id) best = std::max(best, Rank(ordinal, *state));
  }
  if (auto unread = Unread(names, facts.around)) return WaitToRun(*std::move(unread));
  const Record* const record = facts.around.known_record();
  if (record == nullptr && has_rival) {
    return WaitToRun(
        "the pods have the data of different clusters, and there is no record. Delete the claims "
        "and the pods of those that are out of date");
  }
  const auto [term, index, lowest] = best;
  if (record == nullptr) {
    if (auto doubt = DoubtOfBackups(facts.backups)) return WaitToRun(*std::move(doubt));
    // Only the newest log can be compared with the backups for all.
    if (-lowest == names.ordinal) return {.step = RunStep::kUpdateRecord};
    return WaitToRun("there is no record yet; see the log of " + names.Pod(-lowest));
  }
  const bool is_behind = index < record->position;
  const bool is_named = record->survivor == SurvivorName(names, names.ordinal, true) ||
                        record->survivor == SurvivorName(names, names.ordinal, is_behind);
  if (is_named && facts.own.last_term == term && facts.own.last_index == index) {
    return {.step = RunStep::kGoOnAlone};
  }
  return WaitToRun(LostQuorum(names, -lowest, is_behind, facts.revision));
}

// What the lost members had is then given up.
bool HasGoneOnAlone(const Record& record, const MemberFacts& facts) {
  return facts.epoch > record.epoch && facts.view->Voters() == std::vector{facts.own.member_id};
}

bool Votes(const Names& names, const MemberFacts& facts, uint64_t id) {
  const PodState* const state = StateOf(names, facts, id);
  return state != nullptr && state->has_quorum;
}

bool KeepsQuorumWithout(const Names& names, const MemberFacts& facts, uint64_t id) {
  std::vector<uint64_t> left = facts.view->Voters();
  if (std::erase(left, id) == 0) return true;
  const auto votes = [&](uint64_t voter) { return Votes(names, facts, voter); };
  return static_cast<size_t>(std::ranges::count_if(left, votes)) > left.size() / 2;
}

// Only a leader that stays removes members, so the data stays too.
RunDecision DecideAsLeader(const Names& names, const MemberFacts& facts) {
  std::vector<uint64_t> beyond;
  uint64_t successor = 0;
  for (const auto& [id, member] : facts.view->members) {
    if (IsBeyond(names, member, facts.around)) {
      beyond.push_back(id);
    } else if (Votes(names, facts, id) && !StateOf(names, facts, id)->is_stopping) {
      successor = id;
    }
  }
  if (beyond.empty()) return {};
  if (std::ranges::count(beyond, facts.own.member_id) > 0) {
    if (successor == 0) return WaitToRun("no pod within the replicas can take over as the leader");
    return {.step = RunStep::kHandOver, .member = successor};
  }
  std::ranges::stable_partition(beyond, [&](uint64_t id) { return !Votes(names, facts, id); });
  if (!KeepsQuorumWithout(names, facts, beyond.front()))
    return WaitToRun("too few pods vote to remove a member beyond the replicas");
  return {.step = RunStep::kRemove, .member = beyond.front()};
}

}  // namespace

const Record* Surroundings::known_record() const {
  return record.ok() && record->has_value() ? &**record : nullptr;
}

bool Surroundings::RecordNamesAnother(uint64_t cluster_id) const {
  return known_record() != nullptr && known_record()->cluster_id != cluster_id;
}

bool Surroundings::RecordSupersedes(uint64_t cluster_id, std::optional<uint64_t> epoch) const {
  return RecordNamesAnother(cluster_id) ||
         (known_record() != nullptr && epoch.has_value() && *epoch < known_record()->epoch);
}

bool IsBeyond(const Names& names, const cluster::Member& member, const Surroundings& around) {
  const int replicas = around.replicas.value_or(0);
  return replicas > 0 && names.OrdinalOf(member).value_or(0) >= replicas;
}

std::set<std::string> UrlsWithQuorum(const Names& names, const Surroundings& around) {
  std::set<std::string> urls;
  for (const auto& [ordinal, state] : around.peers) {
    if (state.ok() && state->has_quorum && !around.RecordNamesAnother(state->cluster_id))
      urls.insert(names.PeerUrl(ordinal));
  }
  return urls;
}

StartDecision DecideStart(const Names& names, const StartFacts& facts) {
  if (facts.own == Holding::kFiles) return {.step = StartStep::kStart};
  if (auto unread = Unread(names, facts.around)) return {.reason = *std::move(unread)};
  if (names.ordinal >= *facts.around.replicas) return WaitToStart("it is beyond the replicas");
  if (!UrlsWithQuorum(names, facts.around).empty())
    return {.step = facts.own == Holding::kRemoved ? StartStep::kMoveAside : StartStep::kJoin};
  if (auto silence = Silence(names, facts.around)) return {.reason = *std::move(silence)};
  if (auto wait = WaitForHolders(names, facts)) return *std::move(wait);
  if (names.ordinal == 0) return DecideOrigin(names, facts);
  return WaitToStart("no pod has data yet, and {0} goes first. If this lasts, see: {1} logs {0}",
                     names.Pod(0), Kubectl(names));
}

Record RecordAfter(Record record, const Names& names, const MemberFacts& facts) {
  if (IsSnapshotFile(facts.restore)) record.restored = facts.restore;
  if (record.version.empty() || HasGoneOnAlone(record, facts)) {
    record.epoch = facts.epoch.value_or(0);
    record.position = 0;
    record.members.clear();  // its log may lack an addition, whose member is then never removed
  }
  // Volumes may return without their record, as after the loss of a namespace.
  if (record.version.empty() && facts.backups.ok() && facts.backups->kind == Backups::kExist) {
    const bool is_behind = facts.revision < facts.backups->revision ||
                           facts.auth_revision < facts.backups->auth_revision;
    record.position = facts.own.last_index + (is_behind ? 1 : 0);
  }
  record.position = std::max(record.position, facts.position);
  return Updated(std::move(record), names, facts.own.cluster_id, *facts.view);
}

RunDecision DecideRun(const Names& names, const MemberFacts& facts) {
  const Record* const record = facts.around.known_record();
  if (facts.around.RecordNamesAnother(facts.own.cluster_id)) {
    return {.step = RunStep::kRetire,
            .reason = fmt::format("its data is of cluster {:x}, but the ConfigMap {} names {:x}",
                                  facts.own.cluster_id, names.Record(), record->cluster_id)};
  }
  if (facts.around.RecordSupersedes(facts.own.cluster_id, facts.epoch))
    return {.step = RunStep::kRetire, .reason = "its data is from before a survivor went on"};
  if (facts.leader == 0) return DecideWithoutLeader(names, facts);
  if (facts.leader != facts.own.member_id || !facts.own.has_quorum) return {};
  if (auto unread = Unread(names, facts.around)) return WaitToRun(*std::move(unread));
  if (auto sign = SignOfOldData(names, facts)) return WaitToRun(*std::move(sign));
  if (record == nullptr || *record != RecordAfter(*record, names, facts))
    return {.step = RunStep::kUpdateRecord};
  return DecideAsLeader(names, facts);
}

uint64_t LivingLeader(const MemberFacts& facts) {
  const auto is_leader = [&](const auto& peer) {
    return peer.second.ok() && peer.second->has_quorum && peer.second->member_id == facts.leader;
  };
  const bool lives = facts.votes || facts.leader == facts.own.member_id ||
                     std::ranges::any_of(facts.around.peers, is_leader);
  return lives ? facts.leader : 0;
}

bool SeemsLeftOut(const MemberFacts& facts) {
  if (facts.leader != 0 || facts.own.is_stopping) return false;
  bool cluster_runs = false;
  for (const auto& [ordinal, state] : facts.around.peers) {
    if (!state.ok() || !state->has_quorum || state->cluster_id != facts.own.cluster_id) continue;
    // The survivor knew every voter, so a peer that a voter knows would tell it.
    if (facts.votes && facts.view->Find(state->member_id) != nullptr) return false;
    cluster_runs = true;
  }
  return cluster_runs;
}

bool MayCampaign(const Names& names, const MemberFacts& facts) {
  if (facts.has_served_in_this_pod) return true;
  const Record* const record = facts.around.known_record();
  if (record == nullptr)
    return facts.around.record.ok() && facts.backups.ok() && facts.backups->kind == Backups::kNone;
  if (facts.around.RecordSupersedes(facts.own.cluster_id, facts.epoch)) return false;
  return HasGoneOnAlone(*record, facts) ||
         (facts.own.last_index >= record->position && !Unlisted(names, facts).has_value());
}

std::optional<std::string> SignOfOldData(const Names& names, const MemberFacts& facts) {
  const Record* const record = facts.around.known_record();
  if (record == nullptr) return std::nullopt;
  int highest = -1;
  for (const auto& [id, ordinal] : record->members) {
    if (facts.view->Find(id) == nullptr && !facts.view->removed.contains(id))
      highest = std::max(highest, ordinal);
  }
  if (highest < 0) return Unlisted(names, facts);
  return fmt::format(
      "its data is an old copy, from before {} joined. Let the present members run, with at least "
      "{} replicas. To run on this copy all the same, delete their claims, and run: {}",
      names.Pod(highest), highest + 1, DeleteRecordCommand(names));
}

std::optional<std::string> ReasonNotToServe(const Names& names, const MemberFacts& facts) {
  if (auto sign = SignOfOldData(names, facts)) return sign;
  return Moved(names, facts);
}

std::optional<std::string> ReasonToStay(const Names& names, const MemberFacts& facts) {
  const absl::StatusOr<int>& replicas = facts.around.replicas;
  if (replicas.ok()
          ? *replicas == 0
          : absl::IsNotFound(replicas.status()) || absl::IsPermissionDenied(replicas.status())) {
    return std::nullopt;
  }
  if (facts.view->removed.contains(facts.own.member_id)) return std::nullopt;
  // A learner's promotion may be under way.
  if (replicas.ok() && names.ordinal >= *replicas)
    return "it is beyond the replicas, and the leader has not removed it yet";

  const std::vector<uint64_t> voters = facts.view->Voters();
  // Of two voters each is always needed. That is a reason only if this one may have to leave.
  const size_t voters_min = replicas.ok() || names.ordinal == 0 ? 3 : 2;
  if (voters.size() < voters_min || std::ranges::count(voters, facts.own.member_id) == 0)
    return std::nullopt;
  size_t running = 0;
  size_t staying = 0;
  for (const uint64_t id : voters) {
    const PodState* const state = StateOf(names, facts, id);
    if (state == nullptr || id == facts.own.member_id) continue;
    ++running;
    // Pods that stop together go in the order of their ordinals.
    const bool goes_first =
        state->is_stopping && names.OrdinalOf(*facts.view->Find(id)) < names.ordinal;
    if (state->has_quorum && !goes_first) ++staying;
  }
  // With too few, there is no quorum to keep.
  if (staying > voters.size() / 2 || (facts.leader == 0 && running < voters.size() / 2))
    return std::nullopt;
  return "the quorum needs it until another member is back";
}

}  // namespace pods

#include "replace/decide.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "absl/functional/function_ref.h"
#include "base/status.h"
#include "mvcc/disk_reserve.h"

namespace replace {
namespace {

// A member publishes its client URLs once its log is synced.
bool IsStarted(const cluster::Member& member) { return !member.client_urls.empty(); }

bool HasHistory(const PeerView& view) {
  return std::any_of(view.cluster.members.begin(), view.cluster.members.end(), IsStarted);
}

const PeerView* ViewAt(const Observation& seen, const std::vector<std::string>& urls) {
  for (const PeerView& view : seen.views) {
    if (std::find(urls.begin(), urls.end(), view.url) != urls.end()) return &view;
  }
  return nullptr;
}

std::set<uint64_t> IdsOf(const member::RemoteCluster& cluster) {
  std::set<uint64_t> ids;
  for (const cluster::Member& member : cluster.members) ids.insert(member.id);
  return ids;
}

bool IsCalledBy(const Observation& seen, uint64_t from, uint64_t to, uint64_t cluster_id) {
  return std::any_of(seen.calls.begin(), seen.calls.end(), [&](const PeerCall& call) {
    return call.from == from && call.to == to && call.cluster_id == cluster_id;
  });
}

bool HoldsForMajority(const member::RemoteCluster& cluster,
                      absl::FunctionRef<bool(const cluster::Member& voter)> holds) {
  size_t voters = 0;
  size_t count = 0;
  for (const cluster::Member& member : cluster.members) {
    if (member.is_learner) continue;
    ++voters;
    if (holds(member)) ++count;
  }
  return count > voters / 2;
}

bool IsCalledByMajority(const Observation& seen, uint64_t id,
                        const member::RemoteCluster& cluster) {
  return HoldsForMajority(cluster, [&](const cluster::Member& voter) {
    return voter.id != id && IsCalledBy(seen, voter.id, id, cluster.cluster_id);
  });
}

// Whether the flags describe the first start of `own`. Only a founder has a name before that.
bool MatchesFlags(const Self& self, const cluster::Member& own,
                  const member::RemoteCluster& cluster) {
  return self.joins ? cluster.members.size() == self.initial_members : !own.name.empty();
}

// A wiped founder does not count.
bool MajorityResponds(const Observation& seen, const member::RemoteCluster& cluster) {
  return HoldsForMajority(cluster, [&](const cluster::Member& voter) {
    const PeerView* view = ViewAt(seen, voter.peer_urls);
    return view != nullptr && view->cluster.cluster_id == cluster.cluster_id && HasHistory(*view);
  });
}

template <typename... Args>
Decision Because(Step step, fmt::format_string<Args...> format, Args&&... args) {
  return {.step = step, .reason = fmt::format(format, std::forward<Args>(args)...)};
}

// Whether only its cluster record or journal keeps the member from founding a cluster.
bool IsKeptFromFounding(const Self& self) {
  return !self.data.has_files && !self.joins &&
         (!self.record_path.empty() || self.journal.has_past());
}

std::string HowToFound(const Self& self) {
  if (!IsKeptFromFounding(self)) return "";
  std::string files = self.record_path;
  if (self.journal.has_past()) files += (files.empty() ? "" : " and ") + self.journal_path;
  return fmt::format(". To found an empty cluster instead, delete {} and restart this member",
                     files);
}

Decision StayOut(const Self& self) {
  return Because(
      Step::kGiveUp,
      "its peer URL is not that of a member, and a member that was removed stays out. "
      "To bring it back, run 'engramctl member add'. If all members have lost their data, "
      "empty the data directory and restore a backup{}",
      HowToFound(self));
}

// Whether this member has removed its own id and is yet to get a new one. After a day a person
// may have filled its place.
bool IsBetweenIds(const Replacement* pending, base::Duration now) {
  return pending != nullptr && pending->old_id != 0 && pending->new_id == 0 &&
         now - pending->time < kDay;
}

// Credentials are of no use without a majority, and a first start needs none.
Decision WaitWithoutCredentials(const Self& self, const Observation& seen) {
  bool has_majority = false;
  bool has_run = !self.joins;
  for (const PeerView& view : seen.views) {
    const cluster::Member* own = self.FindIn(view.cluster);
    has_majority |= MajorityResponds(seen, view.cluster);
    has_run |= own == nullptr || IsStarted(*own);
  }
  if (!has_majority) {
    return Because(Step::kWait,
                   "no majority of the voters responds at its peer URL with data. Start them, or "
                   "check the network. If they have lost their data, run 'engram-keeper recover'");
  }
  return Because(
      Step::kWait, "{}{}", base::Message(seen.quorum.status()),
      has_run ? "" : ". If it has never run, list the current members in --initial-cluster");
}

// What can be decided without the word of a quorum.
std::optional<Decision> CheckPeers(const Self& self, const Observation& seen) {
  if (self.data.restored) {
    return Because(Step::kGiveUp,
                   "its data was restored from a snapshot, which autopilot does not undo. Stop the "
                   "members of the old cluster and restore it again, or empty this data directory "
                   "to rejoin them");
  }
  if (self.data.ran_alone) {
    return Because(Step::kGiveUp,
                   "it was the only voter, so its files may be the only copy. Restore a backup, "
                   "or move the files away to join the members that call it");
  }
  const bool history = std::any_of(seen.views.begin(), seen.views.end(), HasHistory);
  if (!history && IsKeptFromFounding(self)) {
    if (seen.listened && !seen.knows_peers) {
      return Because(Step::kGiveUp,
                     "it has run before, knows of no other member, and none has called it. Put its "
                     "data back, or restore a backup with 'engram-keeper restore' or 'engramutl "
                     "snapshot restore'{}",
                     HowToFound(self));
    }
    return Because(Step::kWait,
                   "no other member responds with the cluster's data. Start them, check the "
                   "network, or stop it, empty its data directory and restore a backup{}",
                   HowToFound(self));
  }
  if (seen.views.empty()) {
    if (seen.listened && !seen.knows_peers)
      return Because(Step::kGiveUp, "it knows of no other member, and none has called it");
    return Because(Step::kWait, "no other member responds. Start them, or check the network{}",
                   self.data.cause == Cause::kLostLog
                       ? ". If they wait like this one, restore a backup. If all were put back "
                         "from older copies on purpose, delete the .position file beside each "
                         "cluster record, and restart them"
                       : "");
  }
  const auto lists_self = [&](const PeerView& view) { return self.FindIn(view.cluster); };
  if (!self.is_pod && !IsBetweenIds(self.journal.pending(), seen.now) && seen.calls.empty() &&
      history && std::none_of(seen.views.begin(), seen.views.end(), lists_self) && seen.listened) {
    return StayOut(self);
  }
  if (seen.quorum.ok()) return std::nullopt;
  const absl::Status& error = seen.quorum.status();
  if (absl::IsPermissionDenied(error)) return WaitWithoutCredentials(self, seen);
  if (self.is_pod) {
    return Because(Step::kWait,
                   "the other pods serve no clients yet ({}). If this lasts, see their logs",
                   base::Message(error));
  }
  return Because(
      Step::kWait,
      "the other members have no quorum, or their client URLs cannot be used ({}). "
      "Start those that are down. If a majority has lost its data, run 'engram-keeper recover'; "
      "or stop all members, and start a survivor with --force-new-cluster, or empty each data "
      "directory (keep a copy) and restore a backup",
      base::Message(error));
}

// Whether `listed` can only be this process.
std::optional<Decision> CheckSoleClaim(const Observation& seen, const cluster::Member& listed) {
  const member::RemoteCluster& cluster = seen.quorum->cluster;
  if (seen.serving.contains(listed.id) || ViewAt(seen, listed.peer_urls) != nullptr) {
    return Because(Step::kWait,
                   "member {:x} is running elsewhere. If this machine is a copy, give it a name "
                   "and URLs of its own",
                   listed.id);
  }
  for (const cluster::Member& other : cluster.members) {
    const PeerView* view = ViewAt(seen, other.peer_urls);
    if (view == nullptr || !IdsOf(view->cluster).contains(listed.id) ||
        IsCalledBy(seen, other.id, listed.id, cluster.cluster_id)) {
      continue;
    }
    return Because(Step::kWait,
                   "member {:x} does not call this process: it still hears from member {:x}, or "
                   "cannot reach its peer URL here. Check for a copy of this machine, and the "
                   "network",
                   other.id, listed.id);
  }
  if (IsCalledByMajority(seen, listed.id, cluster)) return std::nullopt;
  return Because(Step::kWait,
                 "no majority of the voters calls this process at its peer URL. Check the network");
}

// A --wal-dir may share the disk of the data directory, so the WAL counts on both.
std::optional<Decision> CheckDiskRoom(const Self& self, uint64_t db_bytes) {
  // Old files stay, and must take neither the reserve nor the room that the WAL grows into. An
  // empty member has the room that it had before, so it only needs enough to start.
  const uint64_t wal_bytes = self.data.has_files ? self.wal_bytes : self.new_wal_bytes;
  const uint64_t needed =
      db_bytes + wal_bytes + (self.data.has_files ? mvcc::kDiskReserveBytes : 0);
  if (self.free_bytes < needed) {
    return Because(
        Step::kWait,
        "its disk lacks the {} MiB for a new db and WAL, and autopilot deletes nothing. "
        "Free some space, such as any old member files under replaced/ in the data directory{}",
        needed >> 20,
        self.data.has_files ? "; or stop it, and move `member` and any --wal-dir to another disk"
                            : "");
  }
  if (self.wal_free_bytes >= wal_bytes) return std::nullopt;
  return Because(Step::kWait,
                 "the disk of --wal-dir lacks the {} MiB for a new WAL, and autopilot deletes "
                 "nothing. Free some space, such as its replaced-* directories",
                 wal_bytes >> 20);
}

std::optional<Decision> CheckMayBegin(const Self& self, const Observation& seen, uint64_t own_id) {
  if (const size_t recent = self.journal.CountRecent(seen.now); recent >= kReplacementsPerDayMax) {
    return Because(Step::kGiveUp,
                   "it was replaced {} times within a day, so its disk may be failing. Replace the "
                   "disk, or delete {} to allow more",
                   recent, self.is_pod ? "this pod's claim and the pod" : self.journal_path);
  }
  // A member votes before it has passed its corruption check, and serves clients only after.
  if (!HoldsForMajority(seen.quorum->cluster, [&](const cluster::Member& voter) {
        return seen.serving.contains(voter.id);
      })) {
    return Because(Step::kWait,
                   "no majority of the voters responds at its peer URL and serves clients. Check "
                   "the network, their logs, and 'engramctl cluster status'");
  }
  if (seen.quorum->corrupt.size() > seen.quorum->corrupt.count(own_id)) {
    return Because(Step::kWait,
                   "the cluster has a CORRUPT alarm, so it might send wrong data. See 'engramctl "
                   "alarm list'");
  }
  if (seen.quorum->disputed) {
    return Because(Step::kWait,
                   "the cluster's data is disputed, so it might send wrong data. See 'engramctl "
                   "cluster status'. If only this member differed, restart the others one by one");
  }
  return CheckDiskRoom(self, seen.quorum->db_bytes);
}

Journal WithPeers(Journal journal, const Self& self, const member::RemoteCluster& cluster) {
  journal.peer_urls.clear();
  const cluster::Member* const own = self.FindIn(cluster);
  for (const cluster::Member& member : cluster.members) {
    if (&member == own) continue;
    for (const std::string& url : member.peer_urls) {
      if (IsUsableUrl(url) && journal.peer_urls.size() < kPeerUrlsMax)
        journal.peer_urls.insert(url);
    }
  }
  return journal;
}

Decision Act(Step step, Journal journal, const Self& self, const Quorum& quorum) {
  return {.step = step, .journal = WithPeers(std::move(journal), self, quorum.cluster)};
}

// Between its ids only the journal ties a member to its cluster, so that time must be short.
std::optional<Decision> CheckLearnerPlace(const Self& self, const Quorum& quorum, uint64_t own_id) {
  const auto others = std::ranges::count_if(quorum.cluster.members, [&](const auto& member) {
    return member.is_learner && member.id != own_id;
  });
  if (static_cast<size_t>(others) < self.max_learners) return std::nullopt;
  return Because(Step::kWait,
                 "the cluster has no place for another learner. If this lasts, promote or remove "
                 "one, or raise --max-learners on all members");
}

// A start takes the members from any one peer, so all must have applied the addition.
Decision Join(Journal journal, const Self& self, const Observation& seen, uint64_t id) {
  const member::RemoteCluster& cluster = seen.quorum->cluster;
  for (const cluster::Member& other : cluster.members) {
    const PeerView* view = ViewAt(seen, other.peer_urls);
    if (view == nullptr || IdsOf(view->cluster) == IdsOf(cluster)) continue;
    return Because(Step::kWait,
                   "member {:x} has an outdated list of members. Let it catch up, or stop it",
                   other.id);
  }
  journal.replacements.back().new_id = id;
  return Act(Step::kJoin, std::move(journal), self, *seen.quorum);
}

Decision DecideAsListed(const Self& self, const Observation& seen, const cluster::Member& listed,
                        const Replacement* pending) {
  if (IsStarted(listed) && listed.name != self.name) {
    return Because(Step::kGiveUp,
                   "its peer URL is that of member {:x}, which has another name. Correct --name or "
                   "the URL",
                   listed.id);
  }
  if (auto objection = CheckSoleClaim(seen, listed)) return *std::move(objection);

  const bool is_used = IsStarted(listed) || listed.id == self.data.member_id;
  const bool resumes =
      is_used ? IsBetweenIds(pending, seen.now) && pending->old_id == listed.id
              : pending != nullptr && (pending->new_id == 0 ||
                                       (pending->new_id == listed.id && !self.data.has_files));
  Journal journal = self.journal;
  const base::Duration now = std::chrono::floor<std::chrono::seconds>(seen.now);
  if (!resumes) {
    if (auto objection = CheckMayBegin(self, seen, listed.id)) return *std::move(objection);
    // A founder was a voter. Any other learner may be meant to stay one.
    const bool promote = !listed.is_learner || !self.joins || self.is_pod ||
                         (pending != nullptr && pending->promote) ||
                         seen.quorum->future_voters.contains(listed.id);
    journal.Append({.time = now,
                    .cause = self.data.cause,
                    .cluster_id = seen.quorum->cluster.cluster_id,
                    .old_id = is_used ? listed.id : 0,
                    .promote = promote});
  }
  if (is_used) {
    if (auto objection = CheckLearnerPlace(self, *seen.quorum, listed.id))
      return *std::move(objection);
    journal.replacements.back().time = now;
    return Act(Step::kRemove, std::move(journal), self, *seen.quorum);
  }
  if (self.data.has_files) return Act(Step::kMoveAside, std::move(journal), self, *seen.quorum);
  // The data that the alarm was about has left the cluster.
  if (const uint64_t old_id = journal.replacements.back().old_id;
      old_id != 0 && seen.quorum->corrupt.contains(old_id))
    return Act(Step::kDisarm, std::move(journal), self, *seen.quorum);
  return Join(std::move(journal), self, seen, listed.id);
}

Decision DecideAsNewPod(const Self& self, const Observation& seen, const Replacement* pending) {
  Journal journal = self.journal;
  if (pending == nullptr || pending->old_id != 0 || pending->new_id != 0) {
    if (auto objection = CheckMayBegin(self, seen, 0)) return *std::move(objection);
    journal.Append({.time = std::chrono::floor<std::chrono::seconds>(seen.now),
                    .cause = self.data.has_files ? self.data.cause : Cause::kNew,
                    .cluster_id = seen.quorum->cluster.cluster_id,
                    .promote = true});
  }
  if (auto objection = CheckLearnerPlace(self, *seen.quorum, 0)) return *std::move(objection);
  return Act(self.data.has_files ? Step::kMoveAside : Step::kAdd, std::move(journal), self,
             *seen.quorum);
}

}  // namespace

const cluster::Member* Self::FindIn(const member::RemoteCluster& cluster) const {
  auto found = std::ranges::find_if(cluster.members, has_own_urls);
  if (found == cluster.members.end() && resolves_to_own_urls != nullptr) {
    found = std::ranges::find_if(cluster.members, [this](const cluster::Member& member) {
      return (member.name.empty() || member.name == name) && resolves_to_own_urls(member);
    });
  }
  return found == cluster.members.end() ? nullptr : &*found;
}

bool IsFirstStart(const Self& self, const Observation& seen) {
  if (self.is_pod || self.data.cause != Cause::kEmpty || self.journal.pending() != nullptr ||
      !self.record_path.empty())
    return false;
  bool history = false;
  bool awaited = false;
  bool awaited_by_history = false;
  for (const PeerView& view : seen.views) {
    const cluster::Member* own = self.FindIn(view.cluster);
    if (own != nullptr && IsStarted(*own)) return false;
    // One peer may be behind, and not know that a learner has run and votes by now. A learner can
    // wait for more of them, while the quorum may depend on the start of a voter.
    const bool awaits = own != nullptr && MatchesFlags(self, *own, view.cluster) &&
                        (!own->is_learner || MajorityResponds(seen, view.cluster));
    history |= HasHistory(view);
    awaited |= awaits;
    awaited_by_history |= awaits && HasHistory(view);
  }
  if (history) return awaited_by_history;
  // A caller that has not responded may have a history.
  const auto has_responded = [&](const PeerCall& call) { return ViewAt(seen, call.urls); };
  return !self.journal.has_past() && (awaited || (seen.listened && !self.joins)) &&
         std::all_of(seen.calls.begin(), seen.calls.end(), has_responded);
}

Journal JournalWhileWaiting(const Self& self, const Observation& seen) {
  if (self.data.cause != Cause::kEmpty || self.journal.has_past()) return self.journal;
  for (const PeerView& view : seen.views) {
    if (self.FindIn(view.cluster) != nullptr && HasHistory(view))
      return WithPeers(self.journal, self, view.cluster);
  }
  return self.journal;
}

Decision Decide(const Self& self, const Observation& seen) {
  if (auto objection = CheckPeers(self, seen)) return *std::move(objection);
  const member::RemoteCluster& cluster = seen.quorum->cluster;
  // A founder that has lost its log has made up a cluster id of its own.
  if (self.data.cause != Cause::kLostLog && self.data.cluster_id != 0 &&
      self.data.cluster_id != cluster.cluster_id) {
    return Because(Step::kGiveUp,
                   "its files are of cluster {:x}, and its peers of cluster {:x}. To join those, "
                   "move the files away",
                   self.data.cluster_id, cluster.cluster_id);
  }
  // A db holds only committed entries, so the others were wiped, restored or rolled back together.
  if (self.data.index > seen.quorum->commit_index || self.data.term > seen.quorum->term) {
    return Because(Step::kGiveUp,
                   "its db (raft entry {}, term {}) is ahead of the other members (entry {}, term "
                   "{}), so it may hold writes that they have lost. Save it. To join them all the "
                   "same, move the files away",
                   self.data.index, self.data.term, seen.quorum->commit_index, seen.quorum->term);
  }
  const Replacement* pending = self.journal.pending();
  if (pending != nullptr && pending->cluster_id != cluster.cluster_id) pending = nullptr;

  if (const cluster::Member* listed = self.FindIn(cluster))
    return DecideAsListed(self, seen, *listed, pending);
  if (!IsBetweenIds(pending, seen.now))
    return self.is_pod ? DecideAsNewPod(self, seen, pending) : StayOut(self);
  return Act(self.data.has_files ? Step::kMoveAside : Step::kAdd, self.journal, self, *seen.quorum);
}

// A forgotten member of an earlier cluster must not end one that is in use, so it takes a majority.
bool HasLostItsCluster(const Self& self, const LoneVoter& voter, const Observation& seen) {
  return std::any_of(seen.views.begin(), seen.views.end(), [&](const PeerView& view) {
    const cluster::Member* own = self.FindIn(view.cluster);
    if (own == nullptr || !IsStarted(*own) || own->name != self.name) return false;
    if (view.cluster.cluster_id != voter.cluster_id && !voter.founded_here) return false;
    return voter.is_new || IsCalledByMajority(seen, own->id, view.cluster);
  });
}

}  // namespace replace

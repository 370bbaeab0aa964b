#include "replace/replace.h"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/log.h"
#include "base/status.h"
#include "member/lost_log.h"
#include "member/member.h"
#include "member/stored_log.h"
#include "replace/cluster_record.h"
#include "replace/own_data.h"
#include "wal/scan.h"

namespace replace {
namespace {

constexpr base::Duration kFirstPause = std::chrono::milliseconds(50);
constexpr base::Duration kLongestPause = std::chrono::seconds(1);
// Without a record, an empty directory and `new` are the operator's word, and a founder must start
// about as fast as etcd. A running peer calls five times in this time.
constexpr base::Duration kListenTimeWithoutRecord = std::chrono::milliseconds(500);
constexpr base::Duration kReminderInterval = std::chrono::seconds(30);

// A peer calls ten times a second. If the host was down, it repeats its SYN after a second.
base::Duration ListenTime(const member::MemberOptions& options) {
  return options.election_timeout() * 3 / 2;
}

// Paces attempts, and logs why they fail once that has lasted.
class Waiter {
 public:
  Waiter(const member::MemberOptions& options, Others& others)
      : clock_(*options.clock),
        others_(others),
        listen_until_(clock_.Monotonic() + ListenTime(options)) {}

  bool listened() const { return clock_.Monotonic() >= listen_until_; }
  void OnProgress() { pause_ = kFirstPause; }

  absl::Status Wait(std::string_view reason) {
    const base::Duration now = clock_.Monotonic();
    if (now < listen_until_) return others_.Pause(kFirstPause);
    if (reason != logged_ || now - logged_at_ >= kReminderInterval) {
      LOG_WARN("autopilot cannot replace this member yet", {"reason", reason});
      logged_ = reason;
      logged_at_ = now;
    }
    pause_ = std::min(2 * pause_, kLongestPause);
    return others_.Pause(pause_);
  }

 private:
  const base::Clock& clock_;
  Others& others_;
  const base::Duration listen_until_;
  base::Duration pause_ = kFirstPause;
  std::string logged_;
  base::Duration logged_at_{};
};

uint64_t SegmentBytes(const member::MemberOptions& options) {
  return options.wal_segment_bytes == 0 ? wal::kSegmentBytes : options.wal_segment_bytes;
}

// The segments that are kept, one that is not purged yet, and the next one, which is preallocated.
uint64_t FullWalBytes(const member::MemberOptions& options) {
  constexpr uint64_t kUsualSegments = 5;  // where all are kept, no room is enough
  constexpr uint64_t kSegmentsMax = 1 << 20;
  const uint64_t kept =
      options.max_wals == 0 ? kUsualSegments : std::min(options.max_wals, kSegmentsMax);
  return (kept + 2) * SegmentBytes(options);
}

Self SelfOf(const member::MemberOptions& options) {
  const auto has_own_urls = [&options](const cluster::Member& member) {
    return std::ranges::is_permutation(member.peer_urls, options.peer_urls);
  };
  const auto resolves_to_own_urls = [&options](const cluster::Member& member) {
    return options.same_urls && options.same_urls(options.peer_urls, member.peer_urls);
  };
  return {.name = options.name,
          .has_own_urls = has_own_urls,
          .resolves_to_own_urls = resolves_to_own_urls,
          .joins = options.join_existing,
          .initial_members = options.initial_cluster.size(),
          .max_learners = options.max_learners,
          .journal_path = JournalPath(options.data_dir),
          .wal_bytes = FullWalBytes(options),
          .new_wal_bytes = 2 * SegmentBytes(options)};
}

// Adds those of `urls` that are not yet in `known` to it and to `added`.
template <typename Urls>
void Learn(const Urls& urls, std::set<std::string>* known, std::set<std::string>* added = nullptr) {
  for (const std::string& url : urls) {
    if (known->size() >= kPeerUrlsMax || !IsUsableUrl(url) || !known->insert(url).second) continue;
    if (added != nullptr) added->insert(url);
  }
}

// The names of the others matter to nobody.
void JoinThese(const std::vector<std::vector<std::string>>& others,
               member::MemberOptions* options) {
  options->join_existing = true;
  options->initial_cluster = {{options->name, options->peer_urls}};
  for (size_t i = 0; i < others.size(); ++i)
    options->initial_cluster[fmt::format("{}-peer-{}", options->name, i)] = others[i];
}

class Replacer {
 public:
  // A pod does not wait here: Run returns the reason as an error.
  Replacer(const member::MemberOptions& options, Others& others, Journal journal, OwnData data,
           const std::set<std::string>& urls_in_db, bool is_pod = false)
      : options_(options), others_(others), waiter_(options, others), self_(SelfOf(options)) {
    self_.is_pod = is_pod;
    self_.journal = std::move(journal);
    self_.data = data;
    had_log_ = wal::HasLog(*options.files, member::PathsOf(options).wal_dir).value_or(true);
    for (const auto& [name, urls] : options.initial_cluster) {
      if (name != options.name) Learn(urls, &urls_);
    }
    Learn(self_.journal.peer_urls, &urls_);
    Learn(urls_in_db, &urls_);
    if (const auto recorded = RecordedPeers(options)) {
      self_.record_path = options.cluster_record;
      Learn(*recorded, &urls_);
    }
    for (const std::string& own : options.peer_urls) urls_.erase(own);
  }

  absl::StatusOr<StartKind> Run(std::optional<base::Duration> patience) {
    const base::Duration begun = options_.clock->Monotonic();
    while (true) {
      // A person may have mounted the missing volume, of the data or of the WAL.
      if (!had_log_ && !InspectAgain()) return StartKind::kRestart;
      const bool may_found = options_.cluster_record.empty() &&
                             options_.clock->Monotonic() - begun >= kListenTimeWithoutRecord;
      Observation seen = AskPeerPorts();
      Observation for_founding = seen;
      for_founding.listened |= may_found;
      if (IsFirstStart(self_, for_founding)) return StartKind::kFirstStart;
      RETURN_IF_ERROR(Record(JournalWhileWaiting(self_, seen)));
      AskClientPorts(&seen);

      ASSIGN_OR_RETURN(self_.free_bytes, FreeBytes(options_.data_dir));
      if (!options_.wal_dir.empty()) {
        ASSIGN_OR_RETURN(self_.wal_free_bytes, FreeBytes(options_.wal_dir));
      }
      const Decision decision = Decide(self_, seen);
      if (decision.step == Step::kGiveUp) return absl::FailedPreconditionError(decision.reason);
      if (decision.step == Step::kWait && self_.journal.pending() == nullptr &&
          patience.has_value() && options_.clock->Monotonic() - begun > *patience) {
        return StartKind::kRestart;
      }
      RETURN_IF_ERROR(decision.step == Step::kWait ? Wait(decision.reason)
                                                   : Take(decision, *seen.quorum));
      if (decision.step == Step::kJoin) return StartKind::kJoin;
    }
  }

  // After kJoin: the peer URLs of each other member.
  const std::vector<std::vector<std::string>>& others_to_join() const { return others_to_join_; }

 private:
  absl::Status Wait(std::string_view reason) {
    return self_.is_pod ? absl::UnavailableError(base::ToAbsl(reason)) : waiter_.Wait(reason);
  }

  bool InspectAgain() {
    std::set<std::string> urls;
    const std::optional<OwnData> data = InspectOwnData(options_, std::nullopt, &urls);
    if (!data.has_value()) return false;
    self_.data = *data;
    Learn(urls, &urls_);
    return true;
  }

  absl::StatusOr<uint64_t> FreeBytes(std::string path) const {
    while (!base::Exists(*options_.files, path) && base::DirName(path) != path)
      path = base::DirName(path);
    return options_.files->FreeBytes(path);
  }

  // Asks every URL that it knows, and then those that the responses name.
  Observation AskPeerPorts() {
    Observation seen{.now = options_.clock->Wall(), .listened = waiter_.listened()};
    for (const PeerCall& call : others_.RecentCalls()) Learn(call.urls, &urls_);
    seen.knows_peers = !urls_.empty();
    for (std::set<std::string> next = urls_; !next.empty();) {
      for (PeerView& view : others_.Views(std::exchange(next, {}))) {
        for (const cluster::Member& member : view.cluster.members)
          Learn(member.peer_urls, &urls_, &next);
        seen.views.push_back(std::move(view));
      }
    }
    seen.calls = others_.RecentCalls();
    return seen;
  }

  absl::StatusOr<Quorum> AskQuorum(std::vector<PeerView> views) {
    // An old flag may name a URL that now belongs to another cluster.
    const Replacement* pending = self_.journal.pending();
    const auto is_foreign = [&](const PeerView& view) {
      return self_.FindIn(view.cluster) == nullptr &&
             (pending == nullptr || pending->cluster_id != view.cluster.cluster_id);
    };
    if (!std::all_of(views.begin(), views.end(), is_foreign)) std::erase_if(views, is_foreign);
    absl::StatusOr<Quorum> quorum = Observation().quorum;
    for (const PeerView& view : views) {
      for (const std::string& url : ClientUrlsOf(view)) {
        absl::StatusOr<Quorum> asked = others_.AskQuorum(url);
        if (asked.ok() && asked->cluster.cluster_id == view.cluster.cluster_id) return asked;
        if (absl::IsPermissionDenied(quorum.status())) continue;
        quorum = base::Annotate(
            asked.ok() ? absl::UnavailableError("it belongs to another cluster") : asked.status(),
            url);
      }
    }
    return quorum;
  }

  void AskClientPorts(Observation* seen) {
    seen->quorum = AskQuorum(seen->views);
    if (!seen->quorum.ok()) return;
    const cluster::Member* const own = self_.FindIn(seen->quorum->cluster);
    for (const cluster::Member& member : seen->quorum->cluster.members) {
      const auto is_its_view = [&](const PeerView& view) {
        return std::count(member.peer_urls.begin(), member.peer_urls.end(), view.url) > 0;
      };
      const auto serves = [&](const std::string& url) {
        return others_.MemberIdAt(url).value_or(0) == member.id;
      };
      // A host that is down would only cost a timeout.
      if ((&member == own || std::any_of(seen->views.begin(), seen->views.end(), is_its_view)) &&
          std::any_of(member.client_urls.begin(), member.client_urls.end(), serves)) {
        seen->serving.insert(member.id);
      }
    }
    seen->calls = others_.RecentCalls();
  }

  absl::Status Record(const Journal& journal) {
    if (journal == self_.journal) return absl::OkStatus();
    RETURN_IF_ERROR(WriteJournal(*options_.files, options_.data_dir, journal));
    self_.journal = journal;
    return absl::OkStatus();
  }

  absl::Status Take(const Decision& decision, const Quorum& quorum) {
    const Journal before = self_.journal;
    RETURN_IF_ERROR(Record(decision.journal));
    if (decision.step == Step::kRemove) return RemoveOldId(quorum, before);
    if (decision.step == Step::kMoveAside) return MoveFiles();
    if (decision.step == Step::kAdd) return AddNewId(quorum);
    if (decision.step == Step::kDisarm) return DisarmOldId(quorum);
    GrantPromotionLease(quorum, self_.journal.pending()->new_id);
    const cluster::Member* const own = self_.FindIn(quorum.cluster);
    for (const cluster::Member& member : quorum.cluster.members) {
      if (&member != own) others_to_join_.push_back(member.peer_urls);
    }
    return absl::OkStatus();
  }

  absl::Status RemoveOldId(const Quorum& quorum, const Journal& before) {
    const Replacement intent = *self_.journal.pending();
    const absl::Status removed = others_.Remove(quorum.client_url, intent.old_id);
    if (removed.ok()) {
      LOG_WARN("autopilot removed this member's old id", {"cause", CauseName(intent.cause)},
               {"member-id", base::IdToHex(intent.old_id)});
      waiter_.OnProgress();
      return absl::OkStatus();
    }
    // Whoever removes it now is a person, and then it must stay out.
    if (absl::IsFailedPrecondition(removed) || absl::IsPermissionDenied(removed))
      RETURN_IF_ERROR(Record(before));
    return Wait(fmt::format("removing its old id failed: {}", base::Message(removed)));
  }

  absl::Status MoveFiles() {
    ASSIGN_OR_RETURN(const std::vector<std::string> moved, MoveAside(options_));
    LOG_WARN("autopilot moved this member's files aside; delete them once it votes again",
             {"cause", CauseName(self_.journal.pending()->cause)}, {"paths", moved});
    self_.data = {};
    had_log_ = false;
    return absl::OkStatus();
  }

  absl::Status AddNewId(const Quorum& quorum) {
    const absl::StatusOr<uint64_t> id = others_.AddLearner(quorum.client_url, options_.peer_urls);
    if (!id.ok()) {
      return Wait(fmt::format(
          "adding it failed: {}. If this lasts, start or remove the members that are down, and "
          "promote or remove other learners",
          base::Message(id.status())));
    }
    GrantPromotionLease(quorum, *id);
    Journal journal = self_.journal;
    journal.replacements.back().new_id = *id;
    LOG_WARN("autopilot added this member as a learner",
             {"cause", CauseName(journal.pending()->cause)}, {"member-id", base::IdToHex(*id)});
    waiter_.OnProgress();
    return Record(journal);
  }

  // A cluster under an alarm grants no lease, and needs its member all the same.
  void GrantPromotionLease(const Quorum& quorum, uint64_t id) {
    if (self_.is_pod || !self_.journal.pending()->promote || quorum.future_voters.contains(id) ||
        !quorum.corrupt.empty())
      return;
    const absl::Status granted = others_.GrantLease(quorum.client_url, PromotionLeaseOf(id), kDay);
    if (granted.ok()) return;
    LOG_WARN(
        "autopilot got no promotion lease; if this member is wiped before it votes, it may stay a "
        "learner",
        {"error", granted});
  }

  absl::Status DisarmOldId(const Quorum& quorum) {
    const uint64_t id = self_.journal.pending()->old_id;
    if (const absl::Status done = others_.DisarmCorrupt(quorum.client_url, id); !done.ok()) {
      return Wait(
          fmt::format("disarming the CORRUPT alarm of its old id failed: {}", base::Message(done)));
    }
    LOG_WARN("autopilot disarmed the CORRUPT alarm of this member's old id",
             {"member-id", base::IdToHex(id)});
    return others_.Pause(kFirstPause);
  }

  const member::MemberOptions& options_;
  Others& others_;
  Waiter waiter_;
  Self self_;
  bool had_log_ = false;        // when the files were last inspected
  std::set<std::string> urls_;  // where other members may be
  std::vector<std::vector<std::string>> others_to_join_;
};

// A member's client URLs were published through the log, and a restore forgets them. So a quorum
// that lists its id without them has another history, which this member's term would overwrite.
absl::Status CheckSameHistory(const member::MemberOptions& options, Others& others) {
  const std::string path = member::PathsOf(options).db;
  const auto db = member::ReadDbFacts(options, path, [&path] {
    LOG_INFO("db file is flocked by another process, or taking too long", {"path", path});
  });
  if (!db.ok()) return absl::OkStatus();  // the start reports it
  uint64_t own_id = 0;
  std::set<std::string> urls;
  for (const auto& [id, listed] : db->membership.members) {
    if (!std::ranges::is_permutation(listed.peer_urls, options.peer_urls)) {
      Learn(listed.peer_urls, &urls);
    } else if (!listed.client_urls.empty()) {
      own_id = id;
    }
  }
  if (own_id == 0) return absl::OkStatus();
  const auto has_forgotten = [own_id](const member::RemoteCluster& cluster) {
    return std::ranges::any_of(cluster.members, [own_id](const cluster::Member& listed) {
      return listed.id == own_id && listed.client_urls.empty();
    });
  };
  const std::vector<PeerView> views = others.PromptViews(urls);
  if (!std::ranges::all_of(views, has_forgotten, &PeerView::cluster)) return absl::OkStatus();
  for (const PeerView& view : views) {
    for (const std::string& url : ClientUrlsOf(view)) {
      // Without a quorum, they may only be behind.
      const absl::StatusOr<Quorum> quorum = others.AskQuorum(url);
      if (!quorum.ok() || !has_forgotten(quorum->cluster)) continue;
      // A later start may be unable to tell.
      RETURN_IF_ERROR(base::Annotate(member::RememberOtherHistory(options),
                                     "keep it stopped: the others have another history"));
      return member::CheckNoOtherHistory(options);
    }
  }
  return absl::OkStatus();
}

// The flags may describe a founder, and a join that was cut short would take them at their word.
StartKind PrepareRestart(const absl::StatusOr<Journal>& journal, member::MemberOptions* options) {
  const Replacement* pending = journal.ok() ? journal->pending() : nullptr;
  if (pending == nullptr || pending->new_id == 0) return StartKind::kRestart;
  std::vector<std::vector<std::string>> others;
  for (const std::string& url : journal->peer_urls) others.push_back({url});
  JoinThese(others, options);
  return StartKind::kRestart;
}

// Only the leader takes a promotion from a caller that is known by its certificate.
absl::Status AskLeader(const Standing& standing,
                       absl::FunctionRef<absl::Status(const std::string& url)> call) {
  absl::Status done = absl::UnavailableError("there is no leader");
  const cluster::Member* leader = standing.membership->Find(standing.leader);
  if (leader == nullptr) return done;
  for (const std::string& url : leader->client_urls) {
    done = base::Annotate(call(url), url);
    if (done.ok()) break;
  }
  return done;
}

void RevokePromotionLease(const Standing& standing, uint64_t id, Others& others) {
  const absl::Status revoked = AskLeader(standing, [&](const std::string& url) {
    return others.RevokeLease(url, PromotionLeaseOf(id));
  });
  if (!revoked.ok()) LOG_INFO("autopilot leaves its promotion lease to expire", {"error", revoked});
}

absl::Status AwaitVote(const member::MemberOptions& options, uint64_t id, Others& others,
                       absl::FunctionRef<absl::StatusOr<Standing>()> standing) {
  Waiter waiter(options, others);
  for (bool promoted = false;;) {
    ASSIGN_OR_RETURN(const Standing now, standing());
    const cluster::Member* self = now.membership->Find(id);
    if (self != nullptr && !self->is_learner && !now.is_learner) {
      if (now.has_promotion_lease) RevokePromotionLease(now, id, others);
      return absl::OkStatus();
    }
    const auto promote = [&](const std::string& url) { return others.Promote(url, id); };
    const absl::Status asked = promoted ? absl::OkStatus() : AskLeader(now, promote);
    promoted = asked.ok();
    RETURN_IF_ERROR(promoted ? others.Pause(kFirstPause)
                             : waiter.Wait(fmt::format(
                                   "promoting it failed: {}. 'engramctl member promote {:x}' does "
                                   "the same",
                                   base::Message(asked), id)));
  }
}

}  // namespace

absl::StatusOr<StartKind> PrepareStart(std::optional<Cause> found, Others& others,
                                       member::MemberOptions* options,
                                       std::optional<base::Duration> patience) {
  RETURN_IF_ERROR(member::CheckNoOtherHistory(*options));
  std::set<std::string> urls;
  const std::optional<OwnData> data = InspectOwnData(*options, found, &urls);
  const absl::StatusOr<Journal> journal = ReadJournal(*options->files, options->data_dir);
  if (!data.has_value()) {
    RETURN_IF_ERROR(CheckSameHistory(*options, others));
    return PrepareRestart(journal, options);
  }
  RETURN_IF_ERROR(journal.status());
  // Nobody can replace it. The start refuses its files, and says which one is missing.
  if (!found.has_value() && data->cause == Cause::kDamaged && data->ran_alone)
    return StartKind::kRestart;

  Replacer replacer(*options, others, *journal, *data, urls);
  ASSIGN_OR_RETURN(const StartKind kind, replacer.Run(patience));
  if (kind == StartKind::kJoin) JoinThese(replacer.others_to_join(), options);
  return kind;
}

absl::Status TryToJoinAsPod(const OwnData& data, const std::set<std::string>& peer_urls,
                            Others& others, member::MemberOptions* options) {
  ASSIGN_OR_RETURN(Journal journal, ReadJournal(*options->files, options->data_dir));
  Replacer replacer(*options, others, std::move(journal), data, peer_urls, /*is_pod=*/true);
  ASSIGN_OR_RETURN(const StartKind kind, replacer.Run(std::nullopt));
  if (kind != StartKind::kJoin) return absl::UnavailableError("its files have changed");
  JoinThese(replacer.others_to_join(), options);
  return absl::OkStatus();
}

std::vector<std::string> ClientUrlsOf(const PeerView& view) {
  for (const cluster::Member& member : view.cluster.members) {
    const std::vector<std::string>& urls = member.peer_urls;
    if (!member.is_learner && std::find(urls.begin(), urls.end(), view.url) != urls.end())
      return member.client_urls;
  }
  return {};
}

Standing StandingOf(member::Member& member) {
  return {.membership = member.membership(),
          .leader = member.leader(),
          .is_learner = member.is_learner(),
          .has_promotion_lease = member.lessor().Exists(PromotionLeaseOf(member.id())),
          .cluster_id = member.cluster_id()};
}

absl::Status FinishStart(const member::MemberOptions& options, uint64_t id, Others& others,
                         absl::FunctionRef<absl::StatusOr<Standing>()> standing) {
  absl::StatusOr<Journal> journal = ReadJournal(*options.files, options.data_dir);
  if (!journal.ok()) {
    LOG_ERROR("autopilot will not replace this member", {"error", journal.status()});
    return absl::OkStatus();
  }
  ASSIGN_OR_RETURN(const Standing now, standing());
  // It was wiped again while it joined, and has lost the journal.
  if (journal->pending() == nullptr && now.is_learner && now.has_promotion_lease) {
    journal->Append({.time = std::chrono::floor<std::chrono::seconds>(options.clock->Wall()),
                     .cluster_id = now.cluster_id,
                     .new_id = id,
                     .promote = true});
    RETURN_IF_ERROR(WriteJournal(*options.files, options.data_dir, *journal));
  }
  if (journal->pending() == nullptr) {
    if (now.is_learner) {
      LOG_WARN(
          "autopilot leaves this member a learner; if it should vote, run 'engramctl member "
          "promote'",
          {"member-id", base::IdToHex(id)});
    }
    return absl::OkStatus();
  }
  Replacement& pending = journal->replacements.back();
  if (pending.new_id != id) {
    LOG_WARN("autopilot has dropped an unfinished replacement: this member has its data again");
    journal->replacements.pop_back();
    return WriteJournal(*options.files, options.data_dir, *journal);
  }

  if (pending.promote) RETURN_IF_ERROR(AwaitVote(options, id, others, standing));
  pending.done = true;
  RETURN_IF_ERROR(WriteJournal(*options.files, options.data_dir, *journal));
  if (pending.cause == Cause::kNew) {
    LOG_INFO("autopilot has made this pod a voter", {"member-id", base::IdToHex(id)});
    return absl::OkStatus();
  }
  LOG_WARN(pending.promote ? "autopilot has replaced this member"
                           : "autopilot has replaced this member, which it found as a learner; if "
                             "it should vote, run 'engramctl member promote'",
           {"cause", CauseName(pending.cause)}, {"old-member-id", base::IdToHex(pending.old_id)},
           {"member-id", base::IdToHex(id)});
  return absl::OkStatus();
}

bool IsCalledByItsCluster(const member::MemberOptions& options, const LoneVoter& voter,
                          absl::FunctionRef<cluster::Membership::ViewPtr()> membership,
                          Others& others) {
  Observation seen{.calls = others.RecentCalls()};
  const cluster::Membership::ViewPtr view = membership();  // newer than the calls
  std::erase_if(seen.calls, [&](const PeerCall& call) {
    return view->Find(call.from) != nullptr || view->removed.contains(call.from);
  });
  std::set<std::string> urls;
  for (const PeerCall& call : seen.calls) Learn(call.urls, &urls);
  if (urls.empty()) return false;
  seen.views = others.Views(urls);
  return HasLostItsCluster(SelfOf(options), voter, seen);
}

}  // namespace replace

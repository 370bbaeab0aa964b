#include "api/corruption_checker.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <memory>
#include <optional>
#include <utility>

#include "base/bytes.h"
#include "base/log.h"
#include "base/status.h"
#include "member/errors.h"
#include "member/fault.h"
#include "member/stored_log.h"
#include "member/wal_witness.h"
#include "proto/rpc.pb.h"

namespace api {
namespace {

constexpr base::Duration kReadyPollPause = std::chrono::milliseconds(50);
constexpr base::Duration kWatchPeriod = std::chrono::seconds(1);
constexpr base::Duration kConfirmPauseMax = std::chrono::minutes(10);
// A dispute that lasts keeps the members hashing for at most this part of the time.
constexpr int kDisputeTimeShare = 50;
constexpr const char* kCorruptionAdvice =
    "restart the corrupt member with --engram-auto-repair, or remove it from the cluster, delete "
    "its data directory and add it again";

template <typename... Args>
absl::Status WrongDbError(fmt::format_string<Args...> format, Args&&... args) {
  return member::WithFault(member::Fault::kWrongDb,
                           absl::DataLossError(fmt::format(format, std::forward<Args>(args)...)));
}

// A line for each peer that differs or could not be compared.
void LogPeerHashes(const HashRound& round) {
  for (const PeerHash& peer : round.peers) {
    const PeerAgreement agreement = Compare(round, peer);
    if (agreement == PeerAgreement::kSame) continue;
    std::vector<base::LogField> fields = {
        {"local-member-id", base::IdToHex(round.local_id)},
        {"local-member-revision", round.local.hash_revision},
        {"local-member-compact-revision", round.local.compact_revision},
        {"local-member-hash", round.local.hash},
        {"remote-peer-id", base::IdToHex(peer.id)}};
    if (peer.hash.ok()) {
      fields.emplace_back("remote-peer-revision", peer.hash->current_revision);
      fields.emplace_back("remote-peer-compact-revision", peer.hash->compact_revision);
      fields.emplace_back("remote-peer-hash", peer.hash->hash);
    } else {
      fields.emplace_back("error", peer.hash.status());
    }
    base::Log(base::LogLevel::kWarn, "", base::CallerText(base::ShortPath(__FILE__), __LINE__),
              agreement == PeerAgreement::kDifferent
                  ? "found different hash values from remote peer"
                  : "cannot compare hashes with remote peer",
              fields);
  }
}

// When something that runs every `period` is due next; never for a period of 0.
base::Duration NextCheckAt(base::Duration now, base::Duration period) {
  const base::Duration never = base::Duration::max();
  return period > base::Duration{} && period < never - now ? now + period : never;
}

}  // namespace

CorruptionChecker::CorruptionChecker(member::Member& member, base::Metrics& metrics,
                                     CorruptionCheckOptions options)
    : member_(member),
      metrics_(metrics),
      clock_(base::SystemClock()),
      options_(std::move(options)),
      thread_([this] { Run(); }) {}

CorruptionChecker::~CorruptionChecker() {
  stop_.Set();
  thread_.join();
}

void CorruptionChecker::Run() {
  ExportDisputed(member_.id(), false);
  const absl::Status start = AwaitStart();
  start_result_.set_value(start);
  if (!start.ok()) return;

  base::Duration store_due = NextCheckAt(clock_.Monotonic(), options_.period);
  base::Duration compactions_due = NextCheckAt(clock_.Monotonic(), options_.compaction_period);
  const bool watches = options_.auto_repair || member_.options().confirms_db_copies;
  while (true) {
    CheckRestoredPeers();
    const base::Duration watch_period =
        watches || !unchecked_restored_peers_.empty() ? kWatchPeriod : base::Duration{};
    const base::Duration due =
        std::min({store_due, compactions_due, NextCheckAt(clock_.Monotonic(), watch_period)});
    if (due == base::Duration::max() || stop_.WaitFor(due - clock_.Monotonic())) return;
    if (options_.auto_repair) CheckOwnAlarm();
    ConfirmDb();
    if (!dispute_.peers.empty()) JudgeOwnData();
    if (clock_.Monotonic() >= store_due) {
      if (member_.is_leader()) CheckWholeStore();
      store_due = NextCheckAt(clock_.Monotonic(), options_.period);
    }
    if (clock_.Monotonic() >= compactions_due) {
      if (member_.is_leader() || options_.autopilot) CheckCompactions();
      compactions_due = NextCheckAt(clock_.Monotonic(), options_.compaction_period);
    }
  }
}

// The member is checked once it has caught up. A leader cannot, if its quorum needs a follower that
// waits for its db.
absl::Status CorruptionChecker::AwaitStart() {
  const auto ready = std::make_shared<std::promise<void>>();
  const std::future<void> is_ready = ready->get_future();
  member_.WhenReady([ready] { ready->set_value(); });
  bool unchecked = options_.at_start;
  for (bool caught_up = false; !caught_up;) {
    caught_up = is_ready.wait_for(kReadyPollPause) == std::future_status::ready;
    if (stop_.is_set()) return member::StoppedError();
    if (!unchecked || (!caught_up && !IsDbAwaited())) continue;
    RETURN_IF_ERROR(CheckAtStart());
    member_.trust().MarkVerified();
    unchecked = false;
  }
  return absl::OkStatus();
}

bool CorruptionChecker::IsDbAwaited() const {
  const auto view = member_.membership();
  return std::ranges::any_of(view->members, [this](const auto& listed) {
    return member_.trust().IsAwaitedBy(listed.first);
  });
}

absl::Status CorruptionChecker::CheckAtStart() {
  if (member_.membership()->members.size() < 2) {
    member_.trust().Confirm(member_.applied_index());
    return absl::OkStatus();
  }
  const std::string id = base::IdToHex(member_.id());
  LOG_INFO("starting initial corruption check", {"local-member-id", id},
           {"timeout", base::DurationText(member_.request_timeout())});
  ASSIGN_OR_RETURN(const bool confirmed, CompareWithMajority());
  if (!confirmed) {
    RETURN_IF_ERROR(CheckAgainstWal(/*disputed=*/false));
    LOG_WARN("initial corruption check could not compare a majority of members; serving anyway",
             {"local-member-id", id});
    return absl::OkStatus();
  }

  LOG_INFO("initial corruption checking passed; no corruption", {"local-member-id", id});
  if (options_.auto_repair && HasAlarm(member_.id())) {
    LOG_WARN("a majority has this member's data again; clearing its CORRUPT alarm");
    SetAlarm(member_.id(), /*raised=*/false);
  }
  return absl::OkStatus();
}

void CorruptionChecker::CheckOwnAlarm() {
  const bool raised = HasAlarm(member_.id());
  if (std::exchange(own_alarm_checked_, raised) || !raised) return;
  const absl::Status status = CompareWithMajority().status();
  if (absl::IsDataLoss(status)) {
    options_.exit(
        WrongDbError("the next start replaces this member's db: {}", base::Message(status)));
  } else if (!status.ok() && !stop_.is_set()) {
    LOG_WARN("failed to check this member's CORRUPT alarm", {"error", status});
  }
}

// Raft cannot tell that members began with different data. But a member that has applied any entry
// of the restored cluster has the restored revision. One that joins empty may still await its db.
void CorruptionChecker::CheckRestoredPeers() {
  const int64_t revision = member_.trust().restore_point().revision;
  const auto view = member_.membership();
  std::erase_if(unchecked_restored_peers_, [&](uint64_t id) {
    const cluster::Member* const peer = view->Find(id);
    if (peer == nullptr || HasAlarm(id)) return true;
    const absl::Status status = hashes_.AskStartedPeer(*peer, revision).status();
    // To refuse a revision takes no time; to hash a large db may take longer than the timeout.
    if (status != mvcc::FutureRevisionError())
      return status.ok() || status == mvcc::CompactedError() || absl::IsDeadlineExceeded(status);
    LOG_ERROR("a member lacks data that this member was restored with; raising the CORRUPT alarm",
              {"member-id", base::IdToHex(id)}, {"restored-revision", revision},
              {"hint", "stop all members, and restore each from the same snapshot file"});
    SetAlarm(id, /*raised=*/true);
    return false;  // until the alarm shows
  });
}

absl::Status CorruptionChecker::CheckAgainstWal(bool disputed) {
  const member::MemberOptions& options = member_.options();
  const auto found = member::FindChangedRecord(*options.files, member::PathsOf(options).wal_dir,
                                               member_.backend());
  if (!found.ok()) {
    LOG_WARN("failed to compare the db with the WAL", {"error", found.status()});
    return absl::OkStatus();
  }
  const std::optional<member::ChangedRecord>& changed = *found;
  if (!changed.has_value() || !(changed->certain || disputed)) return absl::OkStatus();
  const absl::Status wrong = WrongDbError(
      "{} found data inconsistency with {}its own WAL, which has another value "
      "for revision {} than its db: {}",
      base::IdToHex(member_.id()), disputed ? "peers and with " : "", changed->revision,
      kCorruptionAdvice);
  return changed->certain ? member::kDbContradictsWal.On(wrong) : wrong;
}

void CorruptionChecker::ConfirmDb() {
  const member::DbStanding standing = member_.trust().standing();
  if (standing.settled()) {
    confirm_pause_ = {};
    return;
  }
  std::set<uint64_t> reached;
  for (const peer::PeerFacts& peer : member_.peers()) {
    if (peer.active) reached.insert(peer.id);
  }
  if (!std::ranges::includes(std::exchange(reached_peers_, reached), reached))
    confirm_pause_ = confirm_due_ = {};
  // The source of a copy confirms it only if there is no other member.
  const bool reached_all = reached.size() + 1 >= member_.membership()->members.size();
  reached.erase(standing.copy_of);
  if (clock_.Monotonic() < confirm_due_ || (reached.empty() && !reached_all)) return;

  const uint64_t applied = member_.applied_index();
  const base::Duration begun = clock_.Monotonic();
  const absl::StatusOr<mvcc::HashKv> local = hashes_.HashStore();
  hashes_.set_own_hash_took(clock_.Monotonic() - begun);
  confirm_pause_ = std::clamp(2 * confirm_pause_, kWatchPeriod, kConfirmPauseMax);
  confirm_due_ = clock_.Monotonic() + confirm_pause_;
  if (stop_.is_set()) return;
  if (!local.ok()) {
    LOG_WARN("failed to check hash KV", {"error", local.status()});
    return;
  }
  const HashRound round = hashes_.AskPeers(*local, /*with_read=*/true);
  if (options_.autopilot) NoteDispute(round);
  if (DecideAtStart(round, /*out_of_time=*/false) == StartDecision::kServe) {
    LOG_INFO("a majority has confirmed this member's data");
    return member_.trust().Confirm(applied);
  }
  if (CountPeers(round, PeerAgreement::kDifferent) == 0) return;
  // This is the comparison that the start could not make.
  if (options_.at_start && standing.unconfirmed && ExitIfOutvoted(round)) return;
  LogPeerHashes(round);
  if (const absl::Status own = CheckAgainstWal(/*disputed=*/true); !own.ok()) options_.exit(own);
}

absl::StatusOr<bool> CorruptionChecker::CompareWithMajority() {
  const std::string id = base::IdToHex(member_.id());
  const uint64_t applied = member_.applied_index();
  bool wal_checked = false;
  ASSIGN_OR_RETURN(mvcc::HashKv local, hashes_.HashStore());
  base::Duration deadline = clock_.Monotonic() + member_.request_timeout();
  std::map<uint64_t, int64_t> peer_revisions;
  while (true) {
    const bool out_of_time = clock_.Monotonic() >= deadline;
    HashRound round = hashes_.AskPeers(local, /*with_read=*/member_.ready());
    if (out_of_time) hashes_.ExaminePeersBehind(&round, &peer_revisions);
    if (stop_.is_set()) return member::StoppedError();
    // A member that has lost its keys must not serve, and the peers' compactions have had time.
    round.compare_without_keys = out_of_time;
    const StartDecision decision = options_.autopilot ? DecideUnderAutopilot(round, out_of_time)
                                                      : DecideAtStart(round, out_of_time);
    const bool has_result = decision != StartDecision::kAskAgain || out_of_time;
    if (options_.autopilot && has_result && decision != StartDecision::kRefuse) NoteDispute(round);
    if (has_result) LogPeerHashes(round);

    switch (decision) {
      case StartDecision::kServe:
        member_.trust().Confirm(applied);
        return true;
      case StartDecision::kServeUnverified:
        return false;
      case StartDecision::kRefuse:
        return WrongDbError(
            "{} found data inconsistency with peers: of {} peers, {} differ "
            "and {} are behind. If the "
            "others agree with each other ('engramctl endpoint hashkv'), {}",
            id, round.peers.size(), CountPeers(round, PeerAgreement::kDifferent),
            CountPeers(round, PeerAgreement::kBehind), kCorruptionAdvice);
      case StartDecision::kAskAgain:
        break;
    }

    const bool disputed = CountPeers(round, PeerAgreement::kDifferent) > 0;
    if (disputed && !std::exchange(wal_checked, true)) RETURN_IF_ERROR(CheckAgainstWal(disputed));
    if (out_of_time && disputed) {
      LOG_ERROR("not serving clients: a peer has other data, and no majority tells which is right",
                {"hint",
                 "start the missing members; if that does not help, find the wrong member "
                 "with 'engramutl hashkv' and a backup, and stop it and its copies"});
    } else if (out_of_time) {
      LOG_WARN("not serving clients until a peer has caught up and confirms this member's data");
    }
    if (out_of_time) deadline = clock_.Monotonic() + member_.request_timeout();
    if (stop_.WaitFor(kHashRetryPause)) return member::StoppedError();
    // Otherwise the revision stays, so that peers that are behind can reach it.
    if (CountPeers(round, PeerAgreement::kNotComparable) > 0) {
      ASSIGN_OR_RETURN(local, hashes_.HashStore());
    }
  }
}

void CorruptionChecker::CheckWholeStore() {
  if (member_.membership()->members.size() < 2) return;
  const absl::StatusOr<mvcc::HashKv> local = hashes_.HashStore();
  if (stop_.is_set()) return;
  if (!local.ok()) {
    LOG_WARN("failed to check hash KV", {"error", local.status()});
    return;
  }
  const HashRound round = hashes_.AskPeers(*local, /*with_read=*/true);
  if (!RaiseAlarms(round) && !stop_.is_set()) LogPeerHashes(round);
  LOG_INFO("finished peer corruption check",
           {"number-of-peers-checked", CountPeers(round, PeerAgreement::kSame) +
                                           CountPeers(round, PeerAgreement::kDifferent)});
}

void CorruptionChecker::CheckCompactions() {
  // Newest first. An older one is tried only if some peer could not be compared.
  size_t checked = 0;
  for (const mvcc::HashKv& local : member_.store().CompactionHashes()) {
    if (local.hash_revision <= checked_compaction_ || stop_.is_set()) break;
    ++checked;
    const HashRound round = hashes_.AskPeers(local, /*with_read=*/false);
    if (options_.autopilot && !CorruptMembers(round).empty()) {
      // What differed may have gone with the compaction.
      if (JudgeOwnData()) checked_compaction_ = local.hash_revision;
      break;
    }
    if (RaiseAlarms(round)) break;
    if (CountPeers(round, PeerAgreement::kSame) == round.peers.size()) {
      checked_compaction_ = local.hash_revision;
      LOG_INFO("successfully checked hash on whole cluster",
               {"number-of-peers-checked", round.peers.size()}, {"revision", local.hash_revision},
               {"compactRevision", local.compact_revision});
      break;
    }
    if (checked == 1) LogPeerHashes(round);
  }
  LOG_INFO("finished compaction hash check", {"number-of-hashes-checked", checked});
}

bool CorruptionChecker::JudgeOwnData() {
  const base::Duration begun = clock_.Monotonic();
  if (begun < judge_due_) return false;
  const absl::StatusOr<mvcc::HashKv> local = hashes_.HashStore();
  const base::Duration took = clock_.Monotonic() - begun;
  hashes_.set_own_hash_took(took);
  judge_due_ = begun + std::max(kWatchPeriod, kDisputeTimeShare * took);
  if (!local.ok()) {
    if (!stop_.is_set()) LOG_WARN("failed to check hash KV", {"error", local.status()});
    return false;
  }
  const HashRound round = hashes_.AwaitMajority(hashes_.AskPeers(*local, /*with_read=*/true));
  if (stop_.is_set()) return false;
  if (ExitIfOutvoted(round)) return true;
  NoteDispute(round);
  if (options_.alarms_on_tie && dispute_.own && !CorruptMembers(round).empty())
    RaiseAlarm(kUnidentifiedMember);
  return !dispute_.peers.empty() || CountPeers(round, PeerAgreement::kSame) == round.peers.size();
}

bool CorruptionChecker::ExitIfOutvoted(const HashRound& round) {
  if (std::ranges::count(CorruptMembers(round), member_.id()) == 0) return false;
  LogPeerHashes(round);
  member_.trust().set_damaged(true);
  options_.exit(
      WrongDbError("{} found data inconsistency with peers, of which a majority has other data: {}",
                   base::IdToHex(member_.id()), kCorruptionAdvice));
  return true;
}

void CorruptionChecker::NoteDispute(const HashRound& round) {
  const Dispute before = std::exchange(dispute_, DisputeAfter(dispute_, round));
  if (dispute_ == before) return;
  member_.trust().SetDisputedBy(dispute_.own ? dispute_.peers : std::set<uint64_t>());
  ExportDisputed(member_.id(), dispute_.own);
  for (const uint64_t id : before.peers) ExportDisputed(id, dispute_.peers.contains(id));
  for (const uint64_t id : dispute_.peers) ExportDisputed(id, true);
  if (dispute_.peers.empty()) {
    LOG_INFO("the members hold the same data again");
    return;
  }
  LogPeerHashes(round);
  LOG_ERROR(dispute_.own ? "members hold different data and no majority agrees"
                         : "a member's data differs from the majority's; it serves until it is "
                           "repaired or replaced",
            {"hint", fmt::format("start all members and run 'engramctl cluster status'; {}",
                                 kCorruptionAdvice)});
}

void CorruptionChecker::ExportDisputed(uint64_t id, bool disputed) {
  metrics_
      .Gauge("engram_member_disputed", "1 if that member's data differs, and no majority has it.",
             {{"member_id", base::IdToHex(id)}})
      .Set(disputed ? 1 : 0);
}

bool CorruptionChecker::RaiseAlarms(HashRound round) {
  round = hashes_.AwaitMajority(std::move(round));
  const std::vector<uint64_t> corrupt = CorruptMembers(round);
  if (corrupt.empty()) return false;

  LogPeerHashes(round);
  for (const uint64_t id : corrupt) RaiseAlarm(id);
  return true;
}

bool CorruptionChecker::HasAlarm(uint64_t id) const {
  const auto raised = member_.alarms().List(etcdserverpb::CORRUPT);
  return std::ranges::any_of(raised, [id](const auto& alarm) { return alarm.member_id == id; });
}

void CorruptionChecker::RaiseAlarm(uint64_t id) {
  if (HasAlarm(id)) return;
  LOG_ERROR(id == kUnidentifiedMember
                ? "members hold different data and no majority agrees; raising the CORRUPT alarm"
                : "a member's data differs from the majority's; raising the CORRUPT alarm",
            {"member-id", base::IdToHex(id)},
            {"hint", fmt::format("{}; then run 'engramctl alarm disarm'", kCorruptionAdvice)});
  SetAlarm(id, /*raised=*/true);
}

void CorruptionChecker::SetAlarm(uint64_t id, bool raised) {
  etcdserverpb::AlarmRequest request;
  request.set_action(raised ? etcdserverpb::AlarmRequest::ACTIVATE
                            : etcdserverpb::AlarmRequest::DEACTIVATE);
  request.set_memberid(id);
  request.set_alarm(etcdserverpb::CORRUPT);
  member_.Propose(
      member::RequestKind::kAlarm, request.SerializeAsString(),
      std::make_unique<member::CallbackProposal>([raised](const member::ApplyResult& result) {
        if (!result.status.ok()) {
          LOG_WARN(raised ? "failed to raise the CORRUPT alarm; the next check tries again"
                          : "failed to clear the CORRUPT alarm; run 'engramctl alarm disarm'",
                   {"error", result.status});
        }
      }));
}

}  // namespace api

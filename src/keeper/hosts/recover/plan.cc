#include "recover/plan.h"

#include <fmt/format.h>

#include <algorithm>
#include <initializer_list>
#include <set>
#include <utility>

#include "base/status.h"
#include "recover/equip.h"

namespace recover {
namespace {

enum class State {
  kHealthy,
  kSurvivor,  // responds, and has no quorum
  kLearner,
  kStranger,  // responds for another cluster or history
  kEmpty,
  kStaged,
  kStopped,  // has data, and nothing is trying to run it
  kSilent,   // has data and runs, but does not respond
  kFailing,  // has data, and does not stay up
  kOutvoted,
  kLogUnusable,
};

const char* StateText(State state) {
  constexpr const char* kTexts[] = {"healthy",          "runs without a quorum",
                                    "is a learner",     "runs another cluster",
                                    "has no data",      "has restored data ready",
                                    "is stopped",       "runs, but does not respond",
                                    "does not stay up", "has other data than the majority",
                                    "has a damaged WAL"};
  return kTexts[static_cast<size_t>(state)];
}

bool IsMeantToRun(const Host& host, const Seat& seat) {
  return host.supervised && host.files.contains(OwnSetup(host, seat).Definition());
}

// That we found no data proves nothing against a server that runs: we may have looked elsewhere.
bool HasLostData(const Host& host, const Seat& seat) {
  if (host.has_data || !host.mismatch.empty()) return false;
  return !host.running || host.data_deleted || (host.inspected && !host.response) ||
         OwnSetup(host, seat).service == Service::kUnknown;
}

class Planner {
 public:
  Planner(const Observations& seen, const Request& request)
      : seen_(seen), request_(request), roster_(RosterOf(seen, request.placement)) {
    if (roster_.left_open && roster_.journal && !IsOutlived(*roster_.journal, seen.known)) {
      unfinished_ = &*roster_.journal;
    }
  }

  absl::StatusOr<Plan> Run() {
    RETURN_IF_ERROR(roster_.fault);
    if (roster_.entries.empty()) return absl::InvalidArgumentError("no member is left");
    plan_.journal.retired = roster_.retired;
    plan_.warnings = roster_.warnings;
    SettleContest();
    for (const Roster::Entry& entry : roster_.entries) RETURN_IF_ERROR(AddMember(entry));
    // Members that cannot be told from their files cannot be judged either.
    if (!seen_.by_endpoints) RETURN_IF_ERROR(CheckSetups());
    ASSIGN_OR_RETURN(const bool anew, NeedsNewCluster());
    if (anew && request_.to.empty()) RETURN_IF_ERROR(CheckQuorumIsSeen());
    for (size_t i = 0; i < states_.size(); ++i) {
      plan_.members[i].treatment = Treatment::kRestore;
      if (anew) continue;
      ASSIGN_OR_RETURN(plan_.members[i].treatment, RepairOf(i));
      plan_.members[i].unproven = plan_.members[i].treatment == Treatment::kStart &&
                                  states_[i] == State::kStopped && !Committed();
    }
    RETURN_IF_ERROR(CheckDefinitions());
    if (anew && !RollsBack()) WarnOfUndoneRollback();
    RetireIdleLearners();
    if (!seen_.by_endpoints) RETURN_IF_ERROR(Equip(seen_, request_, &plan_));
    WriteJournal(anew);
    plan_.ends_others |= plan_.journal.action != Action::kRepair;
    if (request_.rehearsal) plan_.ends_others = false;
    for (size_t i = 0; i < states_.size() && plan_.journal.action == Action::kNothing; ++i) {
      const std::optional<Response>& response = HostAt(i).response;
      if (response && !response->alarm.empty()) {
        return absl::AlreadyExistsError("no member is lost, but " + AlarmText(response->alarm));
      }
    }
    plan_.steps = StepsOf(plan_);
    return std::move(plan_);
  }

 private:
  const Host& HostAt(size_t i) const { return seen_.hosts.at(plan_.members[i].destination); }
  bool Committed() const {
    return unfinished_ != nullptr && unfinished_->phase == Journal::Phase::kCommitted;
  }
  size_t Count(std::initializer_list<State> wanted) const {
    return static_cast<size_t>(std::ranges::count_if(
        states_, [&](State state) { return std::ranges::count(wanted, state) > 0; }));
  }
  bool IsQuorum(size_t voters) const {
    return 2 * voters > roster_.member_ids.size() + roster_.late_voters;
  }
  bool IsMajority(std::initializer_list<State> wanted) const { return IsQuorum(Count(wanted)); }
  // A member that is being replaced is never started on its data, so it adds nothing to a quorum.
  bool MayFormQuorum(std::initializer_list<State> wanted) const {
    size_t voters = 0;
    for (size_t i = 0; i < states_.size(); ++i) {
      const bool leaves = roster_.entries[i].joining && states_[i] != State::kHealthy;
      if (!leaves && std::ranges::count(wanted, states_[i]) > 0) ++voters;
    }
    return IsQuorum(voters);
  }
  bool HasQuorum() const { return IsMajority({State::kHealthy}); }
  bool RollsBack() const { return !request_.to.empty() && request_.to != "latest"; }
  // Where no keeper ran, only its age tells that an attempt was of another outage.
  bool IsRecent(Action action) const {
    return unfinished_ != nullptr && unfinished_->action == action &&
           request_.now - unfinished_->written < kSameRequestWithin;
  }
  bool RepeatsRequest() const {
    return unfinished_ != nullptr && unfinished_->to == request_.to &&
           (request_.now - unfinished_->written < kSameRequestWithin ||
            (Committed() && !HasQuorum()));
  }

  // A refusal, unless another look may settle the matter.
  absl::Status Doubt(const std::string& why) const {
    return request_.may_wait ? absl::AbortedError(why) : absl::AlreadyExistsError(why);
  }

  // --to chooses the recovered cluster. The old one's members must then be stopped or replaced.
  void SettleContest() {
    if (!seen_.known.contested) return;
    if (request_.to.empty()) {
      plan_.warnings.emplace_back(
          "members that were left behind have run the old cluster again, so `latest` is refused: "
          "stop them and add --to latest, or keep their data instead with `accept`");
      return;
    }
    plan_.ends_others = true;
    for (const Seat& seat : roster_.left_behind) plan_.journal.retired.push_back(seat);
    set_aside_.insert("what the old cluster wrote after it was replaced");
  }

  State StateOf(const Host& host, const Seat& seat) const {
    if (Committed() && host.staged == unfinished_->token) return State::kStaged;
    if (host.response && !roster_.Counts(seen_.known, *host.response)) return State::kStranger;
    if (HasLostData(host, seat)) return State::kEmpty;
    if (host.response) {
      if (host.response->learner) return State::kLearner;
      if (host.response->agreement == Agreement::kOutvoted) return State::kOutvoted;
      return host.response->quorum ? State::kHealthy : State::kSurvivor;
    }
    if (host.log_unusable) return State::kLogUnusable;
    // The old data of a host that a restore left out must never start again.
    if (Committed()) return host.restored == unfinished_->token ? State::kStopped : State::kEmpty;
    if (!host.running && !IsMeantToRun(host, seat)) return State::kStopped;
    return host.running ? State::kSilent : State::kFailing;
  }

  std::string AdviceForUnreachable() const {
    std::string names, flags;
    for (const Roster::Entry& entry : roster_.entries) {
      if (!absl::IsUnavailable(seen_.hosts.at(entry.destination).reached)) continue;
      names += (names.empty() ? "" : " and ") + entry.seat.name;
      flags += fmt::format(" --host {}=NEW-HOST", entry.seat.name);
    }
    return fmt::format(". Make {} reachable, or move with{}, or leave out with --gone NAME", names,
                       flags);
  }

  // A rehearsal touches no host of the cluster, and its copy never becomes the cluster unasked.
  absl::Status CheckRehearsal(const Host& host, const Roster::Entry& entry) const {
    const bool rehearsed = host.journal.has_value() && host.journal->rehearsal;
    if (!request_.rehearsal) {
      if (!rehearsed) return absl::OkStatus();
      return absl::AlreadyExistsError("it holds a rehearsal: add --rehearsal, or wipe it first");
    }
    if (rehearsed || (entry.named && OwnSetup(host, entry.seat).service == Service::kUnknown &&
                      !host.files.contains(Setup().keeper_config))) {
      return absl::OkStatus();
    }
    return absl::AlreadyExistsError(fmt::format(
        "a rehearsal runs only on hosts without a member or keeper: give --host {}=SPARE",
        entry.seat.name));
  }

  absl::Status AddMember(const Roster::Entry& entry) {
    const Host& host = seen_.hosts.at(entry.destination);
    const std::string& name = entry.seat.name;
    const std::string where = fmt::format("{} at {}", name, entry.destination);
    if (!host.reached.ok()) {
      return base::MakeStatus(absl::StatusCode::kUnavailable, "{}: {}{}", where,
                              base::Message(host.reached),
                              absl::IsUnavailable(host.reached) ? AdviceForUnreachable() : "");
    }
    RETURN_IF_ERROR(base::Annotate(CheckRehearsal(host, entry), where));
    const absl::StatusOr<Seat> seat = SeatOn(host, entry, seen_.known);
    if (!seat.ok()) return base::Annotate(seat.status(), where);
    for (const Member& other : plan_.members) {
      if (other.destination == entry.destination || other.seat.name == seat->name) {
        return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                                "{}: member {} has the same host or host name; give each its own "
                                "with --host",
                                where, other.seat.name);
      }
    }
    if (seat->name != name || seat->peer_urls != entry.seat.peer_urls) {
      plan_.journal.retired.push_back(entry.seat);
    }
    const State state = StateOf(host, *seat);
    if (state == State::kSilent && !host.shut_out.empty()) {
      return base::MakeStatus(
          absl::StatusCode::kAlreadyExists,
          "{} runs, but cannot be asked ({}): renew its certificates, or check the credentials",
          where, host.shut_out);
    }
    if (host.response && host.response->agreement == Agreement::kUnknown) {
      plan_.warnings.push_back(
          fmt::format("{}: its data is not compared: {}", name, UncomparedText(*host.response)));
    }
    const bool staged = state == State::kStaged;
    // What is left of a restore by hand has other ids. Its db is judged like a stopped member's.
    const bool foreign =
        state == State::kStranger &&
        (host.response->quorum ||
         !MayBeSuccessors(seen_.known, host.response->members, host.response->revision));
    if (state == State::kStranger && host.response->revision > 1) {
      set_aside_.insert(fmt::format("what {} wrote in another cluster{}", name,
                                    foreign ? "" : ", unless its data is restored"));
      // The revision of a cluster that somebody has restored says nothing of its writes.
      if (foreign && host.response->revision < seen_.known.revision)
        revisions_set_aside_ = std::max(revisions_set_aside_, host.response->revision - 1);
    }
    if (state == State::kOutvoted)
      set_aside_.insert(fmt::format("what only the differing data of {} has", name));
    if (!host.response && host.has_data && state != State::kStaged) plan_.doubts = true;
    states_.push_back(state);
    plan_.members.push_back({.seat = *seat,
                             .destination = entry.destination,
                             .found = StateText(state),
                             .may_be_newest = (host.db_bytes > 0 || staged) && !foreign &&
                                              state != State::kOutvoted &&
                                              !(host.response && host.response->corrupt),
                             .moves = entry.named && !host.running &&
                                      OwnSetup(host, *seat).service == Service::kUnknown,
                             .committed = staged ? host.staged : "",
                             .db_bytes = host.db_bytes,
                             .free_bytes = host.free_bytes});
    return absl::OkStatus();
  }

  void WarnOfUndoneRollback() {
    const std::optional<Journal>& last = roster_.journal;
    if (!last || last->action != Action::kRollBack || last->cluster_id == seen_.known.cluster_id)
      return;
    plan_.warnings.push_back(
        fmt::format("no backup was taken since the last rollback, so the backups bring back what "
                    "it discarded: --to {} --timeline {} repeats it",
                    last->revision, last->timeline));
  }

  // One that has never started has no data, and a cluster takes one learner at a time.
  void RetireIdleLearners() {
    if (std::ranges::count(plan_.members, Treatment::kReplace, &Member::treatment) == 0) return;
    for (const catalog::Member& learner : roster_.learners) {
      if (learner.name.empty()) plan_.journal.retired.push_back(SeatOf(learner));
    }
  }

  absl::Status CheckSetups() const {
    for (size_t i = 0; i < states_.size(); ++i) {
      const Seat& seat = plan_.members[i].seat;
      if (OwnSetup(HostAt(i), seat).service != Service::kUnknown) continue;
      if (BundleFor(seen_.known, seat) != nullptr) continue;
      return absl::UnimplementedError(fmt::format(
          "{}: neither its host nor a bundle has a static pod manifest or Engram's unit for it",
          seat.name));
    }
    return absl::OkStatus();
  }

  // A member is changed through its definition, so that must be what it runs by.
  absl::Status CheckDefinitions() {
    for (size_t i = 0; i < states_.size(); ++i) {
      const Host& host = HostAt(i);
      const Member& member = plan_.members[i];
      std::string why = host.mismatch;
      if (why.empty() && !host.has_data && !HasLostData(host, member.seat))
        why = "it runs, but its data directory is empty";
      if (why.empty()) continue;
      why = fmt::format(
          "{} cannot be changed safely: {}; make {} say how it runs, or use `plan`",
          member.seat.name, why,
          OwnSetup(host, member.seat).service == Service::kUnit ? kUnitSettings : "its manifest");
      if (member.treatment != Treatment::kKeep) return Doubt(why);
      plan_.warnings.push_back(why);
    }
    return absl::OkStatus();
  }

  // One linearizable read proves that a majority runs, whatever the other hosts showed.
  absl::Status CheckQuorumIsSeen() const {
    size_t serving = 0;
    for (size_t i = 0; i < states_.size(); ++i) {
      const std::optional<Response>& response = HostAt(i).response;
      serving += response && response->quorum && response->cluster_id == roster_.cluster_id &&
                 roster_.Counts(seen_.known, response->members);
    }
    if (Count({State::kHealthy}) == 0 || IsQuorum(serving)) return absl::OkStatus();
    return Doubt(
        "the cluster has a quorum, but too few of its members were found (split-brain risk): check "
        "--host and --gone, or add --to latest to restore anyway");
  }

  // A restore raises the revision and changes the id, so this may be the cluster that is in use.
  bool MayBeRestored(const Response& response) const {
    return response.cluster_id != roster_.cluster_id &&
           response.cluster_id != seen_.known.cluster_id &&
           response.revision >= seen_.known.revision;
  }

  // A cluster that has a quorum and does not continue the backups may be somebody's own restore.
  absl::Status CheckStranger(const Member& member, const Response& response) const {
    const Known& known = seen_.known;
    const bool minority = 2 * response.members.size() <= roster_.member_ids.size();
    if (!minority && !known.cluster_ids.contains(response.cluster_id) &&
        response.cluster_id != roster_.cluster_id) {
      return base::MakeStatus(absl::StatusCode::kAlreadyExists,
                              "{} runs cluster {:x}, of which this store has no backups: check the "
                              "store, or stop that cluster first",
                              member.seat.name, response.cluster_id);
    }
    const bool behind = response.revision < known.revision;
    const bool wiped = minority
                           ? behind || (Count({State::kSurvivor}) > 0 && !MayBeRestored(response))
                           : behind && response.keys && 2 * *response.keys < known.keys;
    if (wiped || !request_.to.empty()) return absl::OkStatus();
    return base::MakeStatus(absl::StatusCode::kAlreadyExists,
                            "{} runs a cluster at revision {} that does not continue the backups "
                            "(revision {}): add --to latest to give up its data for them, or keep "
                            "it with `backup` and `accept`",
                            member.seat.name, response.revision, known.revision);
  }

  absl::StatusOr<bool> NeedsNewCluster() const {
    for (size_t i = 0; i < states_.size() && !HasQuorum(); ++i) {
      if (states_[i] != State::kStranger) continue;
      // A lone member is its own quorum, even if our read timed out.
      if (!HostAt(i).response->quorum && HostAt(i).response->members.size() != 1) continue;
      RETURN_IF_ERROR(CheckStranger(plan_.members[i], *HostAt(i).response));
    }
    if (RollsBack() && !(Committed() && RepeatsRequest())) return true;
    for (size_t i = 0; i < states_.size(); ++i) {
      if (states_[i] != State::kHealthy || HostAt(i).response->agreement != Agreement::kDisputed)
        continue;
      return absl::AlreadyExistsError(fmt::format(
          "{} and another member hold different data, and no majority agrees: move the wrong one's "
          "data aside, or roll back with --to TIME",
          plan_.members[i].seat.name));
    }
    if (HasQuorum()) return false;
    if (Committed()) {
      return !MayFormQuorum({State::kHealthy, State::kSurvivor, State::kStaged, State::kStopped});
    }
    if (!request_.to.empty()) return true;
    if (IsMajority({State::kHealthy, State::kSurvivor, State::kSilent})) {
      return Doubt(
          "a majority of the members runs on its data, but has no quorum: check the network and "
          "the certificates between them, or add --to latest to restore anyway");
    }
    if (unfinished_ != nullptr && unfinished_->action == Action::kRestore) return true;
    if (MayFormQuorum({State::kHealthy, State::kSurvivor, State::kSilent, State::kStopped}))
      return false;
    // After a power cut the kubelets take a while, and a restore would lose what is only in a WAL.
    if (request_.may_wait &&
        IsMajority({State::kSurvivor, State::kSilent, State::kStopped, State::kFailing})) {
      return absl::AbortedError("members may be starting");
    }
    if (Count({State::kEmpty, State::kStranger, State::kLogUnusable}) > 0 ||
        !plan_.journal.retired.empty())
      return true;
    return absl::AlreadyExistsError(
        "every member has its data, but too few stay up: read their logs, check the kubelet and "
        "the container runtime, or add --to latest to restore anyway");
  }

  absl::Status CheckIsNoRival(const std::string& name, const Response& response) const {
    const bool ended =
        response.cluster_id == seen_.known.cluster_id && response.cluster_id != roster_.cluster_id;
    const bool split = std::holds_alternative<capture::Ambiguous>(ViewOf(seen_, roster_).state);
    if (ended || (!split && !MayBeRestored(response))) return absl::OkStatus();
    return absl::AlreadyExistsError(
        name +
        " runs another cluster beside the one that is backed up (split-brain risk): stop the wrong "
        "one, or add --to latest to give up that member's data");
  }

  absl::StatusOr<Treatment> RepairOf(size_t i) {
    const std::string& name = plan_.members[i].seat.name;
    const bool joining = roster_.entries[i].joining;
    // A member that was removed may not have noticed.
    if (joining && states_[i] != State::kHealthy && states_[i] != State::kLearner) {
      return Treatment::kReplace;
    }
    // The kubelet has yet to stop it, for an attempt that was given up.
    const bool stays = states_[i] == State::kHealthy || states_[i] == State::kSurvivor ||
                       (states_[i] == State::kSilent && !HasQuorum());
    const Setup own = OwnSetup(HostAt(i), plan_.members[i].seat);
    if (stays && !seen_.by_endpoints && !HostAt(i).files.contains(own.Definition()))
      return Treatment::kStart;
    switch (states_[i]) {
      case State::kHealthy:
        return Treatment::kKeep;
      case State::kLearner:
        return Treatment::kPromote;
      case State::kStaged:
        return Treatment::kSwap;
      case State::kStopped: {
        const bool fails = !HostAt(i).running && IsMeantToRun(HostAt(i), plan_.members[i].seat);
        return fails && HasQuorum() ? Treatment::kReplace : Treatment::kStart;
      }
      case State::kSurvivor:
        if (!HasQuorum()) return Treatment::kKeep;
        return Doubt(name +
                     " runs on its data, but is cut off from the others: check the network between "
                     "them");
      case State::kSilent:
        if (!HasQuorum()) return Treatment::kKeep;
        if (!request_.may_wait && !request_.to.empty()) {
          set_aside_.insert(fmt::format("what {} wrote in another cluster, if it runs one", name));
          return Treatment::kReplace;
        }
        return Doubt(name +
                     " runs on its data, but does not respond to this command: read its log, or "
                     "add --to latest to replace it");
      case State::kStranger:
        if (request_.to.empty()) RETURN_IF_ERROR(CheckIsNoRival(name, *HostAt(i).response));
        return Treatment::kReplace;
      default:
        return Treatment::kReplace;
    }
  }

  // Once such a member is stopped or the quorum is lost, only the journal tells of its data.
  std::vector<uint64_t> OutvotedIds() const {
    std::set<uint64_t> ids;
    if (unfinished_ != nullptr)
      ids.insert(unfinished_->outvoted.begin(), unfinished_->outvoted.end());
    for (size_t i = 0; i < states_.size(); ++i) {
      const std::optional<Response>& response = HostAt(i).response;
      if (!response) continue;
      if (states_[i] == State::kOutvoted || response->corrupt) {
        ids.insert(response->member_id);
      } else if (states_[i] == State::kHealthy && HasQuorum() &&
                 response->agreement == Agreement::kUndisputed) {
        ids.erase(response->member_id);
      }
    }
    return {ids.begin(), ids.end()};
  }

  std::vector<std::string> KnownNodes() const {
    std::set<std::string> names;
    if (unfinished_ != nullptr && !Committed())
      names.insert(unfinished_->nodes.begin(), unfinished_->nodes.end());
    for (size_t i = 0; i < states_.size(); ++i) {
      const std::optional<Response>& response = HostAt(i).response;
      if (response && states_[i] == State::kHealthy)
        names.insert(response->nodes.begin(), response->nodes.end());
    }
    return {names.begin(), names.end()};
  }

  void WriteJournal(bool anew) {
    Journal journal{.action = Action::kRepair,
                    .token = request_.token,
                    .began = request_.now,
                    .written = request_.now,
                    .replaces = seen_.known.timeline,
                    .cluster_id = roster_.cluster_id};
    if (anew) {
      journal.action = RollsBack() ? Action::kRollBack : Action::kRestore;
      journal.to = request_.to;
      journal.nodes = KnownNodes();
      plan_.resumed = RollsBack() ? RepeatsRequest() : IsRecent(journal.action);
      // Once the members are stopped, only the journal tells that their history was given up.
      if (plan_.resumed && (RollsBack() || (RepeatsRequest() && !unfinished_->set_aside.empty()))) {
        journal.point = unfinished_->point;
        journal.timeline = unfinished_->timeline;
      }
    } else if (Committed()) {
      journal = *unfinished_;
      // A node that the checks have named may be gone for good.
      if (std::exchange(journal.closes, {}) != catalog::Time(0)) journal.nodes.clear();
      plan_.resumed = true;
    } else {
      plan_.resumed = IsRecent(Action::kRepair);
    }
    if (plan_.resumed) journal.began = unfinished_->began;

    // A mere count would start anew on wiped hosts, and lose against a host that was away.
    journal.generation =
        std::max<int64_t>(roster_.generation + 1, request_.now / std::chrono::seconds(1));
    journal.rehearsal = request_.rehearsal;
    journal.member_ids = roster_.member_ids;
    journal.retired = plan_.journal.retired;
    journal.vacant = roster_.vacant;
    journal.outvoted = OutvotedIds();
    if (plan_.resumed)
      set_aside_.insert(unfinished_->set_aside.begin(), unfinished_->set_aside.end());
    journal.set_aside.assign(set_aside_.begin(), set_aside_.end());
    if (plan_.resumed && unfinished_->phase == Journal::Phase::kBegun)
      revisions_set_aside_ = std::max(revisions_set_aside_, unfinished_->revisions_lost);
    journal.revisions_lost = std::max(journal.revisions_lost, revisions_set_aside_);
    journal.loss_exact =
        set_aside_.empty() && (journal.loss_exact || journal.action == Action::kRepair);
    journal.seats.clear();
    journal.joining.clear();
    bool any_change = roster_.left_open || !journal.retired.empty() || plan_.ends_others;
    for (const Member& member : plan_.members) {
      journal.seats.push_back(member.seat);
      any_change = any_change || member.treatment != Treatment::kKeep;
      if (member.treatment == Treatment::kReplace || member.treatment == Treatment::kPromote) {
        journal.joining.push_back(member.seat.name);
      }
    }
    if (!any_change) journal.action = Action::kNothing;
    plan_.journal = journal;
  }

  const Observations& seen_;
  const Request& request_;
  const Roster roster_;
  const Journal* unfinished_ = nullptr;  // of an earlier run, if it still says what to do
  std::vector<State> states_;            // of plan_.members
  std::set<std::string> set_aside_;
  int64_t revisions_set_aside_ = 0;
  Plan plan_;
};

}  // namespace

absl::StatusOr<Plan> Decide(const Observations& seen, const Request& request) {
  return Planner(seen, request).Run();
}

std::vector<Member> MembersAsFound(const Observations& seen, const Roster& roster) {
  std::vector<Member> members;
  for (const Roster::Entry& entry : roster.entries) {
    const Host& host = seen.hosts.at(entry.destination);
    Member member{.seat = entry.seat,
                  .destination = entry.destination,
                  .found = std::string(base::Message(host.reached)),
                  .setup = OwnSetup(host, entry.seat),
                  .files = host.files};
    if (host.reached.ok() && member.setup.service == Service::kUnknown) {
      member.found = "has neither a static pod manifest nor Engram's unit";
    }
    members.push_back(std::move(member));
  }
  return members;
}

}  // namespace recover

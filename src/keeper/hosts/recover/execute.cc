#include "recover/execute.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <optional>
#include <utility>

#include "base/check.h"
#include "base/status.h"
#include "proto/rpc.pb.h"
#include "recover/checks.h"
#include "recover/scripts.h"
#include "recover/stage.h"
#include "recover/terms.h"
#include "restore/members.h"
#include "text/format.h"

namespace recover {
namespace {

constexpr client::CallOptions kMembershipCall{.timeout = std::chrono::seconds(15),
                                              .fail_fast = true};
// A server preallocates two WAL segments.
constexpr uint64_t kWalBytes = uint64_t{128} << 20;

// The first error, with its member's name.
absl::Status OnMembers(const Plan& plan, const std::vector<size_t>& members,
                       const std::function<absl::Status(const Member&)>& work) {
  absl::Status first;
  for (const absl::Status& status : InParallel(members.size(), [&](size_t i) {
         const Member& member = plan.members[members[i]];
         return base::Annotate(work(member), member.seat.name);
       })) {
    first.Update(status);
  }
  return first;
}

std::vector<size_t> AllMembers(const Plan& plan) {
  std::vector<size_t> all;
  for (size_t i = 0; i < plan.members.size(); ++i) all.push_back(i);
  return all;
}

absl::Status WriteFiles(const Fleet& fleet, const Member& member, const std::vector<Put>& puts,
                        const std::string& token) {
  return fleet.remote(member.destination).Change(kRunInput, {.input = PutScript(puts, token)});
}

absl::Status RecordJournal(const Fleet& fleet, const Plan& plan) {
  const Put journal{kJournalPath, {.content = JournalText(plan.journal)}, /*replace=*/true};
  return OnMembers(plan, AllMembers(plan),
                   [&](const Member& member) { return WriteFiles(fleet, member, {journal}, ""); });
}

bool IsSeated(const Plan& plan, const std::vector<std::string>& peer_urls) {
  return std::ranges::any_of(
      plan.members, [&](const Member& one) { return SameUrls(one.seat.peer_urls, peer_urls); });
}

absl::Status CheckRetiredAreGone(const Fleet& fleet, const Plan& plan) {
  std::vector<Seat> gone = plan.journal.retired;
  std::erase_if(gone, [&](const Seat& seat) { return IsSeated(plan, seat.peer_urls); });
  // A member that goes by a host name keeps its URL when it moves.
  for (const Member& member : plan.members) {
    if (member.moves) gone.push_back(member.seat);
  }
  return CheckGone(fleet, plan.members, gone);
}

// Stage() holds the chosen db, and one member's copy of it with a WAL.
absl::Status CheckScratchRoom(const Fleet& fleet, const Plan& plan, uint64_t db_bytes) {
  if (plan.members.front().treatment != Treatment::kRestore) return absl::OkStatus();
  for (const Member& member : plan.members) {
    if (plan.journal.action == Action::kRestore && member.may_be_newest)
      db_bytes = std::max(db_bytes, member.db_bytes);
  }
  const std::string& folder = fleet.options().scratch_dir;
  const uint64_t needed = 2 * db_bytes + kWalBytes;
  ASSIGN_OR_RETURN(const uint64_t free, fleet.files().FreeBytes(folder));
  if (free >= needed) return absl::OkStatus();
  return base::MakeStatus(
      absl::StatusCode::kResourceExhausted,
      "this machine has {} free in {}, and needs {}: make room, or use --kit with another TMPDIR",
      text::SizeText(free), base::DirName(folder), text::SizeText(needed));
}

class Executor {
 public:
  Executor(const Fleet& fleet, const Observations& seen, const StoreReader& stores,
           const Judge& judge, const Progress& progress, Plan* plan)
      : fleet_(fleet),
        seen_(seen),
        stores_(stores),
        judge_(judge),
        plan_(*plan),
        stepper_(fleet, progress, plan->journal.token) {}

  absl::StatusOr<Executed> Run(absl::FunctionRef<absl::Status()> before_keepers) {
    std::vector<engine::Step> steps;
    steps.reserve(plan_.steps.size());
    for (const Step& step : plan_.steps) {
      engine::Step& work = steps.emplace_back(step.work);
      if (step.kind != Step::Kind::kSupply) work.tasks = TasksOf(step);
    }
    bool begun = false, serves = false;
    // What is due before a step of that kind, and at the latest after the last step.
    const auto reach = [&](Step::Kind kind) -> absl::Status {
      if (kind != Step::Kind::kSupply && !std::exchange(begun, true)) {
        RETURN_IF_ERROR(FinishEarlierCommit());
        RETURN_IF_ERROR(RecordJournal(fleet_, plan_));
      }
      if (kind > Step::Kind::kStartApiServers && !std::exchange(serves, true))
        return before_keepers();
      return absl::OkStatus();
    };
    const auto before = [&](size_t i) -> absl::Status {
      RETURN_IF_ERROR(reach(plan_.steps[i].kind));
      if (plan_.steps[i].kind != Step::Kind::kSwap) return absl::OkStatus();
      return base::Annotate(Commit(), fmt::format("step {}", i + 1));
    };
    std::vector<engine::Taken> taken;
    RETURN_IF_ERROR(stepper_.TakeAll(steps, plan_.StepCount(), before, &taken));
    RETURN_IF_ERROR(reach(Step::Kind::kStartKeepers));
    for (size_t i = 0; i < taken.size(); ++i) {
      executed_.steps.push_back({.name = taken[i].title, .took = taken[i].took});
      const Step::Kind kind = plan_.steps[i].kind;
      if (kind == Step::Kind::kStop || kind == Step::Kind::kStart || kind == Step::Kind::kAwait ||
          kind == Step::Kind::kStartApiServers) {
        executed_.waited_for_services += taken[i].took;
      }
    }
    // Checks that fail or are given up must not make a loss in a month a part of this recovery.
    if (executed_.keepers.ok()) {
      plan_.journal.closes = fleet_.clock().Wall() + kSameRequestWithin;
      RETURN_IF_ERROR(RecordJournal(fleet_, plan_));
    }
    return executed_;
  }

 private:
  absl::Status Change(const Member& member, const std::string& script) const {
    const base::Duration timeout = fleet_.options().timeout + Transfer().timeout;
    return fleet_.remote(member.destination).Change(script, {.timeout = timeout});
  }

  std::vector<engine::Task> TasksOf(const Step& step) {
    using engine::Call, engine::Doing, engine::Script;
    std::vector<engine::Task> tasks;
    const auto each = [&](const char* done, const auto& action_of) {
      for (const size_t i : step.members) {
        const Member& member = plan_.members[i];
        tasks.push_back({member.seat.name, member.destination, action_of(member), done});
      }
    };
    const auto each_call = [&](const char* done, auto work) {
      each(done, [work](const Member& one) {
        return Call{[work, &one](const Doing& doing) { return work(one, doing); }};
      });
    };
    const auto call = [&](auto work) { tasks.push_back({.action = Call{work}}); };
    switch (step.kind) {
      case Step::Kind::kSupply:
        break;
      case Step::Kind::kStop:
        each("stopped", [&](const Member& one) {
          return Script{StopScript(one.setup, fleet_.options().timeout)};
        });
        break;
      case Step::Kind::kPutBackFiles:
        each("written", [](const Member& one) { return engine::Write{one.install}; });
        break;
      case Step::Kind::kRestore:
        call([this](const Doing& doing) { return Restore(doing.say); });
        break;
      case Step::Kind::kSwap:
        each("in place",
             [&](const Member& one) { return Script{SwapScript(one.setup, plan_.journal.token)}; });
        break;
      case Step::Kind::kStart:
        each("started", [](const Member& one) { return Script{StartMemberScript(one.setup)}; });
        break;
      case Step::Kind::kAwait:
        call([this, &step](const Doing&) { return AwaitStarted(step); });
        break;
      case Step::Kind::kRemove:
        call([this](const Doing& doing) {
          RETURN_IF_ERROR(fleet_.Await([&] { return RemoveLost(doing.say); }));
          return fleet_.Await([&] { return DisarmAlarmsOfRemoved(doing.say); });
        });
        break;
      case Step::Kind::kJoin:
        each_call("is a voter",
                  [this](const Member& one, const Doing& doing) { return Join(one, doing.say); });
        break;
      case Step::Kind::kStartApiServers:
        each("", [](const Member& one) { return Script{StartApiServerScript(one.setup)}; });
        each_call("ready",
                  [this](const Member& one, const Doing&) { return AwaitApiServer(fleet_, one); });
        break;
      case Step::Kind::kAdoptNodes:
        each_call("adopted", [this](const Member& one, const Doing& doing) {
          return AdoptNode(fleet_, plan_, one, doing.say);
        });
        break;
      case Step::Kind::kStartKeepers:
        call([this, &step](const Doing&) { return StartKeepers(step); });
        break;
    }
    return tasks;
  }

  // With the files that they have by now. Kubernetes comes first; the checks report a failure.
  absl::Status StartKeepers(const Step& step) {
    std::vector<engine::Task> tasks;
    for (const size_t i : step.members) {
      const Member& one = plan_.members[i];
      const std::optional<config::Config> config = KeeperConfigOf(one.files, one.setup);
      tasks.push_back(
          {one.seat.name, one.destination,
           engine::Script{StartKeeperScript(one.setup, config.value_or(config::Config()))},
           "started"});
    }
    executed_.keepers = stepper_.Do(tasks);
    return absl::OkStatus();
  }

  // Restored data that waits beside the old may be the only copy of the last writes. It goes into
  // place while the journal still names it, and before a new restore takes its folder.
  absl::Status FinishEarlierCommit() const {
    return OnMembers(plan_, AllMembers(plan_), [&](const Member& member) {
      if (member.treatment != Treatment::kRestore || member.committed.empty())
        return absl::OkStatus();
      RETURN_IF_ERROR(Change(member, StopScript(member.setup, fleet_.options().timeout)));
      return Change(member, SwapScript(member.setup, member.committed));
    });
  }

  absl::Status Restore(const Progress& say) {
    ASSIGN_OR_RETURN(staged_, Stage(fleet_, seen_, stores_, judge_, plan_, say));
    return absl::OkStatus();
  }

  // From here on the recovery only goes forward.
  absl::Status Commit() {
    RETURN_IF_ERROR(CheckRetiredAreGone(fleet_, plan_));
    Journal& journal = plan_.journal;
    if (journal.phase == Journal::Phase::kCommitted) return absl::OkStatus();
    CHECK(staged_.has_value());
    journal.phase = Journal::Phase::kCommitted;
    journal.written = fleet_.clock().Wall();
    journal.cluster_id = staged_->ids.cluster_id;
    journal.member_ids = staged_->ids.member_ids;
    journal.revision = staged_->revision;
    journal.seen = staged_->seen;
    journal.source = staged_->source;
    journal.revisions_lost = staged_->revisions_lost;
    journal.loss_exact = staged_->has_every_write && journal.set_aside.empty();
    journal.data_unused = staged_->data_unused;
    journal.lost = journal.loss_exact && journal.revisions_lost == 0 ? "" : staged_->lost;
    return RecordJournal(fleet_, plan_);
  }

  absl::StatusOr<MemberClient> Connect(const Member& member) const {
    return fleet_.Connect(member.destination, member.setup, member.files);
  }

  // What a stopped member holds shows only when it runs. The others may never get a quorum then.
  absl::Status AwaitStarted(const Step& step) {
    const Roster roster = RosterOf(seen_, {});
    std::atomic<const Member*> misfit = nullptr;
    const auto serves = [&](const Member& member) {
      absl::Status served = fleet_.Await([&] {
        const auto response = CheckMember(fleet_, member, plan_.journal.cluster_id);
        const bool fits = response.ok() ? roster.Counts(seen_.known, *response)
                                        : !absl::IsAlreadyExists(response.status());
        if (member.unproven && !fits) misfit = &member;
        return misfit == nullptr ? response.status() : absl::AlreadyExistsError("given up");
      });
      if (absl::IsInvalidArgument(served) && !fleet_.options().user.empty() &&
          plan_.journal.action != Action::kRepair) {
        return base::MakeStatus(
            served.code(),
            "{}: configure the user and password that were valid at the restore point",
            base::Message(served));
      }
      if (!absl::IsUnavailable(served)) return served;
      // This takes the time to find out whether certificates are to blame.
      served = CompareServing(fleet_, {&member}, plan_.journal.cluster_id, 1).front().status();
      return served.ok() ? absl::UnavailableError("its member came up too late") : served;
    };
    std::vector<engine::Task> tasks;
    for (const size_t i : step.members) {
      const Member& member = plan_.members[i];
      tasks.push_back({member.seat.name, member.destination,
                       engine::Call{[&](const engine::Doing&) { return serves(member); }},
                       "healthy"});
    }
    absl::Status awaited = stepper_.Do(tasks);
    if (const Member* member = misfit) {
      return absl::AbortedError(
          member->seat.name + " has started with other members or an older revision than expected");
    }
    if (std::ranges::none_of(plan_.members, &Member::unproven)) return awaited;
    // A server may also notice that by itself, and exit. The first to fail may be one that needs
    // it.
    if (!awaited.ok()) return absl::AbortedError(awaited.message());

    std::vector<const Member*> started;
    started.reserve(step.members.size());
    for (const size_t i : step.members) started.push_back(&plan_.members[i]);
    const auto responses =
        CompareServing(fleet_, started, plan_.journal.cluster_id, plan_.members.size());
    for (size_t i = 0; i < started.size(); ++i) {
      const absl::Status status =
          responses[i].ok() ? DataFault(*responses[i]) : responses[i].status();
      if (status.ok()) continue;
      return absl::AbortedError(
          fmt::format("{}: {}", started[i]->seat.name, base::Message(status)));
    }
    return absl::OkStatus();
  }

  // Calls `use` with a voter that stays, and with its list of members.
  absl::Status WithVoter(
      absl::FunctionRef<absl::Status(client::Client&, const std::vector<catalog::Member>&)> use) {
    if (!voter_.has_value()) {
      const Member* member = nullptr;
      do {
        member = &plan_.members[next_voter_++ % plan_.members.size()];
      } while (member->treatment == Treatment::kReplace ||
               member->treatment == Treatment::kPromote);
      ASSIGN_OR_RETURN(voter_, Connect(*member));
    }
    const absl::StatusOr<Response> response = voter_->Query();
    if (response.ok() && response->quorum) return use(voter_->client(), response->members);
    voter_.reset();
    return response.ok() ? absl::UnavailableError("the cluster has no quorum") : response.status();
  }

  absl::Status RemoveLost(const Progress& say) {
    return WithVoter([&](client::Client& voter, const std::vector<catalog::Member>& listed) {
      for (const catalog::Member& one : listed) {
        const auto is_replaced = [&](const Member& member) {
          return member.treatment == Treatment::kReplace &&
                 SameUrls(member.seat.peer_urls, one.peer_urls);
        };
        const auto is_retired = [&](const Seat& seat) {
          return SameUrls(seat.peer_urls, one.peer_urls) && !IsSeated(plan_, one.peer_urls);
        };
        if (std::ranges::none_of(plan_.members, is_replaced) &&
            std::ranges::none_of(plan_.journal.retired, is_retired)) {
          continue;
        }
        etcdserverpb::MemberRemoveRequest request;
        request.set_id(one.id);
        RETURN_IF_ERROR(voter.Call(client::kMemberRemove, request, kMembershipCall).status());
        say(fmt::format("{}: removed", SeatOf(one).name));
      }
      return absl::OkStatus();
    });
  }

  // An alarm outlasts the member that it names, and the cluster would go on refusing writes.
  absl::Status DisarmAlarmsOfRemoved(const Progress& say) {
    return WithVoter([&](client::Client& voter, const std::vector<catalog::Member>& listed) {
      etcdserverpb::AlarmRequest request;
      ASSIGN_OR_RETURN(const auto raised, voter.Call(client::kAlarm, request, kMembershipCall));
      for (const etcdserverpb::AlarmMember& alarm : raised.alarms()) {
        const uint64_t id = alarm.memberid();
        if (id == 0 || std::ranges::count(listed, id, &catalog::Member::id) > 0) continue;
        request.set_action(etcdserverpb::AlarmRequest::DEACTIVATE);
        request.set_memberid(id);
        request.set_alarm(alarm.alarm());
        RETURN_IF_ERROR(voter.Call(client::kAlarm, request, kMembershipCall).status());
        say(fmt::format("the alarm of member {:x} is disarmed", id));
      }
      return absl::OkStatus();
    });
  }

  // Returns the new member's --initial-cluster.
  absl::StatusOr<std::string> AddLearner(const Seat& seat) {
    std::vector<cluster::Member> members;
    RETURN_IF_ERROR(fleet_.Await([&] {
      return WithVoter([&](client::Client& voter, const std::vector<catalog::Member>& listed) {
        members = {{.peer_urls = seat.peer_urls, .name = seat.name}};
        for (const catalog::Member& one : listed) {
          if (SameUrls(one.peer_urls, seat.peer_urls)) continue;
          members.push_back({.peer_urls = one.peer_urls,
                             .name = one.name.empty() ? fmt::format("{:x}", one.id) : one.name});
        }
        if (members.size() == listed.size()) return absl::OkStatus();  // a response was lost
        etcdserverpb::MemberAddRequest request;
        for (const std::string& url : seat.peer_urls) request.add_peerurls(url);
        request.set_islearner(true);
        absl::Status added = voter.Call(client::kMemberAdd, request, kMembershipCall).status();
        const auto other = std::ranges::find(listed, true, &catalog::Member::learner);
        if (other == listed.end() || !absl::IsFailedPrecondition(added)) return added;
        return absl::AlreadyExistsError(
            fmt::format("the cluster takes no learner beside {0} ({2}): add --host {0}={1} to make "
                        "that a voter, or stop it and add --gone {0}",
                        SeatOf(*other).name, HostOf(other->peer_urls), base::Message(added)));
      });
    }));
    return restore::InitialCluster(members);
  }

  absl::Status Promote(const Seat& seat) {
    return WithVoter([&](client::Client& voter, const std::vector<catalog::Member>& listed) {
      for (const catalog::Member& one : listed) {
        if (!SameUrls(one.peer_urls, seat.peer_urls)) continue;
        if (!one.learner) return absl::OkStatus();
        etcdserverpb::MemberPromoteRequest request;
        request.set_id(one.id);
        return voter.Call(client::kMemberPromote, request, kMembershipCall).status();
      }
      return absl::AlreadyExistsError("somebody else has removed it from the cluster");
    });
  }

  absl::Status Join(const Member& member, const Progress& say) {
    const Setup& setup = member.setup;
    if (member.treatment == Treatment::kReplace) {
      RETURN_IF_ERROR(Change(member, ClearScript(setup, plan_.journal.token)));
      ASSIGN_OR_RETURN(const std::string initial_cluster, AddLearner(member.seat));
      const std::string path = setup.Definition();
      const std::string held = setup.service == Service::kUnit ? path : HeldPath(path);
      const std::string& source = member.files.contains(path) ? path : held;
      File definition = member.files.at(source);
      ASSIGN_OR_RETURN(definition.content, WithFlags(ContentOf(member.files, source), setup.service,
                                                     {{"name", member.seat.name},
                                                      {"initial-cluster", initial_cluster},
                                                      {"initial-cluster-state", "existing"}}));
      definition.link.clear();
      RETURN_IF_ERROR(WriteFiles(fleet_, member, {{held, definition, true}}, plan_.journal.token));
      RETURN_IF_ERROR(Change(member, StartMemberScript(setup)));
      say("added as a learner, and started");
    }
    const base::Duration started = fleet_.clock().Monotonic();
    RETURN_IF_ERROR(fleet_.Await([&] { return Promote(member.seat); }));
    RETURN_IF_ERROR(fleet_.Await(
        [&] { return CheckMember(fleet_, member, plan_.journal.cluster_id).status(); }));
    executed_.waited_for_services += fleet_.clock().Monotonic() - started;
    return WithVoter([&](client::Client&, const std::vector<catalog::Member>& listed) {
      plan_.journal.member_ids.clear();
      for (const catalog::Member& one : listed) {
        if (!one.learner) plan_.journal.member_ids.push_back(one.id);
      }
      return absl::OkStatus();
    });
  }

  const Fleet& fleet_;
  const Observations& seen_;
  const StoreReader& stores_;
  const Judge& judge_;
  Plan& plan_;
  engine::Stepper stepper_;
  std::optional<Staged> staged_;
  std::optional<MemberClient> voter_;
  size_t next_voter_ = 0;
  Executed executed_;
};

}  // namespace

// Each host is asked, since an old member may be cut off from some of them.
absl::Status CheckGone(const Fleet& fleet, const std::vector<Member>& members,
                       const std::vector<Seat>& gone) {
  if (gone.empty()) return absl::OkStatus();
  std::vector<std::string> urls;
  urls.reserve(gone.size());
  for (const Seat& seat : gone) urls.push_back(seat.peer_urls.front());
  const std::vector<absl::Status> results =
      InParallel(members.size(), [&](size_t i) -> absl::Status {
        if (members[i].setup.service == Service::kUnknown) return absl::OkStatus();
        ASSIGN_OR_RETURN(const std::string open,
                         fleet.remote(members[i].destination).Run(OpenPortsScript(urls)));
        for (const std::string& url : urls) {
          if (open.find(url + "\n") == std::string::npos) continue;
          return base::MakeStatus(absl::StatusCode::kAlreadyExists,
                                  "it still reaches an old member at {}, which was declared gone "
                                  "(split-brain risk): stop that member first",
                                  url);
        }
        return absl::OkStatus();
      });
  for (size_t i = 0; i < members.size(); ++i)
    RETURN_IF_ERROR(base::Annotate(results[i], members[i].seat.name));
  return absl::OkStatus();
}

absl::Status Preflight(const Fleet& fleet, const Plan& plan, uint64_t db_bytes) {
  RETURN_IF_ERROR(CheckScratchRoom(fleet, plan, db_bytes));
  for (const Member& member : plan.members) db_bytes = std::max(db_bytes, member.db_bytes);
  for (const Member& member : plan.members) {
    const bool gets_data =
        member.treatment == Treatment::kRestore || member.treatment == Treatment::kReplace;
    const uint64_t needed = db_bytes + (member.setup.member.wal_dir.empty() ? kWalBytes : 0);
    if (!gets_data || member.free_bytes >= needed) continue;
    return base::MakeStatus(absl::StatusCode::kResourceExhausted,
                            "{}: the disk of {} has {} free, and needs {} beside the old data: "
                            "make room",
                            member.seat.name, member.setup.member.data_dir,
                            text::SizeText(member.free_bytes), text::SizeText(needed));
  }
  return CheckRetiredAreGone(fleet, plan);
}

absl::StatusOr<Executed> Execute(const Fleet& fleet, const Observations& seen,
                                 const StoreReader& stores, const Judge& judge,
                                 const Progress& progress,
                                 absl::FunctionRef<absl::Status()> before_keepers, Plan* plan) {
  return Executor(fleet, seen, stores, judge, progress, plan).Run(before_keepers);
}

absl::Status Finish(const Fleet& fleet, Plan* plan) {
  // Of a rollback that was given up.
  RETURN_IF_ERROR(OnMembers(*plan, AllMembers(*plan), [&](const Member& member) {
    return fleet.remote(member.destination).Change(DropStagedScript(member.setup));
  }));
  plan->journal.phase = Journal::Phase::kDone;
  plan->journal.written = fleet.clock().Wall();
  return RecordJournal(fleet, *plan);
}

}  // namespace recover

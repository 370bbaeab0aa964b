#include "sim/pods/pod_machine.h"

#include <algorithm>
#include <utility>

#include "auth/password.h"
#include "base/status.h"
#include "member/fault.h"
#include "pods/waiting.h"
#include "sim/cluster.h"
#include "sim/pods/checker.h"
#include "wal/scan.h"

namespace sim {

struct PodMachine::Container {
  Container(Cluster& cluster, Outside& outside, PodMachine& machine)
      : release(cluster, outside, machine),
        pod({.names = PodNames(machine.ordinal()),
             .uid = std::to_string(machine.uid_),
             .bcrypt_cost = auth::kBcryptCostMin},
            release, machine.clock()),
        others(cluster, machine, main) {}

  SimRelease release;
  pods::Pod pod;
  replace::Supervisor supervisor{{.repairs = true, .autopilot = true}};
  std::unique_ptr<Fiber> main;
  std::unique_ptr<Fiber> watcher;  // while a member is open
  SimOthers others;
  absl::Status watched;  // the fault that ended the watcher
  bool is_interrupted = false;
  std::string reason;
  Duration reason_at{};
};

PodMachine::PodMachine(Cluster& cluster, Outside& outside, PodChecker& checker, int ordinal)
    : Machine(cluster, static_cast<size_t>(ordinal), PodNames(ordinal).Pod(ordinal),
              PodNames(ordinal).PeerUrl(ordinal), fmt::format("http://p-{}.sim:2379", ordinal),
              /*joins=*/true),
      outside_(outside),
      checker_(checker) {
  has_autopilot = true;
}

// --- the kubelet ---

void PodMachine::Create(Duration pending) {
  exists_ = true;
  ++uid_;
  revision_ = outside_.revision;
  has_password_ = outside_.has_password;
  container_at_ = world_.now() + pending;
}

void PodMachine::Delete() {
  if (!exists_ || is_terminating()) return;
  world_.Trace("{}: is deleted", name());
  stop_at_ = world_.now() + pods::kStayTimeMax;
  if (container_ == nullptr) return EndContainer(/*power_cut=*/false);
  container_->pod.BeginStop();
}

void PodMachine::DeleteWithClaim() {
  loses_claim_ = true;
  exists_ ? Delete() : Wipe();
}

bool PodMachine::MustStop() const {
  if (container_->is_interrupted) return false;
  return (serves_ && process_->removed()) ||
         (is_terminating() && (world_.now() >= stop_at_ || container_->pod.MayStop()));
}

Duration PodMachine::Due() {
  if (container_ == nullptr) return container_at_;
  if (disk().failure_reached() || MustStop()) return world_.now();
  Duration due = std::min(container_->main->Due(), dies_at_);
  if (!container_->is_interrupted) due = std::min(due, stop_at_);
  if (container_->watcher != nullptr) due = std::min(due, container_->watcher->Due());
  return process() == nullptr ? due : std::min(due, process_->Due());
}

void PodMachine::Run() {
  if (container_ == nullptr) return StartContainer();
  if (disk().failure_reached()) return Kill(/*power_cut=*/true);
  if (world_.now() >= dies_at_) return Kill(/*power_cut=*/world_.OneIn(2));
  if (MustStop()) return Interrupt();
  for (Fiber* const fiber : {container_->main.get(), container_->watcher.get()}) {
    if (fiber == nullptr || fiber->Due() > world_.now()) continue;
    base::DivertLog(this);
    fiber->Resume();
    base::DivertLog(nullptr);
    if (container_->main->done()) EndContainer(disk().failure_reached());
    return;
  }
  process_->Run();
  if (process() != nullptr) checker_.OnRun(*this);
}

void PodMachine::StartContainer() {
  world_.Trace("{}: a container starts", name());
  container_ = std::make_shared<Container>(cluster_, outside_, *this);
  container_->main = std::make_unique<Fiber>(world_, [this] { Supervise(); });
  if (outside_.is_faulty && world_.OneIn(10)) DieSoon();
}

void PodMachine::Interrupt() {
  world_.Trace("{}: stops", name());
  if (world_.now() >= stop_at_) world_.Note(Count::kGracePeriodsUsed);
  container_->is_interrupted = true;
  container_->main->Cancel();
  container_->main = std::make_unique<Fiber>(world_, [this] {
    if (container_->watcher != nullptr) container_->watcher->Cancel();
    // Its last messages still leave.
    if (serves_ && process_->removed() && !container_->release.Pause(seconds(1)).ok()) return;
    CloseMember();
  });
}

void PodMachine::EndContainer(bool power_cut) {
  if (container_ != nullptr) {
    if (process_ != nullptr) process_->Kill();
    if (container_->watcher != nullptr) container_->watcher->Cancel();
    container_->main->Cancel();
    container_.reset();
    if (process_ != nullptr && !power_cut) cluster_.network().ReportDown(*this);
    process_.reset();
  }
  power_cut ? disk().Crash(world_.random()) : disk().CrashAll(/*keep=*/true);
  serves_ = false;
  dies_at_ = kNever;
  if (std::exchange(stop_at_, kNever) != kNever) exists_ = false;
  container_at_ = exists_ ? world_.now() + world_.Between(milliseconds(50), seconds(3)) : kNever;
  if (loses_claim_) Wipe();
}

void PodMachine::Wipe() {
  world_.Trace("{}: its volume is gone", name());
  loses_claim_ = false;
  disk().FailAt(0, absl::OkStatus());
  if (const absl::Status removed = base::RemoveTree(disk(), kDataDir); !removed.ok())
    world_.Fail("{} cannot be wiped: {}", name(), base::Message(removed));
  disk().CrashAll(/*keep=*/true);
  checker_.OnVolumeLost(*this);
}

// --- faults ---

void PodMachine::Kill(bool power_cut) {
  if (container_ == nullptr) return;
  world_.Trace("{}: {}", name(), power_cut ? "loses power" : "is killed");
  world_.Note(power_cut ? Count::kPowerCuts : Count::kKills);
  EndContainer(power_cut);
}

void PodMachine::DieSoon() {
  if (world_.OneIn(3)) {
    dies_at_ = world_.now() + world_.Between({}, milliseconds(world_.OneIn(2) ? 20 : 1000));
  } else {
    disk().FailAt(1 + world_.Below(60), absl::UnavailableError("the power is cut"));
  }
}

void PodMachine::LoseVolume() {
  DeleteWithClaim();
  Kill(/*power_cut=*/true);
}

PodMachine::Volume PodMachine::CopyVolume() {
  Volume volume;
  for (const std::string& path : disk().AllPaths()) {
    if (!path.starts_with(kDataDir)) continue;
    const auto file = disk().SparseContents(path);
    volume[path] = file.ok() ? std::optional(*file) : std::nullopt;
  }
  return volume;
}

void PodMachine::PutBack(const Volume& volume) {
  world_.Trace("{}: a copy of its volume is put back", name());
  const auto write = [&]() -> absl::Status {
    RETURN_IF_ERROR(base::RemoveTree(disk(), kDataDir));
    for (const auto& [path, contents] : volume) {
      RETURN_IF_ERROR(
          base::MakeDirectories(disk(), contents.has_value() ? base::DirName(path) : path, 0700));
      if (!contents.has_value()) continue;
      ASSIGN_OR_RETURN(const auto file, disk().Open(path, {.write = true, .create = true}));
      for (const auto& [offset, page] : contents->second)
        RETURN_IF_ERROR(file->WriteAt(offset, page));
      RETURN_IF_ERROR(file->Truncate(contents->first));
    }
    return absl::OkStatus();
  };
  if (const absl::Status written = write(); !written.ok())
    world_.Fail("{} cannot be put back: {}", name(), base::Message(written));
  disk().CrashAll(/*keep=*/true);
}

void PodMachine::EndFaults() {
  if (!disk().failure_reached()) disk().FailAt(0, absl::OkStatus());
  dies_at_ = kNever;
  cut_from_api_until = name_is_stale_until = {};
  if (exists_) container_at_ = std::min(container_at_, world_.now() + seconds(1));
}

// --- what others see ---

std::optional<pods::PodState> PodMachine::state() const {
  if (container_ == nullptr) return std::nullopt;
  return container_->pod.state();
}

std::string_view PodMachine::logged_reason() const {
  if (container_ == nullptr || world_.now() - container_->reason_at > seconds(35)) return {};
  return container_->reason;
}

bool PodMachine::Write(std::string_view line, base::LogLevel) {
  const size_t at = line.find(R"("msg":")");
  const std::string_view text = line.substr(at + 7, line.size() - at - 9);
  if (text.starts_with("this pod waits")) {
    container_->reason = text;
    container_->reason_at = world_.now();
  } else if (!text.starts_with("autopilot")) {
    return true;
  }
  world_.Trace("{}: {}", name(), text);
  if (text.contains("hands the leadership")) world_.Note(Count::kHandOvers);
  if (text.contains("removed a member beyond")) world_.Note(Count::kRemovals);
  return true;
}

void PodMachine::OnDbRefused(std::string_view witness) {
  world_.Fail("P1: the db of {} is contradicted by {}", name(), witness);
}

// --- the server ---

absl::Status PodMachine::Loss() const {
  if (!process_->fatal().ok()) return process_->fatal();
  if (!process_->removed() || serves_) return container_->watched;
  return member::WithFault(member::Fault::kRemoved, absl::NotFoundError("it was removed"));
}

void PodMachine::Supervise() {
  while (true) {
    absl::Status ended = StartMember();
    const bool served = ended.ok();
    if (served) ended = AwaitLoss();
    if (Fiber::Current().cancelled() || disk().failure_reached()) return;
    if (!Loss().ok()) ended = Loss();
    world_.Trace("{}: its member ends: {}", name(), base::Message(ended));

    const std::optional<member::Fault> fault = member::FaultOf(ended);
    if (fault == member::Fault::kRemoved && outside_.record.has_value() && process_->started() &&
        outside_.record->cluster_id != process_->member().cluster_id()) {
      world_.Note(Count::kRetirements);
    }
    // No db is damaged here, so the wish for a repair fails the run.
    const replace::Action action =
        container_->supervisor.OnEnd({.fault = fault, .served = served}, [] { return true; });
    if (action == replace::Action::kRepairDb || (!fault.has_value() && !process_->fatal().ok()))
      return world_.Fail("{} fails on a healthy disk: {}", name(), base::Message(ended));
    CloseMember();
    if (Fiber::Current().cancelled() || action == replace::Action::kRefuse) return;
  }
}

absl::Status PodMachine::StartMember() {
  Container& c = *container_;
  ++run_;
  c.watched = absl::OkStatus();
  process_ = std::make_unique<Process>(cluster_, *this);
  member::MemberOptions given = cluster_.options();
  given.name = name();
  given.peer_urls = {url()};
  given.client_urls = {client_url()};
  given.initial_cluster = {{name(), {url()}}};
  process_->Prepare(std::move(given));
  member::MemberOptions& options = process_->options();
  const bool has_log = wal::HasLog(disk(), member::PathsOf(options).wal_dir).value_or(false);
  const auto prepare = [&](auto loss, auto patience) {
    return c.pod.PrepareStart(loss, patience, c.others, &options);
  };
  ASSIGN_OR_RETURN(const replace::StartKind kind, c.supervisor.Prepare(seconds(10), prepare));
  RETURN_IF_ERROR(c.release.Pause(world_.Between({}, milliseconds(20))));
  options.checks_db_at_start = has_log && kind != replace::StartKind::kJoin;
  options.confirms_db_copies = options.reopens_on_disputed_db = true;

  if (options.force_new_cluster) {
    checker_.OnGoingOnAlone(*this);
    if (outside_.is_faulty && world_.OneIn(3)) DieSoon();
  }
  started_ = world_.now();
  RETURN_IF_ERROR(process_->Start());
  member::Member& member = process_->member();
  id_ = member.id();
  c.reason.clear();
  world_.Trace("{}: opens as {:x} of cluster {:x}", name(), id_, member.cluster_id());
  if (kind == replace::StartKind::kJoin) world_.Note(Count::kJoins);
  checker_.OnOpened(*this);
  c.watcher = std::make_unique<Fiber>(world_, [this] { WatchMember(); });

  const auto is_checked = [&] {
    return (member.ready() && member.trust().verified()) || !Loss().ok();
  };
  if (!Fiber::Current().Await(is_checked, std::chrono::hours(24)))
    return absl::CancelledError("interrupted");
  RETURN_IF_ERROR(c.pod.Admit(member, [this] { return Loss(); }));
  const auto standing = [&]() -> absl::StatusOr<replace::Standing> {
    RETURN_IF_ERROR(Loss());
    return replace::StandingOf(member);
  };
  RETURN_IF_ERROR(replace::FinishStart(options, id_, c.others, standing));
  RETURN_IF_ERROR(Loss());
  if (Fiber::Current().cancelled()) return absl::CancelledError("interrupted");
  world_.Trace("{}: serves", name());
  serves_ = true;
  c.reason.clear();
  checker_.OnServing(*this);
  return absl::OkStatus();
}

absl::Status PodMachine::AwaitLoss() {
  member::Member& member = process_->member();
  const auto membership = [&member] { return member.membership(); };
  while (true) {
    const Duration pause = milliseconds(membership()->Voters().size() > 1 ? 5000 : 500);
    if (Fiber::Current().Await([this] { return !Loss().ok(); }, pause)) return Loss();
    if (Fiber::Current().cancelled()) return absl::CancelledError("interrupted");
    if (member.ReadNow() &&
        replace::IsCalledByItsCluster(member.options(), {.cluster_id = member.cluster_id()},
                                      membership, container_->others)) {
      world_.Fail("P1: {} serves alone, and another cluster calls it as a member", name());
    }
  }
}

void PodMachine::WatchMember() {
  Container& c = *container_;
  do {
    HearFromPeers();
    c.watched = c.pod.Watch(process_->member());
  } while (c.watched.ok() && c.release.Pause(pods::kWatchInterval).ok());
}

// The transport dials its peers all the time, so even a member that sends nothing is told of its
// removal.
void PodMachine::HearFromPeers() {
  if (process() == nullptr || process_->removed()) return;
  for (const peer::PeerFacts& peer : process_->Peers()) {
    const Machine* const other = cluster_.Find(peer.id);
    if (other != nullptr && cluster_.network().Connected(*this, *other) &&
        other->process()->host().IsRemoved(id_)) {
      return process_->host().OnSelfRemoved();
    }
  }
}

void PodMachine::CloseMember() {
  Container& c = *container_;
  if (c.watcher != nullptr) c.watcher->Cancel();
  c.watcher.reset();
  c.pod.OnClosed();
  if (process() != nullptr && process_->member().is_leader()) {
    // In place of HandOverLeadership, which blocks.
    for (const uint64_t id : process_->member().membership()->Voters()) {
      if (id == id_ || !process_->ActiveSince(id).has_value()) continue;
      const absl::Status moved = pods::AwaitCall(c.release, [&](member::StatusCallback done) {
        process_->member().MoveLeader(id, std::move(done));
      });
      world_.Trace("{}: hands over before it ends: {}", name(), moved.ToString());
      break;
    }
  }
  if (Fiber::Current().cancelled()) return;
  serves_ = false;
  if (process() != nullptr) {
    const absl::Status stopped = process_->Stop();
    if (!stopped.ok() && !disk().failure_reached())
      world_.Fail("{} does not stop: {}", name(), base::Message(stopped));
    cluster_.network().ReportDown(*this);
  }
  process_.reset();
}

}  // namespace sim

#include "sim/clients.h"

#include <algorithm>
#include <iterator>
#include <optional>
#include <utility>

#include "base/status.h"
#include "member/errors.h"
#include "sim/requests.h"

namespace sim {
namespace {

constexpr int kKeys = 8;
constexpr int64_t kLongTtl = 10'000'000;
constexpr int64_t kShortTtl = 2;
constexpr int64_t kCheckpointedTtl = 5;
constexpr int64_t kUnknownLease = 1'000'000;

}  // namespace

bool Clients::Serves(const Machine& machine) {
  Process* const process = machine.process();
  if (process == nullptr || process->paused() || process->member().is_learner()) return false;
  if (machine.may_be_wrong() || !process->serves()) return false;
  // A server listens only once it is ready. Founders are tried earlier, which asks more of them.
  return !machine.joins() || process->member().ready();
}

bool Clients::IsShortLease(int64_t ttl_seconds) { return ttl_seconds <= kCheckpointedTtl; }

void Clients::MakeCalls() {
  Machine& via = cluster_.Any();
  // Each call may run the raft loop, and the process may end in it.
  for (uint64_t n = 1 + world_.Below(4); n > 0 && Serves(via); --n) {
    const uint64_t dice = world_.Below(100);
    if (dice < 72) {
      Write(via, DrawOp());
    } else if (dice < 88) {
      Read(via);
    } else if (dice < 96) {
      Renew(via, DrawLease());
    } else {
      TimeToLive(via, DrawLease());
    }
  }
}

void Clients::HoldLocks() {
  // A call may let time pass, in which machines are added.
  for (size_t number = 0; number < cluster_.machines().size(); ++number) {
    Machine& via = *cluster_.machines()[number];
    const std::shared_ptr<Lock> lock = locks_[number];
    if (lock != nullptr && lock->renewing) {
      world_.Note(Count::kLocksGivenUp);
      lock->given_up = true;
      locks_[number] = nullptr;
    } else if (!Serves(via)) {
      continue;
    } else if (lock != nullptr && oracle_.model().leases().contains(lock->lease)) {
      lock->renewing = true;
      Renew(via, lock->lease, lock);
    } else if (world_.OneIn(2)) {
      const int64_t lease = next_lock_lease_--;
      locks_[number] = std::make_shared<Lock>();
      locks_[number]->lease = lease;
      Write(via, {.kind = OpKind::kGrant, .lease = lease, .ttl = kShortTtl});
    }
  }
}

void Clients::PollWatches() {
  for (const auto& machine : cluster_.machines()) {
    Process* const process = machine->process();
    if (world_.now() < machine->watch_pauses_until) continue;
    if (process != nullptr && !process->paused() && !machine->may_be_wrong())
      process->watch().Poll();
  }
}

// --- what is requested ---

std::string Clients::DrawKey() { return fmt::format("key/{}", world_.Below(kKeys)); }

// Mostly a new one, and now and then one that is not there or has just ended.
int64_t Clients::DrawLease() {
  const auto& leases = oracle_.model().leases();
  if (const int64_t ended = oracle_.leases().last_ended(); ended != 0 && world_.OneIn(8))
    return ended;
  if (leases.empty() || world_.OneIn(10)) return kUnknownLease;
  const uint64_t age = world_.Below(std::min<uint64_t>(leases.size(), 4));
  return std::next(leases.rbegin(), static_cast<ptrdiff_t>(age))->first;
}

Op Clients::DrawOp() {
  const Model& model = oracle_.model();
  const uint64_t dice = world_.Below(100);
  const std::string value = fmt::format("{}.{}", ++values_, std::string(world_.Below(120), 'x'));
  Op op;
  if (dice < 5 && auth_changes) {
    op = {.kind = OpKind::kAuth, .auth = static_cast<AuthChange>(world_.Below(6))};
  } else if (dice < 54) {
    op = {.kind = OpKind::kPut, .key = DrawKey(), .value = value};
    if (world_.OneIn(5)) op.lease = DrawLease();
    op.as_root = !world_.OneIn(8);
  } else if (dice < 66) {
    op = {.kind = OpKind::kDelete, .key = DrawKey()};
    if (world_.OneIn(4)) op.end = DrawKey();
  } else if (dice < 88) {
    op = {.kind = OpKind::kTwins, .key = DrawKey(), .value = value};
    op.twin = static_cast<int>(world_.Below(kTwins));
    const auto it = model.keys().find(op.key);
    op.compare_mod = it == model.keys().end() || world_.OneIn(4) ? 0 : it->second.mod;
  } else if (dice < 93) {
    op = {.kind = OpKind::kGrant, .lease = next_lease_++, .ttl = kLongTtl};
    // Only long leases share an id: the expiry of an earlier one could hit a later one.
    if (short_leases && world_.OneIn(2)) {
      op.ttl = world_.OneIn(3) ? kCheckpointedTtl : kShortTtl;
    } else if (world_.OneIn(3)) {
      op.lease = kUnknownLease + 1;
    }
  } else if (dice < 96 || !compactions) {
    op = {.kind = OpKind::kRevoke, .lease = DrawLease()};
  } else {
    const int64_t from = std::max<int64_t>(model.compacted(), 0);
    const auto span = static_cast<uint64_t>(model.revision() - from + 2);
    op = {.kind = OpKind::kCompact, .revision = from + static_cast<int64_t>(world_.Below(span))};
    op.physical = world_.OneIn(2);
  }
  return op;
}

// --- calls ---

Clients::Call Clients::Begin(Machine& via) {
  ++via.process()->open_calls;
  return {.via = &via, .run = via.run(), .begun = world_.now(), .must_succeed = must_succeed};
}

Process* Clients::End(const Call& call, const absl::Status& status) {
  Process* const process = call.via->process(call.run);
  if (process != nullptr) {
    --process->open_calls;
  } else if (status.ok() && call.via->HasFailed(call.run)) {
    world_.Fail("{} responds after its fatal error", call.via->name());
  }
  return process;
}

// A lone member needs nobody, so it has only its own disk and its client as excuses.
void Clients::CheckFailure(const Call& call, const absl::Status& status) {
  const bool excused = absl::IsCancelled(status) || status == member::StoppedError() ||
                       absl::IsAborted(status) || call.via->disk_faulty() ||
                       world_.now() - call.begun > seconds(6);
  if (call.must_succeed || (alone() && !excused))
    world_.Fail("a call through {} fails: {}", call.via->name(), base::Message(status));
}

// Whatever hangs, a process that runs ends each call by the request timeout.
void Clients::CheckInTime(const Call& call, Process& process) {
  if (!call.has_timeout) return;
  const Duration took = world_.now() - std::max(call.begun, process.paused_until());
  if (took > std::min(latency_max, process.member().request_timeout() + milliseconds(500)))
    world_.Fail("a call through {} ends after {} ms", call.via->name(), took / milliseconds(1));
}

void Clients::Write(Machine& via, const Op& op) {
  const bool is_large = op.value.size() >= cluster_.options().bulk_write_bytes;
  const uint64_t number = oracle_.Issue(op, /*in_order=*/alone() && !is_large);
  Call call = Begin(via);
  call.has_timeout = !op.physical;
  auto proposal = std::make_unique<member::CallbackProposal>(
      [this, call, number](const member::ApplyResult& result) {
        OnWriteResult(call, number, result);
      });
  proposal->identity = {.user = op.as_root ? "root" : "guest", .revision = UINT32_MAX};
  if (!must_succeed && world_.OneIn(8)) {
    auto cancelled = std::make_shared<std::atomic<bool>>(false);
    proposal->cancelled = cancelled;
    CancelLater(call, number, std::move(cancelled));
  }

  Process& process = *via.process();
  const EncodedRequest request = Encode(op, number);
  if (world_.OneIn(2))
    return process.member().Propose(request.kind, request.message, std::move(proposal));
  if (process.member().ProposeQuietly(request.kind, request.message, std::move(proposal)))
    process.RunInline();
}

// A member that has had no leader since the request came cannot have passed it on.
void Clients::CancelLater(const Call& call, uint64_t number,
                          std::shared_ptr<std::atomic<bool>> cancelled) {
  Process& process = *call.via->process();
  const bool leaderless = process.member().leader() == raft::kNoNode;
  world_.After(world_.Between({}, milliseconds(300)),
               [this, call, number, leaderless, changes = process.role_changes(),
                flag = std::move(cancelled)] {
                 flag->store(true);
                 const Process* const same = call.via->process(call.run);
                 if (same == nullptr || !leaderless || same->role_changes() != changes) return;
                 world_.Note(Count::kAbandoned);
                 oracle_.Forbid(number, "it was cancelled while its member had no leader");
               });
}

void Clients::OnWriteResult(const Call& call, uint64_t number, const member::ApplyResult& result) {
  Process* const process = End(call, result.status);
  if (process == nullptr) return;
  CheckInTime(call, *process);
  if (!oracle_.OnResult(number, result)) return CheckFailure(call, result.status);
  if (const int64_t visible = process->member().store().current_revision();
      visible < result.revision)
    world_.Fail("request {} has revision {}, and {} is visible", number, result.revision, visible);
}

void Clients::Read(Machine& via) {
  auto done = [this, call = Begin(via), floor = oracle_.floor()](const absl::Status& status) {
    Process* const process = End(call, status);
    if (process == nullptr) return;
    CheckInTime(call, *process);
    if (!status.ok()) return CheckFailure(call, status);

    world_.Note(Count::kReads);
    const raft::Index index = process->member().backend().consistent_index();
    if (index < floor)
      return world_.Fail("stale read: {} serves entry {} after {} was seen", call.via->name(),
                         index, floor);
    call.via->Verify(/*thorough=*/false);
    oracle_.Observe(index);
  };
  member::Member& member = via.process()->member();
  if (member.ReadNow()) return done(absl::OkStatus());
  if (world_.OneIn(2)) return member.Read(done);
  if (member.ReadQuietly(done)) via.process()->RunInline();
}

void Clients::Renew(Machine& via, int64_t lease, const std::shared_ptr<Lock>& lock) {
  member::Member& member = via.process()->member();
  const LeaseChecker::Request request = oracle_.leases().Begin(lease, oracle_.floor());
  if (member.lessor().is_primary()) oracle_.leases().OnRenewalArrived(lease, member.term());
  member::CancelFlag cancelled;
  if (lock != nullptr) cancelled = member::CancelFlag(lock, &lock->given_up);
  member.leases().Renew(
      lease, std::move(cancelled),
      [this, call = Begin(via), request, lock](const absl::StatusOr<int64_t>& ttl) {
        if (End(call, ttl.status()) == nullptr) return;
        if (!ttl.ok()) return CheckFailure(call, ttl.status());
        if (*ttl == 0) return oracle_.leases().OnMissing(request);
        world_.Note(Count::kRenewals);
        if (lock != nullptr) lock->renewing = false;
        oracle_.leases().OnRenewed(request, *ttl);
      });
}

void Clients::TimeToLive(Machine& via, int64_t lease) {
  using Result = absl::StatusOr<std::optional<member::LeaseTtl>>;
  const LeaseChecker::Request request = oracle_.leases().Begin(lease, oracle_.floor());
  via.process()->member().leases().TimeToLive(
      lease, /*keys=*/true, nullptr, [this, call = Begin(via), request](const Result& result) {
        if (End(call, result.status()) == nullptr) return;
        if (!result.ok()) return CheckFailure(call, result.status());
        if (!result->has_value()) return oracle_.leases().OnMissing(request);
        oracle_.leases().OnFound(request, (*result)->granted_seconds);
      });
}

}  // namespace sim

#include "sim/autopilot.h"

#include <string_view>
#include <utility>

#include "base/log_output.h"
#include "base/status.h"
#include "member/lost_log.h"
#include "proto/rpc.pb.h"
#include "repair/repair.h"
#include "sim/cluster.h"
#include "sim/sim_peers.h"

namespace sim {
namespace {

// While it exists, the process's log is that of one machine.
class MachineLog final : private base::LogOutput {
 public:
  MachineLog(Cluster& cluster, const Machine& machine) : cluster_(cluster), machine_(machine) {
    base::DivertLog(this);
  }
  ~MachineLog() override { base::DivertLog(nullptr); }

 private:
  bool Write(std::string_view line, base::LogLevel) override {
    const size_t text = line.find(R"("msg":"autopilot)");
    if (text != std::string_view::npos && cluster_.breakage() != Breakage::kSilent)
      cluster_.rules().OnLog(machine_, line.substr(text, line.size() - text - 1));
    return true;
  }

  Cluster& cluster_;
  const Machine& machine_;
};

void ProposePrivateRequest(member::Member& member) {
  etcdserverpb::DeleteRangeRequest request;
  request.set_key("autopilot");
  member.Propose(member::RequestKind::kDeleteRange, request.SerializeAsString(),
                 std::make_unique<member::CallbackProposal>([](const member::ApplyResult&) {}));
}

}  // namespace

Autopilot::Autopilot(Cluster& cluster, Machine& machine, member::MemberOptions options)
    : cluster_(cluster), machine_(machine), options_(std::move(options)) {
  options_.usage_meter = &meter_;
  options_.quota_counts_live_pages = options_.auto_disarm_no_space = true;
  options_.confirms_db_copies = true;
  cluster_.rules().OnStart(machine_);
  fiber_ = std::make_unique<Fiber>(cluster.world(), [this] {
    const auto kind = Prepare();
    options_.checks_db_at_start = kind.ok() && *kind == replace::StartKind::kRestart;
    prepared_ = kind;
  });
}

absl::StatusOr<replace::StartKind> Autopilot::Prepare() {
  replace::Supervisor& supervisor = machine_.supervision.supervisor;
  if (const auto ending = std::exchange(machine_.supervision.ending, std::nullopt)) {
    absl::Status repaired;
    const replace::Action action = supervisor.OnEnd(*ending, [&] {
      repaired = Repair();
      return repaired.ok();
    });
    if (fiber_->cancelled()) return absl::CancelledError("interrupted");
    if (action == replace::Action::kRefuse) return repaired;
  }
  return supervisor.Prepare(seconds(10), [this](auto loss, auto patience) {
    return replace::PrepareStart(loss, others_, &options_, patience);
  });
}

absl::Status Autopilot::Repair() {
  const auto connect = [this](const wal::Metadata& own) {
    return NewSimPeers(cluster_, machine_, others_, own);
  };
  const absl::StatusOr<uint64_t> copy_of = repair::ReplaceDb(
      options_, {.connect = connect, .calls = std::launch::deferred, .patience = seconds(10)});
  machine_.OnRepair(copy_of.status());
  RETURN_IF_ERROR(copy_of.status());
  cluster_.world().Note(*copy_of == 0 ? Count::kRepairs : Count::kRepairsWithoutMajority);
  return absl::OkStatus();
}

Duration Autopilot::Due() const { return serving_ ? next_tick_ : fiber_->Due(); }

void Autopilot::Run() {
  const MachineLog log(cluster_, machine_);
  if (serving_) return Tick();
  fiber_->Resume();
  if (!prepared_.has_value()) cluster_.rules().OnWaiting(machine_);
  if (serving_) machine_.OnServing();
}

void Autopilot::OnOpened(member::Member& member) {
  member_ = &member;
  pilot_ = std::make_unique<space::Pilot>(member, meter_, metrics_);
  fiber_ = std::make_unique<Fiber>(cluster_.world(), [this] {
    const absl::Status finished = Finish();
    if (fiber_->cancelled()) return;
    serving_ = finished.ok();
    if (!serving_) machine_.process()->OnFatal(finished);
  });
}

absl::Status Autopilot::Finish() {
  const auto checked = [this] { return member_->ready() && member_->trust().verified(); };
  if (!fiber_->Await(checked, std::chrono::hours(1))) return absl::CancelledError("interrupted");
  if (cluster_.breakage() == Breakage::kOwnKey) ProposePrivateRequest(*member_);
  return replace::FinishStart(
      options_, member_->id(), others_, [this]() -> absl::StatusOr<replace::Standing> {
        replace::Standing standing = replace::StandingOf(*member_);
        standing.has_promotion_lease = cluster_.HasPromotionLease(member_->id());
        return standing;
      });
}

void Autopilot::Tick() {
  const bool was_defragmenting = member_->backend().sizes().defragmenting;
  next_tick_ = cluster_.world().now() + pilot_->Tick();
  if (!was_defragmenting && member_->backend().sizes().defragmenting)
    cluster_.rules().OnDefragmentation(machine_);
  if (!options_.cluster_record.empty()) UpdateRecord();
  cluster_.rules().OnTick(machine_, metrics_);
  if (member_->ReadNow()) ListenForOwnCluster();
}

void Autopilot::UpdateRecord() {
  const replace::ClusterRecord record = replace::ClusterRecordOf(
      options_.name, member_->cluster_id(), member_->id(), *member_->membership());
  if (record != recorded_ && replace::WriteClusterRecord(options_, record).ok()) recorded_ = record;
}

void Autopilot::ListenForOwnCluster() {
  const bool founded = !options_.checks_db_at_start && !options_.join_existing;
  const replace::LoneVoter voter{
      .cluster_id = member_->cluster_id(),
      .founded_here = founded,
      .is_new = founded && cluster_.world().now() - machine_.started() < seconds(60)};
  const auto membership = [this] { return member_->membership(); };
  if (!replace::IsCalledByItsCluster(options_, voter, membership, others_)) return;
  const absl::Status lost = member::LostLogError("other members call this one");
  const absl::Status remembered = member::RememberLostLog(options_, lost);
  machine_.process()->OnFatal(remembered.ok() ? lost : remembered);
}

space::Verdict Autopilot::Judge(const Op& put) {
  const MachineLog log(cluster_, machine_);
  space::Admission& admission = pilot_->admission();
  if (admission.AdmitsAll()) return space::Verdict::kAdmit;
  const space::Verdict verdict =
      admission.Judge({.success = {member::PutView{.key = put.key, .value = put.value}}});
  if (verdict == space::Verdict::kRefuse) cluster_.rules().OnRefusal(machine_, put, metrics_);
  if (verdict == space::Verdict::kDelay) cluster_.rules().OnDelay(machine_);
  return verdict;
}

}  // namespace sim

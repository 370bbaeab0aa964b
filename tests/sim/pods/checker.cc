#include "sim/pods/checker.h"

#include <algorithm>
#include <cstdlib>
#include <memory>
#include <span>
#include <string_view>
#include <utility>

#include "auth/policy.h"
#include "base/status.h"
#include "base/wire.h"
#include "mvcc/key_value.h"
#include "proto/rpc.pb.h"
#include "sim/pods/pod_machine.h"

namespace sim {
namespace {

// Each write makes a key of its own, which can be recognised in any file.
constexpr std::string_view kKeyPrefix = "write-";
constexpr char kMemberDir[] = "/data/member";

void FindWrites(const std::string& bytes, std::set<uint64_t>* found) {
  for (size_t at = 0; (at = bytes.find(kKeyPrefix, at)) != std::string::npos;) {
    at += kKeyPrefix.size();
    char* end = nullptr;
    const uint64_t number = std::strtoull(bytes.c_str() + at, &end, 10);
    if (*end == ';') found->insert(number);
  }
}

void FindWrites(const test_support::MemoryFiles& disk, std::set<uint64_t>* found) {
  for (const std::string& path : disk.AllPaths()) {
    const auto file = disk.SparseContents(path);
    if (!path.starts_with(kMemberDir) || !file.ok()) continue;  // a directory has no contents
    std::string bytes;
    for (const auto& [offset, page] : file->second) bytes += page;
    FindWrites(bytes, found);
  }
}

}  // namespace

PodChecker::OfPod& PodChecker::Of(const PodMachine& pod) { return pods_[pod.number()]; }
uint64_t PodChecker::writes_through(const PodMachine& pod) const {
  return pods_[pod.number()].writes;
}
uint64_t PodChecker::reads_through(const PodMachine& pod) const {
  return pods_[pod.number()].reads;
}

bool PodChecker::HoldsVoter(const OfPod& pod) const {
  return pod.cluster_id == cluster_id_ && ever_voted_.contains(pod.member_id) &&
         !removed_.contains(pod.member_id);
}

PodChecker::Writes PodChecker::HistoryOf(PodMachine& pod) {
  std::string response;
  const auto read = pod.process()->member().store().Range({.key = kKeyPrefix,
                                                           .range_end = {"\0", 1},
                                                           .sort_order = mvcc::SortOrder::kAscend,
                                                           .sort_target = mvcc::SortTarget::kMod,
                                                           .keys_only = true},
                                                          &response);
  if (!read.ok()) world_.Fail("{} cannot be read: {}", pod.name(), base::Message(read.status()));
  Writes history;
  for (base::wire::Reader reader(response); reader.Next();) {
    const std::string key(mvcc::DecodeKeyValue(reader.bytes()).value().key);
    history.push_back(std::strtoull(key.c_str() + kKeyPrefix.size(), nullptr, 10));
  }
  return history;
}

// --- the pods ---

void PodChecker::OnOpened(PodMachine& pod) {
  if (pod.process() == nullptr) return;  // its power is cut
  const member::Member& member = pod.process()->member();
  if (clusters_.insert(member.cluster_id()).second) OnNewCluster(pod);
  OfPod& own = Of(pod);
  own.cluster_id = member.cluster_id();
  own.member_id = member.id();
  own.due = acknowledged_;
  own.view = nullptr;
  OnRun(pod);
}

void PodChecker::OnNewCluster(PodMachine& pod) {
  for (size_t i = 0; i < pods_.size(); ++i) {
    if (has_served_ && HoldsVoter(pods_[i]))
      world_.Fail("P1: {} begins a cluster, though the volume of p-{} has data", pod.name(), i);
  }
  if (world_.now() < outside_.other_cluster_lives_until)
    world_.Fail("P1: {} begins a cluster beside a live one of its name", pod.name());

  history_ = HistoryOf(pod);
  const std::set<uint64_t> kept(history_.begin(), history_.end());
  if (outside_.backup.has_value()) {
    world_.Note(Count::kRestores);
    std::set<uint64_t> saved;
    FindWrites(*outside_.backup, &saved);
    if (kept != saved) world_.Fail("P2: {} begins a cluster without the last backup", pod.name());
  } else {
    world_.Note(Count::kFoundings);
    if (!may_start_empty_) world_.Fail("P2: {} founds a cluster where one has served", pod.name());
  }
  acknowledged_ = kept;
  cluster_id_ = pod.process()->member().cluster_id();
  has_served_ = false;
  ever_voted_.clear();
  removed_.clear();
}

void PodChecker::OnGoingOnAlone(PodMachine& pod) {
  world_.Note(Count::kSurvivors);
  if (!named_survivors_.contains(pod.ordinal()))
    world_.Fail("P1: {} goes on alone, and no person has said so", pod.name());
  if (Of(pod).cluster_id != cluster_id_)
    world_.Fail("P1: {} goes on alone with the data of an earlier cluster", pod.name());
  std::set<uint64_t> survived;
  for (const PodMachine* const other : outside_.pods) {
    if (other == &pod || HoldsVoter(Of(*other))) FindWrites(other->disk(), &survived);
  }
  std::erase_if(acknowledged_, [&](uint64_t write) { return !survived.contains(write); });
  while (!history_.empty() && !survived.contains(history_.back())) history_.pop_back();
  // The others may have applied changes of the members that are lost now.
  removed_.erase(Of(pod).member_id);
}

void PodChecker::OnRun(PodMachine& pod) {
  OfPod& own = Of(pod);
  member::Member& member = pod.process()->member();
  if (cluster::Membership::ViewPtr view = member.membership(); view != own.view) {
    own.view = std::move(view);
    if (own.cluster_id == cluster_id_) {
      for (const uint64_t id : own.view->Voters()) ever_voted_.insert(id);
      removed_.insert(own.view->removed.begin(), own.view->removed.end());
    }
  }
  if (pod.ServesClients() && member.store().current_revision() != own.compared_revision)
    CheckServed(pod, {});
}

void PodChecker::OnServing(PodMachine& pod) {
  if (!pod.ServesClients()) return;
  has_served_ = true;
  may_start_empty_ = false;
  CheckServed(pod, Of(pod).due);
}

void PodChecker::OnVolumeLost(const PodMachine& pod) {
  if (Of(pod).member_id != 0) world_.Note(Count::kLostVolumes);
  Of(pod) = {};
}

void PodChecker::CheckServed(PodMachine& pod, const std::set<uint64_t>& due) {
  member::Member& member = pod.process()->member();
  Of(pod).compared_revision = member.store().current_revision();
  if (pod.has_password() && !member.auth().policy()->enabled)
    return world_.Fail("P3: {} serves with auth off", pod.name());
  if (member.cluster_id() != cluster_id_)
    return world_.Fail("P1: {} serves a cluster that another has replaced", pod.name());
  const Writes own = HistoryOf(pod);
  const auto [in_own, in_known] = std::ranges::mismatch(own, history_);
  if (in_own != own.end() && in_known != history_.end()) {
    return world_.Fail("P1: {} serves write {} where another pod has served write {}", pod.name(),
                       *in_own, *in_known);
  }
  if (own.size() > history_.size()) history_ = own;
  for (const uint64_t write : due) {
    if (acknowledged_.contains(write) && std::ranges::find(own, write) == own.end())
      return world_.Fail("P2: {} serves without the acknowledged write {}", pod.name(), write);
  }
}

// --- clients ---

void PodChecker::Write(PodMachine& pod) {
  if (!pod.ServesClients()) return;
  member::Member& member = pod.process()->member();
  const uint64_t write = ++writes_made_;
  auto proposal = std::make_unique<member::CallbackProposal>(
      [this, &pod, write, run = pod.run()](const member::ApplyResult& result) {
        if (!result.status.ok() || pod.process(run) == nullptr) return;
        world_.Note(Count::kPodWrites);
        world_.Mix(write ^ static_cast<uint64_t>(world_.now().count()));
        acknowledged_.insert(write);
        ++Of(pod).writes;
      });
  if (const auto policy = member.auth().policy(); policy->enabled)
    proposal->identity = {.user = std::string(auth::kRoot), .revision = policy->revision};
  etcdserverpb::PutRequest put;
  put.set_key(fmt::format("{}{};", kKeyPrefix, write));
  member.Propose(member::RequestKind::kPut, put.SerializeAsString(), std::move(proposal));
}

void PodChecker::Read(PodMachine& pod) {
  if (!pod.ServesClients()) return;
  pod.process()->member().Read(
      [this, &pod, due = acknowledged_, run = pod.run()](const absl::Status& read) {
        if (!read.ok()) return;
        world_.After({}, [this, &pod, due, run] {
          if (pod.process(run) == nullptr) return;
          CheckServed(pod, due);
          ++Of(pod).reads;
        });
      });
}

void PodChecker::BackUp(PodMachine& pod) {
  if (!outside_.has_keeper || !pod.ServesClients() || world_.now() < outside_.bucket_down_until)
    return;
  if (!pod.process()->member().is_leader()) return;
  const auto snapshot = pod.process()->host().OpenSnapshot();
  if (!snapshot.ok()) return;  // the next backup comes soon
  std::string db(snapshot->database->size_bytes(), '\0');
  if (snapshot->database->Read(0, db.data(), db.size()).ok()) outside_.backup = std::move(db);
}

// --- liveness ---

std::string PodChecker::Unsettled() const {
  for (const PodMachine* const pod : outside_.pods) {
    if (pod->ordinal() >= outside_.replicas) {
      if (pod->exists()) return pod->name() + " still exists";
      continue;
    }
    if (pod->is_terminating() || pod->revision() != outside_.revision || !pod->ServesClients())
      return fmt::format("{} does not serve ({})", pod->name(), pod->logged_reason());
    const member::Member& member = pod->process()->member();
    const auto view = member.membership();
    if (member.leader() == 0 || member.is_learner() || view->Find(member.id()) == nullptr ||
        std::cmp_not_equal(view->members.size(), outside_.replicas) || !view->Learners().empty()) {
      return fmt::format("{} has {} voters and {} learners, and leader {:x} ({})", pod->name(),
                         view->Voters().size(), view->Learners().size(), member.leader(),
                         pod->logged_reason());
    }
  }
  return {};
}

bool PodChecker::NeedsNoPerson() const {
  const auto running = std::span(pods_).first(static_cast<size_t>(outside_.replicas));
  const auto is_running = [&](uint64_t id) {
    return !removed_.contains(id) && std::ranges::count(running, id, &OfPod::member_id) > 0;
  };
  const auto has_majority = [&](const std::vector<uint64_t>& voters) {
    return static_cast<size_t>(std::ranges::count_if(voters, is_running)) > voters.size() / 2;
  };
  std::vector<uint64_t> voters;
  std::ranges::set_difference(ever_voted_, removed_, std::back_inserter(voters));
  // In raft, a change of the voters counts for a member only once it has heard of its commit.
  const auto can_be_elected = [&](const OfPod& pod) {
    return HoldsVoter(pod) && has_majority(pod.view->Voters());
  };
  if (has_majority(voters) && std::ranges::any_of(running, can_be_elected)) return true;

  // A pod that does not run cannot show that its volume is empty.
  for (PodMachine* const pod : outside_.pods) {
    if (pod->ordinal() < outside_.replicas && base::Exists(pod->disk(), kMemberDir)) return false;
  }
  if (outside_.record.has_value()) {
    for (const auto& [id, ordinal] : outside_.record->members) {
      if (ordinal >= outside_.replicas) return false;
    }
  }
  return outside_.backup.has_value() || (may_start_empty_ && !outside_.record.has_value());
}

}  // namespace sim

#include "sim/rules.h"

#include <algorithm>
#include <cstdlib>
#include <utility>

#include "base/bytes.h"
#include "proto/rpc.pb.h"
#include "replace/journal.h"
#include "sim/cluster.h"
#include "sim/requests.h"

namespace sim {
namespace {

// What docs/autopilot.md promises, less the drift of a clock.
constexpr Duration kHistoryKept = milliseconds(980);
constexpr Duration kWatcherLagAllowed = milliseconds(9800);
constexpr Duration kBetweenCompactions = milliseconds(980);
constexpr Duration kBetweenDefragmentations = seconds(59);
constexpr size_t kRemovalsMax = 3;
// A call to each of four peers, and then a change, may time out.
constexpr Duration kSilenceMax = seconds(30);

std::multiset<test_support::MemoryFiles::Sparse> DataFilesOf(const Machine& machine) {
  std::multiset<test_support::MemoryFiles::Sparse> files;
  for (const std::string& path : machine.disk().AllPaths()) {
    if (path.find("journal") != std::string::npos) continue;
    // A directory has no contents.
    if (auto file = machine.disk().SparseContents(path); file.ok()) files.insert(*std::move(file));
  }
  return files;
}

size_t SampleOf(base::Metrics& metrics, const std::string& series) {
  const std::string page = metrics.Scrape();
  const size_t at = page.find("\n" + series + " ");
  return at == std::string::npos ? 0 : std::strtoull(&page[at + series.size() + 2], nullptr, 10);
}

// Whether an etcd member, too, might propose this without a client.
bool IsEtcdsOwnRequest(const member::RequestView& request) {
  using Kind = member::RequestKind;
  if (request.kind == Kind::kCompaction) {
    etcdserverpb::CompactionRequest plain;
    plain.set_revision(static_cast<int64_t>(member::VarintField(request.message, 1)));
    return request.message == plain.SerializeAsString();
  }
  return request.kind == Kind::kLeaseRevoke || request.kind == Kind::kLeaseCheckpoint ||
         request.kind == Kind::kAlarm || request.kind == Kind::kClusterVersionSet ||
         request.kind == Kind::kClusterMemberAttrSet;
}

}  // namespace

Rules::OfMachine& Rules::Of(const Machine& machine) { return machines_[machine.number()]; }

bool Rules::HasLogged(const Machine& machine, std::initializer_list<std::string_view> parts) {
  return std::ranges::any_of(Of(machine).process.log, [&](const std::string& line) {
    return std::ranges::all_of(
        parts, [&](std::string_view part) { return line.find(part) != std::string::npos; });
  });
}

void Rules::OnLoss(const Machine& machine, bool wiped) {
  if (wiped) Of(machine) = {};
  Of(machine).lost_at = cluster_.oracle().last_index();
}

// --- starts ---

void Rules::OnStart(const Machine& machine) {
  Of(machine).process = {};
  if (machine.lost_data()) Of(machine).process.files = DataFilesOf(machine);
}

void Rules::OnLog(const Machine& machine, std::string_view line) {
  world_.Trace("{}: {}", machine.name(), line);
  OfProcess& process = Of(machine).process;
  process.log.emplace_back(line);
  if (line.find("compacting early") == std::string_view::npos) return;
  compaction_lines_ += line;
  if (!process.compactions.empty() &&
      world_.now() - process.compactions.back() < kBetweenCompactions)
    world_.Fail("A4: {} compacts twice within a second", machine.name());
  process.compactions.push_back(world_.now());
}

void Rules::OnPastSeen(const Machine& machine) { Of(machine).knows_its_past = true; }

void Rules::OnWaiting(const Machine& machine) {
  if (world_.now() - machine.started() > kSilenceMax && !HasLogged(machine, {"reason"}))
    world_.Fail("A3: {} waits, and does not say why", machine.name());
}

void Rules::OnPrepared(const Machine& machine, bool founds) {
  const OfMachine& state = Of(machine);
  if (founds && state.knows_its_past)
    world_.Fail("A1: {} founds a cluster, though a peer has told it of its past", machine.name());
  if (machine.lost_data() && !std::ranges::includes(DataFilesOf(machine), state.process.files))
    world_.Fail("A1: {} has deleted or changed one of its old files", machine.name());
  for (const raft::NodeId id : state.process.changed) {
    if (!HasLogged(machine, {"cause", base::IdToHex(id)}))
      world_.Fail("A3: {} has removed or added {:x} without a log line", machine.name(), id);
  }
}

void Rules::OnReplaced(Machine& machine) {
  world_.Note(Count::kSelfReplacements);
  if (machine.process()->member().is_learner())
    world_.Fail("A1: {} was a voter, and stays a learner", machine.name());
  // The metrics and alerts of replacements are read from the journal.
  const auto journal = replace::ReadJournal(machine.disk(), kDataDir);
  if (!journal.ok() || journal->replacements.empty() || journal->pending() != nullptr ||
      journal->replacements.back().new_id != machine.id()) {
    world_.Fail("A3: {} has not recorded its replacement", machine.name());
  }
}

// --- members ---

// Only the removal of an id that can never vote again leaves the cluster as robust as it was.
void Rules::OnRemoval(const Machine& machine, raft::NodeId id) {
  const cluster::Member* const listed = cluster_.members().Find(id);
  if (!machine.lost_data() || (listed != nullptr && listed->peer_urls.front() != machine.url()))
    world_.Fail("A1: {} removes member {:x}, which has its data", machine.name(), id);
  if (given_up_.insert(id).second && ++Of(machine).removals > kRemovalsMax)
    world_.Fail("A4: {} replaces itself more than {} times", machine.name(), kRemovalsMax);
}

void Rules::OnAddition(const Machine& machine) {
  if (!machine.lost_data() || cluster_.MayBeRemoved(machine.id()))
    world_.Fail("A1: {} adds itself after a person has removed it", machine.name());
}

void Rules::OnPromotion(const Machine& machine, raft::NodeId id) {
  if (!machine.lost_data() || id != machine.id())
    return world_.Fail("A1: {} promotes a learner that a person has added", machine.name());
  if (machine.process()->member().applied_index() < Of(machine).lost_at)
    world_.Fail("A1: {} asks for its vote before it has caught up", machine.name());
}

void Rules::OnChanged(const Machine& machine, raft::NodeId id) {
  Of(machine).process.changed.push_back(id);
}

// --- space ---

void Rules::OnEntry(const raft::Entry& entry) {
  revision_times_.resize(static_cast<size_t>(cluster_.oracle().model().revision()) + 1,
                         world_.now());
  if (entry.type != raft::EntryType::kNormal || entry.data.empty() || RequestNumberOf(entry) != 0)
    return;
  member::RequestView request;
  if (!member::DecodeRequest(entry.data.view(), &request) || !IsEtcdsOwnRequest(request))
    return world_.Fail("A2: entry {} is of no client, and etcd would not propose it", entry.index);
  if (const std::optional<Op> compaction = CompactionOf(entry))
    CheckCompaction(compaction->revision);
}

void Rules::CheckCompaction(int64_t revision) {
  world_.Note(Count::kEarlyCompactions);
  if (compaction_lines_.find(fmt::format("\"revision\":{},", revision)) == std::string::npos)
    return world_.Fail("A3: no member has logged the compaction at {}", revision);
  const Duration written = revision_times_.at(static_cast<size_t>(revision));
  if (world_.now() - written < kHistoryKept)
    return world_.Fail("A1: the compaction at {} keeps less than a second of history", revision);
  for (const auto& machine : cluster_.machines()) {
    Process* const process = machine->process();
    if (process == nullptr || !cluster_.IsMember(*machine) || process->watch().since() > written ||
        machine->watch_revision >= revision) {
      continue;
    }
    world_.Note(Count::kOvertakenWatchers);
    if (world_.now() - written < kWatcherLagAllowed)
      world_.Fail("A1: the compaction at {} overtakes the watcher of {}", revision,
                  machine->name());
  }
}

void Rules::OnTick(const Machine& machine, base::Metrics& metrics) {
  OfProcess& process = Of(machine).process;
  const auto counted = [&](std::string_view action) {
    return SampleOf(metrics,
                    fmt::format("engram_autopilot_actions_total{{action=\"{}\"}}", action)) +
           SampleOf(metrics,
                    fmt::format("engram_autopilot_failures_total{{action=\"{}\"}}", action));
  };
  // A compaction is counted when it ends, which is before the next one begins.
  const size_t begun = process.compactions.size();
  if (std::exchange(process.counted_compactions, begun) != begun && counted("compact") + 1 < begun)
    world_.Fail("A3: the metrics of {} lack a compaction", machine.name());
  if (!process.defragments || machine.process()->member().backend().sizes().defragmenting) return;
  process.defragments = false;
  if (counted("defragment") == 0)
    world_.Fail("A3: the metrics of {} lack its defragmentation", machine.name());
}

void Rules::OnDefragmentation(const Machine& machine) {
  world_.Note(Count::kOwnDefragmentations);
  for (const auto& other : cluster_.machines()) {
    if (other.get() != &machine && other->process() != nullptr && cluster_.IsMember(*other) &&
        Of(*other).process.defragments &&
        other->process()->member().backend().sizes().defragmenting) {
      world_.Fail("A1: {} defragments while {} does", machine.name(), other->name());
    }
  }
  OfProcess& process = Of(machine).process;
  process.defragments = true;
  const std::optional<Duration> last = std::exchange(process.defragmented_at, world_.now());
  if (last.has_value() && world_.now() - *last < kBetweenDefragmentations)
    world_.Fail("A4: {} defragments twice within a minute", machine.name());
  if (!HasLogged(machine, {"defragmenting, because"}))
    world_.Fail("A3: {} defragments without a log line", machine.name());
}

void Rules::OnDelay(const Machine& machine) {
  world_.Note(Count::kDelayedWrites);
  if (!HasLogged(machine, {"delaying writes"}))
    world_.Fail("A3: {} delays a write without a log line", machine.name());
}

void Rules::OnRefusal(const Machine& machine, const Op& put, base::Metrics& metrics) {
  world_.Note(Count::kRefusedGrowth);
  if (!put.key.starts_with(kRunawayPrefix))
    return world_.Fail("A1: {} refuses {}, which is not the cause", machine.name(), put.key);
  if (!HasLogged(machine, {"refusing growth"}) ||
      SampleOf(metrics, "engram_autopilot_refused_prefixes") == 0) {
    world_.Fail("A3: {} refuses {} without a log line or a metric", machine.name(), put.key);
  }
}

}  // namespace sim

// Whole groups of RawNodes in one thread, under everything that may go wrong: lost, late, doubled
// and reordered messages, partitions, crashes that lose what was not synced or tear a write,
// compaction and snapshots, changes of the configuration, with synchronous and asynchronous writes.
// After every step the safety properties of raft are checked (paper §5, figure 3); at the end
// everything is healed and the group must make progress again.
//
// ENGRAM_TEST_SEED=n replays one run, ENGRAM_TEST_SEEDS=n makes n runs.
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/check.h"
#include "base/random.h"
#include "base/status.h"
#include "raft/codec.h"
#include "raft/describe.h"
#include "raft/raw_node.h"

namespace raft {
namespace {

using describe::Describe;

constexpr NodeId kNodes = 6;
constexpr int kChaosRounds = 400;
constexpr int kHealRounds = 3000;

// The application: a hash over everything it was given, so that equal hashes mean equal histories.
struct Application {
  Index applied = 0;
  uint64_t hash = 0;
  ConfState conf_state;
  Term term = 0;  // of the applied entry

  std::string Serialize() const {
    std::string out(16, '\0');
    base::StoreLe(out.data(), applied);
    base::StoreLe(out.data() + 8, hash);
    return out;
  }
};

uint64_t Mix(uint64_t hash, const Entry& entry) {
  for (const uint64_t part :
       {entry.term, entry.index, static_cast<uint64_t>(entry.type),
        static_cast<uint64_t>(std::hash<std::string_view>()(entry.data.view()))}) {
    hash = (hash ^ part) * 0x9e3779b97f4a7c15ULL;
    hash ^= hash >> 29;
  }
  return hash;
}

// A member's log, which makes snapshots of the application's present state, as etcd does.
class NodeStorage final : public LogStorage {
 public:
  explicit NodeStorage(const Application* application) : application_(application) {}

  absl::StatusOr<InitialState> Load() override { return memory.Load(); }
  Index FirstIndex() const override { return memory.FirstIndex(); }
  Index LastIndex() const override { return memory.LastIndex(); }
  std::optional<Term> TermAt(Index index) const override { return memory.TermAt(index); }
  absl::Status Entries(Index low, Index high, uint64_t bytes_max,
                       std::vector<Entry>* out) const override {
    return memory.Entries(low, high, bytes_max, out);
  }
  absl::StatusOr<SnapshotPtr> GetSnapshot() override {
    const std::optional<Term> term = memory.TermAt(application_->applied);
    if (term != application_->term) return absl::UnavailableError("applied ahead of the log");
    return std::make_shared<const Snapshot>(
        Snapshot{.data = Buffer::Own(application_->Serialize()),
                 .metadata = {.conf_state = application_->conf_state,
                              .index = application_->applied,
                              .term = *term}});
  }

  MemoryStorage memory;

 private:
  const Application* const application_;
};

class Cluster {
 public:
  explicit Cluster(uint64_t seed) : random_(seed) {
    async_ = random_.OneIn(2);
    torn_writes_ = !async_ && random_.OneIn(2);
    config_.election_ticks = 10;
    config_.async_storage_writes = async_;
    config_.check_quorum = random_.OneIn(2);
    config_.pre_vote = random_.OneIn(2);
    config_.skip_commit_responses = random_.OneIn(2);
    config_.requests_confirm_reads = random_.OneIn(2);
    config_.skip_quiet_heartbeats = random_.OneIn(2);
    config_.step_down_on_removal = random_.OneIn(2);
    config_.max_size_per_msg = random_.OneIn(2) ? 64 : 1 << 20;
    config_.max_inflight_msgs = 1 + random_.Below(8);
    config_.max_inflight_bytes = random_.OneIn(3) ? config_.max_size_per_msg : 0;
    config_.max_committed_size_per_ready = random_.OneIn(2) ? 50 : 0;
    config_.max_uncommitted_entries_size = random_.OneIn(3) ? 200 : 0;
    config_.disable_proposal_forwarding = random_.OneIn(4);
    loss_ = random_.Below(20);
    duplicates_ = random_.Below(10);
    delay_max_ = 1 + random_.Below(12);
    crashes_ = random_.Below(3) == 0 ? 0 : 2 + random_.Below(10);
    changes_ = random_.Below(3) == 0 ? 0 : 5 + random_.Below(20);

    ConfState first;
    const uint64_t voters = 1 + random_.Below(4);
    for (NodeId id = 1; id <= voters; ++id) first.voters.push_back(id);
    if (random_.OneIn(3)) first.learners.push_back(voters + 1);
    const auto snapshot = std::make_shared<const Snapshot>(Snapshot{
        .data = Buffer::Own(Application{.applied = 1, .hash = 0, .conf_state = {}}.Serialize()),
        .metadata = {.conf_state = first, .index = 1, .term = 1}});
    committed_[1] = {.term = 1, .committed_in = 1, .hash = 0, .conf_state = first};
    for (NodeId id = 1; id <= kNodes; ++id) {
      nodes_[id - 1].id = id;
      const bool member = id <= voters + first.learners.size();
      if (member) CHECK(nodes_[id - 1].log.ApplySnapshot(snapshot).ok());
      Start(nodes_[id - 1]);
    }
  }

  void Run() {
    for (round_ = 0; round_ < kChaosRounds && !failed(); ++round_) {
      Nemesis();
      Clients();
      Step();
    }
    Heal();
  }

  bool failed() const { return !failure_.empty(); }
  const std::string& failure() const { return failure_; }
  uint64_t Digest() { return random_.Next(); }
  size_t reads_answered() const { return reads_answered_; }
  size_t crashes() const { return crash_count_; }
  size_t changes() const { return change_count_; }
  size_t snapshots() const { return snapshot_count_; }
  size_t applied_ahead() const { return applied_ahead_; }
  size_t entries() const { return committed_.size(); }
  bool excused() const { return excused_; }

 private:
  struct Node {
    NodeId id = 0;
    Application application;
    // The disk. `log` holds what was written; the hard state of a write that did not sync may be
    // lost again.
    NodeStorage storage{&application};
    MemoryStorage& log = storage.memory;
    HardState synced;
    // The process.
    std::unique_ptr<base::SeededRandom> random;
    std::unique_ptr<RawNode> raw;  // null when down
    std::deque<Message> append_work;
    std::deque<Message> apply_work;
    std::map<std::string, Index> reads;  // context -> what was committed when it was asked
    int down_for = 0;
    int writes_from = 0;  // the round; until then the disk stalls
    Term led_term = 0;
  };

  struct InFlight {
    int due;
    std::string bytes;
    NodeId to;
  };

  struct Committed {
    Term term = 0;
    Term committed_in = 0;  // the lowest term in which a leader was seen to have it committed
    uint64_t hash = 0;      // of the application after it
    ConfState conf_state;
  };

  template <typename... Args>
  void Fail(fmt::format_string<Args...> format, Args&&... args) {
    if (failed()) return;
    failure_ =
        fmt::format("round {}: {}", round_, fmt::format(format, std::forward<Args>(args)...));
  }

  bool Up(const Node& node) const { return node.raw != nullptr; }

  Node* RandomUp() {
    Node& node = nodes_[random_.Below(kNodes)];
    return Up(node) ? &node : nullptr;
  }

  void Start(Node& node) {
    node.random = std::make_unique<base::SeededRandom>(random_.Next());
    node.log.SetHardState(node.synced);
    const auto snapshot = node.log.GetSnapshot();
    const SnapshotMetadata& metadata = (*snapshot)->metadata;
    node.application = {.applied = metadata.index,
                        .hash = 0,
                        .conf_state = metadata.conf_state,
                        .term = metadata.term};
    if (metadata.index != 0) {
      node.application.hash = base::LoadLe<uint64_t>((*snapshot)->data.view().data() + 8);
    }
    Config config = config_;
    config.id = node.id;
    config.applied = metadata.index;
    auto raw = RawNode::Create(config, &node.storage, node.random.get());
    if (!raw.ok()) return Fail("node {} cannot start: {}", node.id, base::Message(raw.status()));
    node.raw = *std::move(raw);
  }

  void Crash(Node& node) {
    ++crash_count_;
    node.raw.reset();
    node.append_work.clear();
    node.apply_work.clear();
    node.reads.clear();
    node.led_term = 0;
    node.down_for = static_cast<int>(random_.Below(40));
    // With asynchronous writes the contract asks that replies to an earlier life do not arrive.
    if (async_) std::erase_if(network_, [&](const InFlight& m) { return m.to == node.id; });
  }

  // ---- What goes wrong, and what is asked for.

  void Nemesis() {
    if (random_.OneIn(40)) {
      blocked_.clear();
      if (!random_.OneIn(3)) {
        // A partition in two, or one-way losses here and there.
        const bool symmetric = random_.OneIn(2);
        const uint64_t side = random_.Next();
        for (NodeId a = 1; a <= kNodes; ++a) {
          for (NodeId b = 1; b <= kNodes; ++b) {
            const bool split = ((side >> a) & 1) != ((side >> b) & 1);
            if (symmetric ? split : random_.OneIn(4)) blocked_.insert({a, b});
          }
        }
      }
    }
    for (Node& node : nodes_) {
      if (Up(node)) {
        if (crashes_ != 0 && random_.Below(1000) < crashes_) Crash(node);
      } else if (--node.down_for <= 0) {
        Start(node);
      }
    }
    for (Node& node : nodes_) {
      if (Up(node) && random_.OneIn(15)) Compact(node);
      if (Up(node) && async_ && random_.OneIn(20)) node.raw->SetApplyAhead(random_.OneIn(2));
      if (async_ && random_.OneIn(150))
        node.writes_from = round_ + static_cast<int>(random_.Below(20));
    }
  }

  void Clients() {
    if (Node* node = RandomUp()) {
      std::vector<Entry> batch(1 + random_.Below(3));
      for (Entry& entry : batch) entry.data = Buffer::Own(fmt::format("v{}", next_value_++));
      node->raw->ProposeBatch(std::move(batch)).IgnoreError();
    }
    if (random_.OneIn(3)) {
      if (Node* node = RandomUp()) {
        const std::string context = fmt::format("r{}", next_value_++);
        node->reads[context] = committed_.rbegin()->first;
        node->raw->ReadIndex(Buffer::Copy(context));
      }
    }
    if (random_.Below(200) < changes_) {
      if (Node* node = RandomUp()) ProposeChange(*node);
    }
    if (random_.OneIn(60)) {
      if (Node* node = RandomUp()) node->raw->TransferLeader(1 + random_.Below(kNodes));
    }
    if (random_.OneIn(80)) {
      if (Node* node = RandomUp()) CHECK(node->raw->ForgetLeader().ok());
    }
    if (random_.OneIn(80)) {
      if (Node* node = RandomUp()) node->raw->Campaign();
    }
  }

  void ProposeChange(Node& node) {
    ConfChangeV2 change;
    if (!random_.OneIn(3)) {
      const uint64_t count = 1 + (random_.OneIn(3) ? random_.Below(3) : 0);
      for (uint64_t i = 0; i < count; ++i) {
        change.changes.push_back(
            {.type = static_cast<ConfChangeType>(std::min<uint64_t>(random_.Below(5), 3)),
             .node_id = 1 + random_.Below(kNodes)});
        // Adding is a little likelier than removing, or the group would shrink to nothing.
        if (random_.OneIn(3)) change.changes.back().type = ConfChangeType::kAddNode;
      }
      change.transition = static_cast<ConfChangeTransition>(random_.Below(3));
    }
    if (change.changes.size() == 1 && random_.OneIn(2)) {
      node.raw
          ->ProposeConfChange(
              ConfChange{.type = change.changes[0].type, .node_id = change.changes[0].node_id})
          .IgnoreError();
    } else {
      node.raw->ProposeConfChange(change).IgnoreError();
    }
  }

  void Compact(Node& node) {
    const Index applied = node.raw->applied_index();
    if (applied == 0 || node.application.applied < applied) return;
    if (node.application.applied != applied || applied > node.raw->durable_commit_index()) return;
    if (node.log
            .CreateSnapshot(applied, node.application.conf_state,
                            Buffer::Own(node.application.Serialize()))
            .ok()) {
      const Index keep = random_.Below(6);
      if (applied > keep) node.log.Compact(applied - keep).IgnoreError();
    }
  }

  // ---- One step of the world.

  void Step() {
    for (Node& node : nodes_) {
      if (Up(node) && (healing_ || !random_.OneIn(10))) node.raw->Tick();
      Check(node);
    }
    Deliver();
    for (Node& node : nodes_) {
      for (int i = 0; i < 4 && Up(node) && node.raw->HasReady() && !failed(); ++i) {
        if (async_) {
          ProcessReadyAsync(node);
        } else {
          ProcessReadySync(node);
        }
      }
      for (int i = 0; i < 4 && Up(node) && async_ && (healing_ || !random_.OneIn(3)); ++i) {
        ProcessAppend(node);
        if (Up(node)) ProcessApply(node);
      }
      Check(node);
    }
  }

  void Deliver() {
    std::vector<InFlight> due;
    std::vector<InFlight> later;
    for (InFlight& m : network_) (m.due <= round_ ? due : later).push_back(std::move(m));
    network_ = std::move(later);
    if (!healing_) {
      for (size_t i = due.size(); i > 1; --i) std::swap(due[i - 1], due[random_.Below(i)]);
    }
    for (InFlight& m : due) {
      Node& node = nodes_[m.to - 1];
      if (!Up(node) || failed()) continue;
      absl::StatusOr<Message> message = DecodeMessage(m.bytes);
      CHECK(message.ok());
      StepNode(node, *std::move(message));
    }
  }

  void StepNode(Node& node, Message message) {
    const std::string text = Describe(message);
    const absl::Status status = node.raw->Step(std::move(message));
    if (status.ok() || absl::IsUnavailable(status) || absl::IsNotFound(status)) return;
    Fail("node {} refuses {}: {}", node.id, text, base::Message(status));
  }

  // A message that is passed on names its first sender, so `sender` is given apart.
  void Send(Node& sender, std::vector<Message>& messages) {
    for (Message& message : messages) {
      const bool lost =
          !healing_ && (blocked_.contains({sender.id, message.to}) || random_.Below(100) < loss_);
      if (message.type == MessageType::kSnap) {
        ++snapshot_count_;
        // The owner must report on each; a report may be wrong in either direction.
        sender.raw->ReportSnapshot(message.to, random_.OneIn(10) ? lost : !lost);
      }
      if (lost) {
        if (random_.OneIn(4)) sender.raw->ReportUnreachable(message.to);
        continue;
      }
      InFlight m{.due = round_ + 1, .bytes = {}, .to = message.to};
      EncodeMessage(message, &m.bytes);
      if (!healing_) {
        m.due = round_ + static_cast<int>(random_.Below(delay_max_));
        if (random_.Below(100) < duplicates_) {
          network_.push_back(m);
          network_.back().due += static_cast<int>(random_.Below(20));
        }
      }
      network_.push_back(std::move(m));
    }
    messages.clear();
  }

  // Where a crash may hit. kNone most of the time.
  enum class Point { kBeforeWrite, kTornWrite, kAfterWrite, kAfterSend, kAfterApply, kNone };

  void ProcessReadySync(Node& node) {
    const bool crash = !healing_ && crashes_ != 0 && random_.OneIn(250);
    const Point point = crash ? static_cast<Point>(random_.Below(5)) : Point::kNone;
    Ready ready = node.raw->TakeReady();
    const bool leads = node.raw->role() == Role::kLeader;
    TakeReads(node, ready.read_states);
    Send(node, ready.messages);
    if (point == Point::kBeforeWrite) return Crash(node);
    if (point == Point::kTornWrite && torn_writes_) {
      // Some of the entries reach the disk, the hard state does not.
      ready.entries.resize(random_.Below(ready.entries.size() + 1));
      Write(node, HardState(), ready.entries, nullptr, false);
      return Crash(node);
    }
    const bool sync = ready.must_sync || ready.snapshot != nullptr || random_.OneIn(3);
    Write(node, ready.hard_state, ready.entries, ready.snapshot, sync);
    if (point == Point::kAfterWrite) return Crash(node);
    // Unless this node leads, changes take effect before the messages go out.
    if (!leads) {
      Apply(node, ready.snapshot, ready.committed_entries);
      Send(node, ready.messages_after_write);
    } else {
      Send(node, ready.messages_after_write);
      if (point == Point::kAfterSend) return Crash(node);
      Apply(node, ready.snapshot, ready.committed_entries);
    }
    if (point == Point::kAfterApply) return Crash(node);
    node.raw->Advance();
  }

  void ProcessReadyAsync(Node& node) {
    Ready ready = node.raw->TakeReady();
    TakeReads(node, ready.read_states);
    std::vector<Message> out;
    for (Message& message : ready.messages) {
      if (message.to == kAppendThread) {
        node.append_work.push_back(std::move(message));
      } else if (message.to == kApplyThread) {
        node.apply_work.push_back(std::move(message));
      } else {
        out.push_back(std::move(message));
      }
    }
    CHECK(ready.messages_after_write.empty());
    Send(node, out);
  }

  void Respond(Node& node, std::vector<Message>& responses) {
    std::vector<Message> out;
    for (Message& response : responses) {
      if (response.to == node.id) {
        StepNode(node, std::move(response));
      } else {
        out.push_back(std::move(response));
      }
    }
    Send(node, out);
  }

  void ProcessAppend(Node& node) {
    if (node.append_work.empty() || round_ < node.writes_from) return;
    Message work = std::move(node.append_work.front());
    node.append_work.pop_front();
    const HardState state{.term = work.term, .vote = work.vote, .commit = work.commit};
    Write(node, state, work.entries, work.snapshot, true);
    if (work.snapshot) Apply(node, work.snapshot, {});
    Respond(node, work.responses);
  }

  void ProcessApply(Node& node) {
    if (node.apply_work.empty()) return;
    Message work = std::move(node.apply_work.front());
    node.apply_work.pop_front();
    Apply(node, nullptr, work.entries);
    Respond(node, work.responses);
  }

  void Write(Node& node, const HardState& state, const std::vector<Entry>& entries,
             const SnapshotPtr& snapshot, bool sync) {
    if (!state.empty()) node.log.SetHardState(state);
    if (snapshot) {
      const absl::Status status = node.log.ApplySnapshot(snapshot);
      if (!status.ok()) Fail("node {}: {}", node.id, base::Message(status));
      last_written_.erase(node.id);
    }
    for (const Entry& entry : entries) CheckEntry(node, entry);
    node.log.Append(entries);
    if (sync) {
      node.synced = node.log.hard_state();
    } else if (snapshot) {
      CHECK(false);
    }
  }

  void Apply(Node& node, const SnapshotPtr& snapshot, const std::vector<Entry>& entries) {
    if (snapshot && snapshot->metadata.index > node.application.applied) {
      const SnapshotMetadata& metadata = snapshot->metadata;
      node.application = {.applied = metadata.index,
                          .hash = base::LoadLe<uint64_t>(snapshot->data.view().data() + 8),
                          .conf_state = metadata.conf_state,
                          .term = metadata.term};
      CheckApplied(node, metadata.term);
    }
    for (const Entry& entry : entries) {
      if (entry.index <= node.application.applied) continue;  // handed out again after a restart
      if (entry.index != node.application.applied + 1) {
        return Fail("node {} applies {} after {}", node.id, entry.index, node.application.applied);
      }
      if (entry.type != EntryType::kNormal) {
        const absl::StatusOr<ConfChangeV2> change = DecodeConfChangeEntry(entry);
        CHECK(change.ok());
        const absl::StatusOr<ConfState> state = node.raw->ApplyConfChange(*change);
        if (state.ok()) node.application.conf_state = *state;
        if (state.ok()) ++change_count_;
      }
      node.application.applied = entry.index;
      node.application.term = entry.term;
      if (node.log.TermAt(entry.index) != entry.term) ++applied_ahead_;
      node.application.hash = Mix(node.application.hash, entry);
      CheckApplied(node, entry.term);
    }
  }

  void TakeReads(Node& node, const std::vector<ReadState>& reads) {
    for (const ReadState& read : reads) {
      const auto it = node.reads.find(std::string(read.context.view()));
      // A duplicated answer finds its read gone.
      if (it == node.reads.end()) continue;
      ++reads_answered_;
      if (read.index < it->second) {
        Fail("node {} reads at {}, but {} was committed before it asked", node.id, read.index,
             it->second);
      }
      node.reads.erase(it);
    }
  }

  // ---- What must always hold.

  // Log matching: an entry is determined by index and term, and so is all that precedes it.
  void CheckEntry(Node& node, const Entry& entry) {
    const Index previous = entry.index - 1;
    Term previous_term = 0;
    if (const auto stored = node.log.TermAt(previous)) previous_term = *stored;
    // Within one batch the log is appended afterwards.
    if (const auto it = last_written_.find(node.id);
        it != last_written_.end() && it->second.index == previous) {
      previous_term = it->second.term;
    }
    last_written_[node.id] = entry;
    const auto [it, added] = entries_.try_emplace({entry.index, entry.term}, entry, previous_term);
    if (added) return;
    if (!(it->second.first == entry)) {
      Fail("node {} has {}, another had {}", node.id, Describe(entry), Describe(it->second.first));
    }
    if (previous_term != 0 && it->second.second != 0 && previous_term != it->second.second) {
      Fail("entry {} follows terms {} and {}", Describe(entry), previous_term, it->second.second);
    }
  }

  // State machine safety: everybody applies the same.
  void CheckApplied(Node& node, Term term) {
    const Application& application = node.application;
    const auto [it, added] = committed_.try_emplace(
        application.applied, Committed{.term = term,
                                       .committed_in = node.raw->term(),
                                       .hash = application.hash,
                                       .conf_state = application.conf_state});
    if (added) return;
    const Committed& known = it->second;
    if (known.term != term) {
      Fail("node {} applies {}/{}, another applied term {}", node.id, term, application.applied,
           known.term);
    } else if (known.hash != application.hash) {
      Fail("node {} comes to another state at {}", node.id, application.applied);
    } else if (!(known.conf_state == application.conf_state)) {
      Fail("node {} comes to configuration {} at {}, another to {}", node.id,
           Describe(application.conf_state), application.applied, Describe(known.conf_state));
    }
  }

  void Check(Node& node) {
    if (!Up(node) || failed()) return;
    const Term term = node.raw->term();
    if (node.raw->role() != Role::kLeader) return;
    // Election safety.
    const auto [it, added] = leaders_.try_emplace(term, node.id);
    if (it->second != node.id) Fail("term {} has leaders {} and {}", term, it->second, node.id);
    if (node.led_term == term) return;
    node.led_term = term;
    // Leader completeness. The log is read through the storage and, above it, as the node would
    // send it: last_index() bounds both.
    for (const auto& [index, entry] : committed_) {
      if (entry.committed_in >= term) continue;
      if (index > node.raw->last_index()) {
        Fail("leader {} of term {} lacks entry {}, committed in term {}", node.id, term, index,
             entry.committed_in);
      } else if (index >= node.log.FirstIndex() && index <= node.log.LastIndex() && !async_ &&
                 node.log.TermAt(index) != entry.term) {
        Fail("leader {} of term {} has another entry {}", node.id, term, index);
      }
    }
  }

  // ---- The end: no more trouble, and progress.

  // The one way in which raft as etcd has it may get stuck: a leader that was removed or demoted
  // stops (it crashes, or steps down) before the others learn that the change is committed. They
  // may need its vote by the configuration they know; it refuses, because its log is longer; and it
  // does not campaign, because by the configuration it knows it is no voter. (The thesis, §4.2.2,
  // lets such a server campaign.)
  bool BestLogIsNoVoters() const {
    const Node* best = nullptr;
    std::pair<Term, Index> best_end;
    for (const Node& node : nodes_) {
      const std::pair<Term, Index> end{node.log.TermAt(node.log.LastIndex()).value_or(0),
                                       node.log.LastIndex()};
      if (best != nullptr && end <= best_end) continue;
      best = &node;
      best_end = end;
    }
    const ConfState& state = best->application.conf_state;
    const auto in = [&](const std::vector<NodeId>& set) {
      return std::find(set.begin(), set.end(), best->id) != set.end();
    };
    return !in(state.voters) && !in(state.voters_outgoing);
  }

  void Heal() {
    healing_ = true;
    blocked_.clear();
    int done_for = 0;
    for (int i = 0; i < kHealRounds && !failed(); ++i, ++round_) {
      const auto& [newest, committed] = *committed_.rbegin();
      const ConfState conf = committed.conf_state;
      std::set<NodeId> members;
      for (const auto* set : {&conf.voters, &conf.voters_outgoing, &conf.learners}) {
        members.insert(set->begin(), set->end());
      }
      const Index wanted = newest;
      const bool all_there = std::all_of(members.begin(), members.end(), [&](NodeId id) {
        const Node& node = nodes_[id - 1];
        return Up(node) && node.application.applied == wanted;
      });
      for (Node& node : nodes_) {
        // Members that were removed are switched off, but not before all others know of it: their
        // votes may be needed until then.
        if (!members.contains(node.id)) {
          if (all_there && Up(node)) Crash(node);
          if (!all_there && !Up(node) && i % 500 == 0) Start(node);
        } else if (!Up(node)) {
          Start(node);
        }
      }
      Node* leader = nullptr;
      for (Node& node : nodes_) {
        if (Up(node) && members.contains(node.id) && node.raw->role() == Role::kLeader)
          leader = &node;
      }
      if (leader != nullptr && i % 20 == 0) {
        if (!conf.voters_outgoing.empty() && !conf.auto_leave) {
          leader->raw->ProposeConfChange(ConfChangeV2()).IgnoreError();
        }
        if (leader->raw->Propose(Buffer::Own(fmt::format("healed{}", i))).ok()) ++healed_proposals_;
      }
      Step();
      const bool fine =
          all_there && newest > 1 && conf.voters_outgoing.empty() && healed_proposals_ > 3;
      done_for = fine ? done_for + 1 : 0;
      if (done_for > 5) return;
    }
    if (failed()) return;
    if (BestLogIsNoVoters()) {
      excused_ = true;
      return;
    }
    std::string state;
    for (const Node& node : nodes_) {
      if (!Up(node)) continue;
      state += fmt::format("\n{}: {} term {} lead {} commit {} applied {} last {} {}", node.id,
                           RoleName(node.raw->role()), node.raw->term(), node.raw->lead(),
                           node.raw->commit_index(), node.application.applied,
                           node.raw->last_index(), Describe(node.application.conf_state));
    }
    Fail("no progress after healing:{}", state);
  }

  base::SeededRandom random_;
  Config config_;
  bool async_ = false;
  bool torn_writes_ = false;
  uint64_t loss_ = 0, duplicates_ = 0, delay_max_ = 1, crashes_ = 0, changes_ = 0;
  std::array<Node, kNodes> nodes_;
  std::vector<InFlight> network_;
  std::set<std::pair<NodeId, NodeId>> blocked_;
  int round_ = 0;
  bool healing_ = false;
  uint64_t next_value_ = 0;
  std::string failure_;

  std::map<Index, Committed> committed_;  // everything that any node has applied
  std::map<std::pair<Index, Term>, std::pair<Entry, Term>> entries_;
  std::map<NodeId, Entry> last_written_;
  std::map<Term, NodeId> leaders_;
  size_t reads_answered_ = 0, crash_count_ = 0, change_count_ = 0, snapshot_count_ = 0;
  size_t healed_proposals_ = 0;
  size_t applied_ahead_ = 0;
  bool excused_ = false;
};

uint64_t Environment(const char* name, uint64_t fallback) {
  const char* value = std::getenv(name);
  return value == nullptr ? fallback : std::strtoull(value, nullptr, 10);
}

TEST(Nemesis, SafetyAlwaysAndProgressAfterHealing) {
  const uint64_t only = Environment("ENGRAM_TEST_SEED", 0);
  const uint64_t first = only != 0 ? only : 1;
  const uint64_t count = only != 0 ? 1 : Environment("ENGRAM_TEST_SEEDS", 300);
  size_t reads = 0, crashes = 0, changes = 0, snapshots = 0, entries = 0, excused = 0, ahead = 0;
  for (uint64_t seed = first; seed < first + count; ++seed) {
    Cluster cluster(seed);
    cluster.Run();
    ASSERT_FALSE(cluster.failed()) << "ENGRAM_TEST_SEED=" << seed << "\n" << cluster.failure();
    reads += cluster.reads_answered();
    crashes += cluster.crashes();
    changes += cluster.changes();
    snapshots += cluster.snapshots();
    entries += cluster.entries();
    ahead += cluster.applied_ahead();
    excused += cluster.excused() ? 1 : 0;
  }
  fmt::print(
      "seeds {} to {}: {} entries, {} reads, {} crashes, {} changes applied, {} snapshots sent, "
      "{} stuck behind a demoted leader\n",
      first, first + count - 1, entries, reads, crashes, changes, snapshots, excused);
  EXPECT_LE(excused, 1 + count / 100);
  // The rare paths were really taken.
  if (count >= 100) {
    EXPECT_GT(reads, count);
    EXPECT_GT(crashes, count);
    EXPECT_GT(changes, count);
    EXPECT_GT(snapshots, count);
    EXPECT_GT(ahead, count);
    EXPECT_GT(entries, count * 20);
  }
}

TEST(Nemesis, ASeedReplaysExactly) {
  for (const uint64_t seed : {3, 4}) {
    Cluster a(seed);
    Cluster b(seed);
    a.Run();
    b.Run();
    EXPECT_EQ(a.Digest(), b.Digest());
  }
}

}  // namespace
}  // namespace raft

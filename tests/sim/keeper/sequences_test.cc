// Random sequences of the operations that move or delete backups, by three keepers: README.md.
#include <gtest/gtest-spi.h>

#include <array>
#include <functional>
#include <nlohmann/json.hpp>
#include <span>

#include "maintenance/test_world.h"
#include "ops/copy.h"
#include "ops/decide.h"
#include "ops/prune.h"
#include "ops/verify.h"

namespace {

using namespace std::chrono_literals;

constexpr base::Duration kWindow = 10min;
constexpr base::Duration kClockError = 40s;
constexpr size_t kKeepers = 3;

bool tracing = false;
void Trace(std::string_view what, std::string_view detail) {
  if (tracing) std::cout << what << ' ' << detail << '\n';
}

// Called before a request, which fails if it returns false. It may run other keepers meanwhile.
using Gate = std::function<bool(bool is_change, std::string_view name)>;

class GatedStore final : public stores::Decorator {
 public:
  GatedStore(std::string name, std::shared_ptr<stores::Store> inner, const Gate* const& gate)
      : Decorator(std::move(inner)), name_(std::move(name)), gate_(gate) {}
  absl::Status Put(std::string_view name, const stores::Content& content,
                   const stores::Deadline& deadline) override {
    return Admits("put", name) ? Decorator::Put(name, content, deadline) : Killed();
  }
  absl::Status Replace(std::string_view name, std::string_view bytes,
                       const stores::Deadline& deadline) override {
    return Admits("replace", name) ? Decorator::Replace(name, bytes, deadline) : Killed();
  }
  absl::Status Delete(std::string_view name, const stores::Deadline& deadline) override {
    return Admits("delete", name) ? Decorator::Delete(name, deadline) : Killed();
  }
  absl::Status Get(std::string_view name, uint64_t offset, uint64_t length, vault::Sink& sink,
                   const stores::Deadline& deadline) override {
    if (gate_ != nullptr && !(*gate_)(false, name)) return Killed();
    return Decorator::Get(name, offset, length, sink, deadline);
  }
  absl::StatusOr<std::vector<stores::ObjectInfo>> List(const stores::ListRequest& request,
                                                       const stores::Deadline& deadline) override {
    if (gate_ != nullptr && !(*gate_)(false, request.prefix)) return Killed();
    return Decorator::List(request, deadline);
  }

 private:
  bool Admits(std::string_view verb, std::string_view name) const {
    if (gate_ != nullptr && !(*gate_)(true, name)) return false;
    Trace("    " + name_ + ": " + std::string(verb), name);
    return true;
  }
  static absl::Status Killed() { return absl::UnavailableError("killed"); }

  const std::string name_;
  const Gate* const& gate_;
};

class Keeper final : public maintenance::World {
 public:
  explicit Keeper(uint64_t number) {
    random_ = base::SeededRandom(number);
    place_.writer = fmt::format("{:016x}", number);
    cluster().retention.window = kWindow;
    cluster().stores.clear();
    config_.stores.clear();
  }
  void Mount(const std::string& name, std::shared_ptr<stores::Store> store) {
    AddStore(name);
    stores_[name] = std::make_shared<GatedStore>(name, std::move(store), gate);
  }
  void UseIdentity(const vault::Identity& identity) {
    EXPECT_OK(base::WriteFileAtomically(*files_, "/identity", identity.ToSecret().view(), 0600));
    config_.encryption.recipients = {identity.recipient().ToString()};
  }
  ops::Context Context() { return {env(), config_, cluster(), messages_}; }

  using World::Change, World::Snapshot, World::Housekeep, World::Checkpoint, World::Kill;
  using World::clock_, World::revision_;
  using World::Open, World::Restorable;

  const Gate* gate = nullptr;  // of the step that runs

 private:
  void TestBody() override {}
  ops::Messages messages_;
};

enum Action { kChange, kSnapshot, kExpire, kRollUp, kCheckpoint, kPrune, kPin, kUnpin, kCopy };
constexpr std::array kActionNames = {"change", "snapshot", "expire", "roll-up", "checkpoint",
                                     "prune",  "pin",      "unpin",  "copy"};
struct Layout {
  enum Stores { kOne, kTwo, kOneAndADiskEach } stores = kOne;
  std::array<base::Duration, kKeepers> clock_errors{};
};

struct Step {
  Action action = kChange;
  size_t keeper = 0;
  uint64_t choice = 0;  // how much, or which object
  // Before that change of a store, counted from 1. 0: never.
  uint64_t killed_at = 0;
  uint64_t paused_at = 0;  // for the next two steps
  uint64_t paused_at_read = 0;

  std::string Text() const {
    return fmt::format("{} by {}, choice {}, killed at {}, paused at {}, read at {}",
                       kActionNames.at(action), keeper + 1, choice, killed_at, paused_at,
                       paused_at_read);
  }
};

struct Paused {
  Step step;
  bool holds_log = false;

  bool Blocks(const Step& next) const {
    if (next.action == kExpire) return true;  // the paused request would time out
    const bool same_job = step.action == kRollUp && next.action == kRollUp;
    return next.keeper == step.keeper && (holds_log || same_job);
  }
};

// They leave a nested roll-up, and a segment beside it.
std::vector<Step> FirstSteps() { return {{kChange, 0, 5}, {kRollUp, 0, 2}}; }

std::vector<Step> DrawSteps(base::Random& random) {
  std::vector<Action> drawn;  // each seed has its own favourites
  for (size_t action = 0; action < kActionNames.size(); ++action)
    drawn.insert(drawn.end(), random.OneIn(2) ? 1 : 5, static_cast<Action>(action));
  const bool kills = random.OneIn(2), pauses = !random.OneIn(3);
  const size_t active = 1 + random.Below(kKeepers);
  std::vector<Step> steps = FirstSteps();
  while (steps.size() < 24) {
    Step step{drawn.at(random.Below(drawn.size())), random.Below(active), random.Below(1000)};
    const auto some_change = [&] { return 1 + random.Below(1 + random.Below(40)); };
    if (kills && step.action >= kRollUp && random.OneIn(3)) step.killed_at = some_change();
    if (pauses && step.action >= kRollUp && random.OneIn(2)) step.paused_at = some_change();
    if (pauses && step.action >= kRollUp && random.OneIn(2))
      step.paused_at_read = 1 + random.Below(60);
    steps.push_back(step);
    if (step.action == kPrune && step.paused_at != 0 && random.OneIn(2)) {
      steps.back().paused_at = 1 + random.Below(4);  // before its record, or just after
      steps.push_back({kPin, (step.keeper + 1) % kKeepers, random.Below(12)});
    }
  }
  return steps;
}

class Sequence {
 public:
  Sequence(Layout layout, std::span<const Step> steps) : steps_(steps) {
    const auto new_store = [&] { return std::make_shared<stores::MemoryStore>(reader_.clock_); };
    const auto shared = new_store(), second = new_store();
    reader_.Mount("a", shared);
    for (size_t i = 0; i < kKeepers; ++i) {
      Keeper& keeper = keepers_.emplace_back(i + 1);
      keeper.clock_.SetAhead(layout.clock_errors.at(i));
      if (layout.stores == Layout::kOneAndADiskEach) keeper.Mount("disk", new_store());
      keeper.Mount("a", shared);
      if (layout.stores == Layout::kTwo) keeper.Mount("b", second);
    }
    base::SeededRandom random(100);
    const vault::Identity identity = vault::Identity::Generate(random);
    reader_.UseIdentity(identity);
    for (Keeper& keeper : keepers_) keeper.UseIdentity(identity);
  }

  void Run(const std::function<bool()>& failed) {
    for (Keeper& keeper : keepers_) ASSERT_OK(keeper.Housekeep());
    ASSERT_OK(keepers_[0].Snapshot());
    while (!steps_.empty() && !failed()) {
      TakeStep();
      CheckPromises();
    }
    if (!failed()) Finish();
  }

 private:
  // Also tells everyone of the time and the revision that one keeper has reached.
  void Pass(base::Duration time) {
    base::Duration now = reader_.clock_.Monotonic();
    for (const Keeper& keeper : keepers_) {
      now = std::max(now, keeper.clock_.Monotonic());
      reader_.revision_ = std::max(reader_.revision_, keeper.revision_);
    }
    reader_.clock_.Advance(now + time - reader_.clock_.Monotonic());
    for (Keeper& keeper : keepers_) {
      keeper.clock_.Advance(now + time - keeper.clock_.Monotonic());
      keeper.revision_ = reader_.revision_;
    }
  }

  void TakeStep() {
    const Step step = steps_.front();
    steps_ = steps_.subspan(1);
    Keeper& keeper = keepers_[step.keeper];
    uint64_t changes = 0, reads = 0;
    const Gate gate = [&](bool is_change, std::string_view name) {
      // Other requests may be made with the keeper's log locked.
      const bool is_data = name.find(".seg") != name.npos || name.find(".zst") != name.npos;
      if (is_change ? ++changes == step.paused_at : ++reads == step.paused_at_read)
        Pause({step, !is_data});
      return step.killed_at == 0 || changes < step.killed_at;
    };
    const Gate* const outer = std::exchange(keeper.gate, &gate);
    Trace("begins", step.Text());
    Trace("ends", Do(step, keeper).ToString());
    keeper.gate = outer;
    if (step.killed_at != 0 && step.action == kRollUp) keeper.Kill();
    Pass(1s);
  }
  void Pause(const Paused& paused) {
    paused_.push_back(paused);
    for (int i = 0; i < 2 && !steps_.empty(); ++i) {
      if (std::ranges::any_of(paused_, [&](const auto& one) { return one.Blocks(steps_.front()); }))
        break;
      Pass(1s);
      TakeStep();
    }
    paused_.pop_back();
  }

  // An operation may fail. What counts is what it promises by succeeding.
  absl::Status Do(const Step& step, Keeper& keeper) {
    switch (step.action) {
      case kChange:
        for (uint64_t i = 0; i < 2 + step.choice % 6; ++i) Write(keeper);
        return absl::OkStatus();
      case kExpire:
        Pass(kWindow);
        [[fallthrough]];
      case kSnapshot:
        Write(keeper);
        return keeper.Snapshot();
      case kRollUp:
        Pass(paused_.empty() ? 30s : 15s);
        return keeper.Housekeep(1 + static_cast<int>(step.choice % 4));
      case kCheckpoint:
        return keeper.Checkpoint();
      case kPrune:
        return OutcomeOf(ops::Prune(keeper.Context(), {.execute = true}));
      case kPin:
        return Pin(keeper, step.choice);
      case kUnpin:
        return Unpin(keeper);
      case kCopy:
        return Copy(keeper);
    }
    std::abort();
  }
  template <typename Result>
  static absl::Status OutcomeOf(const absl::StatusOr<Result>& result) {
    return result.ok() ? result->outcome : result.status();
  }
  static absl::Status Copy(Keeper& keeper) {
    ASSIGN_OR_RETURN(const ops::CopyResult result, ops::Copy(keeper.Context(), {}));
    return base::Annotate(result.outcome, ops::ToJson(result.failed).dump());
  }
  void Write(Keeper& keeper) {
    EXPECT_OK(keeper.Change(1));
    written_[keeper.revision_] = keeper.clock_.Monotonic();
  }
  absl::Status Pin(Keeper& keeper, uint64_t choice) {
    ASSIGN_OR_RETURN(repository::Repository listed, reader_.Open());
    RETURN_IF_ERROR(listed.OpenBlocks([](const catalog::Object&) { return true; }));
    const std::set<int64_t> restorable = reader_.Restorable({.mark_missing = true});
    std::vector<const catalog::Object*> offered;
    for (const catalog::Object& o : listed.inventory().objects) {
      if (o.kind != catalog::Kind::kRollUp && o.Available() && restorable.contains(o.last_revision))
        offered.push_back(&o);
    }
    if (offered.empty()) return absl::NotFoundError("nothing to pin");
    const catalog::Object& object = *offered[choice % offered.size()];
    Trace("pins", object.name);
    const uint64_t unpins = unpins_;
    RETURN_IF_ERROR(ops::Keep(keeper.Context(), {.object = object.name}).status());
    if (unpins == unpins_) pins_[object.FirstName()] = object.last_revision;
    return absl::OkStatus();
  }
  absl::Status Unpin(Keeper& keeper) {
    if (pins_.empty()) return absl::OkStatus();
    ++unpins_;
    const std::string name = pins_.begin()->first;
    const auto released = ops::Keep(keeper.Context(), {.object = name, .release = true});
    pins_.erase(name);
    return released.status();
  }

  void CheckPromises() {
    const std::set<int64_t> restorable = reader_.Restorable({.mark_missing = true});
    for (const auto& [revision, at] : written_) {
      if (reader_.clock_.Monotonic() - at < kWindow - kClockError && !restorable.contains(revision))
        FAIL() << "lost from the window: revision " << revision;
    }
    for (const auto& [name, revision] : pins_) {
      if (!restorable.contains(revision)) FAIL() << "lost though pinned: " << name;
    }
  }

  // Returns the first failure.
  absl::Status EveryKeeperDoes(std::initializer_list<Action> actions) {
    absl::Status status;
    for (const Action action : actions) {
      for (size_t i = 0; i < kKeepers; ++i) {
        const Step step{.action = action, .keeper = i, .choice = 2};
        Trace("at the end", step.Text());
        status.Update(base::Annotate(Do(step, keepers_[i]), step.Text()));
        Pass(1s);
      }
    }
    return status;
  }
  // Records that come late can state deleted objects, which count as missing until they expire.
  void Finish() {
    EveryKeeperDoes({kRollUp, kCopy, kPrune, kCheckpoint}).IgnoreError();
    CheckPromises();
    EveryKeeperDoes({kExpire, kCopy, kPrune, kCheckpoint, kPrune}).IgnoreError();
    ASSERT_OK(EveryKeeperDoes({kRollUp, kCopy, kPrune}));
    CheckPromises();
    ASSERT_OK_AND_ASSIGN(const auto verified, ops::Verify(reader_.Context(), {.percent = 100}));
    ASSERT_OK(verified.outcome) << ops::ToJson(verified).dump();
  }

  std::span<const Step> steps_;  // that are left
  Keeper reader_{kKeepers + 1};  // a new machine, with the shared store alone
  std::deque<Keeper> keepers_;
  std::vector<Paused> paused_;
  std::map<int64_t, base::Duration> written_;  // by revision
  std::map<std::string, int64_t> pins_;        // confirmed, with their revisions
  uint64_t unpins_ = 0;
};

std::optional<testing::TestPartResult> FirstFailure(Layout layout, std::span<const Step> steps) {
  testing::TestPartResultArray failures;
  const testing::ScopedFakeTestPartResultReporter intercept(&failures);
  Sequence(layout, steps).Run([&] { return failures.size() > 0; });
  return failures.size() == 0 ? std::nullopt : std::optional(failures.GetTestPartResult(0));
}

// Leaves out steps and faults for as long as the check in that line fails.
std::vector<Step> Shrink(Layout layout, std::vector<Step> steps, int line) {
  const auto try_with = [&](const auto& change) {
    std::vector<Step> fewer = steps;
    change(fewer);
    const auto failure = FirstFailure(layout, fewer);
    const bool same = failure.has_value() && failure->line_number() == line;
    if (same) steps = std::move(fewer);
    return same;
  };
  for (size_t before = 0; std::exchange(before, steps.size()) != steps.size();) {
    for (size_t i = steps.size(); i-- > 0;) {
      if (try_with([&](auto& s) { s.erase(s.begin() + static_cast<ptrdiff_t>(i)); })) continue;
      if (steps[i].killed_at != 0) try_with([&](auto& s) { s[i].killed_at = 0; });
      if (steps[i].paused_at != 0) try_with([&](auto& s) { s[i].paused_at = 0; });
      if (steps[i].paused_at_read != 0) try_with([&](auto& s) { s[i].paused_at_read = 0; });
    }
  }
  return steps;
}

void CheckSeed(uint64_t seed, bool explain) {
  base::SeededRandom random(seed);
  Layout layout{static_cast<Layout::Stores>(seed % 3)};
  if (seed % 2 == 0) layout.clock_errors.at(seed / 6 % kKeepers) = kClockError;
  std::vector<Step> steps = DrawSteps(random);
  auto failure = FirstFailure(layout, steps);
  if (!failure.has_value()) return;
  std::string text;
  if (explain) {
    steps = Shrink(layout, std::move(steps), failure->line_number());
    tracing = true;
    failure = FirstFailure(layout, steps);
    for (const Step& step : steps) text += "\n  " + step.Text();
  }
  ADD_FAILURE() << "ENGRAM_SEEDS=1 ENGRAM_TEST_SEED=" << seed << ": " << failure.value().message()
                << text;
}

TEST(Sequences, KeepTheWindowAndEveryPin) {
  const char* const given = std::getenv("ENGRAM_SEEDS");
  const uint64_t count = given == nullptr ? 30 : std::stoull(given);
  const uint64_t first = base::TestSeed(1);
  for (uint64_t seed = first; seed < first + count; ++seed) CheckSeed(seed, count == 1);
}

}  // namespace

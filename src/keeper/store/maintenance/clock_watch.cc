#include "maintenance/clock_watch.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/log.h"
#include "base/time_text.h"

namespace maintenance {
namespace {

// A clock that moves by more than this against the steady one was set, or the machine was
// suspended.
constexpr base::Duration kStepMin = std::chrono::minutes(1);
// A keeper that was away for less is taken at the clock's word: it costs a recovery window no more.
constexpr base::Duration kAwayMax = std::chrono::hours(1);
constexpr base::Duration kConfirmedAfterMin = std::chrono::hours(24);
constexpr base::Duration kAskTimeout = std::chrono::seconds(10);
constexpr size_t kJumpsMax = 256;

std::string Seconds(base::Duration time) {
  return fmt::format("{} s", std::chrono::duration_cast<std::chrono::seconds>(time).count());
}

// Beyond the limit, the newest ones wait together.
void AddJump(const ClockJump& jump, std::vector<ClockJump>* jumps) {
  if (jumps->size() < kJumpsMax) return jumps->push_back(jump);
  ClockJump& last = jumps->back();
  last.by += jump.by;
  last.waits_since = jump.waits_since;
  last.while_away = last.while_away && jump.while_away;
}

// A step back undoes the newest jumps. What is left of the last one waits anew.
void UndoJumps(base::Duration back, catalog::Time wall, std::vector<ClockJump>* jumps) {
  for (; !jumps->empty() && jumps->back().by <= back; jumps->pop_back()) back -= jumps->back().by;
  if (jumps->empty()) return;
  ClockJump& last = jumps->back();
  last = {.from = last.from, .by = last.by - back, .waits_since = wall};
}

bool AllWhileAway(const std::vector<ClockJump>& jumps) {
  return !jumps.empty() && std::ranges::all_of(jumps, &ClockJump::while_away);
}

}  // namespace

void ClockWatch::GoOn(const ClockState& remembered) {
  const std::lock_guard lock(mutex_);
  state_ = remembered;
  // Earlier releases remember only the sum.
  if (state_.ahead > base::Duration(0) && state_.jumps.empty()) {
    state_.jumps = {{state_.set_at - state_.ahead, state_.ahead, state_.set_at, state_.while_away}};
  }
  const base::Instant now = base::Now(clock_);
  before_ = now;
  if (state_.looked > catalog::Time(0)) {
    const base::Duration away = now.wall - state_.looked;
    if (away > kAwayMax || away < -kStepMin) {
      SetByLocked(away, now.wall, /*while_away=*/state_.ahead >= base::Duration(0));
    }
  }
  state_.looked = now.wall;
}

catalog::Time ClockWatch::Look() {
  const std::lock_guard lock(mutex_);
  const base::Instant now = base::Now(clock_);
  const base::Duration step = before_.has_value() ? StepBetween(*before_, now) : base::Duration(0);
  before_ = now;
  state_.looked = now.wall;
  if (std::chrono::abs(step) >= kStepMin) SetByLocked(step, now.wall, /*while_away=*/false);
  WaitOutJumpsLocked(now.wall);
  if (state_.ahead < base::Duration(0) && now.wall - state_.set_at >= -state_.ahead) {
    ConfirmLocked("it is past every time that it showed before");
  }
  return now.wall;
}

void ClockWatch::WaitOutJumpsLocked(catalog::Time wall) {
  std::vector<ClockJump>& jumps = state_.jumps;
  while (!jumps.empty() && wall - jumps.front().waits_since >= confirmed_after_) {
    state_.ahead -= jumps.front().by;
    jumps.erase(jumps.begin());
    state_.lagging = true;
    state_.while_away = AllWhileAway(jumps);
    if (jumps.empty()) ConfirmLocked("nothing contradicted it for as long as retention waits");
  }
}

void ClockWatch::SetByLocked(base::Duration step, catalog::Time wall, bool while_away) {
  ++steps_;
  state_.ahead += step;
  state_.set_at = wall;
  for (ClockJump& jump : state_.jumps) jump.waits_since += step;
  if (step < base::Duration(0)) {
    UndoJumps(-step, wall, &state_.jumps);
  } else if (state_.ahead > base::Duration(0)) {
    AddJump({wall - step, std::min(step, state_.ahead), wall, while_away}, &state_.jumps);
  }
  state_.while_away = AllWhileAway(state_.jumps);
  state_.lagging = state_.lagging && !state_.jumps.empty();
  if (std::chrono::abs(state_.ahead) < kStepMin) return ConfirmLocked("it was set back to rights");
  LOG_WARN(step > base::Duration(0)
               ? "this machine's clock is ahead of what it was: it was set, or nothing ran"
               : "this machine's clock was set back",
           {"cluster", cluster_}, {"by", Seconds(std::chrono::abs(step))},
           {"now", base::Rfc3339(wall)},
           {"retention", TrustedTime(state_, wall).has_value() ? "goes on" : "waits"});
}

void ClockWatch::ConfirmLocked(const std::string& why) {
  LOG_INFO("this machine's clock is trusted again", {"cluster", cluster_}, {"why", why});
  state_ = {.looked = state_.looked, .set_at = state_.set_at};
}

void ClockWatch::Confirm() {
  const std::lock_guard lock(mutex_);
  if (state_.ahead != base::Duration(0)) ConfirmLocked("the clocks of stores agree");
}

ClockState ClockWatch::state() const {
  const std::lock_guard lock(mutex_);
  return state_;
}

uint64_t ClockWatch::steps() const {
  const std::lock_guard lock(mutex_);
  return steps_;
}

base::Duration ConfirmedAfter(const config::Retention& retention) {
  return std::max(retention.window, kConfirmedAfterMin);
}

std::optional<catalog::Time> TrustedTime(const ClockState& state, catalog::Time now) {
  if (state.ahead <= base::Duration(0)) return now;
  if (!state.lagging || state.jumps.empty()) return std::nullopt;
  return std::min(now, state.jumps.front().from);
}

std::string ClockText(const ClockState& state, const config::Retention& retention) {
  if (state.ahead > base::Duration(0)) {
    if (const auto trusted = TrustedTime(state, state.looked); trusted.has_value()) {
      return fmt::format(
          "this machine's clock is {} ahead of what it was: it was set, or no keeper ran, last at "
          "{}; retention keeps all that is dated after {}",
          Seconds(state.ahead), base::Rfc3339(state.set_at), base::Rfc3339(*trusted));
    }
    const catalog::Time since = state.jumps.empty() ? state.set_at : state.jumps[0].waits_since;
    return fmt::format(
        "this machine's clock is {} ahead of what it was: it was set at {}, or no keeper ran "
        "before "
        "that; retention waits until it is set back, a store's clock agrees, or {}",
        Seconds(state.ahead), base::Rfc3339(state.set_at),
        base::Rfc3339(since + ConfirmedAfter(retention)));
  }
  if (state.ahead < base::Duration(0)) {
    return fmt::format(
        "this machine's clock was set back by {} at {}: it shows that time twice, where only "
        "revisions name a moment exactly",
        Seconds(-state.ahead), base::Rfc3339(state.set_at));
  }
  return {};
}

bool StoreClocks::Agree() const { return !store.empty() && farthest < kStepMin; }

StoreClocks AskClocks(repository::Environment env,
                      const std::vector<repository::OpenedStore>& stores) {
  StoreClocks clocks;
  for (const repository::OpenedStore& store : stores) {
    if (store.store == nullptr) continue;
    // A store that does not answer says nothing of clocks; that it does not is said elsewhere.
    const auto said = store.store->Describe(stores::Deadline::In(env.clock, kAskTimeout));
    if (!said.ok() || !said->clock_skew.has_value()) continue;
    const base::Duration ahead = -*said->clock_skew;
    if (clocks.store.empty() || ahead > clocks.ahead) {
      clocks.store = store.name;
      clocks.ahead = ahead;
    }
    clocks.farthest = std::max(clocks.farthest, std::chrono::abs(ahead));
  }
  return clocks;
}

std::string ClockObjection(const StoreClocks& clocks) {
  if (clocks.store.empty() || clocks.ahead < kStepMin) return {};
  return fmt::format("this machine's clock is {} ahead of store {}'s: set it",
                     Seconds(clocks.ahead), clocks.store);
}

}  // namespace maintenance

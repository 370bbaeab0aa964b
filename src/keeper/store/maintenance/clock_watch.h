// Whether this machine's wall clock can be believed. A clock that was set ahead makes everything
// old, and retention would delete what it is to keep; so it waits until the clock is confirmed:
// because it was set back by as much, because a store with a clock of its own agrees, or because as
// much time went by since as the recovery window is long. By then nothing is within the window that
// was stored before, whichever clock was right; and a keeper that stood still for a month, which
// looks the same, waits no longer than that. Each jump has a wait of its own, in which later ones
// count for nothing. Where they overlap, as on a host that is off every night, retention goes by
// the time before the oldest jump that is still doubted. Thread-safe.
#pragma once

#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "catalog/inventory.h"
#include "config/config.h"
#include "repository/setup.h"

namespace maintenance {

// A step ahead that nothing has confirmed yet.
struct ClockJump {
  catalog::Time from{0};  // what the clock showed before
  base::Duration by{0};
  catalog::Time waits_since{0};  // by the clock as it is now
  bool while_away = false;
};

// What is remembered of it between two runs.
struct ClockState {
  catalog::Time looked{0};  // the last time; 0: never
  // By how much it was set ahead since it was last believed; negative: back, until it has passed
  // every time that it showed before. 0: it is believed.
  base::Duration ahead{0};
  catalog::Time set_at{0};  // when it was last set, by the clock as it is since; 0: never
  // All of `ahead` passed while no keeper ran, as when the host was off.
  bool while_away = false;
  std::vector<ClockJump> jumps;  // that make up a positive `ahead`, oldest first
  // An earlier jump was waited out, so the time before the first of `jumps` is trusted.
  bool lagging = false;
};

class ClockWatch {
 public:
  // `confirmed_after` is the longest time for which retention waits.
  ClockWatch(base::Clock& clock, std::string cluster, base::Duration confirmed_after)
      : clock_(clock), cluster_(std::move(cluster)), confirmed_after_(confirmed_after) {}

  // Goes on from what an earlier run remembered. A clock that is behind that was set back; one that
  // is more than an hour ahead of it was set, or no keeper ran: nobody knows.
  void GoOn(const ClockState& remembered);
  // Compares the wall clock with the steady one, and says in the log when it was set. Returns the
  // wall time that was compared.
  catalog::Time Look();
  // A clock elsewhere agrees.
  void Confirm();

  ClockState state() const;
  uint64_t steps() const;  // seen by this object

 private:
  void SetByLocked(base::Duration step, catalog::Time wall, bool while_away);
  void WaitOutJumpsLocked(catalog::Time wall);
  void ConfirmLocked(const std::string& why);

  base::Clock& clock_;
  const std::string cluster_;
  const base::Duration confirmed_after_;
  mutable std::mutex mutex_;
  ClockState state_;
  std::optional<base::Instant> before_;
  uint64_t steps_ = 0;
};

// How long retention waits for a clock that nothing confirms.
base::Duration ConfirmedAfter(const config::Retention& retention);
// The time that retention goes by; what is dated later stays. None: retention waits.
std::optional<catalog::Time> TrustedTime(const ClockState& state, catalog::Time now);
// In words, for people; empty: it is believed.
std::string ClockText(const ClockState& state, const config::Retention& retention);

// What the stores that have a clock of their own say of ours.
struct StoreClocks {
  std::string store;           // the one that ours is farthest ahead of; empty: none has one
  base::Duration ahead{0};     // of that one; negative: behind
  base::Duration farthest{0};  // the largest difference to any, either way
  bool Agree() const;
};
StoreClocks AskClocks(repository::Environment env,
                      const std::vector<repository::OpenedStore>& stores);
// Why nothing may be deleted by this clock; empty: it may.
std::string ClockObjection(const StoreClocks& clocks);

}  // namespace maintenance

// What follows when a member does not start, or must stop: the one place that chooses between a
// repair, a replacement and an exit. The server and the simulator both run it. Plain values; the
// table is in docs/internals/member.md.
#pragma once

#include <cstdint>
#include <optional>

#include "member/fault.h"
#include "replace/journal.h"

namespace replace {

struct Ending {
  std::optional<member::Fault> fault = std::nullopt;  // empty: the error is not understood
  bool served = false;                                // it had passed all checks of its start
};

struct Policy {
  bool repairs = false;
  bool autopilot = false;
};

// Ends faults that lead to no repair. Repairs back off, and the journal limits replacements.
inline constexpr int kRestartsMax = 10;

struct Attempts {
  bool repaired = false;  // a repair was tried since the last restart
  int restarts = 0;       // since the last repair
};

enum class Action : uint8_t {
  kRefuse,    // exit, and change nothing
  kReopen,    // start again, so that the start judges the files
  kRepairDb,  // take a peer's db, and keep the log and the id
  kReplace,   // start again through PrepareStart, which gives up the id if Decide allows it
};
Action Next(const Ending& ending, const Policy& policy, const Attempts& attempts);

// Counts the attempts of one process.
class Supervisor {
 public:
  explicit Supervisor(Policy policy) : policy_(policy) {}

  // After a repair that failed, call it again with the same ending.
  Action OnEnd(const Ending& ending);
  // For PrepareStart: why the last action was kReplace, until that has succeeded.
  std::optional<Cause> loss() const { return loss_; }
  // Whether that replacement stands in for a repair, which may be tried again while it waits.
  bool awaits_repair() const { return awaits_repair_; }
  void OnPrepared() { loss_.reset(); }

 private:
  Policy policy_;
  Attempts attempts_;
  std::optional<Cause> loss_;
  bool awaits_repair_ = false;
};

}  // namespace replace

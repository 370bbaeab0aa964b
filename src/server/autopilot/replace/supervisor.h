// What follows when a member does not start, or must stop: the one place that chooses between a
// repair, a replacement and an exit. The server and the simulators all run it. One thread; the
// table is in docs/internals/member.md.
#pragma once

#include <cstdint>
#include <optional>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "member/fault.h"
#include "replace/journal.h"
#include "replace/replace.h"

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

// Leads one process from each end of its member to the next start, and counts the attempts. The
// caller supplies the steps, which may block.
class Supervisor {
 public:
  // As PrepareStart.
  using PrepareStep = absl::FunctionRef<absl::StatusOr<StartKind>(
      std::optional<Cause> loss, std::optional<base::Duration> patience)>;

  explicit Supervisor(Policy policy) : policy_(policy) {}

  // Whether OnEnd would return kRefuse without trying a repair.
  bool Refuses(const Ending& ending) const;
  // Calls `repair`, which returns whether it succeeded, if the ending needs one. Returns kRepairDb
  // only after a success. The member starts again unless the result is kRefuse.
  Action OnEnd(const Ending& ending, absl::FunctionRef<bool()> repair);
  // Before each start with autopilot. A replacement that stands in for a repair waits at most
  // `repair_pause`, so that the repair is tried again.
  absl::StatusOr<StartKind> Prepare(base::Duration repair_pause, PrepareStep prepare);

  // Why the last action was kReplace, until Prepare has succeeded.
  std::optional<Cause> loss() const { return loss_; }
  // Whether that replacement stands in for a repair.
  bool awaits_repair() const { return awaits_repair_; }

 private:
  Policy policy_;
  Attempts attempts_;
  std::optional<Cause> loss_;
  bool awaits_repair_ = false;
};

}  // namespace replace

// Spaces out the turns of a scan of a db that exceeds its memory, while clients write. Such a scan
// takes minutes, and unpaced it and a local client take the CPUs that each write needs. Not
// thread-safe: the helper and the loop of a scan take turns.
#pragma once

#include <cstdint>

#include "absl/functional/function_ref.h"
#include "api/context.h"
#include "base/clock.h"
#include "net/loop.h"

namespace api {

// For a second after each write, the scan gets a quarter of a CPU. Waiting for the disk counts as a
// pause, so a scan that the disk limits is not slowed down.
class ScanPauses {
 public:
  struct Turn {
    base::Duration took{};
    base::Duration cpu{};
  };
  explicit ScanPauses(int64_t revision) : revision_(revision) {}
  // `revision` is the store's.
  base::Duration After(Turn turn, int64_t revision, base::Duration now);

 private:
  int64_t revision_;
  base::Duration busy_until_ = base::Duration::min();
};

class ScanPacer {
 public:
  explicit ScanPacer(const Context& context);

  // How much the next turn should read; `usual` if the db fits into memory.
  uint64_t TurnBytes(uint64_t usual) const;
  void RunTurn(absl::FunctionRef<void()> read);
  // On `loop`. Runs `next` at once unless the last turn calls for a pause.
  void AfterPause(net::Loop& loop, net::Task next);

 private:
  const Context& context_;
  const bool uncached_;
  ScanPauses pauses_;
  ScanPauses::Turn last_;
};

}  // namespace api

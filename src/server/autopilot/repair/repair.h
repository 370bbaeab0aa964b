// Replaces the db of a stopped member by a peer's. The method and its reasons are in
// docs/internals/repair.md. Blocking; one thread.
#pragma once

#include <chrono>
#include <functional>
#include <future>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "member/options.h"
#include "repair/peers.h"

namespace repair {

struct Options {
  std::function<std::unique_ptr<Peers>(const wal::Metadata& own)> connect;
  std::launch calls = std::launch::async;  // deferred in the simulator
  // No new attempt begins after this time.
  base::Duration patience = std::chrono::seconds(30);
  bool db_contradicts_wal = false;  // for certain; see member/wal_witness.h
};

// Returns the member that the db is a mere copy of, or 0 if a majority has confirmed it. The error
// says why no db can be installed; the member's own db and WAL are then as before. A disk error
// may also interrupt the installation, which loses nothing and can be repeated.
absl::StatusOr<uint64_t> ReplaceDb(const member::MemberOptions& member, const Options& options);

}  // namespace repair

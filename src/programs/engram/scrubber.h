// The scrub: a thread that reads a running member's db and WAL from the device, slowly, to find
// damage before the data is needed.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <thread>
#include <vector>

#include "absl/status/status.h"
#include "base/metrics.h"
#include "bolt/page.h"
#include "member/member.h"
#include "net/http_client.h"

namespace engram {

// The damage that this process has found, over all starts of its member. Thread-safe.
class DamageRecord {
 public:
  enum File : uint8_t { kDb, kWal };
  void Note(File file);
  // This outlives `metrics`.
  void Export(base::Metrics& metrics) const;

 private:
  std::array<std::atomic<double>, 2> found_at_seconds_{};
};

class Scrubber {
 public:
  // The references outlive the scrubber.
  Scrubber(member::Member& member, base::Duration interval, DamageRecord& damage,
           base::Metrics& metrics);
  ~Scrubber();

 private:
  void Run();
  bool AwaitMajorityOfOthers(base::Duration patience);
  absl::Status ScrubDb(std::vector<bolt::PageId>* damaged);
  absl::Status ScrubWal();
  absl::Status RetireSegment(uint64_t sequence);
  // Returns false when the scrubber is to stop.
  bool Pace(uint64_t bytes);

  member::Member& member_;
  const base::Duration interval_;
  DamageRecord& damage_;
  prometheus::Counter& passes_;
  prometheus::Counter& failures_;
  prometheus::Counter& read_bytes_;
  prometheus::Gauge& last_success_;
  uint64_t unpaced_bytes_ = 0;
  bool auditing_ = false;  // this pass reads what the start has skipped, or known damage again
  net::Interrupt stop_;
  std::thread thread_;
};

}  // namespace engram

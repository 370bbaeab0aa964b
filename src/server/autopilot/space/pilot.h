// Compacts early and defragments, as policy.h decides, after asking the other members.
// Tick() belongs to one thread, and may block on the disk; the rest is thread-safe.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "base/clock.h"
#include "base/metrics.h"
#include "member/member.h"
#include "mvcc/usage_meter.h"
#include "space/admission.h"
#include "space/growth_file.h"
#include "space/peers.h"
#include "space/policy.h"
#include "space/report.h"
#include "space/timeline.h"

namespace space {

class Pilot {
 public:
  // All three outlive the pilot, which outlives the member's Stop().
  Pilot(member::Member& member, mvcc::UsageMeter& meter, base::Metrics& metrics);

  // Returns the pause before the next call: a tick of the member, or up to an election timeout
  // while the store has much room.
  base::Duration Tick();

  Admission& admission() { return admission_; }
  OwnState own_state() const;

 private:
  void MeasureDisk();
  void SaveGrowth(const Fill& fill);
  void ExtendTimeline(const mvcc::UsageSample& usage, base::Duration now);
  bool MayAct() const;
  void ConsiderCompaction(const Observation& seen, base::Duration now);
  void Compact(int64_t revision, const Observation& seen);
  void ConsiderDefragmentation(const Observation& seen, base::Duration now);
  void ReportLackOfRoom(const FileFacts& file, base::Duration now);
  void ReportWaitForPeers(base::Duration now);
  int64_t EstimatePackedBytes(const Observation& seen);
  void Defragment(const FileFacts& file, base::Duration now);

  member::Member& member_;
  const member::MemberOptions& options_;
  GrowthFile growth_file_;
  Admission admission_;
  const ActionCounter compactions_;
  const ActionCounter defragmentations_;

  std::optional<int64_t> disk_free_bytes_;
  bool reported_disk_error_ = false;
  bool reported_growth_error_ = false;
  Timeline timeline_;
  uint64_t timeline_load_ = 0;

  std::shared_ptr<PeerPoll> compaction_poll_;
  base::Duration next_compaction_ = base::Duration::min();
  std::atomic<bool> proposing_{false};

  // Set before the peers are asked: of two members that ask each other, at least one sees it.
  std::atomic<bool> claims_defragmentation_{false};
  std::shared_ptr<PeerPoll> defragmentation_poll_;
  base::Duration next_defragmentation_ = base::Duration::min();
  std::optional<Defragmented> defragmented_;
  base::Duration next_room_report_ = base::Duration::min();
  std::optional<base::Duration> next_peers_report_;
  // Bytes of a defragmented file for each byte of records. Some sizes of values waste far more.
  double packing_ = 1.15;
  std::atomic<bool> just_defragmented_{false};
};

}  // namespace space

// Lets a keeper do less while another one, with a lower writer id, is seen to keep their shared
// stores current. There is no protocol: the evidence is that keeper's signed manifests, and without
// fresh evidence this one does all the work. Each keeper still uploads every revision.
// Step() and SnapshotIsCovered() each from one thread, the rest from any.
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "agent/active_timeline.h"
#include "agent/context.h"
#include "base/mutex.h"
#include "config/requests.h"
#include "depot/depot.h"

namespace agent {

using config::kLongSegmentInterval;

// Grows with the backlog of the store that is least behind: of the remote ones, if there are any.
base::Duration IntervalForBacklog(base::Duration segment_every,
                                  const std::vector<depot::StoreState>& stores);

class WorkSharing {
 public:
  explicit WorkSharing(const Context& context) : context_(context) {}

  // Learns which keepers there are, and which stores they write to.
  void OnStoresRead(const repository::Repository& stored, const ActiveTimeline& timeline);

  // Looks whether one of them keeps up with the cluster.
  base::Duration Step(const ActiveTimeline& timeline);
  bool ArchiveIsCovered() const { return context_.env.clock.Monotonic() < covered_until_.load(); }

  // Whether a scheduled snapshot can be skipped. The timeline adopts the one that stands in for it.
  bool SnapshotIsCovered(ActiveTimeline& timeline);

 private:
  struct Peer {
    ledger::Place place;
    std::vector<ledger::ReadableStore> stores;  // those of this keeper that have its log
    std::vector<vault::VerifyingKey> trusted;
    bool in_all_remote_stores = false;  // and there is one
    int64_t snapshot_revision = 0;      // of its newest one
  };

  std::vector<Peer> PeersOn(const catalog::Timeline& timeline) const;
  // The peer's objects with a manifest below `folder`, from this revision on, oldest first.
  absl::StatusOr<std::vector<std::string>> Described(const Peer& peer, stores::Store& store,
                                                     std::string_view folder, int64_t from) const;
  // FailedPrecondition if it is for other recipients.
  absl::StatusOr<catalog::Object> Confirmed(const Peer& peer, stores::Store& store,
                                            const std::string& name) const;
  bool KeepsUp(const Peer& peer, int64_t since, int64_t revision) const;
  std::optional<catalog::Object> FreshSnapshotOf(const Peer& peer) const;
  stores::Deadline Soon() const;

  const Context& context_;
  std::atomic<base::Duration> covered_until_{base::Duration::min()};  // by the steady clock

  // Of Step().
  std::optional<int64_t> awaited_revision_;
  int64_t checked_revision_ = 0;
  std::string followed_;  // a writer

  // Of SnapshotIsCovered().
  base::Duration snapshot_check_at_ = base::Duration::min();
  bool snapshot_covered_ = false;

  mutable base::Mutex mutex_;
  std::vector<Peer> peers_ ABSL_GUARDED_BY(mutex_);  // by writer id
};

}  // namespace agent

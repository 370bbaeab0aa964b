// What a member is started with. Plain values; the pointers are seams for tests. No thread of its
// own.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/files.h"
#include "base/random.h"

namespace mvcc {
class UsageMeter;
}

namespace member {

class Runtime;

enum class AutoCompactionMode { kPeriodic, kRevision };

struct MemberOptions {
  std::string name = "default";
  std::string data_dir;
  std::string wal_dir;                                              // empty: <data_dir>/member/wal
  std::vector<std::string> peer_urls;                               // advertised
  std::vector<std::string> client_urls;                             // advertised
  std::map<std::string, std::vector<std::string>> initial_cluster;  // name -> peer URLs
  std::string cluster_token = "etcd-cluster";
  std::string cluster_record = {};  // a path, or empty; see replace/cluster_record.h
  bool force_new_cluster = false;
  // --initial-cluster-state existing: a member without a log joins the cluster that the others of
  // initial_cluster form already.
  bool join_existing = false;
  // Whether two lists of peer URLs that differ as text lead to the same member. May block on a
  // resolver; only called when joining. Null: they never do.
  std::function<bool(const std::vector<std::string>&, const std::vector<std::string>&)> same_urls;

  base::Duration tick = std::chrono::milliseconds(100);
  int election_ticks = 10;
  bool skip_quiet_heartbeats = true;  // see raft::Config
  bool probes_silent_leader = true;   // see LeaderProbe
  bool pre_vote = true;
  bool initial_election_tick_advance = true;
  uint64_t snapshot_count = 10000;
  uint64_t snapshot_catchup_entries = 5000;
  // The raft log kept in memory beyond what was snapshotted; reaching it brings the next snapshot
  // forward. Also the limit of entries that wait to be committed, and of those that wait to be
  // applied.
  uint64_t log_bytes_max = 64 << 20;
  uint64_t wal_segment_bytes = 0;  // 0: 64 MB, as etcd; smaller in tests only
  uint64_t max_wals = 5;
  uint64_t max_snapshots = 5;

  // The owner runs corruption checks, and tells Member::trust() their results.
  bool checks_db_at_start = false;
  bool confirms_db_copies = false;
  // The owner responds to Fault::kDisputedDb with a new start, which checks the db.
  bool reopens_on_disputed_db = false;

  bool strict_reconfig_check = true;  // refuse membership changes that endanger the quorum
  size_t max_learners = 1;
  base::Duration downgrade_check_time = std::chrono::seconds(5);

  uint64_t max_request_bytes = 1572864;
  uint64_t bulk_write_bytes = 64 << 10;  // from this size on, smaller writes may overtake it
  uint64_t proposal_queue_bytes_max = 64 << 20;  // not yet in the log; beyond, TooManyRequests
  uint64_t pending_bytes_max = 64 << 20;  // applied, not yet in the db file; beyond, applying waits
  int64_t quota_bytes = 0;                // 0: 2 GiB; negative: none
  bool quota_counts_live_pages = false;   // instead of the file's size
  bool auto_disarm_no_space = false;      // NOSPACE lifts itself once there is room
  base::Duration backend_batch_interval{};  // 0: 100 ms, and longer under light load
  uint64_t backend_batch_limit = 0;         // 0: 10,000
  uint64_t compaction_batch_limit = 0;      // 0: the store's choice
  base::Duration compaction_sleep{};        // 0: the store's choice
  // Of the simulation, whose clock stands still while a slice runs; none: the store's choice.
  std::optional<base::Duration> compaction_slice;
  // Of mvcc::IndexFileOptions; smaller in tests only.
  std::optional<uint64_t> audit_bytes_max;
  std::optional<uint64_t> index_step_bytes;
  bool no_fsync = false;

  AutoCompactionMode auto_compaction_mode = AutoCompactionMode::kPeriodic;
  base::Duration auto_compaction_period{};  // periodic; 0: off
  int64_t auto_compaction_revisions = 0;    // revision; 0: off

  bool lease_checkpoints = false;
  base::Duration lease_checkpoint_interval = std::chrono::minutes(5);  // shorter in tests only
  base::Duration auth_token_ttl = std::chrono::minutes(5);  // of simple tokens, from the last use

  std::string version = "3.7.3";  // the etcd version this member stands for

  mvcc::UsageMeter* usage_meter = nullptr;  // if given, the store keeps it up to date
  // If given, the member begins no election while that is false. It is read at each tick.
  const std::atomic<bool>* may_campaign = nullptr;

  base::Files* files = nullptr;
  base::Clock* clock = nullptr;
  base::Random* random = nullptr;
  Runtime* runtime = nullptr;  // null: threads

  base::Duration election_timeout() const { return tick * election_ticks; }
  base::Duration request_timeout() const {
    return std::chrono::seconds(5) + 2 * election_timeout();
  }
};

inline constexpr int64_t kDefaultQuotaBytes = 2LL << 30;

}  // namespace member

// Compares this member's HashKV with its peers', Engram or etcd: once before it serves clients and,
// while it leads, periodically and after compactions, where a difference raises the CORRUPT alarm.
// Autopilot's checks raise none: each member judges only itself (docs/decisions/0111).
// A db that no majority has confirmed, a received one for example, is compared until one does.
// After a restore, it checks once that each peer has the restored revision.
// hash_collector.h asks and hash_comparison.h decides; this class acts, on a thread of its own.
#pragma once

#include <cstdint>
#include <functional>
#include <future>
#include <set>
#include <thread>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "api/hash_collector.h"
#include "api/hash_comparison.h"
#include "base/clock.h"
#include "base/metrics.h"
#include "member/member.h"
#include "mvcc/store.h"
#include "net/http_client.h"

namespace api {

struct CorruptionCheckOptions {
  bool at_start = false;
  base::Duration period{};             // of the whole store; 0: never
  base::Duration compaction_period{};  // of the hashes that compactions leave; 0: never
  // The member repairs itself at start. It exits when a CORRUPT alarm names it and its peers
  // confirm that, and clears its alarm once it passes the check at start.
  bool auto_repair = false;
  // Followers compare compactions too, and a difference raises no alarm. A starting member that no
  // majority agrees with or outvotes stays up, and votes.
  bool autopilot = false;
  // With autopilot: a difference that no majority can settle raises the alarm all the same.
  bool alarms_on_tie = false;
  // Called when a member that serves turns out to be wrong.
  std::function<void(const absl::Status&)> exit = nullptr;
};

class CorruptionChecker {
 public:
  // Starts checking. `member` is stopped only after the checker is destroyed.
  CorruptionChecker(member::Member& member, base::Metrics& metrics, CorruptionCheckOptions options);
  // Waits for a local hash that is being computed, but not for peers.
  ~CorruptionChecker();
  CorruptionChecker(const CorruptionChecker&) = delete;
  CorruptionChecker& operator=(const CorruptionChecker&) = delete;

  // Whether the member may serve clients. Not OK before it is ready. Call it once.
  std::future<absl::Status> StartResult() { return start_result_.get_future(); }

 private:
  void Run();
  // Whether a majority has this member's data; false if too few could be compared.
  absl::StatusOr<bool> CompareWithMajority();
  absl::Status AwaitStart();
  bool IsDbAwaited() const;
  absl::Status CheckAtStart();
  // DataLoss if this member's db is not what its WAL says. `disputed`: a peer has other data.
  absl::Status CheckAgainstWal(bool disputed);
  void ConfirmDb();
  void CheckOwnAlarm();
  void CheckRestoredPeers();
  void CheckWholeStore();
  void CheckCompactions();
  // Compares the present data, and ends this member if a majority has other data. False if no
  // conclusion could be drawn.
  bool JudgeOwnData();
  bool ExitIfOutvoted(const HashRound& round);
  void NoteDispute(const HashRound& round);
  void ExportDisputed(uint64_t id, bool disputed);

  // Raises the alarms that `round` calls for; false if it calls for none.
  bool RaiseAlarms(HashRound round);
  void RaiseAlarm(uint64_t id);
  bool HasAlarm(uint64_t id) const;
  void SetAlarm(uint64_t id, bool raised);

  member::Member& member_;
  base::Metrics& metrics_;
  const base::Clock& clock_;
  const CorruptionCheckOptions options_;
  net::Interrupt stop_;
  HashCollector hashes_{member_, stop_};
  std::promise<absl::Status> start_result_;
  int64_t checked_compaction_ = 0;  // the newest on which all members agreed
  bool own_alarm_checked_ = false;
  std::vector<uint64_t> unchecked_restored_peers_ = member_.trust().restore_point().peers;
  base::Duration confirm_due_{};
  base::Duration confirm_pause_{};  // doubles with each attempt that fails, until a peer returns
  std::set<uint64_t> reached_peers_;
  Dispute dispute_;
  base::Duration judge_due_{};
  std::thread thread_;
};

}  // namespace api

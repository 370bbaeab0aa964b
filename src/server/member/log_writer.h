// Writes the WAL for the raft loop, which therefore never waits for it. Writes happen in order, one
// batch at a time; what is queued meanwhile forms the next batch, with one sync. Raft loop.
//
// The log belongs to the WAL's executor while a batch is being written, and else to the raft loop,
// which only gives it states to remember. See
// docs/decisions/0021-the-raft-loop-waits-for-no-file.md.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "base/clock.h"
#include "base/executor.h"
#include "member/observer.h"
#include "member/raft_inbox.h"
#include "member/status.h"
#include "member/sync_pacer.h"
#include "raft/types.h"
#include "wal/log.h"

namespace member {

// What raft wants durable, and the messages that must wait for that.
struct LogAppend {
  std::vector<raft::Entry> entries = {};
  raft::HardState state = {};  // empty: unchanged
  bool must_sync = false;
  std::vector<raft::Message> responses = {};
};

class LogWriter {
 public:
  // The references outlive the writer.
  struct Parts {
    const base::Clock& clock;
    wal::Log& log;
    RaftInbox& raft;
    MemberStatus& status;
    MemberObserver& observer;
    uint64_t queued_bytes_max = 0;
    std::function<void(const absl::Status&)> on_fatal;
  };
  // Gets each append once it is durable, and how long its sync took if it had one.
  using OnWritten = std::function<void(LogAppend, std::optional<base::Duration>)>;

  explicit LogWriter(Parts parts) : parts_(std::move(parts)) {}
  // Before the executors run.
  void Connect(OnWritten on_written) { on_written_ = std::move(on_written); }

  // These only queue; Flush must follow. `work` may wait for files, and `then` follows it on the
  // raft loop. A failure is fatal.
  void Append(LogAppend append);
  void Run(absl::AnyInvocable<absl::Status(wal::Log&)> work, base::Executor::Task then);
  // Begins the next batch unless one is being written, or the pacer delays it. One that needs no
  // file ends at once.
  void Flush();

  bool writing() const { return !batch_.empty(); }
  // For how long the present batch has been running; zero without one.
  base::Duration Wait(base::Duration now) const;
  // How long the last batch took that needed the disk.
  base::Duration last_wait() const { return last_wait_; }
  // So much waits for the disk that no peer should add to it.
  bool full() const;

  // After both executors have stopped: writes what is left, so that the WAL and its commit index
  // cover all that was applied. Does nothing once the member has failed.
  absl::Status Finish();

 private:
  struct Write {
    LogAppend append = {};
    // Set in place of `append`.
    absl::AnyInvocable<absl::Status(wal::Log&)> work = nullptr;
    base::Executor::Task then = nullptr;

    bool done = false;
    std::optional<base::Duration> sync_took = std::nullopt;
  };

  void WriteBatch(size_t entries, uint64_t bytes);  // the WAL's executor
  absl::Status Perform(Write& write);
  void EndBatch();

  const Parts parts_;
  OnWritten on_written_;
  std::vector<Write> queue_;
  size_t queued_entries_ = 0;
  uint64_t queued_bytes_ = 0;
  // Its elements belong to the WAL's executor from Flush until EndBatch is posted.
  std::vector<Write> batch_;
  base::Duration batch_begun_{};
  base::Duration last_wait_{};
  SyncPacer pacer_;
  bool awaits_pacer_ = false;          // a timer will lead to a round
  std::vector<wal::EntryView> views_;  // scratch of the log's owner
};

}  // namespace member

// Keeps a daemon's diary (verdicts.h), and brings it to the stores. The times that matter most to a
// report are those in which a store was down, so noting a verdict never waits for a store, and what
// one lacks is kept in the state directory until it has it. Thread-safe.
#pragma once

#include <chrono>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/mutex.h"
#include "repository/verdicts.h"

namespace repository {

// The stores hear of an unchanged verdict so often.
inline constexpr base::Duration kVerdictEvery = std::chrono::minutes(1);

struct NotedVerdict {
  std::string timeline;  // empty: not known yet
  std::optional<base::Duration> rpo;
  std::vector<Cause> causes;
  std::optional<FailedDrill> failed_drill;  // the last drill, if it failed
  std::set<std::string> members = {};       // as in Diary; empty: not known now
};

class VerdictRecorder {
 public:
  // Takes up what an earlier process could not deliver. Makes no connection. `note_every` is the
  // usual time between two calls of Note().
  static absl::StatusOr<std::unique_ptr<VerdictRecorder>> Open(const Repository& backups,
                                                               std::string host,
                                                               base::Duration note_every);

  // The verdict as it is now. Nothing is said of the time before a call that is some seconds
  // late: the daemon may have been frozen. A risk counts from the call before the one that has it.
  void Note(NotedVerdict verdict);
  // The store has these records (named_records.h). Only its own copies of the diary name them.
  void NoteRecords(const std::string& store, const std::set<std::string>& names);
  // The daemon ends. Later verdicts are ignored.
  void Stop();
  // Writes if that is due: after a change, or each kVerdictEvery. One caller for each store.
  absl::Status Deliver(const std::string& store, const ledger::NextDeadline& deadline);

 private:
  // What one store has of one diary.
  struct Copies {
    std::vector<std::string> names;  // the one that is replaced is the last
    catalog::Time began{0};          // the last of them
    int writes = 0;                  // to it
    bool complete = false;           // of a diary that has ended
  };
  struct Entry {
    Diary diary;
    std::map<std::string, Copies> stores;
    std::map<std::string, std::set<std::string>> records;  // by store
  };
  struct Target {
    std::shared_ptr<stores::Store> store;
    std::optional<base::Duration> tried_at;  // by the steady clock
    bool has_news = false;
    bool failing = false;
    std::set<std::string> records;  // that no diary has yet
  };

  VerdictRecorder(const Repository& backups, std::string host, std::string writer, WriterKeys keys,
                  base::Duration note_every)
      : backups_(backups),
        host_(std::move(host)),
        note_every_(note_every),
        keys_(std::move(keys)),
        writer_(std::move(writer)) {}

  void Begin(catalog::Time from) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void NameRecords() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  absl::Status Write(const std::string& name, stores::Store& store, const Diary& diary, bool ended,
                     const ledger::NextDeadline& deadline, Copies* copies) const;
  absl::Status SaveUndelivered();
  void LoadUndelivered();
  std::string UndeliveredPath() const;

  const Repository backups_;
  const std::string host_;
  const base::Duration note_every_;
  const WriterKeys keys_;

  base::Mutex file_mutex_;  // before mutex_
  bool file_exists_ ABSL_GUARDED_BY(file_mutex_) = false;
  base::Mutex mutex_;
  std::string writer_ ABSL_GUARDED_BY(mutex_);
  std::map<uint64_t, Entry> entries_ ABSL_GUARDED_BY(mutex_);  // by number, so oldest first
  uint64_t next_number_ ABSL_GUARDED_BY(mutex_) = 0;
  Diary* open_ ABSL_GUARDED_BY(mutex_) = nullptr;  // of the last entry, unless it has ended
  bool stopped_ ABSL_GUARDED_BY(mutex_) = false;
  std::optional<catalog::Time> failed_drill_ ABSL_GUARDED_BY(mutex_);  // the last that was noted
  std::map<std::string, Target> targets_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace repository

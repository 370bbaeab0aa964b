// The files of one simulated process, over a simulated disk that outlives it: nothing gets through
// once the process is dead, and a process may be broken on purpose. One thread.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/files.h"

namespace sim {

// A mistake that a build could contain; the simulation must find each.
enum class Breakage {
  kNone,
  // Syncs of files do nothing and say that all is well.
  kNoFsync,
  // A commit of the db file makes its meta page durable before the pages it refers to.
  kMetaFirst,
  // A commit of the db file claims to hold one raft entry more than it does.
  kIndexEarly,
  // A forwarded proposal is sent again when its connection breaks. Injected by the network.
  kResend,
  // The db commits whatever is applied, synced or not. Injected by the process.
  kDbAhead,
  // These are autopilot's. A member removes the id of the peer that it calls.
  kWrongId,
  // Old files are deleted instead of moved aside.
  kDeletesFiles,
  // A member tells its peers that it is idle and has no watchers.
  kBlind,
  // A member keeps state of its own in the key space.
  kOwnKey,
  // Nothing is logged.
  kSilent,
  // The journal goes with a damaged WAL.
  kNoJournal,
  // The rest are in a pod's surroundings. The record is never stored.
  kNoRecord,
  // A silent pod is reported as empty.
  kSilentIsEmpty,
  // The root password is ignored.
  kNoPassword,
};

class SimFiles final : public base::Files {
 public:
  // `before_wal_sync` is called before each sync of a WAL segment, and may let time pass.
  SimFiles(base::Files& disk, Breakage breakage, std::function<void()> before_wal_sync)
      : disk_(disk), breakage_(breakage), before_wal_sync_(std::move(before_wal_sync)) {}

  absl::StatusOr<std::unique_ptr<base::File>> Open(const std::string& path,
                                                   const base::OpenOptions& options) override;
  absl::StatusOr<base::FileInfo> Stat(const std::string& path) override;
  absl::StatusOr<std::vector<std::string>> List(const std::string& dir) override;
  absl::Status MakeDirectory(const std::string& path, uint32_t mode) override;
  absl::Status Rename(const std::string& from, const std::string& to) override;
  absl::Status Remove(const std::string& path) override;
  absl::Status SyncDirectory(const std::string& dir) override;
  absl::StatusOr<uint64_t> FreeBytes(const std::string& path) override;

  // The process has ended: what its remains still ask for fails.
  void Kill() { dead_ = true; }
  // Whether the db file holds writes that were not synced: a commit is under way.
  bool InCommit() const;

 private:
  friend class SimFile;
  absl::Status Alive() const;

  base::Files& disk_;
  const Breakage breakage_;
  const std::function<void()> before_wal_sync_;
  bool dead_ = false;
  // By the path under which they were opened, or renamed to.
  std::map<std::string, std::shared_ptr<bool>> unsynced_;
};

}  // namespace sim

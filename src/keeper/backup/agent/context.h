// What all parts of one cluster's agent share. Constant; any thread.
#pragma once

#include <string>
#include <string_view>

#include "agent/scheduler.h"
#include "base/files.h"
#include "base/log.h"
#include "base/mutex.h"
#include "config/config.h"
#include "repository/repository.h"

namespace agent {

// For a single call to a member.
inline constexpr base::Duration kMemberTimeout = std::chrono::seconds(5);
// How often jobs look whether they are due, where that costs no I/O.
inline constexpr base::Duration kPollEvery = std::chrono::milliseconds(200);

struct Context {
  repository::Environment env;
  const config::Config& config;
  const config::Cluster& cluster;
  repository::WriterKeys keys;
  Scheduler& scheduler;
  const repository::Repository backups = repository::Repository::Of(env, config, cluster);

  // The cluster's part of the state directory.
  std::string Dir() const {
    return base::JoinPath(base::JoinPath(config.state_dir, "clusters"), cluster.name);
  }
  std::string PathOf(std::string_view name) const { return base::JoinPath(Dir(), name); }
};

// Why a job cannot do its work at the moment. Each job has its own, so that the success of one does
// not hide the failure of another. Logged when it changes. Thread-safe.
class JobError {
 public:
  explicit JobError(const Context& context) : cluster_(context.cluster.name) {}

  // Empty: there is none.
  void Set(const std::string& error) {
    const base::MutexLock lock(mutex_);
    if (!error.empty() && error != error_) {
      LOG_WARN("backups are interrupted", {"cluster", cluster_}, {"error", error});
    }
    error_ = error;
  }
  // Appends it to a list that semicolons separate.
  void AppendTo(std::string* errors) const {
    const base::MutexLock lock(mutex_);
    if (!error_.empty()) errors->append(errors->empty() ? "" : "; ").append(error_);
  }

 private:
  const std::string& cluster_;
  mutable base::Mutex mutex_;
  std::string error_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace agent

// Keeps the evidence for the daemon's verdict on one cluster current: it reads the stores as
// `status` does, and asks the cluster. Thread-safe; Run() takes a thread until Stop().
#pragma once

#include <atomic>
#include <condition_variable>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "agent/guard.h"
#include "agent/verdict.h"
#include "capture/cluster.h"
#include "config/config.h"
#include "repository/setup.h"

namespace agent {

// The cluster's part of the evidence. `*opened` is opened where it is null.
absl::StatusOr<capture::HistoryMark> AskCluster(repository::Environment env,
                                                const config::Cluster& cluster,
                                                std::unique_ptr<capture::Cluster>* opened);
std::vector<std::string> NamesOfUnopened(const std::vector<repository::OpenedStore>& stores);

class Monitor {
 public:
  // `config`, `cluster` and `guard` outlive it.
  Monitor(repository::Environment env, const config::Config& config, const config::Cluster& cluster,
          Guard& guard);

  void Run();
  void Stop();

  struct Report {
    GuardState state;
    Verdict verdict;
  };
  // Waits for neither the stores nor the cluster.
  Report report();

  void OnDrill(const DrillResult& result);

 private:
  bool Pause(base::Duration time);
  absl::StatusOr<StoreSummary> ReadStores();
  void PublishProblems(const std::vector<std::string>& problems);

  const repository::Environment env_;
  const config::Config& config_;
  const config::Cluster& cluster_;
  Guard& guard_;

  // Of the thread in Run().
  std::unique_ptr<capture::Cluster> opened_;
  std::optional<std::vector<std::string>> published_;  // none: the file is an earlier process's
  base::Duration published_at_{0};

  std::atomic<bool> stopping_ = false;
  std::mutex mutex_;
  std::condition_variable stopped_;
  Evidence evidence_ ABSL_GUARDED_BY(mutex_);
  // The stores lacked what the daemon had put there, so its own measure of the RPO is void.
  bool stores_lost_data_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace agent

// Gathers what a verdict rests on. `status`, the dashboard and the daemon's metrics all get it from
// here, so they can differ only in when they looked. Blocking; any thread.
#pragma once

#include <memory>

#include "absl/status/statusor.h"
#include "agent/verdict.h"
#include "capture/cluster.h"
#include "config/config.h"
#include "repository/repository.h"

namespace agent {

// The stores' part, which is costly to read, so that the daemon keeps it for a while.
// Others also learn what the daemon on their host has found, which may see less from its pod.
enum class Asker { kDaemon, kOther };
StoreSummary SummarizeStores(const repository::Repository& stored, Asker asker = Asker::kOther);

// The cluster's part. `expected` is as for capture::Cluster::Expect. `*opened` is opened where it
// is null.
absl::StatusOr<capture::HistoryMark> AskCluster(repository::Environment env,
                                                const config::Cluster& cluster,
                                                const capture::ExpectedHistory& expected,
                                                std::unique_ptr<capture::Cluster>* opened);

// All of it: those two, and the files of the state directory.
Evidence GatherEvidence(const repository::Repository& of, absl::StatusOr<StoreSummary> stores,
                        const capture::ExpectedHistory& expected,
                        std::unique_ptr<capture::Cluster>* opened);

}  // namespace agent

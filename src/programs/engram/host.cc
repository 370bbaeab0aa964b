#include "host.h"

#include <pthread.h>
#include <sys/resource.h>

#include <algorithm>
#include <csignal>

#include "base/cache_room.h"
#include "base/check.h"
#include "base/cpus.h"
#include "base/log.h"
#include "base/log_queue.h"
#include "base/page_cache.h"

namespace engram {
namespace {

constexpr size_t kThreadStackBytes = 8 << 20;
constexpr uint32_t kFilesPerLoop = 4;
constexpr uint32_t kPeerLoops = 2;
constexpr uint32_t kClientConnectionsMin = 8;

}  // namespace

void PrepareProcess() {
  rlimit files{};
  CHECK_OP(::getrlimit(RLIMIT_NOFILE, &files), ==, 0);
  files.rlim_cur = files.rlim_max;
  ::setrlimit(RLIMIT_NOFILE, &files);  // if that is refused, the plan fits the lower limit

  pthread_attr_t attributes;
  pthread_attr_init(&attributes);
  CHECK_OP(pthread_attr_setstacksize(&attributes, kThreadStackBytes), ==, 0);
  CHECK_OP(pthread_setattr_default_np(&attributes), ==, 0);
  pthread_attr_destroy(&attributes);

  // Without SIGPIPE and SIGXFSZ, the write fails and is reported.
  for (const int number :
       {SIGPIPE, SIGXFSZ, SIGXCPU, SIGUSR1, SIGUSR2, SIGALRM, SIGVTALRM, SIGIO, SIGPWR}) {
    std::signal(number, SIG_IGN);
  }
  for (int number = SIGRTMIN; number <= SIGRTMAX; ++number) std::signal(number, SIG_IGN);
}

ResourcePlan PlanResources(uint64_t files_max, unsigned cpus) {
  const auto files = static_cast<uint32_t>(std::min<uint64_t>(files_max, 1U << 30));
  ResourcePlan plan;
  plan.io_threads = std::max(2U, std::min(cpus, files / 128));
  plan.calls_per_peer = std::clamp(files / (files < 8192 ? 64 : 8), 2U, 2048U);
  plan.metrics_connections = std::clamp(files / 64, 4U, 1024U);
  const uint32_t from_peers = 16 + std::min(files / 16, 1024U);
  const uint32_t own = 48 + std::min(files / 32, 1024U) + plan.calls_per_peer +
                       kFilesPerLoop * (plan.io_threads + kPeerLoops);

  const uint32_t reserved = own + from_peers + plan.metrics_connections;
  plan.sufficient = files >= reserved + kClientConnectionsMin;
  plan.client_connections = plan.sufficient ? files - reserved : kClientConnectionsMin;
  plan.connections = plan.client_connections + plan.metrics_connections + from_peers;
  return plan;
}

void MeasureMemory() { base::cacheable_bytes = base::RoomForCacheBytes() / 8 * 7; }

ResourcePlan PlanForThisHost() {
  MeasureMemory();
  rlimit files{};
  CHECK_OP(::getrlimit(RLIMIT_NOFILE, &files), ==, 0);
  const ResourcePlan plan = PlanResources(files.rlim_cur, base::UsableCpus());
  LOG_INFO("sized for this host", {"cpus", base::UsableCpus()}, {"io-threads", plan.io_threads},
           {"db-cache-bytes", base::cacheable_bytes.load()}, {"open-files-limit", files.rlim_cur},
           {"client-connections", plan.client_connections});
  if (!plan.sufficient)
    LOG_WARN("the limit of open files is too low for a cluster; raise it to at least 1024");
  return plan;
}

void ExportLostLogLines(base::Metrics& metrics) {
  prometheus::Counter& lost = metrics.Counter(
      "engram_log_lost_lines_total", "Log lines that an output refused or did not take in time.");
  metrics.OnScrape([&lost] {
    const auto lines = static_cast<double>(base::LostLogLines());
    if (lines > lost.Value()) lost.Increment(lines - lost.Value());
  });
}

}  // namespace engram

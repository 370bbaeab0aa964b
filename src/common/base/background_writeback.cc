#include "base/background_writeback.h"

#include <chrono>
#include <condition_variable>
#include <mutex>
#include <stop_token>
#include <utility>

#include "base/files.h"
#include "base/page_cache.h"

namespace base {
namespace {

void WriteBackUntilStopped(const std::stop_token& stop, const std::string& path) {
  constexpr std::chrono::milliseconds kInterval(10);
  constexpr uint64_t kToTheEnd = 0;
  std::mutex mutex;
  std::unique_lock lock(mutex);
  std::condition_variable_any stopped;
  while (!stopped.wait_for(lock, stop, kInterval, [&] { return stop.stop_requested(); })) {
    // Opened each time, so that a file that was removed gives its space back.
    const auto file = PosixFiles().Open(path, {});
    if (file.ok() && !StartWriteback(**file, 0, kToTheEnd).ok()) return;
  }
}

}  // namespace

BackgroundWriteback::BackgroundWriteback(std::string path)
    : thread_(WriteBackUntilStopped, std::move(path)) {}

}  // namespace base

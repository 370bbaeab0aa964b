#include "ops/each_cluster.h"

#include <algorithm>
#include <atomic>
#include <thread>
#include <vector>

namespace ops {

void ForEachCluster(size_t count, absl::FunctionRef<void(size_t)> each) {
  constexpr size_t kAtOnce = 4;  // each may hold a catalog in memory
  std::atomic<size_t> next = 0;
  const auto work = [&] {
    for (size_t own = next++; own < count; own = next++) each(own);
  };
  std::vector<std::thread> threads;
  while (threads.size() + 1 < std::min(count, kAtOnce)) threads.emplace_back(work);
  work();
  for (std::thread& thread : threads) thread.join();
}

}  // namespace ops

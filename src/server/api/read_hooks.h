// Tells watchers that their key was read. Thread-safe; a hook lives and runs on its loop.
// See docs/decisions/0095-progress-is-sent-unasked.md.
#pragma once

#include <atomic>
#include <cstddef>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "absl/functional/any_invocable.h"
#include "base/mutex.h"
#include "net/loop.h"

namespace api {

class ReadHooks {
 public:
  class Hook;
  static constexpr size_t kHooksPerKeyMax = 16;

  // While the result lives, `run` is posted to `loop` after reads of `key`; a closing slash makes
  // no difference. Null if the key has too many hooks. This object outlives the result.
  std::shared_ptr<Hook> Add(std::string_view key, net::Loop& loop, absl::AnyInvocable<void()> run);
  void OnRead(std::string_view key);

 private:
  using Map = std::multimap<std::string, Hook*, std::less<>>;

  std::atomic<bool> any_{false};
  base::Mutex mutex_;
  Map hooks_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace api

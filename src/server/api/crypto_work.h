// Runs a call's password hash or signature on an auth::CryptoPool. The call's loop thread.
#pragma once

#include <algorithm>
#include <cstddef>
#include <optional>
#include <utility>

#include "api/write.h"
#include "auth/crypto_pool.h"
#include "base/cpus.h"
#include "member/errors.h"
#include "rpc/call.h"

namespace api {

inline size_t CryptoThreads() { return std::clamp(base::UsableCpus() / 2, 1U, 8U); }

// Like OnHelper. `held_bytes` is what `work` and `then` keep alive. Work whose client has given up
// is skipped, so that a backlog drains.
template <typename Work, typename Then>
void OnCryptoPool(auth::CryptoPool& pool, const rpc::CallPtr& call, size_t held_bytes, Work work,
                  Then then) {
  constexpr size_t kTaskBytes = 1 << 10;
  auto task = [waiting = call, abandoned = CancelFlagOf(*call), work = std::move(work),
               then = std::move(then)]() mutable {
    std::optional<decltype(work())> result;
    if (!abandoned->load()) result.emplace(work());
    net::Loop& loop = waiting->loop();
    loop.Post(
        [call = std::move(waiting), result = std::move(result), then = std::move(then)]() mutable {
          if (result && !call->done()) then(*result);
        });
  };
  if (!pool.Post(call->connection().remote_address, kTaskBytes + held_bytes, std::move(task)))
    call->Abort(member::TooManyRequestsError());
}

}  // namespace api

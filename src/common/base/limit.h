// The limits of a server that an operator can set, and how often each was reached. The errors that
// clients get are etcd's, word for word, and some limits only make them wait: so the log and a
// metric say which flag it was. One count for the process; thread-safe.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

namespace base {

enum class Limit : uint8_t {
  kRequestBytes,
  kTxnOps,
  kStreams,
  kConnections,
  kWatchers,
  kProposalQueueBytes,
  kPendingBytes,
  kBufferedBytes,
};

// In the order of Limit.
inline constexpr std::array<std::string_view, 8> kLimitFlags = {
    "max-request-bytes",        "max-txn-ops",
    "max-concurrent-streams",   "engram-max-connections",
    "engram-max-watchers",      "engram-max-proposal-queue-bytes",
    "engram-max-pending-bytes", "engram-max-buffered-bytes",
};

// Counts, and warns at most once a minute for each limit.
void LimitReached(Limit limit);
uint64_t TimesReached(Limit limit);

}  // namespace base

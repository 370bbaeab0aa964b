#include "replace/callers.h"

#include <string_view>

#include "base/bytes.h"
#include "base/split.h"
#include "replace/journal.h"

namespace replace {
namespace {

// The stream that carries heartbeats, votes and their responses.
constexpr std::string_view kMessageStreamPath = "/raft/stream/message/";
constexpr base::Duration kCallLifetime = std::chrono::seconds(3);
constexpr size_t kCallersMax = 64;
constexpr size_t kCallerUrlsMax = 8;

}  // namespace

void Callers::Note(const net::HttpExchange& exchange) {
  PeerCall call;
  if (!exchange.path().starts_with(kMessageStreamPath) ||
      !base::ParseHexId(exchange.header("X-Server-From"), &call.from) ||
      !base::ParseHexId(exchange.header("X-Raft-To"), &call.to) ||
      !base::ParseHexId(exchange.header("X-Etcd-Cluster-ID"), &call.cluster_id)) {
    return;
  }
  for (const std::string_view url : base::SplitAtCommas(exchange.header("X-PeerURLs"))) {
    if (call.urls.size() < kCallerUrlsMax && IsUsableUrl(url)) call.urls.emplace_back(url);
  }
  if (call.urls.empty()) return;

  const base::Duration now = clock_.Monotonic();
  const uint64_t from = call.from;
  const base::MutexLock lock(mutex_);
  std::erase_if(calls_, [&](const auto& noted) {
    return noted.first == from || now - noted.second.second >= kCallLifetime;
  });
  if (calls_.size() < kCallersMax) calls_[from] = {std::move(call), now};
}

std::vector<PeerCall> Callers::Recent() const {
  const base::Duration now = clock_.Monotonic();
  std::vector<PeerCall> recent;
  const base::MutexLock lock(mutex_);
  for (const auto& [from, noted] : calls_) {
    if (now - noted.second < kCallLifetime) recent.push_back(noted.first);
  }
  return recent;
}

}  // namespace replace

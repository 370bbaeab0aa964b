#include "agent/source_throttle.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "base/log.h"

namespace agent {
namespace {

constexpr base::Duration kMetricsTimeout = std::chrono::seconds(2);

}  // namespace

absl::Status SourceThrottle::AtPiece(const std::string& endpoint,
                                     const std::function<bool()>& urgent) {
  if (context_.cluster.pause_max == base::Duration(0)) return absl::OkStatus();
  if (watch_ == nullptr) Begin(endpoint, urgent);
  return watch_->AtPiece();
}

void SourceThrottle::Begin(const std::string& endpoint, const std::function<bool()>& urgent) {
  const config::Cluster& cluster = context_.cluster;
  const auto index =
      static_cast<size_t>(std::find(cluster.endpoints.begin(), cluster.endpoints.end(), endpoint) -
                          cluster.endpoints.begin());
  const capture::MetricsAccess access{
      .url = index < cluster.metrics_endpoints.size() ? cluster.metrics_endpoints[index] : endpoint,
      .ca_file = cluster.tls.ca_file,
      .cert_file = cluster.tls.cert_file,
      .key_file = cluster.tls.key_file,
  };
  std::optional<capture::Vitals> before;
  if (const auto known = vitals_.find(endpoint); known != vitals_.end()) before = known->second;

  endpoint_ = endpoint;
  watch_ = std::make_unique<capture::SourceWatch>(
      context_.env.clock,
      capture::SourceWatchOptions{.pause_max = cluster.pause_max, .urgent = urgent},
      [access] { return capture::ReadVitals(access, kMetricsTimeout); },
      [this](base::Duration time) { return context_.scheduler.Sleep(time); },
      [this](bool paused, const std::string& why) { OnPause(paused, why); }, before);
}

void SourceThrottle::OnPause(bool paused, const std::string& why) {
  if (paused) {
    LOG_WARN("snapshot paused: the source member is overloaded", {"cluster", context_.cluster.name},
             {"member", endpoint_}, {"why", why});
  } else {
    LOG_INFO("snapshot resumed", {"cluster", context_.cluster.name}, {"member", endpoint_},
             {"why", why});
  }
  const base::MutexLock lock(mutex_);
  paused_ = paused;
  pauses_ += paused;
}

std::string SourceThrottle::End() {
  const std::unique_ptr<capture::SourceWatch> watch = std::move(watch_);
  if (watch == nullptr) return "";
  if (const auto& last = watch->last(); last.has_value()) vitals_[endpoint_] = *last;
  if (watch->unwatched().ok()) {
    unwatched_.erase(endpoint_);
  } else if (unwatched_.insert(endpoint_).second) {
    LOG_WARN("cannot read a member's metrics: snapshots will not pause when it is overloaded",
             {"cluster", context_.cluster.name}, {"member", endpoint_},
             {"error", watch->unwatched()});
  }
  const base::MutexLock lock(mutex_);
  paused_ = false;
  paused_for_ += watch->paused();
  return watch->Summary();
}

void SourceThrottle::Report(AgentState* out) const {
  const base::MutexLock lock(mutex_);
  out->paused = paused_;
  out->pauses = pauses_;
  out->paused_for = paused_for_;
}

}  // namespace agent

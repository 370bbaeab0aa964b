#include "service/dead_man_job.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <string>
#include <utility>

#include "agent/context.h"
#include "base/log.h"
#include "base/status.h"
#include "repository/setup.h"
#include "web/client.h"

namespace service {
namespace {

// Receivers that expect a call each minute allow little more: Uptime Kuma 61 s.
constexpr base::Duration kCallUrlEvery = std::chrono::seconds(45);
constexpr base::Duration kAwaitProtectionEvery = std::chrono::seconds(1);

// Some receivers refuse a call with status 200: Healthchecks.io with "OK (not found)" or "OK (rate
// limited)", others with the {"ok":false} of Uptime Kuma's API.
absl::Status CheckHeartbeatBody(const std::string& body) {
  if (body.starts_with("OK (rate limited)")) {
    return absl::UnavailableError(
        "the receiver ignored the call, because it gets too many: give each keeper its own URL");
  }
  const nlohmann::json json = nlohmann::json::parse(body, nullptr, /*allow_exceptions=*/false);
  if (body.starts_with("OK (") || (json.contains("ok") && json["ok"] == false)) {
    return absl::UnavailableError("the receiver does not know this URL: check it");
  }
  return absl::OkStatus();
}

// No error has any part of the URL. libcurl's own would name the host, which may be the secret.
absl::Status CallHeartbeatUrl(const agent::Context& context, const std::atomic<bool>& stopping) {
  ASSIGN_OR_RETURN(std::string url, repository::ReadHeartbeatUrl(context.env, context.cluster));
  const auto response = web::Client().Send({.url = std::move(url),
                                            .body_bytes_max = size_t{1} << 20,
                                            .timeout = std::chrono::seconds(20),
                                            .cancelled = [&] { return stopping.load(); }});
  if (absl::IsFailedPrecondition(response.status())) {
    return absl::UnavailableError(
        "the receiver's certificate is not trusted: check the URL, or set SSL_CERT_FILE");
  }
  if (!response.ok())
    return absl::UnavailableError("no valid response: check the URL and the network");
  if (response->ok()) return CheckHeartbeatBody(response->body);
  return base::MakeStatus(absl::StatusCode::kUnavailable, "HTTP status {}: check the URL",
                          response->status);
}

}  // namespace

agent::Job DeadManJob(agent::ClusterAgent& keeper, const std::atomic<bool>& stopping) {
  return {.step = [&keeper, &stopping, last = absl::OkStatus(), worked = false]() mutable {
    const auto is_own = [](const catalog::Risk& risk) {
      return risk.kind == catalog::RiskKind::kHeartbeatFails;
    };
    if (!std::ranges::all_of(keeper.report().verdict.risks, is_own)) return kAwaitProtectionEvery;
    const agent::Context& context = keeper.context();
    const base::Duration began = context.env.clock.Monotonic();
    const absl::Status called = CallHeartbeatUrl(context, stopping);
    // A receiver tolerates one missed call. One that never got a call may never raise an alarm.
    const bool is_risk = !std::exchange(worked, called.ok()) && !called.ok();
    keeper.SetHeartbeatProblem(
        is_risk ? "the heartbeat URL cannot be called: " + std::string(base::Message(called)) : "");
    if (std::exchange(last, called) != called && !stopping) {
      if (called.ok()) {
        LOG_INFO("the heartbeat URL responds again", {"cluster", context.cluster.name});
      } else {
        LOG_WARN("cannot call the heartbeat URL", {"cluster", context.cluster.name},
                 {"error", called});
      }
    }
    return std::max(kAwaitProtectionEvery, began + kCallUrlEvery - context.env.clock.Monotonic());
  }};
}

}  // namespace service

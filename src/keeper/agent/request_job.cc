#include "agent/request_job.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <vector>

#include "agent/requests.h"
#include "base/status.h"
#include "repository/guard_names.h"

namespace agent {
namespace {

Requests RequestsOf(const Context& context) {
  return {context.env.files, context.PathOf(repository::kRequestsName)};
}

template <typename Result>
absl::StatusOr<std::optional<Result>> OwnOrRequest(
    ClusterAgent& agent, Wanted wanted, base::Duration timeout,
    absl::StatusOr<std::optional<Result>> (Requests::*take)(const std::string& id)) {
  const Context& context = agent.context();
  Requests requests = RequestsOf(context);
  const std::string id = fmt::format("{:016x}", context.env.random.Next());
  const base::Duration end = context.env.clock.Monotonic() + timeout;
  while (true) {
    ASSIGN_OR_RETURN(std::optional<Result> response, (requests.*take)(id));
    if (response.has_value()) return response;
    ASSIGN_OR_RETURN(const bool own, agent.Own());
    if (own || context.env.clock.Monotonic() > end) {
      requests.Withdraw(id);
      if (own) return std::nullopt;
      return base::MakeStatus(absl::StatusCode::kUnavailable,
                              "another process is using {} and did not respond", context.Dir());
    }
    RETURN_IF_ERROR(requests.Ask({.id = id, .wanted = wanted}));
    if (context.scheduler.Sleep(std::chrono::milliseconds(50))) {
      return absl::CancelledError("stopped");
    }
  }
}

}  // namespace

void ServeRequests(ClusterAgent& agent) {
  RequestsOf(agent.context()).Clear();
  const auto step = [&agent] {
    Requests requests = RequestsOf(agent.context());
    const std::vector<Requests::Asked> open = requests.Open();
    if (open.empty() || !agent.Own().value_or(false)) return kPollEvery;
    const auto wants = [&](Wanted wanted) {
      return std::any_of(open.begin(), open.end(),
                         [&](const Requests::Asked& one) { return one.wanted == wanted; });
    };
    if (wants(Wanted::kBundle)) requests.Answer(open, agent.TakeBundle());
    if (wants(Wanted::kFull)) requests.Answer(open, agent.TakeSnapshot());
    return kPollEvery;
  };
  agent.AddJob({.step = step, .first_after = kPollEvery, .low_priority = true});
}

absl::StatusOr<std::optional<BackupResult>> OwnOrRequestSnapshot(ClusterAgent& agent,
                                                                 base::Duration timeout) {
  return OwnOrRequest<BackupResult>(agent, Wanted::kFull, timeout, &Requests::TakeFull);
}

absl::StatusOr<std::optional<BundleResult>> OwnOrRequestBundle(ClusterAgent& agent,
                                                               base::Duration timeout) {
  return OwnOrRequest<BundleResult>(agent, Wanted::kBundle, timeout, &Requests::TakeBundle);
}

}  // namespace agent

#include "in_pod.h"

#include <algorithm>
#include <thread>
#include <utility>

#include "auth/password.h"
#include "base/go_text.h"
#include "base/log.h"
#include "base/status.h"
#include "base/time_text.h"
#include "peer_options.h"
#include "pods/real_release.h"

namespace engram {
namespace {

absl::StatusOr<pods::Names> PodNamesOf(const Config& config) {
  return pods::ParseNames(config.statefulset, config.name,
                          base::JoinUrls(config.initial_advertise_peer_urls, ","));
}

}  // namespace

absl::Status ValidatePodFlags(const Config& config) {
  constexpr auto kInvalid = absl::StatusCode::kInvalidArgument;
  if (config.statefulset.empty()) {
    for (const char* flag : {"engram-pod-uid", "engram-root-password-file", "engram-backups",
                             "engram-restore", "engram-undo-until"}) {
      if (config.IsGiven(flag))
        return base::MakeStatus(kInvalid, "--{} needs --engram-statefulset", flag);
    }
    return absl::OkStatus();
  }
  for (const char* flag : {"initial-cluster", "initial-cluster-state", "initial-cluster-token",
                           "discovery-endpoints", "discovery-srv", "force-new-cluster", "wal-dir",
                           "engram-cluster-record", "peer-auto-tls"}) {
    if (config.IsGiven(flag))
      return base::MakeStatus(kInvalid, "--{} does not go with --engram-statefulset", flag);
  }
  if (!config.autopilot || config.max_learners < 1)
    return absl::InvalidArgumentError("--engram-statefulset needs autopilot, and a learner");
  const std::string& restore = config.restore;
  if (restore.empty() ||
      (!config.backups && pods::NamesAPoint(restore) && !pods::IsSnapshotFile(restore))) {
    return base::MakeStatus(kInvalid,
                            "--engram-restore {} must be latest, never or the absolute path of a "
                            "snapshot; with --engram-backups, also a time or a revision",
                            base::GoQuote(restore));
  }
  if (!config.undo_until.empty() && !base::ParseRfc3339(config.undo_until).has_value()) {
    return base::MakeStatus(kInvalid,
                            "--engram-undo-until {} must be a time such as 2027-01-08T15:00:00Z",
                            base::GoQuote(config.undo_until));
  }
  RETURN_IF_ERROR(PodNamesOf(config).status());
  if (!config.pod_uid.empty()) return absl::OkStatus();
  return absl::InvalidArgumentError("--engram-statefulset needs --engram-pod-uid");
}

absl::StatusOr<std::unique_ptr<InPod>> InPod::Create(const Config& config,
                                                     const net::Interrupt& interrupt) {
  if (config.statefulset.empty()) return nullptr;
  ASSIGN_OR_RETURN(pods::Names names, PodNamesOf(config));
  absl::StatusOr<pods::KubeApi> api = pods::KubeApi::InPod(std::move(names), interrupt);
  if (!api.ok())
    return base::Annotate(api.status(), "--engram-statefulset needs a pod with a service account");
  pods::PodOptions options{
      .names = api->names(),
      .uid = config.pod_uid,
      .restore = config.restore,
      .undo_until = base::ParseRfc3339(config.undo_until).value_or(base::Duration())};
  if (config.bcrypt_cost >= auth::kBcryptCostMin && config.bcrypt_cost <= auth::kBcryptCostMax)
    options.bcrypt_cost = static_cast<int>(config.bcrypt_cost);
  return std::make_unique<InPod>(
      std::move(options), pods::NewRealRelease(*std::move(api),
                                               {.peer_client = PeerClientOptions(config),
                                                .has_keeper = config.backups,
                                                .root_password_file = config.root_password_file},
                                               interrupt));
}

InPod::InPod(pods::PodOptions options, std::unique_ptr<pods::Release> release)
    : release_(std::move(release)), pod_(std::move(options), *release_, base::SystemClock()) {}

std::unique_ptr<Repeating> InPod::Watch(member::Member& member,
                                        std::function<void(const absl::Status&)> on_fault) {
  return std::make_unique<Repeating>(
      base::Duration{}, [this, &member, report = std::move(on_fault), ended = false]() mutable {
        if (ended) return pods::kWatchInterval;
        const absl::Status watched = pod_.Watch(member);
        ended = !watched.ok();
        if (ended) report(watched);
        return pods::kWatchInterval;
      });
}

bool InPod::Serves(net::HttpExchange& exchange) const {
  if (exchange.path() != pods::kPodStatePath || exchange.method() != "GET") return false;
  const pods::Names& names = pod_.names();
  exchange.Respond(200, "application/protobuf",
                   pods::EncodePodState(pod_.state(), names.PeerUrl(names.ordinal)));
  return true;
}

void InPod::AwaitStop(const std::function<bool()>& has_ended) {
  const base::Clock& clock = base::SystemClock();
  const base::Duration deadline = clock.Monotonic() + pods::kStayTimeMax;
  pod_.BeginStop();
  while (!pod_.MayStop() && !has_ended()) {
    if (clock.Monotonic() >= deadline) {
      LOG_WARN("this pod's grace period ends, so it stops although it is needed");
      return;
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(20));
  }
}

}  // namespace engram

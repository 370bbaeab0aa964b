#include "self_replacement.h"

#include <poll.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <string>
#include <utility>
#include <vector>

#include "base/check.h"
#include "base/log.h"
#include "base/status.h"
#include "member/fault.h"
#include "member/lost_log.h"
#include "net/lookup.h"
#include "peer_options.h"
#include "pods/real_release.h"
#include "replace/remote.h"
#include "space/report.h"

namespace engram {
namespace {

constexpr int kStrangerPollMilliseconds = 500;
// Only a lone voter listens for strangers.
constexpr int kVotersPollMilliseconds = 5000;
constexpr base::Duration kNewFounderTime = std::chrono::minutes(1);

// A member has no certificate for the client ports of the others, so it tries the two that it has.
replace::RemoteOptions RemoteOptionsOf(const Config& config) {
  replace::RemoteOptions options{
      .peer_client = PeerClientOptions(config),
      .credentials_advice =
          config.statefulset.empty()
              ? "Give them with --engram-autopilot-credentials-file, or replace the member by hand"
              : "Put the cluster's root password into a Secret, and name that in auth.secret"};
  if (const std::string& file = config.autopilot_credentials_file; !file.empty()) {
    options.credentials = [file] { return replace::ReadCredentials(file); };
  } else if (const std::string& root = config.root_password_file; !root.empty()) {
    options.credentials = [root]() -> absl::StatusOr<replace::Credentials> {
      ASSIGN_OR_RETURN(std::string password, pods::ReadRootPassword(root));
      return replace::Credentials{.user = "root", .password = std::move(password)};
    };
  }
  const TransportSecurity& tls = config.client_tls;
  net::HttpClientOptions as_peer = options.peer_client;
  as_peer.tls.allowed_common_names.clear();
  as_peer.tls.allowed_hostnames.clear();
  as_peer.tls.server_name.clear();
  as_peer.tls.skip_verify = tls.auto_tls;
  if (!tls.trusted_ca_file.empty()) as_peer.tls.trusted_ca_file = tls.trusted_ca_file;
  net::HttpClientOptions as_server = as_peer;
  as_server.tls.cert_file = tls.client_cert_file.empty() ? tls.cert_file : tls.client_cert_file;
  as_server.tls.key_file = tls.client_cert_file.empty() ? tls.key_file : tls.client_key_file;
  options.clients = {std::move(as_server), std::move(as_peer)};
  return options;
}

absl::Status RemovedAtStart() {
  return member::WithFault(
      member::Fault::kRemoved,
      absl::NotFoundError("the member has been permanently removed from the cluster"));
}

}  // namespace

SelfReplacement::SelfReplacement(const Config& config, const net::Interrupt& interrupt,
                                 pods::Pod* pod)
    : interrupt_(interrupt),
      pod_(pod),
      others_(replace::NewRemote(RemoteOptionsOf(config), callers_, interrupt)) {
  // An empty member asks its own URLs too, once the peers have named them. A slow resolver must not
  // cost that start a second wait.
  for (const base::Url& url : config.initial_advertise_peer_urls) {
    if (!url.is_unix()) net::LookUp(url.host);
  }
  const auto is_wildcard = [](const base::Url& url) {
    return url.host == "0.0.0.0" || url.host == "::";
  };
  if (std::ranges::any_of(config.advertise_client_urls, is_wildcard)) {
    LOG_WARN(
        "--advertise-client-urls has a wildcard address, through which members on other hosts "
        "cannot replace themselves; advertise an address of this host");
  }
}

absl::StatusOr<replace::StartKind> SelfReplacement::Prepare(std::optional<replace::Cause> found,
                                                            std::optional<base::Duration> patience,
                                                            member::MemberOptions* options) {
  if (pod_ != nullptr) return pod_->PrepareStart(found, patience, *others_, options);
  auto kind = replace::PrepareStart(found, *others_, options, patience);
  if (!kind.ok()) {
    return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                            "this member has no usable data in {}, and autopilot cannot replace "
                            "it: {}",
                            options->data_dir, base::Message(kind.status()));
  }
  founded_ = *kind == replace::StartKind::kFirstStart && !options->join_existing;
  return kind;
}

absl::Status SelfReplacement::Finish(member::Member& member) {
  const auto standing = [&]() -> absl::StatusOr<replace::Standing> {
    RETURN_IF_ERROR(loss());
    return replace::StandingOf(member);
  };
  if (pod_ != nullptr) RETURN_IF_ERROR(pod_->Admit(member, [this] { return loss(); }));
  RETURN_IF_ERROR(replace::FinishStart(member.options(), member.id(), *others_, standing));
  const base::MutexLock lock(mutex_);
  serving_ = true;
  return loss_;
}

absl::Status SelfReplacement::AwaitLoss(member::Member& member) {
  const base::Clock& clock = base::SystemClock();
  const base::Duration begun = clock.Monotonic();
  std::array<pollfd, 2> events{{{.fd = interrupt_.fd(), .events = POLLIN},  //
                                {.fd = lost_.fd(), .events = POLLIN}}};
  while (true) {
    const int pause = member.membership()->Voters().size() > 1 ? kVotersPollMilliseconds
                                                               : kStrangerPollMilliseconds;
    if (::poll(events.data(), events.size(), pause) < 0) CHECK(errno == EINTR);
    if (interrupt_.is_set()) return absl::OkStatus();
    RETURN_IF_ERROR(loss());
    if (!member.ReadNow()) continue;
    const replace::LoneVoter voter{
        .cluster_id = member.cluster_id(),
        .founded_here = founded_,
        .is_new = founded_ && clock.Monotonic() - begun < kNewFounderTime};
    const auto membership = [&member] { return member.membership(); };
    if (!replace::IsCalledByItsCluster(member.options(), voter, membership, *others_)) continue;
    absl::Status lost = member::LostLogError(
        "other members call this one as a member of their cluster, but its log says that it "
        "is the only voter");
    RETURN_IF_ERROR(member::RememberLostLog(member.options(), lost));
    return lost;
  }
}

bool SelfReplacement::TakesFatal(const absl::Status& error) {
  if (!member::FaultOf(error).has_value()) return false;
  const base::MutexLock lock(mutex_);
  loss_.Update(error);
  lost_.Set();
  return true;
}

bool SelfReplacement::TakesRemoval() {
  const base::MutexLock lock(mutex_);
  if (!serving_) loss_.Update(RemovedAtStart());
  return !serving_;
}

absl::Status SelfReplacement::loss() const {
  const base::MutexLock lock(mutex_);
  return loss_;
}

void ExportReplacements(const member::MemberOptions& options, base::Metrics& metrics) {
  // FinishStart reports a damaged one.
  replace::Journal journal =
      replace::ReadJournal(*options.files, options.data_dir).value_or(replace::Journal());
  std::erase_if(journal.replacements,
                [](const replace::Replacement& one) { return one.cause == replace::Cause::kNew; });
  const base::Duration last =
      journal.replacements.empty() ? base::Duration{} : journal.replacements.back().time;
  space::LastActionGauge(metrics, "replace").Set(std::chrono::duration<double>(last).count());
  prometheus::Gauge& recent = metrics.Gauge("engram_autopilot_recent_replacements",
                                            "Times this member replaced itself in the last day.");
  metrics.OnScrape([&recent, recorded = std::move(journal)] {
    recent.Set(static_cast<double>(recorded.CountRecent(base::SystemClock().Wall())));
  });
}

}  // namespace engram

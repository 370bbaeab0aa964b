#include "ops/check.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <nlohmann/json.hpp>

#include "agent/connect.h"
#include "agent/member_disk.h"
#include "base/status.h"
#include "capture/cluster.h"
#include "capture/quorum.h"
#include "config/requests.h"
#include "maintenance/clock_watch.h"
#include "ops/error.h"
#include "ops/status.h"
#include "repository/repository.h"
#include "repository/store_setup.h"
#include "text/format.h"

namespace ops {
namespace {

constexpr base::Duration kCheckTimeout = std::chrono::seconds(10);
constexpr base::Duration kStoreSkewMax = std::chrono::seconds(60);
constexpr base::Duration kBucketProbeTimeout = std::chrono::minutes(1);

void CheckKeys(repository::Environment env, const config::Config& config, CheckResult& checks) {
  const auto writer = repository::LoadWriterKeys(env, config);
  if (config.signing_key_file.empty()) {
    checks.Ok("keys", "no signing key: this host only reads");
  } else {
    checks.Status("keys", writer.status(),
                  fmt::format("{} recipients, a signing key", config.encryption.recipients.size()));
  }

  const auto reader = repository::LoadReaderKeys(env, config);
  if (!reader.ok()) return checks.Failed("keys", base::Message(reader.status()));
  if (!writer.ok() || reader->identities.empty()) return;
  const auto& recipients = writer->seal.recipients;
  for (const vault::Identity& identity : reader->identities) {
    if (std::find(recipients.begin(), recipients.end(), identity.recipient()) != recipients.end()) {
      return checks.Ok("keys", "this host's identity can decrypt new backups");
    }
  }
  checks.Failed("keys",
                "no identity in identity_file belongs to a recipient: new backups could not be "
                "restored on this host");
}

void CheckStateDir(base::Files& files, const std::string& state_dir, CheckResult& checks) {
  const absl::Status made = base::MakeDirectories(files, state_dir, 0700);
  const auto free = made.ok() ? files.FreeBytes(state_dir) : absl::StatusOr<uint64_t>(made);
  checks.Status("state directory", free.status(),
                free.ok() ? text::SizeText(*free) + " free" : std::string());
}

// Only the daemon can tell that the clock was changed.
void CheckClock(const maintenance::ClockState& clock, const config::Cluster& cluster,
                CheckResult& checks) {
  const std::string problem = maintenance::ClockText(clock, cluster.retention);
  if (!problem.empty()) return checks.Warning("clock", problem);
  checks.Ok("clock", clock.looked == catalog::Time(0)
                         ? "not monitored yet: no daemon has run"
                         : "no jump seen by the daemon, as of " + text::TimeText(clock.looked));
}

void CheckRetention(const config::Cluster& cluster, CheckResult& checks) {
  if (cluster.retention.every > base::Duration(0)) return;
  checks.Warning("cluster " + cluster.name,
                 "no retention runs, so the stores grow until `prune --yes` is run: add "
                 "`retention: {every: 1h}` to the cluster");
}

void CheckMemberDisk(repository::Environment env, const config::Config& config,
                     const config::Cluster& cluster, CheckResult& checks) {
  if (config.signing_key_file.empty()) return;  // a reader's verdict follows the keepers'
  if (const auto risk = agent::MemberDiskRisk(env, config, cluster))
    checks.Warning("cluster " + cluster.name, "not protected: " + risk->Sentence());
}

void CheckMembers(repository::Environment env, const config::Cluster& cluster,
                  CheckResult& checks) {
  const std::string what = "cluster " + cluster.name;
  const auto opened = agent::OpenCluster(env, cluster);
  if (!opened.ok()) return checks.Failed(what, base::Message(opened.status()));
  const std::vector<capture::MemberState> members = (*opened)->SurveyQuorum(kCheckTimeout);
  size_t responding = 0;
  std::string version;
  for (const capture::MemberState& member : members) {
    if (!member.status.ok()) {
      checks.Failed(what, fmt::format("{}: {}", member.endpoint, base::Message(member.status)));
      continue;
    }
    ++responding;
    version = member.version;
    if (absl::IsFailedPrecondition(member.quorum)) {
      checks.Failed(what, fmt::format("{}: {}", member.endpoint, base::Message(member.quorum)));
    }
    for (const std::string& error : member.errors)
      checks.Warning(what, fmt::format("{}: {}", member.endpoint, error));
  }
  if (responding == 0) return;

  const auto chosen = capture::ChooseArchiveSource(members);
  if (!chosen.ok()) return checks.Failed(what, base::Message(chosen.status()));
  checks.Ok(what, fmt::format("{} of {} endpoints respond, etcd {}", responding, members.size(),
                              version));
  // With auth enabled, Snapshot needs the root role; its first chunk shows whether we have it.
  const auto source = (*opened)->Only(chosen->endpoint);
  if (!source.ok()) return checks.Failed(what, base::Message(source.status()));
  checks.Status(what, agent::ProbeSnapshot(**source), "snapshots are permitted");
}

absl::StatusOr<stores::S3ProbeResult> ProbeBucket(repository::Environment env,
                                                  const config::Store& store) {
  ASSIGN_OR_RETURN(const auto bucket, repository::OpenBucket(env, store));
  return bucket->Probe(stores::Deadline::In(env.clock, kBucketProbeTimeout));
}

// Services refuse SHA-256 checksums with all kinds of errors, so only trying without them tells.
std::string FailureOfBucket(repository::Environment env, config::Store store,
                            const absl::Status& failure) {
  const bool md5_helps = !absl::IsDeadlineExceeded(failure) &&
                         !std::exchange(store.md5_checksums, true) && ProbeBucket(env, store).ok();
  return fmt::format(
      "{}{}", base::Message(failure),
      md5_helps ? "; uploads work with MD5: set `checksum: md5` (--store-option checksum=md5)"
                : "");
}

std::string RequestsText(const config::Policy& policy) {
  const config::MonthlyRequests first = config::RequestsOfKeeper(policy, true);
  const config::MonthlyRequests further = config::RequestsOfKeeper(policy, false);
  return fmt::format(
      "the policy makes about {:.1f} million PUT and LIST requests and {:.1f} million reads a "
      "month; each further keeper adds {:.1f} and {:.1f} million",
      first.writes / 1e6, first.reads / 1e6, further.writes / 1e6, further.reads / 1e6);
}

// Tries what backups will need of an S3 service.
void CheckBucket(repository::Environment env, const config::Store& store,
                 const config::Policy& policy, CheckResult& checks) {
  const std::string what = "store " + store.name;
  const auto probed = ProbeBucket(env, store);
  if (!probed.ok()) return checks.Failed(what, FailureOfBucket(env, store, probed.status()));
  const auto by = [](bool sha256) { return sha256 ? "SHA-256" : "MD5"; };
  checks.Ok(what, fmt::format("uploads ({}), multipart uploads ({}) and ranged reads work",
                              by(probed->features.checksums), by(probed->features.part_checksums)));
  checks.Ok(what,
            fmt::format("a request takes {} ms",
                        std::chrono::ceil<std::chrono::milliseconds>(probed->round_trip).count()));
  checks.Ok(what, RequestsText(policy));
  if (const std::string billing = config::BillingWarning(store); !billing.empty())
    checks.Warning(what, billing);
  if (!probed->overwrites) {
    checks.Warning(
        what,
        "objects cannot be overwritten, so a removed end of a log goes unnoticed, and `status` "
        "takes an idle cluster for unprotected: allow overwriting */log/head*.json");
  }
  if (!probed->sweep.ok()) {
    checks.Warning(what, fmt::format("abandoned multipart uploads cannot be removed, so give the "
                                     "bucket a lifecycle rule for them: {}",
                                     base::Message(probed->sweep)));
  }
}

void CheckStore(repository::Environment env, const config::Config& config,
                const config::Policy& policy, const repository::OpenedStore& store,
                CheckResult& checks) {
  const std::string what = "store " + store.name;
  if (store.store == nullptr) return checks.Failed(what, base::Message(store.status));
  const auto description = store.store->Describe(stores::Deadline::In(env.clock, kCheckTimeout));
  // A host that only reads needs no right to write.
  const config::Store& configured = *config.FindStore(store.name);
  const bool writes_to_bucket =
      configured.type == config::Store::Type::kS3 && !config.signing_key_file.empty();
  if (!description.ok() && writes_to_bucket)
    return checks.Failed(what, FailureOfBucket(env, configured, description.status()));
  if (!description.ok()) return checks.Failed(what, base::Message(description.status()));
  std::string where = description->where;
  if (description->free_bytes.has_value())
    where += fmt::format(", {} free", text::SizeText(*description->free_bytes));
  checks.Ok(what, where);
  for (const std::string& warning : description->warnings) checks.Warning(what, warning);

  if (writes_to_bucket) CheckBucket(env, configured, policy, checks);
  const base::Duration skew = description->clock_skew.value_or(base::Duration(0));
  if (std::chrono::abs(skew) > kStoreSkewMax) {
    checks.Failed(what, fmt::format("this machine's clock is {} {} the store's: synchronize it",
                                    text::SpanText(std::chrono::abs(skew)),
                                    skew < base::Duration(0) ? "ahead of" : "behind"));
  }
}

}  // namespace

void CheckResult::Ok(const std::string& what, std::string_view text) {
  lines_.push_back({"ok", what, std::string(text)});
}

void CheckResult::Warning(const std::string& what, std::string_view text) {
  lines_.push_back({"warning", what, std::string(text)});
}

void CheckResult::Failed(const std::string& what, std::string_view text) {
  lines_.push_back({"FAILED", what, std::string(text)});
}

void CheckResult::Status(const std::string& what, const absl::Status& status,
                         std::string_view text) {
  status.ok() ? Ok(what, text) : Failed(what, base::Message(status));
}

void CheckResult::Append(const CheckResult& more) {
  lines_.insert(lines_.end(), more.lines_.begin(), more.lines_.end());
}

absl::Status CheckResult::outcome() const {
  for (const Line& line : lines_) {
    if (line.result == "FAILED") return Failure(kUnreachable, "a check failed: " + line.what);
  }
  return absl::OkStatus();
}

CheckResult Check(repository::Environment env, const config::Config& config,
                  const CheckRequest& request) {
  CheckResult checks;
  checks.Ok("configuration", fmt::format("{}, {}", text::Counted(config.clusters.size(), "cluster"),
                                         text::Counted(config.stores.size(), "store")));
  for (const std::string& warning : request.config_warnings)
    checks.Warning("configuration", warning);
  CheckKeys(env, config, checks);
  CheckStateDir(env.files, config.state_dir, checks);
  for (const config::Cluster* cluster : request.clusters) {
    CheckClock(SavedState(env, config, *cluster).clock, *cluster, checks);
    CheckRetention(*cluster, checks);
    CheckMemberDisk(env, config, *cluster, checks);
    if (cluster->heartbeat_url.given()) {
      checks.Status("heartbeat URL", repository::ReadHeartbeatUrl(env, *cluster).status(),
                    "it can be read; only the daemon calls it");
    }
    CheckMembers(env, *cluster, checks);
    for (const repository::OpenedStore& store :
         repository::Repository::Of(env, config, *cluster).Connect()) {
      CheckStore(env, config, cluster->policy, store, checks);
    }
  }
  return checks;
}

nlohmann::json ToJson(const CheckResult& result) {
  nlohmann::json out = nlohmann::json::array();
  for (const CheckResult::Line& line : result.lines()) {
    out.push_back({{"result", line.result}, {"what", line.what}, {"text", line.text}});
  }
  return out;
}

}  // namespace ops

// check: is everything in place before it is needed? One line each.
#include "check.h"

#include <fmt/format.h>

#include <cmath>

#include "base/status.h"
#include "capture/cluster.h"
#include "commands.h"
#include "config/load.h"
#include "repository/store_setup.h"

namespace keeper {
namespace {

constexpr base::Duration kCheckTimeout = std::chrono::seconds(10);
constexpr base::Duration kStoreSkewMax = std::chrono::seconds(60);

constexpr base::Duration kProbeTimeout = std::chrono::minutes(1);

// Tries what backups will need of an S3 service.
void CheckBucket(const Session& session, const config::Store& store, Checks& checks) {
  const std::string what = "store " + store.name;
  const auto bucket = repository::OpenBucket(session.env, store);
  if (!bucket.ok()) return checks.Failed(what, std::string(base::Message(bucket.status())));
  const auto probed = (*bucket)->Probe(stores::Deadline::In(session.env.clock, kProbeTimeout));
  if (!probed.ok()) return checks.Failed(what, std::string(base::Message(probed.status())));
  const auto by = [](bool sha256) { return sha256 ? "SHA-256" : "MD5"; };
  checks.Ok(what, fmt::format("uploads ({}), multipart uploads ({}) and ranged reads work",
                              by(probed->features.checksums), by(probed->features.part_checksums)));
  if (!probed->sweep.ok()) {
    checks.Warning(what, fmt::format("abandoned multipart uploads cannot be removed, so give the "
                                     "bucket a lifecycle rule for them: {}",
                                     base::Message(probed->sweep)));
  }
}

void CheckRetention(const config::Cluster& cluster, Checks& checks) {
  if (cluster.retention.every > base::Duration(0)) return;
  checks.Warning("cluster " + cluster.name,
                 "no retention runs, so the stores grow until `prune --yes` is run: add "
                 "`retention: {every: 1h}` to the cluster");
}

void CheckStores(const Session& session, const config::Cluster& cluster, Checks& checks) {
  for (const repository::OpenedStore& store :
       repository::OpenStores(session.env, session.config, cluster)) {
    const std::string what = "store " + store.name;
    if (store.store == nullptr) {
      checks.Failed(what, std::string(base::Message(store.status)));
      continue;
    }
    const auto description =
        store.store->Describe(stores::Deadline::In(session.env.clock, kCheckTimeout));
    if (!description.ok()) {
      checks.Failed(what, std::string(base::Message(description.status())));
      continue;
    }
    std::string text = description->where;
    if (description->free_bytes.has_value()) {
      text += fmt::format(", {} free", SizeText(*description->free_bytes));
    }
    checks.Ok(what, text);
    for (const std::string& warning : description->warnings) checks.Warning(what, warning);
    // A host that only reads needs no right to write.
    const config::Store& configured = *session.config.FindStore(store.name);
    if (configured.type == config::Store::Type::kS3 && !session.config.signing_key_file.empty()) {
      CheckBucket(session, configured, checks);
    }
    if (description->clock_skew.has_value() &&
        std::chrono::abs(*description->clock_skew) > kStoreSkewMax) {
      checks.Failed(what,
                    fmt::format("this machine's clock is {} {} of its own: set it",
                                SpanText(std::chrono::abs(*description->clock_skew)),
                                *description->clock_skew < base::Duration(0) ? "ahead" : "behind"));
    }
  }
}

// As the daemon saw it: it alone can tell that a clock was set.
void CheckClock(const Session& session, const config::Cluster& cluster, Checks& checks) {
  const maintenance::ClockState clock = RememberedBy(session, cluster).clock;
  const std::string text = maintenance::ClockText(clock, cluster.retention);
  if (!text.empty()) return checks.Warning("clock", text);
  checks.Ok("clock", clock.looked == catalog::Time(0)
                         ? "no daemon has watched it yet"
                         : "as steady as the daemon could see, at " + MomentText(clock.looked));
}

void CheckCluster(const Session& session, const config::Cluster& cluster, Checks& checks) {
  const std::string what = "cluster " + cluster.name;
  const auto opened = repository::OpenCluster(session.env, cluster);
  if (!opened.ok()) return checks.Failed(what, std::string(base::Message(opened.status())));
  const std::vector<capture::MemberState> members = (*opened)->Survey(kCheckTimeout);
  size_t answering = 0;
  std::string version;
  for (const capture::MemberState& member : members) {
    if (!member.status.ok()) {
      checks.Failed(what, fmt::format("{}: {}", member.endpoint, base::Message(member.status)));
      continue;
    }
    ++answering;
    version = member.version;
    for (const std::string& error : member.errors) {
      checks.Warning(what, fmt::format("{}: {}", member.endpoint, error));
    }
  }
  if (answering == 0) return;  // each was told
  const auto chosen = capture::ChooseMember(members);
  if (!chosen.ok()) return checks.Failed(what, std::string(base::Message(chosen.status())));
  checks.Ok(what, fmt::format("{} of {} members, etcd {}", answering, members.size(), version));
  // Snapshot needs the root role where auth is on: the first piece of one says whether it is there.
  const auto client = (*opened)->Only(chosen->endpoint);
  if (!client.ok()) return checks.Failed(what, std::string(base::Message(client.status())));
  checks.Status(what, repository::ProbeSnapshot(**client), "a snapshot may be taken");
}

int RunChecks(const Invocation& invocation) {
  Session session;
  std::vector<const config::Cluster*> clusters;
  const int opened = OpenForClusters(invocation, &session, &clusters);
  if (opened != kOk) return opened;
  const auto loaded = config::Load(session.env.files, invocation.flags->String("config"));
  if (!loaded.ok()) return Fail(kUsage, base::Message(loaded.status()));
  const Checks checks = CheckAll(session, clusters, loaded->warnings);
  Print(session, checks.Json(), [&] { return Table(checks.rows()); });
  return checks.failed() ? kUnreachable : kOk;
}

}  // namespace

Checks CheckAll(const Session& session, const std::vector<const config::Cluster*>& clusters,
                const std::vector<std::string>& warnings) {
  Checks checks;
  checks.Ok("configuration", fmt::format("{} clusters, {} stores", session.config.clusters.size(),
                                         session.config.stores.size()));
  for (const std::string& warning : warnings) checks.Warning("configuration", warning);
  const auto writer = repository::LoadWriterKeys(session.env, session.config);
  if (session.config.signing_key_file.empty()) {
    checks.Ok("keys", "no signing key: this host only reads");
  } else {
    checks.Status(
        "keys", writer.status(),
        fmt::format("{} recipients, a signing key", session.config.encryption.recipients.size()));
  }
  const auto reader = repository::LoadReaderKeys(session.env, session.config);
  if (!reader.ok()) {
    checks.Failed("keys", std::string(base::Message(reader.status())));
  } else if (writer.ok() && !reader->identities.empty()) {
    bool opens = false;
    for (const vault::Identity& identity : reader->identities) {
      for (const vault::Recipient& recipient : writer->seal.recipients) {
        opens = opens || identity.recipient() == recipient;
      }
    }
    opens ? checks.Ok("keys", "the identity here opens what is written")
          : checks.Failed("keys",
                          "no identity in identity_file belongs to a recipient: what is "
                          "written could not be restored here");
  }
  const absl::Status state =
      base::MakeDirectories(session.env.files, session.config.state_dir, 0700);
  const auto free = state.ok() ? session.env.files.FreeBytes(session.config.state_dir)
                               : absl::StatusOr<uint64_t>(state);
  checks.Status("state directory", free.status(),
                free.ok() ? SizeText(*free) + " free" : std::string());
  for (const config::Cluster* cluster : clusters) {
    CheckClock(session, *cluster, checks);
    CheckRetention(*cluster, checks);
    CheckCluster(session, *cluster, checks);
    CheckStores(session, *cluster, checks);
  }
  return checks;
}

Command CheckCommand() {
  return {.name = "check",
          .usage = "[cluster]",
          .summary = "Check configuration, keys, clusters and stores",
          .run = RunChecks};
}

}  // namespace keeper

#include "restore/recovery.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "base/bytes.h"
#include "base/files.h"
#include "base/split.h"
#include "base/status.h"
#include "base/time_text.h"
#include "base/urls.h"
#include "bundle/check.h"
#include "restore/destination.h"
#include "restore/host_bundles.h"
#include "restore/members.h"

namespace restore {
namespace {

constexpr char kDefaultDataDir[] = "/var/lib/etcd";

HostBundle ReadBundle(repository::Fetcher& fetcher, const catalog::Object& object,
                      const catalog::Object& snapshot) {
  HostBundle read{.name = object.name, .host = *object.host, .origin = OriginOf(object)};
  const absl::Status status = [&]() -> absl::Status {
    ASSIGN_OR_RETURN(const std::string tar, fetcher.FetchBytes(object));
    ASSIGN_OR_RETURN(read.pods, bundle::StaticPodsOf(tar));
    ASSIGN_OR_RETURN(read.undecryptable, bundle::Undecryptable(tar, *snapshot.encryptions));
    return absl::OkStatus();
  }();
  read.unread = base::Message(status);
  return read;
}

std::string HostOfUrl(const std::string& url) {
  const auto parsed = base::ParseUrl(url);
  return parsed.ok() ? parsed->host : "";
}

// The manifest that starts `member` at the address that it is going to have.
const bundle::StaticPod* ManifestOf(const cluster::Member& member, const HostBundle& bundle) {
  for (const bundle::StaticPod& pod : bundle.pods) {
    if (!pod.IsEtcd() || pod.Flag("name") != member.name) continue;
    const std::string advertised = pod.Flag("initial-advertise-peer-urls");
    const std::vector<std::string_view> urls = base::SplitAtCommas(advertised);
    if (urls.empty() || std::is_permutation(urls.begin(), urls.end(), member.peer_urls.begin(),
                                            member.peer_urls.end())) {
      return &pod;
    }
  }
  return nullptr;
}

// Where a manifest belongs, also if the bundle was taken in the middle of an earlier runbook.
std::string RunningPath(const bundle::StaticPod& pod) {
  std::string folder = base::DirName(pod.path);
  if (folder.ends_with(bundle::kStoppedSuffix)) {
    folder.resize(folder.size() - bundle::kStoppedSuffix.size());
  }
  return base::JoinPath(folder, base::BaseName(pod.path));
}

absl::Status TakeManifest(const bundle::StaticPod& etcd, const HostBundle& bundle,
                          MemberPlan* member) {
  member->bundle = bundle.name;
  member->etcd_manifest = RunningPath(etcd);
  for (const bundle::StaticPod& pod : bundle.pods) {
    const std::string path = RunningPath(pod);
    std::vector<std::string>& others = member->other_manifests;
    if (pod.IsKubernetes() && base::DirName(path) == base::DirName(member->etcd_manifest) &&
        std::count(others.begin(), others.end(), path) == 0) {
      others.push_back(path);
    }
  }
  if (member->owner.empty()) member->owner = etcd.run_as;
  if (const std::string urls = etcd.Flag("advertise-client-urls"); !urls.empty()) {
    const std::vector<std::string_view> parts = base::SplitAtCommas(urls);
    member->client_urls.assign(parts.begin(), parts.end());
  }

  for (const auto& [flag, dir] :
       {std::pair("data-dir", &member->data_dir), std::pair("wal-dir", &member->wal_dir)}) {
    const std::string used = etcd.HostPath(etcd.Flag(flag));
    if (!dir->empty() && *dir != used && *dir != used + "/") {
      return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                              "--{} {}: member {} would not use it, because {} has {}; leave the "
                              "flag out",
                              flag, *dir, member->name, etcd.path, used.empty() ? "none" : used);
    }
    *dir = used;
  }
  return absl::OkStatus();
}

// Of a member without a manifest. Keepers that share a host name cannot be told apart by it.
std::string BundleByHostName(const cluster::Member& member,
                             const std::vector<HostBundle>& bundles) {
  std::vector<std::string> found;
  for (const HostBundle& bundle : bundles) {
    if (SameHost(bundle.host, member.name) ||
        SameHost(bundle.host, HostOfUrl(member.peer_urls[0]))) {
      found.push_back(bundle.name);
    }
  }
  return found.size() == 1 ? found[0] : "";
}

std::string GuessClientUrl(const std::string& peer_url, const std::vector<std::string>& endpoints,
                           bool host_is_shared) {
  const auto peer = base::ParseUrl(peer_url);
  if (!peer.ok() || peer->is_unix() || host_is_shared) return "";
  for (const std::string& endpoint : endpoints) {
    if (HostOfUrl(endpoint) == peer->host) return endpoint;
  }
  const bool tls = endpoints.empty() ? peer->tls() : endpoints[0].starts_with("https:");
  return fmt::format("{}://{}:2379", tls ? "https" : "http",
                     peer->host_port.substr(0, peer->host_port.rfind(':')));
}

// Empty where `object` has no such string.
std::string PlanString(const nlohmann::json& object, const std::string& name) {
  const auto found = object.find(name);
  return found != object.end() && found->is_string() ? found->get<std::string>() : std::string();
}

int64_t PlanNumber(const nlohmann::json& object, const std::string& name) {
  const auto found = object.find(name);
  return found != object.end() && found->is_number_integer() ? found->get<int64_t>() : 0;
}

}  // namespace

HostBundle ReadHostBundle(repository::Fetcher& fetcher, const catalog::HostBundles& host,
                          const catalog::RestorePoint& point) {
  const auto replayed_to = point.segments.empty() ? std::nullopt : std::optional(point.seen.to);
  std::optional<HostBundle> best;
  for (const catalog::Object* object :
       catalog::BundlesToTry(host, *point.base->encryptions, replayed_to)) {
    HostBundle read = ReadBundle(fetcher, *object, *point.base);
    read.newest = object == host.all.back();
    if (read.unread.empty() && read.undecryptable.empty()) return read;
    if (!best.has_value()) best = std::move(read);
  }
  return *std::move(best);
}

std::vector<HostBundle> ReadHostBundles(repository::Fetcher& fetcher,
                                        const catalog::Inventory& inventory,
                                        const catalog::RestorePoint& point) {
  std::vector<HostBundle> chosen;
  for (const catalog::HostBundles& host : HostsNewestFirst(inventory)) {
    chosen.push_back(ReadHostBundle(fetcher, host, point));
  }
  return chosen;
}

absl::StatusOr<std::vector<MemberPlan>> PlanMembers(const std::vector<cluster::Member>& members,
                                                    const std::vector<HostBundle>& bundles,
                                                    const std::vector<std::string>& endpoints,
                                                    const HostFlags& flags) {
  std::vector<MemberPlan> planned;
  for (const cluster::Member& member : members) {
    if (member.peer_urls.empty()) {
      return base::MakeStatus(absl::StatusCode::kInvalidArgument, "member {} has no peer URL",
                              member.name);
    }
  }
  for (const cluster::Member& member : members) {
    MemberPlan plan{.name = member.name,
                    .peer_urls = member.peer_urls,
                    .client_urls = member.client_urls,
                    .data_dir = flags.data_dir,
                    .wal_dir = flags.wal_dir,
                    .owner = flags.owner,
                    .bundle = BundleByHostName(member, bundles)};
    for (const HostBundle& bundle : bundles) {
      const bundle::StaticPod* etcd = ManifestOf(member, bundle);
      if (etcd == nullptr) continue;
      RETURN_IF_ERROR(TakeManifest(*etcd, bundle, &plan));
      break;
    }
    if (plan.data_dir.empty()) plan.data_dir = kDefaultDataDir;
    if (plan.client_urls.empty()) {
      const auto beside = std::count_if(members.begin(), members.end(), [&](const auto& other) {
        return HostOfUrl(other.peer_urls[0]) == HostOfUrl(member.peer_urls[0]);
      });
      const std::string url = GuessClientUrl(member.peer_urls[0], endpoints, beside > 1);
      if (!url.empty()) plan.client_urls.push_back(url);
    }
    planned.push_back(std::move(plan));
  }
  return planned;
}

std::vector<HostBundle> BundlesInUse(std::vector<HostBundle> bundles,
                                     const std::vector<MemberPlan>& members) {
  const auto has = [&](const std::string& name) {
    return std::any_of(members.begin(), members.end(),
                       [&](const MemberPlan& member) { return member.bundle == name; });
  };
  if (!has("")) std::erase_if(bundles, [&](const HostBundle& bundle) { return !has(bundle.name); });
  return bundles;
}

nlohmann::json AgreementJson(const Agreement& agreement) {
  nlohmann::json json = {
      {"cluster", agreement.cluster},   {"timeline", agreement.timeline.Name()},
      {"revision", agreement.revision}, {"bump_to", agreement.bump_to},
      {"token", agreement.token},       {"initial_cluster", agreement.initial_cluster}};
  if (agreement.state != 0) json["state"] = fmt::format("{:016x}", agreement.state);
  return json;
}

std::string OldDataName(const Agreement& agreement) {
  return std::string(kOldDataPrefix) + base::BaseName(agreement.token);
}

nlohmann::json PlanJson(const RecoveryPlan& plan) {
  nlohmann::json json = AgreementJson(plan.agreement);
  json["seen"] = base::Rfc3339(plan.seen);
  json["revisions_lost"] = nullptr;
  if (plan.loss.exact || plan.loss.revisions > 0) json["revisions_lost"] = plan.loss.revisions;
  json["loss_exact"] = plan.loss.exact;
  json["rollback"] = plan.rollback;
  json["data_dir"] = plan.members.front().data_dir;
  json["bytes_to_fetch"] = plan.bytes_to_fetch;
  json["proof_revision"] = plan.proof_revision;
  json["bundle"] = plan.bundles.empty() ? std::string() : plan.bundles.front().name;
  json["undecryptable"] = plan.undecryptable;
  for (const MemberPlan& member : plan.members) {
    json["members"][member.name] = fmt::format("{}", fmt::join(member.peer_urls, ","));
    json["hosts"][member.name] = {{"data_dir", member.data_dir},
                                  {"wal_dir", member.wal_dir},
                                  {"owner", member.owner},
                                  {"bundle", member.bundle}};
  }
  return json;
}

absl::StatusOr<PlanFile> ParsePlan(std::string_view text) {
  if (text.size() > kPlanBytesMax) return absl::InvalidArgumentError("it is larger than 1 MiB");
  const nlohmann::json json = nlohmann::json::parse(text, nullptr, /*allow_exceptions=*/false);
  if (!json.is_object()) return absl::InvalidArgumentError("it is not a JSON object");
  const auto timeline = catalog::Timeline::Parse(PlanString(json, "timeline"));
  PlanFile plan{.agreement = {.cluster = PlanString(json, "cluster"),
                              .timeline = timeline.value_or(catalog::Timeline()),
                              .revision = PlanNumber(json, "revision"),
                              .bump_to = PlanNumber(json, "bump_to"),
                              .token = PlanString(json, "token"),
                              .initial_cluster = PlanString(json, "initial_cluster")}};
  const bool has_state =
      !json.contains("state") || base::ParseHex16(PlanString(json, "state"), &plan.agreement.state);
  const Agreement& agreed = plan.agreement;
  for (const auto& [name, valid] :
       {std::pair("state", has_state), std::pair("timeline", timeline.has_value()),
        std::pair("revision", agreed.revision > 0), std::pair("bump_to", agreed.bump_to > 0),
        std::pair("token", !agreed.token.empty())}) {
    if (valid) continue;
    return base::MakeStatus(absl::StatusCode::kInvalidArgument, "\"{}\" is missing or invalid",
                            name);
  }

  ASSIGN_OR_RETURN(const auto members, ParseMembers(agreed.initial_cluster));
  const auto hosts = json.find("hosts");
  for (const cluster::Member& member : members) {
    // Plans of earlier releases have one data directory for all.
    const nlohmann::json& host =
        hosts != json.end() && hosts->contains(member.name) ? hosts->at(member.name) : json;
    plan.members.push_back({.name = member.name,
                            .peer_urls = member.peer_urls,
                            .data_dir = PlanString(host, "data_dir"),
                            .wal_dir = PlanString(host, "wal_dir"),
                            .owner = PlanString(host, "owner")});
  }
  return plan;
}

}  // namespace restore

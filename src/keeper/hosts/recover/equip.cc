#include "recover/equip.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/files.h"
#include "base/status.h"
#include "base/urls.h"
#include "bundle/check.h"
#include "config/units.h"
#include "recover/encryption.h"
#include "recover/secrets.h"
#include "recover/terms.h"
#include "restore/members.h"

namespace recover {
namespace {

// A name is the operator's to point elsewhere, and every host has the loopback address.
bool LacksAddress(const Host& host, const std::string& address) {
  return base::IsIpLiteral(address) && address != "127.0.0.1" && address != "::1" &&
         std::ranges::count(host.addresses, address) == 0;
}

// How many leading parts two addresses share, from two (a /16 of IPv4) to three; else 0.
int Nearness(const std::string& a, const std::string& b) {
  const auto parts = std::count_if(a.begin(), std::ranges::mismatch(a, b).in1,
                                   [](char c) { return c == '.' || c == ':'; });
  return parts < 2 ? 0 : std::min(static_cast<int>(parts), 3);
}

// One in the old one's network, else that by which the operator named the host, else the first.
std::string NewAddress(const Host& host, const std::string& destination, const std::string& old) {
  const std::string named = destination.substr(destination.rfind('@') + 1);
  const auto is_v6 = [](const std::string& one) { return one.find(':') != std::string::npos; };
  std::vector<std::string> family = host.addresses;
  std::erase_if(family, [&](const std::string& one) { return is_v6(one) != is_v6(old); });
  const auto best = std::ranges::max_element(family, {}, [&](const std::string& one) {
    return std::pair(Nearness(one, old), one == named);
  });
  return best == family.end() ? "" : *best;
}

// Certificates may be added to a CA's file while it is rotated.
absl::Status CheckAuthority(const Host& host, const Setup& own, const Known& known) {
  bool differs = false;
  for (const Bundle& bundle : known.bundles) {
    const std::string& path = bundle.setup.tls.ca_file;
    const std::string theirs = ContentOf(bundle.files, path);
    const std::string ours =
        ContentOf(host.files, own.tls.ca_file.empty() ? path : own.tls.ca_file);
    if (ours.empty() || theirs.empty()) continue;
    if (ours.find(theirs) != std::string::npos || theirs.find(ours) != std::string::npos) {
      return absl::OkStatus();
    }
    differs = true;
  }
  if (!differs) return absl::OkStatus();
  return absl::AlreadyExistsError(
      "the host has another CA than the backups: this store is of another cluster, or the host is");
}

bool HasPath(const FileSet& files, const std::string& path) {
  const auto below = files.lower_bound(path + "/");
  return files.contains(path) || (below != files.end() && below->first.starts_with(path + "/"));
}

void Install(const Put& put, Member* member) {
  member->files[put.path] = put.file;
  member->install.push_back(put);
}

// Of a file that the member has or gets. A link becomes a file.
void Rewrite(const std::string& path, const std::string& content, Member* member) {
  File file = member->files.at(path);
  file.content = content;
  if (!std::exchange(file.link, "").empty()) file.mode = 0600;
  Install({path, file, /*replace=*/true}, member);
}

// A manifest is held until its member is started.
void InstallDefinition(const Setup& setup, const File& file, Member* member) {
  const std::string path = setup.Definition();
  member->files.erase(path);
  Install({setup.service == Service::kUnit ? path : HeldPath(path), file, true}, member);
}

absl::Status SetFlag(const std::string& flag, const std::string& value, Member* member) {
  const Setup& setup = member->setup;
  const std::string path = setup.Definition();
  const std::string source = member->files.contains(path) ? path : HeldPath(path);
  File file = member->files.at(source);
  ASSIGN_OR_RETURN(file.content,
                   WithFlags(ContentOf(member->files, source), setup.service, {{flag, value}}));
  file.link.clear();
  InstallDefinition(setup, file, member);
  return absl::OkStatus();
}

// With it, the member would leave the others at its start, and serve beside them.
absl::Status TurnOffForceNewCluster(Member* member, Plan* plan) {
  const Setup& setup = member->setup;
  if (!setup.forces_new_cluster || member->treatment == Treatment::kPromote)
    return absl::OkStatus();
  RETURN_IF_ERROR(SetFlag("force-new-cluster", "false", member));
  plan->warnings.push_back(fmt::format("{}: --force-new-cluster is turned off in {}",
                                       member->seat.name, setup.Definition()));
  return absl::OkStatus();
}

// The kubelet's package brings a file for extra arguments that has none.
bool IsPlaceholder(const std::string& path, const File& file) {
  return IsKubeletArguments(path) &&
         std::ranges::all_of(bundle::ParseEnvironmentFile(file.content),
                             [](const bundle::Assignment& one) { return one.value.empty(); });
}

// Only certificates that the host's programs use: another may have been meant to expire.
absl::Status RenewCertificates(catalog::Time now, Member* member, Plan* plan) {
  const std::set<std::string> needed = NeededPaths(member->files);
  std::set<std::string> paths = needed;
  paths.insert({"/etc/kubernetes/admin.conf", "/etc/kubernetes/kubelet.conf",
                "/etc/kubernetes/pki/etcd/healthcheck-client.crt"});
  for (const Put& put : member->install) {
    if (put.path.starts_with("/var/lib/kubelet/pki/kubelet-client") && put.file.link.empty())
      paths.insert(put.path);
  }
  if (const auto config = KeeperConfigOf(member->files, member->setup)) {
    for (const config::Cluster& cluster : config->clusters) paths.insert(cluster.tls.cert_file);
  }

  for (const std::string& path : paths) {
    if (!member->files.contains(path)) continue;
    const absl::StatusOr<std::string> renewed = Renewed(member->files, path, now);
    if (!renewed.ok() && needed.contains(path)) return base::Annotate(renewed.status(), path);
    if (renewed.ok() && *renewed == ContentOf(member->files, path)) continue;
    plan->warnings.push_back(fmt::format(
        "{}: {}: {}", member->seat.name, path,
        renewed.ok() ? "its certificate is renewed for a year" : base::Message(renewed.status())));
    if (renewed.ok()) Rewrite(path, *renewed, member);
  }
  return absl::OkStatus();
}

// A manifest that the operator deleted stays deleted, unless the host has lost its member's too.
void InstallMissing(const FileSet& files, bool bare, Member* member) {
  const Setup setup = SetupOf(files, member->seat.peer_urls);
  const std::vector<std::string> held = setup.Manifests();
  const std::string keeper_folder = base::DirName(setup.keeper_config);
  const FileSet there = member->files;
  for (const auto& [bundled, file] : files) {
    const std::string path = RunningPath(bundled);
    const bool is_manifest = base::BaseName(base::DirName(path)) == "manifests";
    if (path == setup.Definition() && bare) {
      InstallDefinition(setup, file, member);
    } else if (bare && IsKubeletArguments(path) && !there.contains(path)) {
      Install({path, file, /*replace=*/true}, member);
    } else if (bare && IsKubeletArguments(path) && path != kKubeletFlags) {
      const std::string own = ContentOf(there, path);
      if (const std::string both = WithExtraArgumentsOf(own, file.content); both != own)
        Rewrite(path, both, member);
    } else if (HasPath(there, path) || HasPath(there, HeldPath(path))) {
      continue;
    } else if (!is_manifest) {
      if (base::DirName(path) != keeper_folder) Install({path, file}, member);
    } else if (std::ranges::count(held, path) == 0) {
      if (bare && !setup.manifest_copies.contains(path)) Install({path, file}, member);
    } else if (bare || path != setup.keeper_manifest) {
      Install({HeldPath(path), file}, member);
    }
  }
}

// Where this host's keeper listened; or where `other` does, but at an address of this host.
std::string ListenOf(const Host& host, const Member& member, const Bundle* bundle,
                     const FileSet& other) {
  std::optional<config::Config> config;
  if (bundle != nullptr) config = KeeperConfigOf(bundle->files, member.setup);
  if (!config.has_value()) config = KeeperConfigOf(other, member.setup);
  if (!config.has_value()) return "";
  const std::string address = HostOf({"http://" + config->listen});
  const bool foreign = LacksAddress(host, address) ||
                       (bundle != nullptr && address == HostOf(bundle->setup.member.peer_urls));
  if (!foreign || address == "0.0.0.0" || address == "::") return config->listen;
  return WithAddresses(config->listen, {{address, HostOf(member.seat.peer_urls)}});
}

// BundleFor() may give another member's.
const Bundle* OwnBundle(const Known& known, const Seat& seat) {
  const auto own = std::ranges::find_if(known.bundles, [&](const Bundle& bundle) {
    const engine::MemberSetup& member = bundle.setup.member;
    return SameUrls(member.peer_urls, seat.peer_urls) || member.name == seat.name ||
           std::ranges::count(seat.former_names, member.name) > 0;
  });
  return own == known.bundles.end() ? nullptr : &*own;
}

// Of the first host, or else the newest bundle, whose keeper has followed every `store move`.
const FileSet* FilesOfMovedKeeper(const Observations& seen, const LeftStores& left,
                                  const Setup& setup, const Plan& plan) {
  const auto has_moved = [&](const FileSet& files) {
    const std::optional<config::Config> config = KeeperConfigOf(files, setup);
    return config && config->FindCluster(left.cluster) != nullptr &&
           left.FindIn(*config) == nullptr;
  };
  for (const Member& other : plan.members) {
    const FileSet& files = seen.hosts.at(other.destination).files;
    if (has_moved(files)) return &files;
  }
  const auto bundle = std::ranges::find_if(seen.known.bundles, has_moved, &Bundle::files);
  return bundle == seen.known.bundles.end() ? nullptr : &bundle->files;
}

// A host that still has its keeper's keys goes before a bundle, which has none.
absl::Status InstallKeeper(const Observations& seen, const Request& request, const Bundle* bundle,
                           Member* member, Plan* plan) {
  const Setup& setup = member->setup;
  if (member->files.contains(setup.keeper_config)) {
    const std::optional<config::Config> kept = KeeperConfigOf(member->files, setup);
    if (const config::Store* old = kept ? request.left.FindIn(*kept) : nullptr)
      plan->warnings.push_back(member->seat.name + ": " + LeftBehindText(*old));
    return absl::OkStatus();
  }
  const auto has_config = [&](const Bundle* one) {
    return one != nullptr && KeeperConfigOf(one->files, setup).has_value();
  };
  const Bundle* const own = OwnBundle(seen.known, member->seat);
  const FileSet* source = nullptr;
  for (const Bundle& newest : seen.known.bundles) {
    if (source == nullptr && has_config(&newest) && (has_config(own) || has_config(bundle)))
      source = &newest.files;
  }
  bool from_kept_host = false;
  for (const Member& other : plan->members) {
    const FileSet& files = seen.hosts.at(other.destination).files;
    const bool had_keeper = source != nullptr || setup.keeper != Service::kUnknown;
    if (!had_keeper || from_kept_host || SignerOf(files, setup).empty()) continue;
    source = &files;
    from_kept_host = other.treatment == Treatment::kKeep;
  }
  if (source == nullptr) {
    if (setup.keeper == Service::kUnknown) return absl::OkStatus();
    plan->warnings.push_back(
        fmt::format("{}: no host and no bundle has {}, so its keeper is not started; set one up "
                    "with `engram-keeper init`",
                    member->seat.name, setup.keeper_config));
    member->setup.keeper = Service::kUnknown;
    return absl::OkStatus();
  }
  const std::string listen = ListenOf(seen.hosts.at(member->destination), *member,
                                      has_config(own) ? own : bundle, *source);
  ASSIGN_OR_RETURN(const KeeperFiles made,
                   KeeperFilesFrom({.own = has_config(own) ? &own->files : nullptr,
                                    .current = *source,
                                    .moved = FilesOfMovedKeeper(seen, request.left, setup, *plan),
                                    .left = request.left},
                                   setup, MovedAddresses(plan->members), listen, request.keys));
  for (const Put& put : made.install) Install(put, member);
  for (const std::string& warning : made.warnings)
    plan->warnings.push_back(member->seat.name + ": " + warning);
  for (const std::string& path : made.lacking) {
    if (member->files.contains(path)) continue;
    plan->warnings.push_back(fmt::format(
        "{}: its keeper needs {}, which no bundle has: put it there", member->seat.name, path));
  }
  return absl::OkStatus();
}

// Otherwise a keeper that stays would lose the cluster with its own member. Only whole endpoints
// are replaced: a store may still be at an old address.
void UpdateEndpoints(const Plan& plan, Member* member) {
  const std::string& path = member->setup.keeper_config;
  const std::optional<config::Config> config = KeeperConfigOf(member->files, member->setup);
  if (!config.has_value() || !member->files.contains(path)) return;
  const Renames moved = MovedAddresses(plan.members);
  Renames endpoints;
  for (const config::Cluster& cluster : config->clusters) {
    for (const auto* urls : {&cluster.endpoints, &cluster.metrics_endpoints}) {
      for (const std::string& url : *urls) {
        const std::string host_port =
            url.substr(url.find("://") + 3);  // the file may omit the rest
        endpoints[host_port] = WithAddresses(host_port, moved);
      }
    }
  }
  const std::string before = ContentOf(member->files, path);
  if (const std::string after = WithAddresses(before, endpoints); after != before)
    Rewrite(path, after, member);
}

std::string EncryptionConfigOf(const FileSet& files, const Setup& setup) {
  return ContentOf(files, setup.api_server.value_or(ApiServer()).encryption_config);
}

// The encryption configurations of other hosts that may be newer than this member's, newest first:
// those of members that serve, those that were changed since their bundles, and later bundles.
std::vector<std::string> NewerEncryptionConfigs(const Observations& seen, const Plan& plan,
                                                const Member& member, const Bundle* bundle) {
  std::vector<std::string> serving, others;
  for (const Member& other : plan.members) {
    const Host& host = seen.hosts.at(other.destination);
    const std::string live = EncryptionConfigOf(host.files, OwnSetup(host, other.seat));
    if (&other == &member || live.empty()) continue;
    const Bundle* const bundled = OwnBundle(seen.known, other.seat);
    if (other.treatment == Treatment::kKeep || (host.response && host.response->quorum)) {
      serving.push_back(live);
    } else if (bundled == nullptr || EncryptionConfigOf(bundled->files, bundled->setup) != live) {
      others.push_back(live);
    }
  }
  if (!serving.empty()) return serving;
  for (const Bundle& other : seen.known.bundles) {
    if (bundle != nullptr && other.taken > bundle->taken)
      others.push_back(EncryptionConfigOf(other.files, other.setup));
  }
  std::erase(others, "");
  return others;
}

// The others may have rotated the encryption key while this host was away. It then writes as they
// do, since they may have dropped its old key. A host that has kept its file and lacks no key may
// be ahead of them, and is left alone.
void TakeNewerKeys(const Observations& seen, const Bundle* bundle, Member* member, Plan* plan) {
  const std::string path = member->setup.api_server.value_or(ApiServer()).encryption_config;
  if (!member->files.contains(path)) return;
  const std::string own = ContentOf(member->files, path);
  const bool kept = seen.hosts.at(member->destination).files.contains(path);
  std::string merged = own;
  for (const std::string& newer : NewerEncryptionConfigs(seen, *plan, *member, bundle)) {
    if (newer == merged || ((kept || merged != own) && HasKeysOf(merged, newer))) continue;
    merged = merged == own ? WithProvidersOf(newer, own).value_or(kept ? own : newer)
                           : WithProvidersOf(merged, newer).value_or(merged);
  }
  if (merged == own) return;
  std::erase_if(member->install, [&](const Put& put) { return put.path == path; });
  Rewrite(path, merged, member);
  plan->warnings.push_back(
      fmt::format("{}: {} gets the keys that the other hosts use", member->seat.name, path));
}

Move MoveOf(const Observations& seen, const Bundle& bundle, const Member& member, const Plan& plan,
            catalog::Time now) {
  const engine::MemberSetup& from = bundle.setup.member;
  Move move{.from_name = from.name,
            .to_name = member.seat.name,
            .from_address = HostOf(from.peer_urls),
            .to_address = HostOf(member.seat.peer_urls),
            .others = MovedAddresses(plan.members),
            .now = now};
  for (const auto& [path, file] : member.files) {
    if (RunningPath(path) != bundle.setup.Definition()) move.present.insert(path);
  }
  const auto take_port = [&](const auto& theirs, const auto& own) {
    if (theirs.empty() || own.empty()) return;
    move.urls[theirs[0]] = WithAddresses(own[0], {{HostOf(own), HostOf(theirs)}});
  };
  const auto listed = std::ranges::find(seen.known.members, move.to_name, &catalog::Member::name);
  if (from.name != move.to_name && listed != seen.known.members.end()) {
    take_port(from.peer_urls, member.seat.peer_urls);
    take_port(from.client_urls, listed->client_urls);
  }
  return move;
}

void LeaveOutKeeper(Member* member) {
  Setup& setup = member->setup;
  std::erase_if(member->install, [&](const Put& put) {
    const bool goes = RunningPath(put.path) == setup.keeper_manifest || put.path == kKeeperDropIn;
    if (goes) member->files.erase(put.path);
    return goes;
  });
  setup.keeper = Service::kUnknown;
  setup.keeper_manifest.clear();
}

absl::Status EquipMember(const Observations& seen, const Request& request, Member* member,
                         Plan* plan) {
  const Host& host = seen.hosts.at(member->destination);
  const Seat& seat = member->seat;
  const bool bare = OwnSetup(host, seat).service == Service::kUnknown;
  const bool untouched = member->treatment == Treatment::kKeep && !bare;
  const Bundle* const bundle = BundleFor(seen.known, seat);
  member->files = host.files;
  if (bare)
    std::erase_if(member->files,
                  [](const auto& one) { return IsPlaceholder(one.first, one.second); });
  // Another member's files are for a host that has none of its own.
  if (bundle != nullptr && !untouched &&
      (bare || SameUrls(bundle->setup.member.peer_urls, seat.peer_urls))) {
    const Move move = MoveOf(seen, *bundle, *member, *plan, request.now);
    ASSIGN_OR_RETURN(FileSet files, Readdress(bundle->files, move));
    const bool other_machine =
        member->moves || move.from_address != move.to_address || move.from_name != move.to_name;
    FileSet own = host.files;
    const bool has_own_id = DropProviderId(&own);
    if ((other_machine || has_own_id) && DropProviderId(&files) && !has_own_id) {
      plan->warnings.push_back(seat.name +
                               ": its kubelet does not get the old machine's providerID; set its "
                               "own, unless the cloud controller does");
    }
    // They are InstallKeeper's to give, or to withhold.
    if (const auto config = KeeperConfigOf(files, bundle->setup)) {
      for (const std::string& path : OwnSecretFilesOf(*config)) files.erase(path);
    }
    InstallMissing(files, bare, member);
  }

  Setup& setup = member->setup = SetupOf(member->files, seat.peer_urls);
  if (setup.service == Service::kUnknown) {
    return absl::UnimplementedError(
        "neither its host nor a bundle has a static pod manifest or Engram's unit for it");
  }
  if (!setup.member.peer_urls.empty() && !SameUrls(setup.member.peer_urls, seat.peer_urls)) {
    return absl::FailedPreconditionError(
        fmt::format("no bundle has a manifest for its peer URL {}; put one on its host",
                    seat.peer_urls.front()));
  }
  setup.member.peer_urls = seat.peer_urls;
  // The packaged unit needs no drop-in, so only its configuration shows that a wiped host ran it.
  const bool had_keeper = bare && host.keeper_installed && bundle != nullptr &&
                          bundle->files.contains(setup.keeper_config);
  if (setup.keeper == Service::kUnknown && (host.keeper_unit || had_keeper))
    setup.keeper = Service::kUnit;
  if (setup.kubelet) {
    member->node = NodeNameOverride(member->files);
    if (member->node.empty()) member->node = config::LowerCase(host.hostname);
  }
  UpdateEndpoints(*plan, member);
  if (untouched && request.rehearsal) LeaveOutKeeper(member);
  if (untouched) return absl::OkStatus();

  if (setup.kubelet && bare && !member->files.contains(kKubeletConfig)) {
    return absl::FailedPreconditionError(
        fmt::format("neither its host nor its bundle has {}; copy it from another node, with "
                    "kubeadm-flags.env beside it",
                    kKubeletConfig));
  }
  for (const std::string& copy : setup.manifest_copies) {
    plan->warnings.push_back(fmt::format(
        "{}: the kubelet also reads the copy {}; if the member has to stop, it is renamed to .{}",
        seat.name, copy, base::BaseName(copy)));
  }
  RETURN_IF_ERROR(TurnOffForceNewCluster(member, plan));
  TakeNewerKeys(seen, bundle, member, plan);
  if (request.rehearsal) {
    LeaveOutKeeper(member);
  } else {
    RETURN_IF_ERROR(InstallKeeper(seen, request, bundle, member, plan));
  }
  RETURN_IF_ERROR(RenewCertificates(request.now, member, plan));
  // A host that has its member's definition has the rest as well, also after a kill.
  std::stable_partition(member->install.begin(), member->install.end(), [&](const Put& put) {
    return RunningPath(put.path) != setup.Definition();
  });
  return absl::OkStatus();
}

std::vector<std::string> UndecryptableBy(const FileSet& files, const std::set<std::string>& keys) {
  const auto tar = TarOf(files);
  const auto lacks = tar.ok() ? bundle::Undecryptable(*tar, keys) : tar.status();
  return lacks.ok() ? *lacks : std::vector{std::string(base::Message(lacks.status()))};
}

}  // namespace

Renames MovedAddresses(const std::vector<Member>& members) {
  Renames moved;
  for (const Member& member : members) {
    for (const std::string& address : member.seat.former_addresses) {
      moved[address] = HostOf(member.seat.peer_urls);
    }
  }
  for (const Member& member : members) moved.erase(HostOf(member.seat.peer_urls));
  return moved;
}

Setup OwnSetup(const Host& host, const Seat& seat) {
  Setup own = SetupOf(host.files, seat.peer_urls);
  const std::vector<std::string> packaged = {"http://127.0.0.1:2380"};
  const bool as_installed = own.service == Service::kUnit && own.member.peer_urls == packaged &&
                            seat.peer_urls != packaged && !host.has_data;
  return as_installed ? Setup() : own;
}

absl::StatusOr<Seat> SeatOn(const Host& host, const Roster::Entry& entry, const Known& known) {
  Seat seat = entry.seat;
  const Setup own = OwnSetup(host, seat);
  RETURN_IF_ERROR(CheckAuthority(host, own, known));
  if (own.service != Service::kUnknown) {
    if (own.member.peer_urls.empty() || SameUrls(own.member.peer_urls, seat.peer_urls)) return seat;
    return absl::AlreadyExistsError(
        fmt::format("the host is set up for another member ({} at {}): check --host and the store",
                    own.member.name, own.member.peer_urls.front()));
  }

  const std::string old = HostOf(seat.peer_urls);
  if (entry.named && LacksAddress(host, old)) {
    const std::string address = NewAddress(host, entry.destination, old);
    if (address.empty()) return absl::FailedPreconditionError("the host has no address for it");
    for (std::string& url : seat.peer_urls) url = WithAddresses(url, {{old, address}});
    seat.former_addresses.push_back(old);
  }
  // kubeadm names a member after its node, and the kubelet names the node after its host.
  const Bundle* const bundle = BundleFor(known, seat);
  const bool follows_host = bundle != nullptr && bundle->setup.kubelet &&
                            NodeNameOverride(bundle->files).empty() &&
                            restore::SameHost(bundle->host, bundle->setup.member.name);
  const std::string node = config::LowerCase(host.hostname);
  if (follows_host && seat.name != node)
    seat.former_names.push_back(std::exchange(seat.name, node));
  return seat;
}

std::vector<Bundle> BorrowedBundles(const Observations& seen, const Roster& roster) {
  std::vector<Bundle> bundles;
  bool needed = false;
  for (const Roster::Entry& entry : roster.entries) {
    const Host& host = seen.hosts.at(entry.destination);
    const Setup setup = OwnSetup(host, entry.seat);
    needed = needed || (host.reached.ok() && setup.service == Service::kUnknown);
    if (setup.service != Service::kUnit || !host.mismatch.empty()) continue;
    std::set<std::string> paths = NeededPaths(host.files);
    paths.insert({kUnitSettings, kKeeperDropIn, setup.keeper_config});
    // With the CA's key, the other host gets certificates of its own.
    paths.insert(setup.tls.ca_file.substr(0, setup.tls.ca_file.rfind('.')) + ".key");
    FileSet files = host.files;
    std::erase_if(files, [&](const auto& file) {
      return !paths.contains(file.first) && base::DirName(file.first) != kUnitDropIns;
    });
    bundles.push_back({.host = host.hostname, .files = std::move(files), .setup = setup});
  }
  return needed ? bundles : std::vector<Bundle>();
}

absl::Status Equip(const Observations& seen, const Request& request, Plan* plan) {
  for (Member& member : plan->members) {
    RETURN_IF_ERROR(base::Annotate(EquipMember(seen, request, &member, plan), member.seat.name));
  }
  return absl::OkStatus();
}

absl::Status RaiseQuotas(uint64_t db_bytes, Plan* plan) {
  for (Member& member : plan->members) {
    uint64_t& quota = member.setup.quota_bytes;
    const auto is_definition = [&](const Put& put) {
      return RunningPath(put.path) == member.setup.Definition();
    };
    if (quota == 0 || quota > db_bytes || std::ranges::none_of(member.install, is_definition))
      continue;
    quota = 2 * db_bytes;
    RETURN_IF_ERROR(SetFlag("quota-backend-bytes", std::to_string(quota), &member));
    plan->warnings.push_back(
        fmt::format("{}: its --quota-backend-bytes is raised to {}, so that the restored data fits",
                    member.seat.name, quota));
  }
  return absl::OkStatus();
}

absl::Status CheckDecrypts(const std::set<std::string>& prefixes, const Plan& plan) {
  for (const Member& member : plan.members) {
    if (!member.setup.api_server.has_value()) continue;
    const std::vector<std::string> lacks = UndecryptableBy(member.files, prefixes);
    if (lacks.empty()) continue;
    return absl::AlreadyExistsError(
        fmt::format("{} could not decrypt the restored values ({}): give its API server that key, "
                    "or stop the members to roll back without it",
                    member.seat.name, lacks.front()));
  }
  return absl::OkStatus();
}

absl::Status AllowPlainText(const FileSet& then, Plan* plan) {
  const std::optional<ApiServer> old = SetupOf(then).api_server;
  for (Member& member : plan->members) {
    const std::string path = member.setup.api_server.value_or(ApiServer()).encryption_config;
    if (!old.has_value() || !member.files.contains(path)) continue;
    const std::string config = ContentOf(member.files, path);
    const auto both = WithPlainTextOf(config, ContentOf(then, old->encryption_config));
    if (!both.ok()) return base::Annotate(both.status(), member.seat.name + ": " + path);
    if (*both == config) continue;
    Rewrite(path, *both, &member);
    plan->warnings.push_back(
        fmt::format("{}: {} gets the provider `identity`, since restored values may be in plain "
                    "text: rewrite them, and remove it again",
                    member.seat.name, path));
  }
  plan->steps = StepsOf(*plan);
  return absl::OkStatus();
}

absl::Status UseSecretsOf(const FileSet& files, const std::string& prefix, Plan* plan) {
  const std::string theirs =
      ContentOf(files, SetupOf(files).api_server.value_or(ApiServer()).encryption_config);
  for (Member& member : plan->members) {
    const std::string path = member.setup.api_server.value_or(ApiServer()).encryption_config;
    if (!member.files.contains(path)) continue;
    const std::string config = ContentOf(member.files, path);
    const auto changed = WithSecretsOf(config, theirs, prefix);
    if (!changed.ok()) return base::Annotate(changed.status(), member.seat.name + ": " + path);
    if (*changed == config) continue;
    Rewrite(path, *changed, &member);
    plan->warnings.push_back(
        fmt::format("{}: {} gets another secret for `{}`, since the restored values need that one",
                    member.seat.name, path, prefix));
  }
  plan->steps = StepsOf(*plan);
  return absl::OkStatus();
}

void AddDecryptionKeys(const std::set<std::string>& prefixes, const std::vector<FileSet>& bundles,
                       Plan* plan) {
  for (Member& member : plan->members) {
    if (!member.setup.api_server.has_value()) continue;
    const std::string& path = member.setup.api_server->encryption_config;
    std::vector<std::string> lacks = UndecryptableBy(member.files, prefixes);
    for (const FileSet& bundle : bundles) {
      const std::optional<ApiServer> old = SetupOf(bundle).api_server;
      if (lacks.empty() || !old.has_value() || !member.files.contains(path)) continue;
      const auto both =
          WithProvidersOf(ContentOf(member.files, path), ContentOf(bundle, old->encryption_config));
      if (!both.ok()) continue;  // the warning below says what is lacking
      FileSet with = member.files;
      with[path] = {.content = *both};
      std::vector<std::string> still = UndecryptableBy(with, prefixes);
      if (still.size() >= lacks.size()) continue;
      lacks = std::move(still);
      Rewrite(path, *both, &member);
      plan->warnings.push_back(fmt::format(
          "{}: {} gets earlier keys from a bundle, for decryption only", member.seat.name, path));
    }
    for (const std::string& what : lacks) {
      plan->warnings.push_back(
          fmt::format("{}: restored values cannot be decrypted: {}", member.seat.name, what));
    }
  }
  plan->steps = StepsOf(*plan);
}

}  // namespace recover

#include "recover/assume.h"

#include <fmt/format.h>

#include <algorithm>
#include <tuple>

#include "base/status.h"
#include "base/urls.h"
#include "restore/members.h"

namespace recover {
namespace {

constexpr char kDefaultDataDir[] = "/var/lib/etcd";

// Keepers that share a host name cannot be told apart by it.
std::string BundleByHostName(const Seat& seat, const std::vector<Bundle>& bundles) {
  const auto is_its = [&](const Bundle& bundle) {
    return restore::SameHost(bundle.host, seat.name) ||
           restore::SameHost(bundle.host, HostOf(seat.peer_urls));
  };
  return std::ranges::count_if(bundles, is_its) == 1 ? std::ranges::find_if(bundles, is_its)->name
                                                     : "";
}

// Only a definition that starts the member at the address that it is going to have counts.
void TakeOwnBundle(const std::vector<Bundle>& bundles, Member* member) {
  const Seat& seat = member->seat;
  member->bundle = BundleByHostName(seat, bundles);
  for (const Bundle& bundle : bundles) {
    const Setup setup = SetupOf(bundle.files, seat.peer_urls);
    if (setup.service == Service::kUnknown || setup.member.name != seat.name) continue;
    if (!setup.member.peer_urls.empty() && !SameUrls(setup.member.peer_urls, seat.peer_urls))
      continue;
    member->bundle = bundle.name;
    member->setup = setup;
    break;
  }
  member->setup.member.name = seat.name;
  member->setup.member.peer_urls = seat.peer_urls;
}

absl::Status TakeHostFlags(const HostFlags& flags, Setup* setup) {
  engine::MemberSetup& member = setup->member;
  if (!flags.owner.empty()) member.owner = flags.owner;
  for (const auto& [flag, given, used] : {std::tuple("data-dir", &flags.data_dir, &member.data_dir),
                                          std::tuple("wal-dir", &flags.wal_dir, &member.wal_dir)}) {
    if (given->empty() || *given == *used + "/") continue;
    if (setup->service == Service::kStaticPod && *given != *used) {
      return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                              "--{} {}: member {} would not use it, because {} has {}; leave the "
                              "flag out",
                              flag, *given, member.name, member.etcd_manifest,
                              used->empty() ? "none" : *used);
    }
    *used = *given;
  }
  if (member.data_dir.empty()) member.data_dir = kDefaultDataDir;
  return absl::OkStatus();
}

std::string GuessClientUrl(const std::string& peer_url, const std::vector<std::string>& endpoints,
                           bool host_is_shared) {
  const auto peer = base::ParseUrl(peer_url);
  if (!peer.ok() || peer->is_unix() || host_is_shared) return "";
  for (const std::string& endpoint : endpoints) {
    if (HostOf({endpoint}) == peer->host) return endpoint;
  }
  const bool tls = endpoints.empty() ? peer->tls() : endpoints[0].starts_with("https:");
  return fmt::format("{}://{}:2379", tls ? "https" : "http",
                     peer->host_port.substr(0, peer->host_port.rfind(':')));
}

}  // namespace

absl::Status Assume(const Assumptions& assumed, Plan* plan) {
  for (Member& member : plan->members) {
    TakeOwnBundle(assumed.bundles, &member);
    RETURN_IF_ERROR(TakeHostFlags(assumed.flags, &member.setup));
    if (member.treatment != Treatment::kKeep) member.install.emplace_back();

    const std::vector<std::string>& peer_urls = member.seat.peer_urls;
    std::vector<std::string>& urls = member.setup.member.client_urls;
    const auto listed = std::ranges::find(assumed.listed, peer_urls, &catalog::Member::peer_urls);
    if (urls.empty() && listed != assumed.listed.end()) urls = listed->client_urls;
    const auto beside = std::ranges::count(plan->members, HostOf(peer_urls), [](const Member& one) {
      return HostOf(one.seat.peer_urls);
    });
    const std::string guess = GuessClientUrl(peer_urls.front(), assumed.endpoints, beside > 1);
    if (urls.empty() && !guess.empty()) urls.push_back(guess);
  }
  plan->by_hand = true;
  plan->steps = StepsOf(*plan);
  return absl::OkStatus();
}

}  // namespace recover

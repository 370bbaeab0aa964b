#include "restore/host_bundles.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>

#include "base/status.h"
#include "catalog/breaks.h"
#include "catalog/bundle_order.h"
#include "catalog/timetable.h"
#include "catalog/windows.h"
#include "restore/members.h"
#include "text/escape.h"

namespace restore {
namespace {

// Whether a control plane of the same host name has had another keeper since. That is this host
// with a later state directory, or a namesake.
bool MayHaveSucceeded(const catalog::Object& first, const catalog::Object& last) {
  return !first.programs->empty() && !first.programs->contains(std::string(catalog::kNoProgram)) &&
         *first.writer != *last.writer && *first.host == *last.host &&
         catalog::PlaceInOrder(first) > catalog::PlaceInOrder(last);
}

}  // namespace

std::vector<catalog::HostBundles> HostsNewestFirst(const catalog::Inventory& inventory) {
  std::vector<catalog::HostBundles> hosts = catalog::BundlesByHost(inventory);
  std::ranges::stable_sort(hosts, std::greater<>(), [](const catalog::HostBundles& host) {
    return catalog::PlaceInOrder(*host.all.back());
  });
  return hosts;
}

absl::StatusOr<PickedBundle> PickBundle(const catalog::Inventory& inventory, const ThisHost& host) {
  const std::vector<catalog::HostBundles> groups = HostsNewestFirst(inventory);
  if (groups.empty()) return absl::NotFoundError("there is no bundle");
  catalog::KeyNames keys;
  for (const catalog::Timeline& timeline : inventory.timelines) {
    if (const auto* snapshot = catalog::NewestSnapshot(inventory, timeline))
      keys = *snapshot->encryptions;
  }
  const auto pick = [&](const catalog::HostBundles& group, bool own) {
    return PickedBundle{catalog::BundlesToTry(group, keys).front(), group, own};
  };

  std::vector<const catalog::HostBundles*> named;
  for (const catalog::HostBundles& group : groups) {
    const auto ours = [&](const catalog::Object* bundle) { return *bundle->writer == host.writer; };
    const auto succeeds = [&](const catalog::HostBundles& other) {
      return MayHaveSucceeded(*other.all.front(), *group.all.back());
    };
    if (std::ranges::any_of(group.all, ours) && std::ranges::none_of(groups, succeeds))
      return pick(group, true);
    if (SameHost(*group.all.back()->host, host.name)) named.push_back(&group);
  }
  // Beside a state directory that wrote none, a namesake may be another keeper on this host.
  if (named.size() == 1) return pick(*named[0], host.writer.empty());
  if (groups.size() == 1) return pick(groups[0], false);

  std::string candidates;
  for (const auto& group : groups) {
    const catalog::Object& newest = *pick(group, false).object;
    candidates += fmt::format("\n  --point {}  # {}, {}", text::ShellQuote(newest.name),
                              OriginOf(newest), catalog::TimeText(newest.last_seen.to));
  }
  return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                          "cannot tell which bundle belongs to this host ({}); choose one:{}",
                          host.name, candidates);
}

std::string OriginOf(const catalog::Object& bundle) {
  return bundle.host->empty() ? "writer " + *bundle.writer : "host " + text::Escape(*bundle.host);
}

}  // namespace restore

#include "restore/host_bundles.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/status.h"
#include "catalog/timetable.h"
#include "restore/members.h"
#include "text/escape.h"

namespace restore {

std::vector<std::vector<const catalog::Object*>> BundlesByWriter(
    const catalog::Inventory& inventory) {
  std::vector<const catalog::Object*> bundles;
  for (auto o = inventory.objects.rbegin(); o != inventory.objects.rend(); ++o) {
    if (o->kind == catalog::Kind::kBundle && o->Available()) bundles.push_back(&*o);
  }
  std::stable_sort(bundles.begin(), bundles.end(),
                   [](const auto* a, const auto* b) { return a->last_seen.to > b->last_seen.to; });

  std::vector<std::vector<const catalog::Object*>> groups;
  for (const catalog::Object* bundle : bundles) {
    auto group = std::find_if(groups.begin(), groups.end(),
                              [&](const auto& g) { return *g.front()->writer == *bundle->writer; });
    if (group == groups.end()) group = groups.emplace(groups.end());
    group->push_back(bundle);
  }
  return groups;
}

absl::StatusOr<PickedBundle> PickBundle(const catalog::Inventory& inventory, const ThisHost& host) {
  const auto groups = BundlesByWriter(inventory);
  if (groups.empty()) return absl::NotFoundError("there is no bundle");
  std::vector<const catalog::Object*> named;
  for (const auto& group : groups) {
    const catalog::Object* newest = group.front();
    if (*newest->writer == host.writer) return PickedBundle{.object = newest, .own = true};
    if (SameHost(*newest->host, host.name)) named.push_back(newest);
  }
  // Beside a state directory that wrote none, a namesake may be another keeper on this host.
  if (named.size() == 1) return PickedBundle{.object = named[0], .own = host.writer.empty()};
  if (groups.size() == 1) return PickedBundle{.object = groups[0].front()};

  std::string candidates;
  for (const auto& group : groups) {
    const catalog::Object& newest = *group.front();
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

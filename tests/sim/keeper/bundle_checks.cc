// The checks of Checker about the keys that encrypt Secrets. They read the bundles themselves, not
// what the catalog says of them.
#include <fmt/format.h>

#include <algorithm>
#include <string_view>
#include <utility>

#include "checker.h"

namespace keeper_sim {
namespace {

std::set<std::string> KeysNamedIn(std::string_view tar) {
  constexpr std::string_view kBeforeName = "{name: ";
  std::set<std::string> names;
  for (size_t at = tar.find(kBeforeName); at != tar.npos; at = tar.find(kBeforeName, at)) {
    at += kBeforeName.size();
    names.emplace(tar.substr(at, tar.find(',', at) - at));
  }
  return names;
}

}  // namespace

std::string Checker::KeyAt(const Point& point) const {
  return EncryptionKeyOf(world_.site.cluster.eras()[point.era].revisions.at(point.revision).keys);
}

std::set<std::string> Checker::KeysInBundles(const ops::Backups& backups) {
  std::set<std::string> keys = {""};
  for (const catalog::Object& object : backups.inventory().objects) {
    if (object.kind != catalog::Kind::kBundle || !object.Available()) continue;
    if (!bundle_keys_.contains(object.plain_sha256)) {
      const absl::StatusOr<std::string> tar = backups.NewFetcher().FetchBytes(object);
      if (!tar.ok()) continue;
      bundle_keys_[object.plain_sha256] = KeysNamedIn(*tar);
    }
    const std::set<std::string>& named = bundle_keys_.at(object.plain_sha256);
    keys.insert(named.begin(), named.end());
  }
  return keys;
}

void Checker::CheckKeysAreKept() {
  if (!backups_.has_value() || !world_.shape().bundles) return;
  const std::set<std::string> before = std::exchange(bundled_keys_, KeysInBundles(*backups_));
  std::set<Point> kept;
  for (const catalog::Object& object : backups_->inventory().objects) {
    const std::optional<Point> point = PointOf(object);
    if (point.has_value() && object.Available()) kept.insert(*point);
  }
  for (const auto& [point, timeline] : points_) {
    if (PolicyKeeps(point)) kept.insert(point);
  }
  for (const std::string& key : before) {
    if (bundled_keys_.contains(key)) continue;
    ++probes_["encryption keys that expired"];
    const auto needs = std::ranges::find(kept, key, [&](const Point& one) { return KeyAt(one); });
    if (needs == kept.end() || AnyFlipped()) continue;
    Fail(4, fmt::format("revision {} of era {} is kept, but no bundle with its {} is",
                        needs->revision, needs->era, key));
  }
}

// A member that lags may have a Secret whose key the hosts have dropped. `backup` warns of that.
void Checker::ExpectKeyIsStored(const ops::Backups& alone, const catalog::Object& snapshot) {
  const std::string key = KeyAt(*PointOf(snapshot));
  if (key != world_.site.cluster.encryption_key()) return;
  ++probes_["backups of an encrypted Secret"];
  if (KeysInBundles(alone).contains(key) || AnyDamage()) return;
  Fail(4, fmt::format("`backup` succeeded, but a store lacks {} for {}", key, snapshot.name));
}

void Checker::ExpectNewestSnapshotDecrypts(const std::string& who) {
  if (!backups_.has_value() || !world_.shape().bundles || AnyFlipped()) return;
  std::optional<Point> newest;
  for (const catalog::Object& object : backups_->inventory().objects) {
    if (object.Available()) newest = std::max(newest, PointOf(object));
  }
  if (!newest.has_value() || bundled_keys_.contains(KeyAt(*newest))) return;
  Fail(8, fmt::format("{} says protected, but no bundle has {}", who, KeyAt(*newest)));
}

}  // namespace keeper_sim

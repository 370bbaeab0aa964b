#include "catalog/suspicion.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <map>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "catalog/prefixes.h"

namespace catalog {
namespace {

// Counts the keys of prefixes that a snapshot does not count apart, because there are too many.
constexpr char kUncountedPrefixes[] = "(other)";

// Kubernetes deletes these when they are old, so they are not even part of the total.
constexpr std::string_view kExpiringResources[] = {
    "certificatesigningrequests", "events", "leases", "masterleases", "peerserverleases",
    "podcertificaterequests"};
// No controller deletes these in bulk. Any other resource, custom ones too, may be emptied by one.
constexpr std::string_view kLastingResources[] = {"apiextensions.k8s.io",
                                                  "clusterrolebindings",
                                                  "clusterroles",
                                                  "configmaps",
                                                  "daemonsets",
                                                  "deployments",
                                                  "namespaces",
                                                  "persistentvolumeclaims",
                                                  "persistentvolumes",
                                                  "rolebindings",
                                                  "roles",
                                                  "secrets",
                                                  "serviceaccounts",
                                                  "services",
                                                  "statefulsets"};

bool IsAmong(std::span<const std::string_view> resources, std::optional<std::string_view> one) {
  return std::ranges::find(resources, one) != resources.end();
}

uint64_t CountIn(const std::map<std::string, uint64_t>& counts, const std::string& prefix) {
  const auto found = counts.find(prefix);
  return found == counts.end() ? 0 : found->second;
}

// The keys that a snapshot has of what an earlier one counted as `name`. Stores of formats 1 and 2
// name every prefix.
uint64_t KeysNamed(const Object& full, const std::string& name) {
  if (const auto same = full.prefix_counts.find(name);
      same != full.prefix_counts.end() && SmallNameOf(name).empty()) {
    return same->second;
  }
  const std::string group = PrefixName(name, kPrefixKeysMin);
  const std::string small = SmallNameOf(group);
  return small.empty() ? 0
                       : CountIn(full.prefix_counts, group) + CountIn(full.prefix_counts, small);
}

bool LostShare(uint64_t before, uint64_t now, double share) {
  return before > now && static_cast<double>(before - now) > share * static_cast<double>(before);
}

std::string Lost(const std::string& what, uint64_t before, uint64_t now) {
  return fmt::format("{}: {} keys of {} are gone", what, before - now, before);
}

uint64_t KeysOf(const Object& full, std::string_view resource) {
  for (const auto& [prefix, count] : full.prefix_counts) {
    if (ResourceOfPrefix(prefix) == resource) return count;
  }
  return 0;
}

// The keys of a snapshot, but for the expiring resources and the `leased` keys.
uint64_t LastingKeys(const Object& full, const std::map<std::string, uint64_t>& leased,
                     bool without_jobs) {
  uint64_t expiring = without_jobs ? KeysOf(full, "jobs") + KeysOf(full, "pods") : 0;
  for (const auto& [prefix, count] : full.prefix_counts) {
    expiring +=
        IsAmong(kExpiringResources, ResourceOfPrefix(prefix)) ? count : CountIn(leased, prefix);
  }
  return full.key_count - std::min(full.key_count, expiring);
}

}  // namespace

std::string Suspicion(const Object& before, const Object& full, const SuspicionLimits& limits) {
  if (before.timeline != full.timeline || before.last_revision > full.last_revision) return "";
  std::vector<std::string> reasons;
  // Finished Jobs are cleaned up in bulk, with their pods.
  const bool jobs_went = KeysOf(full, "jobs") < KeysOf(before, "jobs");
  const uint64_t keys_before = LastingKeys(before, before.leased_counts, jobs_went);
  // Earlier releases did not count leased keys, which must then be counted on both sides.
  const auto& leased_now = before.leased_counts.empty() ? before.leased_counts : full.leased_counts;
  const uint64_t keys_now = LastingKeys(full, leased_now, jobs_went);
  const bool most =
      keys_before >= limits.keys_min && LostShare(keys_before, keys_now, limits.share);
  if (most) reasons.push_back(Lost("in all", keys_before, keys_now));

  for (const auto& [prefix, all] : before.prefix_counts) {
    const std::optional<std::string_view> resource = ResourceOfPrefix(prefix);
    if (prefix == kUncountedPrefixes || IsAmong(kExpiringResources, resource)) continue;
    // Format 2 stored a prefix that is not text with replacement characters.
    if (NamesSmallPrefixes(prefix) || prefix.find("\uFFFD") != std::string::npos) continue;
    // Such a prefix raises no alarm, but says where the keys went.
    if (!most && resource.has_value() && !IsAmong(kLastingResources, resource)) continue;
    const uint64_t count = all - std::min(all, CountIn(before.leased_counts, prefix));
    const uint64_t now = KeysNamed(full, prefix);
    // Which prefixes are counted apart differs from one snapshot to the next.
    if (now == 0 && CountIn(full.prefix_counts, kUncountedPrefixes) >= limits.vanished_keys_min) {
      continue;
    }
    if (now == 0 && count >= limits.vanished_keys_min) {
      reasons.push_back(fmt::format("{}: all {} keys are gone", prefix, count));
    } else if (count >= limits.prefix_keys_min && LostShare(count, now, limits.share)) {
      reasons.push_back(Lost(prefix, count, now));
    }
  }
  // More than a few prefixes tell no more than their number does.
  constexpr size_t kNamed = 5;
  if (const size_t count = reasons.size(); count > kNamed) {
    reasons.resize(kNamed);
    reasons.push_back(fmt::format("and {} more prefixes", count - kNamed));
  }
  return fmt::format("{}", fmt::join(reasons, "; "));
}

}  // namespace catalog

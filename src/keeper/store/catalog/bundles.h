// Which bundle goes with which restore point. Pure functions, thread-safe; pointers into the
// inventory are valid as long as it is unchanged.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "catalog/inventory.h"
#include "catalog/risk.h"

namespace catalog {

// Among the `encryptions` of every bundle whose keys were recorded. Earlier releases recorded none.
inline constexpr std::string_view kNoEncryption = "identity";
// The `programs` of a bundle that is known to have none.
inline constexpr std::string_view kNoProgram = "none";

// Value prefixes, as in Object::encryptions.
using KeyNames = std::set<std::string>;
// Those of `needed` that the bundle is not known to decrypt.
KeyNames KeysNotIn(const Object& bundle, KeyNames needed);

// The <n> of "<utc>-<n>.tar.zst". It orders a writer's bundles, whatever the clock shows.
uint64_t NumberOfBundle(const Object& bundle);
// Lower numbers are those of releases up to 0.3, which count anew on each timeline.
inline constexpr uint64_t kBundleNumberMin = 1'000'000'000;

// The usable bundles of one host: those of one writer, and of the writers that took its place.
struct HostBundles {
  std::vector<const Object*> all;                   // in the order in which they were taken
  std::map<const Object*, std::string> incomplete;  // and why
  const Object* last_whole = nullptr;

  bool Whole(const Object* bundle) const { return !incomplete.contains(bundle); }
};
std::vector<HostBundles> BundlesByHost(const Inventory& inventory);

// Whether `bundle` does not replace the whole bundle `before`, because it lacks one of its programs
// or most of its files.
bool HasShrunk(const Object& bundle, const Object& before);

// What retention keeps of a host for a restore point at `at` whose values need `keys`: the bundle
// and the whole bundle that were in force, and the nearest ones that decrypt.
using Dating = std::function<Time(const Object&)>;
std::set<const Object*> BundlesFor(const HostBundles& host, const KeyNames& keys, Time at,
                                   const Dating& date_of);

// A host's bundles in the order in which a restore tries them: those that may decrypt `keys`, then
// whole ones, then the newest. With `replayed_to`, the time of the last replayed change, the keys
// that were in force then count too.
std::vector<const Object*> BundlesToTry(const HostBundles& host, const KeyNames& keys,
                                        std::optional<Time> replayed_to = std::nullopt);

// Why the bundles would not serve a recovery from `snapshot`, which may be null. A
// host that took no bundle during two intervals `every` of another host's is gone.
std::vector<Risk> BundleRisks(const Inventory& inventory, const Object* snapshot, Time every,
                              Time now);

}  // namespace catalog

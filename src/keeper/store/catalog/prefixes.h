// The names under which a snapshot's keys are counted. Records and manifests are not encrypted, and
// a key's name may be a secret, so only Kubernetes' prefixes appear in them. Pure; any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace catalog {

// A prefix with fewer keys is small: it may vanish without an alarm.
inline constexpr uint64_t kPrefixKeysMin = 10;

// "pods" of "/registry/pods/"; none for a prefix that is not Kubernetes'.
std::optional<std::string_view> ResourceOfPrefix(std::string_view prefix);

// One of Kubernetes' prefixes itself. Any other is one of 256 groups, "(prefix #a3)" or, if it has
// few `keys`, "(small #a3)": enough to see it vanish, and too little to confirm a guess of it.
std::string PrefixName(std::string_view prefix, uint64_t keys);

bool NamesSmallPrefixes(std::string_view name);
// The group of small prefixes that goes with a name; empty for one of Kubernetes' prefixes.
std::string SmallNameOf(std::string_view name);

}  // namespace catalog

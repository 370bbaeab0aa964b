// The prefix by which a Kubernetes value names the key that encrypts it at rest:
// "k8s:enc:<provider>:<version>:<key name>:". Pure functions; any thread.
//
// A key name may hold colons, as in "aescbckey-2026-12-10T22:54:38Z", and random bytes follow it.
// So without the configuration, the end of a name is not always certain: compare prefixes with
// NameSameKey, never with ==.
#pragma once

#include <set>
#include <string>
#include <string_view>

namespace text {

// Returns the value's prefix, or nothing if it is not encrypted. With aesgcm and secretbox, about
// one prefix in 160 goes on for a few bytes of the nonce.
std::string_view EncryptionPrefixOf(std::string_view value);

// Adds the value's prefix, if it has one, to those of other values. Of two that name the same key,
// the shorter stays. The set grows to 256 at most.
void AddEncryptionPrefix(std::string_view value, std::set<std::string>* prefixes);

// Whether one prefix begins with the other. That also matches the records of earlier releases,
// which end a name at its first colon.
bool NameSameKey(std::string_view a, std::string_view b);

}  // namespace text

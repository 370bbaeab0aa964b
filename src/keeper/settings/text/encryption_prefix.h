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

// What records and reports, which are not encrypted, may say of a value; empty: no API server has
// encrypted it. Among Kubernetes' keys that is its prefix. Elsewhere it may be anybody's value, so
// it counts only if ciphertext follows, and its name is hidden.
std::string RecordedPrefixOf(std::string_view key, std::string_view value);
// With 16 bits of a hash for each part of the name: "k8s:enc:aescbc:v1:#3fa2:".
std::string HiddenPrefix(std::string_view prefix);

// Adds the value's recorded prefix, if it has one, to those of other values. Of two that name the
// same key, the shorter stays. The set grows to 256 at most.
void AddEncryptionPrefix(std::string_view key, std::string_view value,
                         std::set<std::string>* prefixes);

// Whether one prefix, as it is or hidden, begins with the other. That also matches the records of
// earlier releases, which end a name at its first colon.
bool NameSameKey(std::string_view a, std::string_view b);

}  // namespace text

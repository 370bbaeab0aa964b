// A value names the key that encrypts it at rest, but that name may have had several secrets. So a
// bundle's `encryptions` also has an entry for each secret: "secret 3fa2c1
// k8s:enc:aescbc:v1:key1:". Pure; any thread.
#pragma once

#include <map>
#include <string>

#include "catalog/bundles.h"

namespace catalog {

// The entries for secrets among these, by the prefix of their key.
std::map<std::string, KeyNames> SecretsByKey(const KeyNames& entries);

// Those of each host's newest bundle.
KeyNames PresentSecrets(const Inventory& inventory);

// Those of the keys that have had more than one on this host.
KeyNames ReplacedSecrets(const HostBundles& host);

}  // namespace catalog

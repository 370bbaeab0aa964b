// The recovery kit: one text file with all that is needed to read its clusters' backups, except the
// stores' credentials. It is also an age identity file: every line but the keys is a comment.
// Format: docs/keeper/kit.md. Pure functions, thread-safe.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "vault/age_keys.h"
#include "vault/secret.h"
#include "vault/signing.h"

namespace config {

inline constexpr size_t kKitStoresMax = 32;

struct StoreLocation {
  std::string location;              // a directory or s3://BUCKET/PREFIX
  std::vector<std::string> options;  // KEY=VALUE, with a store's keys in the configuration
  friend bool operator==(const StoreLocation&, const StoreLocation&) = default;
};
// Without what holds only on one host: credentials, files and the mount point.
StoreLocation PortableLocation(const Store& store);
// InvalidArgument unless a kit may have it: it must not make the keeper run a program or read a
// file.
absl::Status CheckPortable(const StoreLocation& where);

struct KitCluster {
  std::string name;
  std::vector<StoreLocation> stores;
  std::vector<std::string> signers;  // as in `trusted_signers`
  friend bool operator==(const KitCluster&, const KitCluster&) = default;
};

struct Kit {
  std::vector<KitCluster> clusters;
  std::vector<vault::Identity> identities;   // the last is in use; empty: they are kept elsewhere
  std::optional<vault::SigningKey> signing;  // none in the kits of release 0.3
  // Names the kit that this one was made from, so that an interrupted command finds it again.
  std::string replaces;

  const KitCluster* FindCluster(std::string_view name) const;
  // The public line of `signing`, or empty.
  std::string Signer() const;
};

vault::Secret KitText(const Kit& kit);

// Accepts what vault/key_text.h accepts. InvalidArgument names the line, and never quotes it.
absl::StatusOr<Kit> ParseKit(std::string_view file);

}  // namespace config

// The configuration and keys for the keeper of a host that has lost them (docs/decisions/0061).
// Pure functions, thread-safe.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "config/kit.h"
#include "recover/terms.h"

namespace recover {

// Used only if no host has keys left.
struct KeeperKeys {
  std::string identity, recipient;  // the text of a new key file, and its public key
  std::string signing_key;
  std::vector<std::string> trusted_signers;  // of the backups so far
  std::set<std::string> held_recipients;     // of the operator's identities
  // The operator's access key and its secret as lines of a profile, by bucket.
  std::map<std::string, std::string> bucket_credentials;
};

// The stores that `store move` has left.
struct LeftStores {
  std::string cluster;
  std::vector<config::StoreLocation> stores;

  // The first of them that the cluster has in `config`; null if there is none.
  const config::Store* FindIn(const config::Config& config) const;
};

// The warning for a keeper that has one of them.
std::string LeftBehindText(const config::Store& left);

// The public line of the signing key among the files; empty if there is none.
std::string SignerOf(const FileSet& files, const Setup& setup);

// The stores' credentials and the heartbeat URLs, which may differ from host to host.
std::set<std::string> OwnSecretFilesOf(const config::Config& config);

struct KeeperFiles {
  std::vector<Put> install;          // the configuration comes last
  std::vector<std::string> lacking;  // files that it names and that nobody has
  std::vector<std::string> warnings;
};
struct KeeperSources {
  const FileSet* own = nullptr;  // the host's own bundle, if it has the configuration
  // Of a host that has its keys, else the newest bundle with a configuration. It says which keys
  // are in use, since they may have been replaced while the host was away.
  const FileSet& current;
  // Of a host or a bundle whose keeper has none of `left`. It says what has taken their place.
  const FileSet* moved = nullptr;
  const LeftStores& left;
};
// `listen` replaces that of the configuration.
absl::StatusOr<KeeperFiles> KeeperFilesFrom(const KeeperSources& sources, const Setup& setup,
                                            const Renames& addresses, const std::string& listen,
                                            const KeeperKeys& keys);

}  // namespace recover

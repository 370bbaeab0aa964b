// The configuration and keys for the keeper of a host that has lost them (docs/decisions/0061).
// Pure functions, thread-safe.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "recover/edit.h"
#include "recover/files.h"

namespace recover {

// Used only if no host has keys left.
struct KeeperKeys {
  std::string identity, recipient;  // the text of a new key file, and its public key
  std::string signing_key;
  std::vector<std::string> trusted_signers;  // of the backups so far
  std::string bucket, bucket_credentials;    // the operator's; may be empty
};

// Nothing if the files have none that parses.
std::optional<config::Config> KeeperConfigOf(const FileSet& files, const Setup& setup);
// The public line of the signing key among the files; empty if there is none.
std::string SignerOf(const FileSet& files, const Setup& setup);

struct KeeperFiles {
  std::vector<Put> install;          // the configuration comes last
  std::vector<std::string> lacking;  // files that it names and that nobody has
};
// `source` has the configuration: the files of another host, or a bundle. `listen` replaces its
// own.
absl::StatusOr<KeeperFiles> KeeperFilesFrom(const FileSet& source, const Setup& setup,
                                            const Renames& addresses, const std::string& listen,
                                            const KeeperKeys& keys);

// A command for the host with this setup.
std::string KeeperCommand(const Setup& setup, const std::string& verb, const std::string& cluster);

}  // namespace recover

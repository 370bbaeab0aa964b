// The keys of one keeper, made and endorsed where the kit is, so that the kit need not go to its
// host. The contexts are made from a kit that can sign. Blocking; any thread.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "ops/authority.h"
#include "ops/context.h"
#include "vault/age_keys.h"

namespace ops {

struct KeeperKeys {
  std::string identity, signing_key;    // the texts of the two files
  std::vector<std::string> recipients;  // the cluster's first
  std::string signer, kit_signer;       // public lines
};
// A new signing key, which is endorsed on return, and the cluster's identity.
absl::StatusOr<KeeperKeys> IssueKeys(const Context& context, const std::string& host);

// The texts of a keeper's files. Those of the keys are empty if it has none, as in a bundle.
struct FoundKeeper {
  std::string host, config_path, config, identity, signing_key;
};
struct ParsedKeeper {
  std::string host;
  config::Config config;
  std::vector<vault::Identity> identities;
  std::string signer;  // its public line; empty: it has no signing key
};
// Fails with kUsage or kKey, and names the host.
absl::StatusOr<ParsedKeeper> ParseKeeper(const FoundKeeper& keeper);

// An identity that opens several clusters goes only where they could be read so far. kUnsafe.
absl::Status CheckMayGetIdentity(const Context& context, Authority& authority,
                                 const ParsedKeeper& keeper);

// The keeper must be restarted afterwards.
struct KeeperChange {
  struct File {
    std::string path, content;
  };
  std::vector<File> write;          // in this order, each atomically, with mode 0600
  std::vector<std::string> remove;  // then; they may be absent
  bool empty() const { return write.empty(); }
};
// IssueKeys for a keeper that exists. Empty if it has the keys in use. Its identity goes into the
// keyring first, and replaced recipients and revoked signers leave its configuration.
absl::StatusOr<KeeperChange> RenewKeeper(const Context& context, const FoundKeeper& keeper);

}  // namespace ops

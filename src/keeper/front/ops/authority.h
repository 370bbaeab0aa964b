// Every decision of a kit about a cluster is a change to one record, which must be read first and
// signed after, with a keyring that fits it. This is that cycle. Blocking; one thread.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/kit.h"
#include "ops/context.h"
#include "repository/kit_record.h"

namespace ops {

class Authority {
 public:
  // The kit is that of the context. kKey if it cannot sign, was replaced, or has no record there.
  static absl::StatusOr<Authority> Open(const Context& context);
  // Begins a record where there is none, and accepts a kit that was replaced. Requires that it can
  // sign. The context's references outlive the result.
  static absl::StatusOr<Authority> Begin(const Context& context, config::Kit kit);

  const config::Kit& kit() const { return kit_; }
  const vault::SigningKey& key() const { return key_; }
  repository::KitFolders& folders() { return folders_; }
  repository::KitRecord& record() { return record_; }
  bool is_new() const { return saved_.generation == 0; }
  absl::Status CheckNotReplaced() const;

  // For new backups: the keepers', the kit's, and the others. None without encryption.
  std::vector<std::string> Recipients() const;
  // The keepers' identity that is in use. kKey.
  absl::StatusOr<vault::Identity> IdentityInUse();
  // Lets the keepers and the kit's holder open these and all that the keyring holds. Only a shared
  // identity leads to shared ones. Call it before Save(): the record must not name an identity that
  // is nowhere.
  absl::Status Keep(const std::vector<vault::Identity>& identities);

  // Writes the record if it has changed, or `again`.
  absl::Status Save(bool again = false);

 private:
  Authority(const Context& context, config::Kit kit, const vault::SigningKey& key);
  absl::StatusOr<std::vector<std::string>> KeyringRecipients() const;
  absl::StatusOr<std::vector<vault::Identity>> Keyring(std::vector<vault::Identity> more);

  Context context_;
  config::Kit kit_;
  vault::SigningKey key_;
  repository::KitFolders folders_;
  repository::KitRecord record_, saved_;
};

// kKey, with the command that helps, unless the kit can sign.
absl::Status CheckCanSign(const config::Kit& kit, const std::string& path);

struct Announcement {
  bool reached_all = true;  // else there was a warning
  absl::Status kit_in_use;  // kKey if one of those records says that the kit was replaced
};
// Tells the records of the other clusters of `context.config` where `cluster` is.
Announcement AnnounceCluster(const Context& context, const config::Kit& kit,
                             const config::KitCluster& cluster);

// `context` for another cluster, or another configuration.
Context ContextFor(const Context& context, const config::Config& config,
                   const config::Cluster& cluster);

}  // namespace ops

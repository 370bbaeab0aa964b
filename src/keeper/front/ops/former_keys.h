// Before keys are replaced, all that exist must be known: a signer that is forgotten hides its
// backups, and an identity that is forgotten locks them. They are scattered over the kit, its
// records, the keepers and the backups themselves. Blocking; any thread; writes nothing.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/kit.h"
#include "ops/context.h"
#include "ops/keeper_keys.h"
#include "ops/rotation.h"
#include "repository/kit_folder.h"
#include "vault/signing.h"

namespace ops {

// Begins config::Kit::replaces in a kit that was made after a theft.
inline constexpr char kStolenMark[] = "stolen";

struct FormerKeys {
  std::map<std::string, std::string> signers;  // trusted so far, each with its host if known
  std::set<std::string> revoked;
  vault::SignatureMarks listed;  // of those

  bool is_encrypted = true;
  std::vector<vault::Identity> identities;   // that the keyring must hold
  std::string recipient_in_use;              // of a keeper's identity; empty: none was found
  std::set<std::string> keepers_recipients;  // of all identities that any keeper has had
  std::set<std::string> replaced_recipients, shared_recipients;
  std::vector<std::string> other_recipients;  // in use, and neither a keeper's nor the kit's

  std::vector<StoreLocation> stores, former_stores;
  std::optional<StoreLocation> successor, moving_from;
  std::set<std::string> later_kits;  // the signers of those that earlier runs made after a theft
};

// For the cluster of `context`, which was made from `kit`. kKey if the kit is not that of the
// backups or of the keepers.
absl::StatusOr<FormerKeys> FindFormerKeys(const Context& context, const config::Kit& kit,
                                          Renewal why, const std::vector<ParsedKeeper>& keepers);

// Whether a later run of `keys rotate --stolen`, with the same stolen kit, has written another in
// the place of this one. That run could not sign as this kit, so nothing vouches for the claim.
bool IsVoidKit(repository::KitFolders& folders, const config::Kit& kit);

// After a theft, signatures in a store that is not read would count no more. That is an error for a
// bucket. A folder may be a node's disk: see FinishRotation.
absl::Status CheckBucketsAnswer(const Context& context,
                                const std::vector<repository::OpenedStore>& stores);

}  // namespace ops

// A configuration names few keys: the keeper's own, and the kit's. This adds what the stores have:
// the signers that the kit has endorsed for the cluster, and the identities of the keyring.
// Recipients never come from here. Blocking; any thread.
#pragma once

#include "absl/status/statusor.h"
#include "repository/kit_folder.h"
#include "repository/repository.h"

namespace repository {

// All of them, without the catalog. Stores that cannot be read add nothing.
absl::StatusOr<ReaderKeys> KeysInForce(const Repository& backups);

// Its parts. The first reads no store.
absl::StatusOr<ReaderKeys> ConfiguredKeys(const Repository& backups);
// Requires a `kit_signer`. A key that the kit has revoked becomes limited, whoever else trusts it.
absl::Status AddEndorsed(KitFolders& folders, ReaderKeys* keys);
void AddKeyring(KitFolders& folders, ReaderKeys* keys);

// Keeps the kit's records, its lists and the keyrings in the state directory, and brings them to
// each store that lacks them.
absl::Status PutBackKitFiles(const Repository& backups);

}  // namespace repository

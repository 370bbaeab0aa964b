// A new identity must open the backups that were encrypted to the old ones, also where nothing may
// be rewritten. So the old identities are stored themselves, encrypted to their successors and to
// the kit. Reading one needs no trust: an identity opens a backup or it does not.
// An identity that the operator brings may open other clusters too. Of that, a keyring has only the
// keys of this cluster's files.
// Format: docs/keeper/formats.md. Blocking; one thread.
#pragma once

#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "repository/kit_folder.h"
#include "vault/age_keys.h"
#include "vault/file_keys.h"

namespace repository {

struct Keyring {
  std::vector<std::string> recipients;  // who opens it
  std::vector<std::string> holds;       // the recipients of the identities in it
  std::string sealed;                   // an age file
  // In one of file keys: the stored digests of its backups. `holds` has their recipients.
  std::vector<std::string> objects;
};
// Pure. DataLoss.
absl::StatusOr<Keyring> DecodeKeyring(std::string_view line);
absl::StatusOr<std::vector<vault::Identity>> OpenKeyring(
    const Keyring& keyring, const std::vector<vault::Identity>& identities);

// The content of the keyrings that `identities` open, and of those that it opens in turn.
std::vector<vault::Identity> ReadKeyring(KitFolders& folders,
                                         std::vector<vault::Identity> identities);

// The recipients whose backups the holder of `recipient` can open, by the trusted keyrings.
std::set<std::string> OpenedBy(KitFolders& folders, const std::string& recipient,
                               const ledger::Trusted& trusted);

// Stores one object.
absl::Status WriteKeyring(KitFolders& folders, const std::vector<vault::Identity>& identities,
                          const std::vector<std::string>& recipients, const vault::SigningKey& key);

struct KeysOfObject {
  const catalog::Object* object = nullptr;
  std::vector<vault::MarkedFileKey> keys;  // one for each age file in it
};
// Stores one object for each 100,000 keys.
absl::Status WriteFileKeys(KitFolders& folders, const std::vector<KeysOfObject>& objects,
                           const std::vector<std::string>& recipients,
                           const vault::SigningKey& key);
// From now on each of `identities` opens the files whose keys are stored for it.
void ReadFileKeys(KitFolders& folders, const std::vector<vault::Identity>& identities);
// The stored digests of the backups whose file keys one of `recipients` has, by trusted keyrings.
std::set<std::string> ObjectsOpenedBy(KitFolders& folders, const std::set<std::string>& recipients,
                                      const ledger::Trusted& trusted);

// Null if none of them has that recipient.
const vault::Identity* FindIdentity(const std::vector<vault::Identity>& identities,
                                    const std::string& recipient);
// Unless it is among them. Returns whether it was added.
bool AddIdentity(const vault::Identity& identity, std::vector<vault::Identity>* identities);

}  // namespace repository

#include "repository/keys_in_force.h"

#include <algorithm>
#include <functional>
#include <memory>
#include <optional>

#include "base/status.h"
#include "repository/keyring.h"
#include "repository/kit_drills.h"
#include "repository/kit_record.h"
#include "repository/signature_lists.h"

namespace repository {
namespace {

absl::Status AddSigner(const std::string& signer, ReaderKeys* keys) {
  ASSIGN_OR_RETURN(const vault::VerifyingKey key, vault::VerifyingKey::Parse(signer));
  if (std::ranges::count(keys->trusted, key) + std::ranges::count(keys->revoked, key) == 0)
    keys->trusted.push_back(key);
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<ReaderKeys> ConfiguredKeys(const Repository& backups) {
  ASSIGN_OR_RETURN(ReaderKeys keys, LoadReaderKeys(backups.env(), backups.config()));
  for (const std::string& signer : backups.cluster().signers)
    RETURN_IF_ERROR(AddSigner(signer, &keys));
  return keys;
}

absl::Status AddEndorsed(KitFolders& folders, ReaderKeys* keys) {
  ASSIGN_OR_RETURN(const vault::VerifyingKey kit,
                   vault::VerifyingKey::Parse(folders.backups().config().kit_signer));
  if (std::ranges::count(keys->revoked, kit) > 0) return absl::OkStatus();
  ASSIGN_OR_RETURN(const std::optional<KitRecord> record, ReadKitRecord(folders, kit));
  if (!record.has_value()) return absl::OkStatus();
  for (const auto& [signer, endorsement] : record->signers)
    RETURN_IF_ERROR(AddSigner(signer, keys));
  if (record->revoked.empty()) return absl::OkStatus();

  for (const std::string& signer : record->revoked) RETURN_IF_ERROR(AddSigner(signer, keys));
  SignatureLists lists = ReadSignatureLists(folders, kit);
  // The backups of a lost list would be ignored like a thief's, which must be a finding.
  const bool lost = lists.marks.empty() || !lists.HasAllOf(*record);
  const auto listed = std::make_shared<const vault::SignatureMarks>(std::move(lists.marks));
  for (vault::VerifyingKey& key : keys->trusted) {
    if (!record->revoked.contains(key.ToString())) continue;
    key = key.LimitedTo(listed);
    if (lost) keys->revoked.push_back(key);
  }
  if (lost) std::erase_if(keys->trusted, std::mem_fn(&vault::VerifyingKey::limited));
  return absl::OkStatus();
}

void AddKeyring(KitFolders& folders, ReaderKeys* keys) {
  for (const vault::Identity& identity : ReadKeyring(folders, keys->identities))
    AddIdentity(identity, &keys->identities);
  ReadFileKeys(folders, keys->identities);
}

absl::StatusOr<ReaderKeys> KeysInForce(const Repository& backups) {
  ASSIGN_OR_RETURN(ReaderKeys keys, ConfiguredKeys(backups));
  KitFolders folders(backups);
  const absl::Status endorsed =
      backups.config().kit_signer.empty() ? absl::OkStatus() : AddEndorsed(folders, &keys);
  // Whoever reads those stores next reports them.
  if (Readable(folders.stores()).ok()) RETURN_IF_ERROR(endorsed);
  AddKeyring(folders, &keys);
  return keys;
}

absl::Status PutBackKitFiles(const Repository& backups) {
  base::Files& files = backups.env().files;
  const std::string kept =
      base::JoinPath(backups.config().state_dir, backups.cluster().name + "=kit");
  KitFolders folders(backups);
  absl::Status first;
  if (base::Exists(files, kept)) {
    ASSIGN_OR_RETURN(const std::vector<std::string> names, files.List(kept));
    for (const std::string& name : names) {
      if (name.starts_with('.') || !name.ends_with(".json")) continue;
      ASSIGN_OR_RETURN(const std::string bytes, base::ReadFile(files, base::JoinPath(kept, name)));
      first.Update(folders.PutBack(name, bytes));
    }
  }

  std::vector<std::string> fresh = folders.Names("");
  std::erase_if(fresh, [&](const std::string& name) {
    return IsKitDrill(name) || name.find('/') != std::string::npos ||
           base::Exists(files, base::JoinPath(kept, name));
  });
  if (fresh.empty()) return first;
  ASSIGN_OR_RETURN(ReaderKeys keys, ConfiguredKeys(backups));
  if (!backups.config().kit_signer.empty()) RETURN_IF_ERROR(AddEndorsed(folders, &keys));
  for (const KitFile& file : folders.Read(fresh)) {
    if (!folders.IsSignedBy(file, keys.trusted)) continue;
    first.Update(folders.PutBack(file.name, file.bytes));
    RETURN_IF_ERROR(base::MakeDirectoriesDurably(files, kept, 0700));
    RETURN_IF_ERROR(
        base::WriteFileAtomically(files, base::JoinPath(kept, file.name), file.bytes, 0600));
  }
  return first;
}

}  // namespace repository

// A stolen signing key must not sign anything new, but the backups that it signed before must stay.
// No date can tell the two apart, since the thief chooses it. So the kit lists the signatures that
// exist, and only those count from then on. Format: docs/keeper/formats.md. Blocking; one thread.
#pragma once

#include <set>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "repository/kit_folder.h"
#include "repository/kit_record.h"
#include "vault/signing.h"

namespace repository {

// Pure. DataLoss.
absl::StatusOr<vault::SignatureMarks> DecodeSignatureList(std::string_view line);

// All that a kit has listed.
struct SignatureLists {
  vault::SignatureMarks marks;
  std::set<std::string> names;  // of the intact files

  bool HasAllOf(const KitRecord& record) const;
};
SignatureLists ReadSignatureLists(KitFolders& folders, const vault::VerifyingKey& kit);

// Those that these signers have on any object of the cluster and its imports, in the stores of
// `folders` that are open. It reads every signed object, and no backup.
absl::StatusOr<vault::SignatureMarks> CollectSignatures(const KitFolders& folders,
                                                        const std::set<std::string>& signers);

// The same for a folder store on another host: a shell script that prints the signature lines of a
// cluster there, and those of them that these signers have made. Pure.
std::string SignatureLinesScript(const std::string& quoted_folder, const std::string& cluster);
absl::StatusOr<vault::SignatureMarks> SignaturesInLines(std::string_view lines,
                                                        const std::set<std::string>& signers);

// Adds those that the kit has not listed yet, and names all lists in `record`.
absl::Status ListSignatures(KitFolders& folders, vault::SignatureMarks marks,
                            const vault::SigningKey& kit, KitRecord* record);

}  // namespace repository

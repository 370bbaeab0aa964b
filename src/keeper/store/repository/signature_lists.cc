#include "repository/signature_lists.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstring>
#include <nlohmann/json.hpp>
#include <optional>
#include <vector>

#include "base/base64.h"
#include "base/status.h"
#include "ledger/json.h"
#include "ledger/log_reader.h"
#include "ledger/names.h"
#include "repository/store_contents.h"

namespace repository {
namespace {

constexpr size_t kMarksPerList = 500'000;
// A keeper that runs merges chunks and rolls up segments meanwhile.
constexpr int kSignatureListingsMax = 5;

std::string SignatureListPrefix(const vault::VerifyingKey& kit) { return "list-" + kit.Id(); }

bool IsSignedObject(std::string_view name) {
  if (ledger::GenerationOf(name).has_value()) return true;
  return std::ranges::any_of(
      std::initializer_list<std::string_view>{".json", ".jsonl", ".manifest", ".index"},
      [&](std::string_view ending) { return name.ends_with(ending); });
}

absl::StatusOr<std::set<std::string>> KeyIdsOf(const std::set<std::string>& signers) {
  std::set<std::string> key_ids;
  for (const std::string& signer : signers) {
    ASSIGN_OR_RETURN(const vault::VerifyingKey key, vault::VerifyingKey::Parse(signer));
    key_ids.insert(key.Id());
  }
  return key_ids;
}

// Returns whether an object had gone before it was read.
absl::StatusOr<bool> CollectOnce(const Repository& backups, stores::Store& store,
                                 const std::set<std::string>& key_ids, std::set<std::string>* seen,
                                 vault::SignatureMarks* marks) {
  ASSIGN_OR_RETURN(std::vector<stores::ObjectInfo> objects,
                   ObjectsOfCluster(store, backups.cluster().name, backups.Deadlines()));
  std::erase_if(objects, [&](const stores::ObjectInfo& object) {
    return !IsSignedObject(object.name) || !seen->insert(object.name).second;
  });
  std::vector<absl::Status> failures(objects.size());
  std::vector<std::optional<ledger::ClaimedSignature>> claimed(objects.size());
  RETURN_IF_ERROR(stores::ForEachInParallel(store, objects.size(), [&](size_t i) {
    const auto bytes =
        stores::GetBytes(store, objects[i].name, ledger::kPackedBytesMax, backups.Deadlines()());
    if (bytes.ok()) claimed[i] = ledger::SignatureOf(*bytes);
    failures[i] = bytes.status();
    return ledger::StoreFailed(failures[i]) ? failures[i] : absl::OkStatus();
  }));
  for (const std::optional<ledger::ClaimedSignature>& one : claimed) {
    if (one.has_value() && key_ids.contains(one->key_id))
      marks->insert(vault::MarkOf(one->key_id, one->signature));
  }
  return std::ranges::any_of(failures,
                             [](const absl::Status& one) { return absl::IsNotFound(one); });
}

}  // namespace

absl::StatusOr<vault::SignatureMarks> DecodeSignatureList(std::string_view line) {
  std::optional<std::string> bytes;
  RETURN_IF_ERROR(ledger::ReadJsonLine(
      line, [&](ledger::Fields& in) { bytes = base::DecodeBase64(in.View("signatures")); }));
  vault::SignatureMark mark{};
  if (!bytes.has_value() || bytes->size() % mark.size() != 0)
    return absl::DataLossError("it is no list of signatures");
  vault::SignatureMarks marks;
  for (size_t at = 0; at < bytes->size(); at += mark.size()) {
    std::memcpy(mark.data(), bytes->data() + at, mark.size());
    marks.insert(marks.end(), mark);
  }
  return marks;
}

bool SignatureLists::HasAllOf(const KitRecord& record) const {
  return std::ranges::includes(names, record.lists);
}

SignatureLists ReadSignatureLists(KitFolders& folders, const vault::VerifyingKey& kit) {
  SignatureLists lists;
  for (const KitFile& file : folders.Read(folders.Names(SignatureListPrefix(kit)))) {
    absl::StatusOr<vault::SignatureMarks> marks = DecodeSignatureList(file.line);
    if (file.signer != kit || !marks.ok()) continue;
    lists.marks.merge(*marks);
    lists.names.insert(file.name);
  }
  return lists;
}

absl::StatusOr<vault::SignatureMarks> CollectSignatures(const KitFolders& folders,
                                                        const std::set<std::string>& signers) {
  ASSIGN_OR_RETURN(const std::set<std::string> key_ids, KeyIdsOf(signers));
  vault::SignatureMarks marks;
  for (const OpenedStore& store : folders.stores()) {
    std::set<std::string> seen;
    for (int listings = 0; store.status.ok() && listings < kSignatureListingsMax; ++listings) {
      const auto changed = CollectOnce(folders.backups(), *store.store, key_ids, &seen, &marks);
      if (!changed.ok()) return base::Annotate(changed.status(), "store " + store.name);
      if (!*changed) break;
    }
  }
  return marks;
}

// A keeper that runs merges chunks meanwhile, so a file may go, and another come.
std::string SignatureLinesScript(const std::string& quoted_folder, const std::string& cluster) {
  return fmt::format(
      R"sh(cd {0}
for pass in 1 2; do
  find . -type f \( -path './{1}[/=]*' -o -path './{2}[/=]*' \) \( -name '*.json' -o -name '*.jsonl' \
    -o -name '*.manifest' -o -name '*.index' -o -path '*/checkpoints/*' \) \
    -exec grep -ahos '{{"signature":"[^"]*","signed_by":"[^"]*"}}' {{}} + || true
done | sort -u
)sh",
      quoted_folder, cluster, cluster + std::string(kImportsEnding));
}

absl::StatusOr<vault::SignatureMarks> SignaturesInLines(std::string_view lines,
                                                        const std::set<std::string>& signers) {
  ASSIGN_OR_RETURN(const std::set<std::string> key_ids, KeyIdsOf(signers));
  vault::SignatureMarks marks;
  while (const std::optional<std::string_view> line = ledger::TakeLine(&lines)) {
    const auto claimed = ledger::SignatureOf(std::string(*line) + "\n");
    if (claimed.has_value() && key_ids.contains(claimed->key_id))
      marks.insert(vault::MarkOf(claimed->key_id, claimed->signature));
  }
  return marks;
}

absl::Status ListSignatures(KitFolders& folders, vault::SignatureMarks marks,
                            const vault::SigningKey& kit, KitRecord* record) {
  SignatureLists earlier = ReadSignatureLists(folders, kit.verifying_key());
  for (const vault::SignatureMark& mark : earlier.marks) marks.erase(mark);
  record->lists.merge(earlier.names);
  for (auto next = marks.begin(); next != marks.end();) {
    std::string bytes;
    for (size_t count = 0; next != marks.end() && count < kMarksPerList; ++next, ++count)
      bytes.append(reinterpret_cast<const char*>(next->data()), next->size());
    ASSIGN_OR_RETURN(const std::string name,
                     folders.Write(SignatureListPrefix(kit.verifying_key()),
                                   {{"signatures", base::EncodeBase64(bytes)}}, kit));
    record->lists.insert(name);
  }
  return absl::OkStatus();
}

}  // namespace repository

#include "ledger/store_id.h"

#include <fmt/format.h>

#include <algorithm>
#include <string_view>

#include "base/bytes.h"
#include "base/sha256.h"
#include "base/status.h"
#include "ledger/names.h"

namespace ledger {
namespace {

constexpr size_t kIdDigits = 16;
constexpr size_t kLocationDigits = 8;
constexpr size_t kIdFileBytesMax = 4096;
constexpr std::string_view kIdField = R"("id":")";

std::string IdFile(std::string_view id) {
  return fmt::format("{{{}{}\",\"sha256\":\"{}\"}}\n", kIdField, id,
                     base::DigestToHex(base::Sha256(id)));
}

}  // namespace

absl::StatusOr<std::string> ReadStoreId(stores::Store& store, const std::string& cluster,
                                        const stores::Deadline& deadline) {
  const auto bytes = stores::GetBytes(store, StoreIdName(cluster), kIdFileBytesMax, deadline);
  if (!bytes.ok() && !absl::IsResourceExhausted(bytes.status())) return bytes.status();
  if (bytes.ok() && bytes->size() > kIdField.size()) {
    std::string id = bytes->substr(1 + kIdField.size(), kIdDigits);
    if (uint64_t number = 0; base::ParseHex16(id, &number) && *bytes == IdFile(id)) return id;
  }
  return absl::DataLossError("the store's id is damaged");
}

absl::StatusOr<std::string> EnsureStoreId(stores::Store& store, const std::string& cluster,
                                          const std::string& seed, const stores::Deadline& deadline,
                                          bool fresh) {
  absl::StatusOr<std::string> found = ReadStoreId(store, cluster, deadline);
  if (!absl::IsNotFound(found.status()) && !absl::IsDataLoss(found.status())) return found;

  std::string id = base::DigestToHex(base::Sha256(seed)).substr(0, kIdDigits);
  if (const std::string location = store.Location(); !location.empty() && !fresh) {
    id.replace(0, kLocationDigits, base::DigestToHex(base::Sha256(location)), 0, kLocationDigits);
  }
  const std::string name = StoreIdName(cluster), bytes = IdFile(id);
  const absl::Status put = absl::IsNotFound(found.status())
                               ? store.Put(name, stores::BytesContent(bytes), deadline)
                               : store.Replace(name, bytes, deadline);
  if (absl::IsAlreadyExists(put)) return ReadStoreId(store, cluster, deadline);
  RETURN_IF_ERROR(put);
  return id;
}

Renaming MatchStores(const StoreIds& writer, const StoreIds& reader, bool is_writer) {
  Renaming renaming;
  for (const auto& theirs : writer) {
    const auto same = [&](const auto& own) { return own.second == theirs.second; };
    const auto matches = std::count_if(reader.begin(), reader.end(), same);
    const auto namesake = reader.find(theirs.first);
    if (matches == 0 && !is_writer && namesake != reader.end() &&
        !namesake->second.starts_with(theirs.second.substr(0, kLocationDigits))) {
      renaming[theirs.first] = "#" + theirs.second;
    }
    if (matches != 1) continue;
    const std::string& name = std::find_if(reader.begin(), reader.end(), same)->first;
    if (name != theirs.first) renaming[theirs.first] = name;
  }
  return renaming;
}

}  // namespace ledger

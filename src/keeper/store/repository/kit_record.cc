#include "repository/kit_record.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "base/status.h"
#include "base/time_text.h"
#include "config/keys.h"
#include "config/sections.h"
#include "ledger/json.h"

namespace repository {
namespace {

// "record-<id of the kit's key>-<generation, 10 digits>-<random>.json"
constexpr std::string_view kKitRecordPrefix = "record-";
constexpr size_t kKitIdDigits = 16;

std::string KitRecordPrefix(const vault::VerifyingKey& kit) {
  return fmt::format("{}{}-", kKitRecordPrefix, kit.Id());
}

nlohmann::json LocationsJson(const std::vector<config::StoreLocation>& stores) {
  nlohmann::json list = nlohmann::json::array();
  for (const config::StoreLocation& store : stores)
    list.push_back({{"location", store.location}, {"options", store.options}});
  return list;
}

std::vector<config::StoreLocation> ReadLocations(ledger::Fields& in, std::string_view name) {
  std::vector<config::StoreLocation> stores;
  in.Objects(name, [&](ledger::Fields& one) {
    stores.push_back({one.Text("location"), one.Texts("options")});
    if (!config::CheckPortable(stores.back()).ok()) one.Fault("it is no store of a kit");
  });
  return stores;
}

// What one has added stays. Of the rest, `newer` says what holds.
KitRecord JoinedRecord(KitRecord newer, const KitRecord& older) {
  newer.signers.insert(older.signers.begin(), older.signers.end());
  newer.revoked.insert(older.revoked.begin(), older.revoked.end());
  newer.lists.insert(older.lists.begin(), older.lists.end());
  newer.replaced_recipients.insert(older.replaced_recipients.begin(),
                                   older.replaced_recipients.end());
  newer.shared_recipients.insert(older.shared_recipients.begin(), older.shared_recipients.end());
  newer.kit_replaced = newer.kit_replaced || older.kit_replaced;
  for (const config::KitCluster& cluster : older.clusters) {
    if (newer.StoresOf(cluster.name).empty()) newer.SetStoresOf(cluster.name, cluster.stores);
  }
  for (const std::string& signer : newer.revoked) newer.signers.erase(signer);
  return newer;
}

// Those of the highest generation of which the store has any that the kit has signed.
void AddNewestRecords(KitFolders& folders, const std::string& store, const vault::VerifyingKey& kit,
                      std::map<std::string, KitRecord>* records) {
  std::vector<std::string> names = folders.Names(KitRecordPrefix(kit), store);
  for (bool found = false; !found && !names.empty();) {
    const std::string generation = names.back().substr(0, names.back().rfind('-') + 1);
    std::vector<std::string> newest;
    for (; !names.empty() && names.back().starts_with(generation); names.pop_back())
      newest.push_back(names.back());
    for (const KitFile& file : folders.Read(newest)) {
      absl::StatusOr<KitRecord> record = DecodeKitRecord(file.line);
      if (file.signer != kit || !record.ok()) continue;
      records->try_emplace(file.name, *std::move(record));
      found = true;
    }
    // An older record would pass for the newest.
    if (folders.Names(KitRecordPrefix(kit), store).empty()) return;
  }
}

}  // namespace

std::vector<config::StoreLocation> KitRecord::StoresOf(const std::string& cluster) const {
  const auto found = std::ranges::find(clusters, cluster, &config::KitCluster::name);
  return found == clusters.end() ? std::vector<config::StoreLocation>() : found->stores;
}

void KitRecord::SetStoresOf(const std::string& cluster, std::vector<config::StoreLocation> stores) {
  const auto found = std::ranges::find(clusters, cluster, &config::KitCluster::name);
  if (found == clusters.end()) return clusters.push_back({cluster, std::move(stores), {}});
  found->stores = std::move(stores);
}

absl::StatusOr<KitRecord> DecodeKitRecord(std::string_view line) {
  KitRecord record;
  RETURN_IF_ERROR(ledger::ReadJsonLine(line, [&](ledger::Fields& in) {
    const uint64_t generation = in.Count("generation");
    if (generation >= UINT32_MAX) in.Fault("`generation` is too high");
    record.generation = static_cast<uint32_t>(generation);
    in.Objects("signers", [&](ledger::Fields& one) {
      record.signers[one.Text("key")] = {one.Text("host"), one.Text("recipient"),
                                         one.Flag("as_found")};
    });
    record.revoked = in.SetOfTexts("revoked");
    record.revoking = in.SetOfTexts("revoking");
    record.lists = in.SetOfTexts("lists", false);
    record.recipient = in.Text("recipient");
    record.other_recipients = in.Texts("other_recipients");
    record.replaced_recipients = in.SetOfTexts("replaced_recipients");
    record.shared_recipients = in.SetOfTexts("shared_recipients", false);
    record.rotating = in.Flag("rotating");
    record.kit_replaced = in.Flag("kit_replaced");
    in.Objects("clusters", [&](ledger::Fields& one) {
      record.clusters.push_back({one.Text("name"), ReadLocations(one, "stores"), {}});
      const config::KitCluster& cluster = record.clusters.back();
      if (!config::IsName(cluster.name) || cluster.stores.empty() ||
          cluster.stores.size() > config::kKitStoresMax) {
        one.Fault("it is no cluster of a kit");
      }
    });
    record.former_stores = ReadLocations(in, "former_stores");
    for (config::StoreLocation& store : ReadLocations(in, "successor"))
      record.successor = std::move(store);
    for (config::StoreLocation& store : ReadLocations(in, "moving_from"))
      record.moving_from = std::move(store);
  }));
  std::set<std::string> keys = record.revoked;
  for (const auto& [signer, endorsement] : record.signers) keys.insert(signer);
  for (const std::string& key : keys) {
    if (config::SignerText(key) != key) return absl::DataLossError("it names what is no signer");
  }
  return record;
}

nlohmann::json KitRecordJson(const KitRecord& record) {
  nlohmann::json signers = nlohmann::json::array(), clusters = nlohmann::json::array();
  for (const auto& [key, one] : record.signers) {
    signers.push_back({{"key", key},
                       {"host", one.host},
                       {"recipient", one.recipient},
                       {"as_found", one.as_found}});
  }
  for (const config::KitCluster& cluster : record.clusters)
    clusters.push_back({{"name", cluster.name}, {"stores", LocationsJson(cluster.stores)}});
  std::vector<config::StoreLocation> successor, moving_from;
  if (record.moving_from.has_value()) moving_from.push_back(*record.moving_from);
  if (record.successor.has_value()) successor.push_back(*record.successor);
  return {{"generation", record.generation},
          {"signers", signers},
          {"revoked", record.revoked},
          {"revoking", record.revoking},
          {"lists", record.lists},
          {"recipient", record.recipient},
          {"other_recipients", record.other_recipients},
          {"replaced_recipients", record.replaced_recipients},
          {"shared_recipients", record.shared_recipients},
          {"rotating", record.rotating},
          {"kit_replaced", record.kit_replaced},
          {"clusters", clusters},
          {"former_stores", LocationsJson(record.former_stores)},
          {"successor", LocationsJson(successor)},
          {"moving_from", LocationsJson(moving_from)}};
}

absl::StatusOr<std::optional<KitRecord>> ReadKitRecord(KitFolders& folders,
                                                       const vault::VerifyingKey& kit) {
  std::map<std::string, KitRecord> records;  // by name, and so the oldest first
  for (const OpenedStore& store : folders.stores())
    AddNewestRecords(folders, std::string(store.name), kit, &records);
  RETURN_IF_ERROR(Readable(folders.stores()).status());
  std::optional<KitRecord> joined;
  for (auto& [name, record] : records)
    joined = JoinedRecord(std::move(record), joined.value_or(KitRecord()));
  return joined;
}

std::vector<vault::VerifyingKey> KitsNamedIn(KitFolders& folders) {
  std::map<std::string, std::string> newest;  // by the id of the key
  for (const std::string& name : folders.Names(kKitRecordPrefix))
    newest[name.substr(kKitRecordPrefix.size(), kKitIdDigits)] = name;
  std::vector<vault::VerifyingKey> kits;
  for (const auto& [id, name] : newest) {
    for (const KitFile& file : folders.Read({name})) kits.push_back(file.signer);
  }
  return kits;
}

std::optional<KitRecord> Rebased(const KitRecord& changed, const KitRecord& read,
                                 const KitRecord& stored, const std::string& cluster) {
  const auto decisions = [&](KitRecord record) {
    record.generation = 0;
    std::erase_if(record.clusters, [&](const auto& one) { return one.name != cluster; });
    return record;
  };
  const bool only_tells = changed != read && decisions(changed) == decisions(read);
  if (!only_tells && decisions(stored) != decisions(read)) return std::nullopt;
  KitRecord result = only_tells ? stored : changed;
  result.generation = stored.generation;
  result.clusters = stored.clusters;
  for (const config::KitCluster& one : changed.clusters) {
    if (one.stores != read.StoresOf(one.name)) result.SetStoresOf(one.name, one.stores);
  }
  return result;
}

absl::Status WriteKitRecord(KitFolders& folders, const vault::SigningKey& kit,
                            const KitRecord& read, KitRecord* record) {
  // A record that lands below a later one is read by nobody.
  KitFolders now(folders.backups(), folders.stores());
  ASSIGN_OR_RETURN(const std::optional<KitRecord> stored, ReadKitRecord(now, kit.verifying_key()));
  if (stored.has_value() && stored->generation > record->generation) {
    const std::string& cluster = folders.backups().cluster().name;
    std::optional<KitRecord> rebased = Rebased(*record, read, *stored, cluster);
    if (!rebased.has_value()) {
      return absl::AbortedError(fmt::format(
          "another command has just changed the keys or stores of {}: run this one again",
          cluster));
    }
    *record = *std::move(rebased);
  }
  *record = JoinedRecord(*record, stored.value_or(KitRecord()));
  ++record->generation;
  nlohmann::json fields = KitRecordJson(*record);
  fields["at"] = base::Rfc3339(folders.backups().env().clock.Wall());
  const std::string stem =
      fmt::format("{}{:010}", KitRecordPrefix(kit.verifying_key()), record->generation);
  return folders.Write(stem, std::move(fields), kit).status();
}

}  // namespace repository

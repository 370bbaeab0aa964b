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
constexpr int kKitRecordWritesMax = 8;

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
KitRecord JoinedRecord(KitRecord newer, KitRecord older) {
  // Of two decisions that crossed, one that keeps an identity yields to one that replaces it.
  if (older.replaced_recipients.contains(newer.recipient) &&
      !newer.replaced_recipients.contains(older.recipient) &&
      !older.replaced_recipients.contains(older.recipient)) {
    std::swap(newer, older);
  }
  newer.generation = std::max(newer.generation, older.generation);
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

KitRecord DecisionsOf(KitRecord record, const std::string& cluster) {
  record.generation = record.decided = 0;
  std::erase_if(record.clusters, [&](const auto& one) { return one.name != cluster; });
  return record;
}

// Those of the two highest generations of which the store has any that the kit has signed. One may
// have landed in the lower one while the higher one was on its way.
void AddNewestRecords(KitFolders& folders, const std::string& store, const vault::VerifyingKey& kit,
                      std::map<std::string, KitRecord>* records) {
  std::vector<std::string> names = folders.Names(KitRecordPrefix(kit), store);
  for (int generations = 0; generations < 2 && !names.empty();) {
    bool found = false;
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
    generations += found ? 1 : 0;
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
    record.decided = static_cast<uint32_t>(std::min(in.Count("decided", false), generation));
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
          {"decided", record.decided},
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
  std::multimap<uint32_t, KitRecord> by_decision;
  for (auto& [name, record] : records) by_decision.emplace(record.decided, record);
  std::optional<KitRecord> joined;
  for (auto& [decided, record] : by_decision)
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
  const KitRecord before = DecisionsOf(read, cluster), own = DecisionsOf(changed, cluster),
                  others = DecisionsOf(stored, cluster);
  const bool only_tells = changed != read && own == before;
  if (!only_tells && others != before && others != own) return std::nullopt;
  KitRecord result = only_tells ? stored : changed;
  result.generation = stored.generation;
  if (!only_tells) result.decided = stored.generation + 1;
  for (const config::KitCluster& one : stored.clusters) {
    if (one.name != cluster) result.SetStoresOf(one.name, one.stores);
  }
  for (const config::KitCluster& one : changed.clusters) {
    if (one.stores != read.StoresOf(one.name)) result.SetStoresOf(one.name, one.stores);
  }
  return result;
}

// A store has no compare-and-swap. So each write is read back: of two that cross, the later one
// sees the other.
absl::Status WriteKitRecord(KitFolders& folders, const vault::SigningKey& kit,
                            const KitRecord& read, KitRecord* record) {
  const std::string& cluster = folders.backups().cluster().name;
  const KitRecord changed = JoinedRecord(*record, read);
  KitRecord known = read;
  for (int writes = 0; writes <= kKitRecordWritesMax; ++writes) {
    KitFolders now(folders.backups(), folders.stores());
    ASSIGN_OR_RETURN(const auto found, ReadKitRecord(now, kit.verifying_key()));
    // A store may have none yet, or may not be listed.
    const KitRecord stored =
        found.has_value() && found->generation >= known.generation ? *found : known;
    std::optional<KitRecord> next = Rebased(changed, read, stored, cluster);
    if (!next.has_value()) break;
    if (writes > 0 && stored.generation == known.generation && next->clusters == stored.clusters &&
        DecisionsOf(*next, cluster) == DecisionsOf(stored, cluster)) {
      *record = stored;
      return absl::OkStatus();
    }
    known = *std::move(next);
    ++known.generation;
    nlohmann::json fields = KitRecordJson(known);
    fields["at"] = base::Rfc3339(folders.backups().env().clock.Wall());
    const std::string stem =
        fmt::format("{}{:010}", KitRecordPrefix(kit.verifying_key()), known.generation);
    RETURN_IF_ERROR(folders.Write(stem, std::move(fields), kit).status());
  }
  return absl::AbortedError(fmt::format(
      "another command has just changed the keys or stores of {}: run this one again", cluster));
}

}  // namespace repository

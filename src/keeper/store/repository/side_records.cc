#include "repository/side_records.h"

#include <algorithm>
#include <map>
#include <optional>
#include <string>

#include "base/status.h"
#include "ledger/log_reader.h"
#include "ledger/removal.h"
#include "ledger/signed.h"
#include "repository/audit_copies.h"
#include "repository/dated_records.h"
#include "repository/named_records.h"
#include "repository/setup_records.h"
#include "repository/verdicts.h"

namespace repository {
namespace {

constexpr size_t kSideRecordBytesMax = size_t{64} << 20;

struct SideRecord {
  std::string_view kind;
  std::vector<const ledger::ReadableStore*> holders;
};

// By name. A store that cannot be listed goes into `failed`.
std::map<std::string, SideRecord> ListSideRecords(const Repository& backups,
                                                  const std::vector<ledger::ReadableStore>& stores,
                                                  std::vector<BadCopy>* failed) {
  constexpr std::pair<std::string_view, std::string_view> kKindOfFolder[] = {
      {ledger::kAuditFolderEnding, "audit"},
      {ledger::kDrillsFolderEnding, "drill"},
      {ledger::kVerdictsFolderEnding, "verdicts"},
      {"=ended/", "ended"},
      {"=recoveries/", "recovery"},
      {"=setup/", "setup"}};
  const std::string& cluster = backups.cluster().name;
  const std::string not_shared = OtherStoresPrefix(cluster);
  std::map<std::string, SideRecord> records;
  for (const ledger::ReadableStore& store : stores) {
    for (const auto& folder : kKindOfFolder) {
      const std::string prefix = cluster + std::string(folder.first);
      const absl::Status listed = ledger::ListAll(
          *store.store, prefix, backups.Deadlines(), [&](const stores::ObjectInfo& object) {
            if (!object.name.ends_with(".json") || object.name.starts_with(not_shared)) return;
            records[object.name].kind = folder.second;
            records[object.name].holders.push_back(&store);
          });
      if (!listed.ok()) failed->push_back({prefix, store.name, listed});
    }
  }
  return records;
}

absl::StatusOr<std::string> ReadSideRecord(const Repository& backups,
                                           const ledger::ReadableStore& store,
                                           const std::string& name, std::string_view kind) {
  auto bytes = stores::GetBytes(*store.store, name, kSideRecordBytesMax, backups.Deadlines()());
  if (absl::IsResourceExhausted(bytes.status())) return absl::DataLossError("it exceeds 64 MiB");
  RETURN_IF_ERROR(bytes.status());
  const std::optional<vault::VerifyingKey> key = ledger::KeyNamedBy(*bytes);
  if (key.has_value() && ledger::SignedLine(kind, name, *bytes, {*key}).ok()) return bytes;
  return absl::DataLossError("it is not what was signed");
}

}  // namespace

uint64_t CopySideRecords(const Repository& backups,
                         const std::vector<ledger::ReadableStore>& stores, bool check,
                         std::vector<BadCopy>* failed) {
  uint64_t written = 0;
  if (stores.size() < 2) return written;
  for (const auto& [name, record] : ListSideRecords(backups, stores, failed)) {
    if (!check && record.holders.size() == stores.size()) continue;
    std::optional<std::string> intact;
    std::vector<const ledger::ReadableStore*> damaged;
    for (const ledger::ReadableStore* holder : record.holders) {
      auto read = ReadSideRecord(backups, *holder, name, record.kind);
      if (read.ok()) {
        intact = *std::move(read);
      } else if (absl::IsDataLoss(read.status())) {
        damaged.push_back(holder);
      } else if (!absl::IsNotFound(read.status())) {  // a longer audit copy may have replaced it
        failed->push_back({name, holder->name, read.status()});
      }
    }
    if (!intact.has_value()) continue;
    const stores::BytesContent content(*intact);
    for (const ledger::ReadableStore& store : stores) {
      const bool replaces = std::ranges::count(damaged, &store) > 0;
      if (!replaces && std::ranges::count(record.holders, &store) > 0) continue;
      const stores::Deadline deadline = backups.Deadlines()();
      const absl::Status put =
          replaces
              ? ledger::Remove(*store.store, name, ledger::evidence::Rewritten{content}, deadline)
              : store.store->Put(name, content, deadline);
      if (put.ok()) ++written;
      if (!put.ok() && !absl::IsAlreadyExists(put)) failed->push_back({name, store.name, put});
    }
  }
  return written;
}

std::vector<BadCopy> CheckSideRecords(const Repository& backups,
                                      const std::vector<ledger::ReadableStore>& stores) {
  std::vector<BadCopy> bad;
  const std::map<std::string, SideRecord> records = ListSideRecords(backups, stores, &bad);
  for (const ledger::ReadableStore& store : stores) {
    std::vector<BadCopy> copies;
    for (const auto& [name, record] : records) {
      if (std::ranges::count(record.holders, &store) > 0) copies.push_back({name, store.name, {}});
    }
    ForEachRecord(*store.store, copies.size(), [&](size_t i) {
      const std::string& name = copies[i].name;
      copies[i].why = ReadSideRecord(backups, store, name, records.at(name).kind).status();
    });
    for (BadCopy& copy : copies) {
      if (!copy.why.ok() && !absl::IsNotFound(copy.why)) bad.push_back(std::move(copy));
    }
  }
  return bad;
}

std::vector<BadCopy> MissingSideRecords(const Repository& loaded) {
  const RecordSource source = RecordsOf(loaded);
  const catalog::Time now = loaded.env().clock.Wall();
  std::vector<std::string> names = MissingRecords(
      source, ReadVerdicts(source, catalog::Time(0), now).records, catalog::Time(0), now, now);
  for (std::string& name : MissingAuditCopies(source)) names.push_back(std::move(name));
  std::vector<BadCopy> missing;
  for (const std::string& name : names) {
    for (const OpenedStore& store : source.stores)
      missing.push_back({name, store.name, absl::NotFoundError("it is missing")});
  }
  return missing;
}

}  // namespace repository

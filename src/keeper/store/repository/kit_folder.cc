#include "repository/kit_folder.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "base/status.h"
#include "ledger/log_reader.h"
#include "stores/content.h"

namespace repository {
namespace {

constexpr std::string_view kKitFileKind = "setup";
constexpr size_t kKitFileBytesMax = size_t{32} << 20;

}  // namespace

std::optional<std::string> KitFileCache::Find(const std::string& name) const {
  const base::MutexLock lock(mutex_);
  const auto found = files_.find(name);
  return found == files_.end() ? std::nullopt : std::optional(found->second);
}

void KitFileCache::Add(const std::string& name, const std::string& bytes) {
  const base::MutexLock lock(mutex_);
  files_.try_emplace(name, bytes);
}

std::string OwnerOfBackups(const std::string& name) {
  return name.ends_with(kImportsEnding) ? name.substr(0, name.size() - kImportsEnding.size())
                                        : name;
}

std::string KitFolderName(const std::string& cluster) {
  return OwnerOfBackups(cluster) + "=setup/kit/";
}

KitFolders::KitFolders(Repository backups, std::vector<OpenedStore> stores)
    : backups_(std::move(backups)),
      folder_(KitFolderName(backups_.cluster().name)),
      stores_(std::move(stores)) {}

void KitFolders::LeaveOut(const std::string& store, const absl::Status& why) {
  for (OpenedStore& one : stores_) {
    if (one.name == store && one.status.ok()) one = {store, nullptr, why};
  }
  if (listed_.has_value()) listed_->erase(store);
}

void KitFolders::ListOnce() {
  if (listed_.has_value()) return;
  listed_.emplace();
  for (const OpenedStore& store : stores_) {
    if (!store.status.ok()) continue;
    std::set<std::string> names;
    const absl::Status listed = ledger::ListAll(
        *store.store, folder_, backups_.Deadlines(), [&](const stores::ObjectInfo& object) {
          if (object.name.ends_with(".json")) names.insert(object.name.substr(folder_.size()));
        });
    if (listed.ok()) {
      (*listed_)[store.name] = std::move(names);
    } else if (absl::IsPermissionDenied(listed)) {
      // Credentials for the cluster's own folder alone still restore what the configured keys
      // cover.
      warnings_.push_back(
          fmt::format("store {}: cannot list {}: {}", store.name, folder_, base::Message(listed)));
    } else {
      LeaveOut(std::string(store.name), listed);
    }
  }
}

std::vector<std::string> KitFolders::Names(std::string_view prefix, const std::string& store) {
  ListOnce();
  std::set<std::string> all;
  for (const auto& [holder, names] : *listed_) {
    if (!store.empty() && holder != store) continue;
    for (const std::string& name : names) {
      if (name.starts_with(prefix)) all.insert(name);
    }
  }
  return {all.begin(), all.end()};
}

std::optional<KitFile> KitFolders::Decode(const std::string& name, std::string bytes) const {
  const std::optional<vault::VerifyingKey> key = ledger::KeyNamedBy(bytes);
  if (!key.has_value()) return std::nullopt;
  const auto line = ledger::SignedLine(kKitFileKind, folder_ + name, bytes, {*key});
  if (!line.ok()) return std::nullopt;
  std::string json(*line);
  return KitFile{name, std::move(bytes), std::move(json), *key};
}

std::vector<KitFile> KitFolders::Read(const std::vector<std::string>& names) {
  ListOnce();
  std::vector<std::optional<KitFile>> files(names.size());
  for (size_t i = 0; i < names.size(); ++i) {
    if (auto cached = backups_.kit_files().Find(folder_ + names[i]))
      files[i] = Decode(names[i], *std::move(cached));
  }
  for (const OpenedStore& store : stores_) {
    const auto listed = listed_->find(store.name);
    if (listed == listed_->end()) continue;
    const auto read = [&](size_t i) -> absl::Status {
      if (files[i].has_value() || !listed->second.contains(names[i])) return absl::OkStatus();
      auto bytes = stores::GetBytes(*store.store, folder_ + names[i], kKitFileBytesMax,
                                    backups_.Deadlines()());
      if (ledger::StoreFailed(bytes.status())) return bytes.status();
      if (bytes.ok()) files[i] = Decode(names[i], *std::move(bytes));
      if (files[i].has_value()) backups_.kit_files().Add(folder_ + names[i], files[i]->bytes);
      return absl::OkStatus();
    };
    const absl::Status all = stores::ForEachInParallel(*store.store, names.size(), read);
    if (!all.ok()) LeaveOut(std::string(store.name), all);
  }
  std::vector<KitFile> intact;
  for (size_t i = 0; i < names.size(); ++i) {
    if (files[i].has_value()) {
      intact.push_back(*std::move(files[i]));
    } else if (!Names(names[i]).empty()) {
      warnings_.push_back(fmt::format("{}{} is damaged, and is not used", folder_, names[i]));
    }
  }
  return intact;
}

bool KitFolders::IsSignedBy(const KitFile& file, const ledger::Trusted& trusted) const {
  return ledger::SignedLine(kKitFileKind, folder_ + file.name, file.bytes, trusted).ok();
}

absl::StatusOr<std::string> KitFolders::Write(const std::string& stem, nlohmann::json fields,
                                              const vault::SigningKey& key) {
  std::string name = fmt::format("{}-{:08x}.json", stem, backups_.env().random.Next() & 0xffffffff);
  const std::string bytes = ledger::SignJson(kKitFileKind, folder_ + name, std::move(fields), key);
  if (bytes.size() > kKitFileBytesMax)
    return absl::OutOfRangeError(fmt::format("{}{} would exceed 32 MiB", folder_, name));
  std::vector<std::string> failures;
  for (const OpenedStore& store : stores_) {
    const absl::Status put =
        store.status.ok()
            ? store.store->Put(folder_ + name, stores::BytesContent(bytes), backups_.Deadlines()())
            : store.status;
    if (put.ok() && listed_.has_value()) (*listed_)[store.name].insert(name);
    if (!put.ok()) failures.push_back(fmt::format("store {}: {}", store.name, base::Message(put)));
  }
  if (failures.size() == stores_.size()) {
    return absl::UnavailableError(
        fmt::format("cannot write to {}: {}", folder_, failures.empty() ? "" : failures.front()));
  }
  for (const std::string& failure : failures)
    warnings_.push_back(failure + "; the keepers will bring it up to date");
  return name;
}

absl::Status KitFolders::PutBack(const std::string& name, const std::string& bytes) {
  ListOnce();
  absl::Status first;
  for (const OpenedStore& store : stores_) {
    const auto listed = listed_->find(store.name);
    if (listed == listed_->end() || listed->second.contains(name)) continue;
    const absl::Status put =
        store.store->Put(folder_ + name, stores::BytesContent(bytes), backups_.Deadlines()());
    if (put.ok()) listed->second.insert(name);
    first.Update(base::Annotate(put, "store " + store.name));
  }
  return first;
}

}  // namespace repository

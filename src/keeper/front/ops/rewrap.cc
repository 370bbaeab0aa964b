#include "ops/rewrap.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>
#include <utility>

#include "base/status.h"
#include "imports/import.h"
#include "ledger/copies.h"
#include "ops/backups.h"
#include "ops/copy.h"
#include "repository/blocks.h"
#include "repository/keyring.h"
#include "repository/keys_in_force.h"
#include "stores/object_source.h"
#include "text/format.h"
#include "vault/split.h"

namespace ops {
namespace {

using FileKeyList = std::vector<vault::MarkedFileKey>;

constexpr size_t kHeaderPieceBytes = 4096;

// The backups in the cluster's stores that one of the configured recipients cannot open.
absl::StatusOr<std::vector<catalog::Object>> ClosedObjects(const Context& context,
                                                           const Backups& backups,
                                                           repository::KitFolders& folders) {
  struct Opened {
    std::set<std::string> recipients, objects;
  };
  std::vector<Opened> opened;
  for (const std::string& recipient : context.config.encryption.recipients) {
    Opened& one = opened.emplace_back();
    one.recipients = repository::OpenedBy(folders, recipient, backups.keys().trusted);
    one.objects = repository::ObjectsOpenedBy(folders, one.recipients, backups.keys().trusted);
  }
  std::vector<catalog::Object> closed;
  const auto add = [&](const catalog::Inventory& inventory) {
    for (const catalog::Object& o : inventory.objects) {
      const auto opens = [&](const Opened& theirs) {
        return theirs.objects.contains(o.stored_sha256) ||
               std::ranges::any_of(*o.recipients, [&](const std::string& one) {
                 return theirs.recipients.contains(one);
               });
      };
      // A roll-up is the age files of its segments.
      if (o.pruned || o.kind == catalog::Kind::kRollUp || o.recipients->empty()) continue;
      if (!std::ranges::all_of(opened, opens)) closed.push_back(o);
    }
  };
  add(backups.inventory());
  if (repository::OwnerOfBackups(context.cluster.name) == context.cluster.name) {
    ASSIGN_OR_RETURN(const Backups imports,
                     backups.Read({.stored_as = imports::ImportedName(context.cluster.name)}));
    add(imports.inventory());
  }
  const size_t elsewhere = std::erase_if(closed, [&](const catalog::Object& o) {
    return std::ranges::none_of(context.cluster.stores,
                                [&](const std::string& name) { return o.stores.contains(name); });
  });
  if (elsewhere > 0) {
    context.messages.Warn(fmt::format("left out, because none of these stores has a copy: {}",
                                      text::Counted(elsewhere, "object")));
  }
  return closed;
}

absl::StatusOr<FileKeyList> FileKeysAt(base::Clock& clock, stores::Store& store,
                                       const catalog::Object& object, const catalog::Extent& extent,
                                       const std::vector<vault::Identity>& identities) {
  const stores::Deadline deadline = stores::Deadline::ForBytes(clock, object.stored_bytes);
  FileKeyList keys;
  const auto add = [&](vault::Source& file) -> absl::Status {
    std::string following;
    ASSIGN_OR_RETURN(const std::string header, vault::ReadHeader(file, &following));
    ASSIGN_OR_RETURN(keys.emplace_back(), vault::FileKeyOf(header, identities));
    return absl::OkStatus();
  };
  if (!object.IsBlock()) {
    stores::ObjectSource file(store, extent.name, object.stored_bytes, deadline, kHeaderPieceBytes,
                              extent.offset);
    RETURN_IF_ERROR(add(file));
    return keys;
  }
  ASSIGN_OR_RETURN(const std::string bytes, repository::ReadBlock(store, object, extent, deadline));
  ASSIGN_OR_RETURN(const auto segments, vault::SplitSealed(bytes, /*encrypted=*/true));
  for (const std::string_view segment : segments) {
    vault::StringSource file(segment);
    RETURN_IF_ERROR(add(file));
  }
  return keys;
}

// One entry for each object, from the first store whose copy opens.
std::vector<absl::StatusOr<FileKeyList>> FileKeysOf(
    const Backups& backups, const std::vector<catalog::Object>& objects,
    const std::vector<vault::Identity>& identities) {
  std::vector<absl::StatusOr<FileKeyList>> keys(
      objects.size(), absl::UnavailableError("no store that has it can be read"));
  for (const ledger::ReadableStore& from : backups.readable()) {
    stores::ForEachInParallel(*from.store, objects.size(), [&](size_t i) {
      if (!objects[i].stores.contains(from.name)) return absl::OkStatus();
      for (const catalog::Extent& extent : ledger::ExtentsOf(objects[i], from.name)) {
        if (keys[i].ok()) break;
        auto read = FileKeysAt(backups.env().clock, *from.store, objects[i], extent, identities);
        if (read.ok() || !absl::IsPermissionDenied(keys[i].status())) keys[i] = std::move(read);
      }
      return absl::OkStatus();
    }).IgnoreError();  // each object has its own
  }
  return keys;
}

}  // namespace

absl::StatusOr<RewrapResult> Rewrap(const Context& context, const RewrapRequest& request) {
  if (context.config.encryption.none())
    return Failure(kUsage, "keys rewrap: the configuration has `encryption: none`");
  ASSIGN_OR_RETURN(const Backups backups, OpenBackups(context));
  if (backups.keys().identities.empty()) {
    return Failure(
        kKey, "keys rewrap: set encryption.identity_file to an identity that opens the backups");
  }
  const auto keys = repository::LoadWriterKeys(context.env, context.config);
  if (!keys.ok()) return WithExit(kKey, keys.status());
  repository::KitFolders folders(backups, backups.stores());
  RewrapResult result{.executed = request.execute};
  ASSIGN_OR_RETURN(const std::vector<catalog::Object> closed,
                   ClosedObjects(context, backups, folders));
  context.messages.Warn(
      "rewrapping lets new keys open old backups, but does not revoke the old keys: they still "
      "open them");

  std::vector<absl::StatusOr<FileKeyList>> found(closed.size(), FileKeyList());
  if (request.execute) {
    // Only imports may need the keyring, so the backups may have been opened without it.
    repository::ReaderKeys held = backups.keys();
    repository::AddKeyring(folders, &held);
    found = FileKeysOf(backups, closed, held.identities);
  }
  std::vector<repository::KeysOfObject> passed_on;
  for (size_t i = 0; i < closed.size(); ++i) {
    const catalog::Object& object = closed[i];
    if (!found[i].ok()) {
      result.failed.push_back({object.name, "", found[i].status()});
      continue;
    }
    passed_on.push_back({&object, *std::move(found[i])});
    result.bytes += object.stored_bytes;
    result.objects.push_back({object.name, object.stored_bytes, *object.recipients});
  }
  if (request.execute) {
    RETURN_IF_ERROR(
        WithExit(kUnreachable,
                 repository::WriteFileKeys(folders, passed_on, context.config.encryption.recipients,
                                           keys->signing)));
  }
  for (std::string& warning : folders.TakeWarnings()) context.messages.Warn(std::move(warning));
  if (result.failed.empty()) return result;
  const bool lacks_key = std::ranges::any_of(result.failed, [](const repository::BadCopy& bad) {
    return absl::IsPermissionDenied(bad.why);
  });
  result.outcome =
      lacks_key
          ? Failure(kKey,
                    "some objects were not rewrapped: no identity in identity_file opens them")
          : Failure(kDamaged, "some objects cannot be read: run this again, or `verify`");
  return result;
}

nlohmann::json ToJson(const RewrapResult& result) {
  const nlohmann::json none = nlohmann::json::array();
  if (result.executed) {
    return {{"rewrapped", result.objects.size()},
            {"bytes", result.bytes},
            {"failed", ToJson(result.failed)},
            {"left", none}};
  }
  nlohmann::json objects = none;
  for (const RewrapResult::Item& item : result.objects) {
    objects.push_back({{"name", item.name},
                       {"stored_bytes", item.stored_bytes},
                       {"recipients", item.recipients}});
  }
  return {{"objects", objects}, {"roll_ups", none}};
}

}  // namespace ops

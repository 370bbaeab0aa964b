#include "ops/rewrap.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>
#include <utility>

#include "base/status.h"
#include "maintenance/import.h"
#include "ops/backups.h"
#include "ops/copy.h"
#include "ops/kit.h"
#include "repository/keyring.h"

namespace ops {
namespace {

// Those of a kit that can sign open other clusters too, so they must not reach this one's nodes.
std::vector<vault::Identity> IdentitiesToPassOn(const Context& context,
                                                std::vector<vault::Identity> identities) {
  std::vector<std::string> paths = context.config.encryption.more_identity_files;
  paths.push_back(context.config.encryption.identity_file);
  for (const std::string& path : paths) {
    const absl::StatusOr<config::Kit> kit = ReadKit(context.env.files, path);  // most are none
    if (!kit.ok() || !kit->signing.has_value()) continue;
    std::erase_if(identities, [&](const vault::Identity& one) {
      return repository::FindIdentity(kit->identities, one.recipient().ToString()) != nullptr;
    });
  }
  return identities;
}

// The backups that one of the configured recipients cannot open.
absl::StatusOr<std::vector<RewrapResult::Item>> ClosedObjects(const Context& context,
                                                              const Backups& backups,
                                                              repository::KitFolders& folders) {
  std::vector<std::set<std::string>> opened;
  for (const std::string& recipient : context.config.encryption.recipients)
    opened.push_back(repository::OpenedBy(folders, recipient, backups.keys().trusted));
  std::vector<RewrapResult::Item> closed;
  const auto add = [&](const catalog::Inventory& inventory) {
    for (const catalog::Object& o : inventory.objects) {
      const auto opens = [&](const std::set<std::string>& theirs) {
        return std::ranges::any_of(*o.recipients,
                                   [&](const std::string& one) { return theirs.contains(one); });
      };
      if (!o.pruned && !o.recipients->empty() && !std::ranges::all_of(opened, opens))
        closed.push_back({o.name, o.stored_bytes, *o.recipients});
    }
  };
  add(backups.inventory());
  if (repository::OwnerOfBackups(context.cluster.name) == context.cluster.name) {
    ASSIGN_OR_RETURN(const Backups imports,
                     backups.Read({.stored_as = maintenance::ImportedName(context.cluster.name)}));
    add(imports.inventory());
  }
  return closed;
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
  ASSIGN_OR_RETURN(std::vector<RewrapResult::Item> closed,
                   ClosedObjects(context, backups, folders));

  // No more than is needed: a keeper's identity comes before the recovery identity.
  std::vector<vault::Identity> passed_on =
      repository::ReadKeyring(folders, backups.keys().identities);
  const std::vector<vault::Identity> held = IdentitiesToPassOn(context, backups.keys().identities);
  for (RewrapResult::Item& item : closed) {
    const vault::Identity* fitting = nullptr;
    for (const auto* from : {&std::as_const(passed_on), &held}) {
      for (const std::string& recipient : item.recipients) {
        if (fitting == nullptr) fitting = repository::FindIdentity(*from, recipient);
      }
    }
    if (fitting == nullptr && request.execute) {
      result.failed.push_back({item.name, "", absl::PermissionDeniedError("no identity opens it")});
      continue;
    }
    if (fitting != nullptr && repository::AddIdentity(vault::Identity(*fitting), &passed_on)) {
      context.messages.Note(
          fmt::format("each configured recipient gets the identity of {}, with all that it opens",
                      fitting->recipient().ToString()));
    }
    result.bytes += item.stored_bytes;
    result.objects.push_back(std::move(item));
  }
  context.messages.Warn(
      "rewrapping lets new keys open old backups, but does not revoke the old keys: they still "
      "open "
      "them");
  if (request.execute && !result.objects.empty()) {
    RETURN_IF_ERROR(
        WithExit(kUnreachable,
                 repository::WriteKeyring(folders, passed_on, context.config.encryption.recipients,
                                          keys->signing)));
  }
  for (std::string& warning : folders.TakeWarnings()) context.messages.Warn(std::move(warning));
  if (result.failed.empty()) return result;
  result.outcome = Failure(kKey, held.size() == backups.keys().identities.size()
                                     ? "some objects were not rewrapped: no identity in "
                                       "identity_file opens them"
                                     : "some objects were not rewrapped: a kit's own identities "
                                       "are not passed on, so give the one of their keeper");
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

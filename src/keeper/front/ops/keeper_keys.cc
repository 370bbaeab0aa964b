#include "ops/keeper_keys.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "base/status.h"
#include "config/load.h"
#include "engine/edit.h"
#include "ops/authority.h"
#include "ops/first_start.h"
#include "repository/keyring.h"
#include "repository/setup.h"

namespace ops {
namespace {

absl::Status EndorseKeeper(Authority& authority, const vault::SigningKey& key,
                           const std::string& host) {
  repository::KitRecord& record = authority.record();
  record.signers[key.verifying_key().ToString()] = {.host = host, .recipient = record.recipient};
  return authority.Save();
}

// One for each cluster of the keeper, that of `context` first.
absl::StatusOr<std::vector<Authority>> AuthoritiesOf(const Context& context,
                                                     const ParsedKeeper& keeper) {
  if (keeper.config.FindCluster(context.cluster.name) == nullptr) {
    return Failure(kUsage, fmt::format("the keeper of {} does not back up `{}`", keeper.host,
                                       context.cluster.name));
  }
  std::vector<std::string> names = {context.cluster.name};
  for (const config::Cluster& cluster : keeper.config.clusters) {
    if (cluster.name != context.cluster.name) names.push_back(cluster.name);
  }
  std::vector<Authority> authorities;
  authorities.reserve(names.size());
  for (const std::string& name : names) {
    const config::Cluster* const cluster = context.config.FindCluster(name);
    if (cluster == nullptr) {
      return Failure(kKey, fmt::format("the keeper of {} also backs up `{}`, which the kit lacks: "
                                       "run `engram-keeper keys upgrade`",
                                       keeper.host, name));
    }
    ASSIGN_OR_RETURN(Authority authority,
                     Authority::Open(ContextFor(context, context.config, *cluster)));
    authorities.push_back(std::move(authority));
    if (authorities.back().record().recipient == authorities.front().record().recipient) continue;
    return Failure(kKey,
                   fmt::format("the keeper of {} backs up `{}` and `{}`, which have different "
                               "identities: run `engram-keeper keys rotate` for both",
                               keeper.host, names.front(), name));
  }
  return authorities;
}

// Null unless the kit has endorsed its key since the last rotation began.
const repository::KitRecord::Endorsement* CurrentEndorsement(const repository::KitRecord& record,
                                                             const ParsedKeeper& keeper) {
  const auto found = record.signers.find(keeper.signer);
  return found != record.signers.end() && found->second.recipient == record.recipient
             ? &found->second
             : nullptr;
}

// A recipient that an operator added stays, unless the kit was replaced since.
std::vector<std::string> RecipientsFor(Authority& authority, const config::Config& config) {
  std::vector<std::string> recipients = authority.Recipients();
  if (config.kit_signer != authority.kit().Signer()) return recipients;
  for (const std::string& own : config.encryption.recipients) {
    if (std::ranges::count(recipients, own) == 0 &&
        !authority.record().replaced_recipients.contains(own) &&
        repository::FindIdentity(authority.kit().identities, own) == nullptr) {
      recipients.push_back(own);
    }
  }
  return recipients;
}

// The text itself if it needs no change.
absl::StatusOr<std::string> ConfigWithKit(Authority& authority, const std::string& text,
                                          const config::Config& config, bool as_found) {
  config::Config wanted = config;
  wanted.kit_signer = authority.kit().Signer();
  std::erase_if(wanted.trusted_signers, [&](const std::string& signer) {
    return authority.record().revoked.contains(signer);
  });
  if (!as_found && !config.encryption.none())
    wanted.encryption.recipients = RecipientsFor(authority, config);
  if (wanted == config) return text;
  if (wanted.encryption.none() && !config.encryption.none())
    return Failure(kKey, "the kit records no recipient: run `engram-keeper keys rotate`");

  ASSIGN_OR_RETURN(nlohmann::json document, engine::ParseDocument(text));
  document["kit_signer"] = wanted.kit_signer;
  document["trusted_signers"] = wanted.trusted_signers;
  if (wanted.trusted_signers.empty()) document.erase("trusted_signers");
  if (!config.encryption.none())
    document["encryption"]["recipients"] = wanted.encryption.recipients;
  return engine::DocumentText(document, text);
}

}  // namespace

absl::Status CheckMayGetIdentity(const Context& context, Authority& authority,
                                 const ParsedKeeper& keeper) {
  const repository::KitRecord& record = authority.record();
  const auto is_shared = [&](const vault::Identity& identity) {
    const std::string recipient = identity.recipient().ToString();
    return record.shared_recipients.contains(recipient) ||
           repository::FindIdentity(authority.kit().identities, recipient) != nullptr;
  };
  // All keepers of --keeper have this machine's name, which so tells nothing.
  const auto had_it = [&](const auto& signer) {
    return signer.second.host == keeper.host && signer.second.recipient == record.recipient &&
           keeper.host != repository::HostName();
  };
  if (!record.shared_recipients.contains(record.recipient) || keeper.config.clusters.size() > 1 ||
      std::ranges::any_of(keeper.identities, is_shared) ||
      std::ranges::any_of(record.signers, had_it)) {
    return absl::OkStatus();
  }
  return Failure(kUnsafe,
                 fmt::format("the identity of `{}` opens other clusters too, so the keeper of {} "
                             "does not get it: give the keeper that backs them all up a "
                             "configuration for each, and run `engram-keeper keys rotate`",
                             context.cluster.name, keeper.host));
}

absl::StatusOr<KeeperKeys> IssueKeys(const Context& context, const std::string& host) {
  ASSIGN_OR_RETURN(Authority authority, Authority::Open(context));
  RETURN_IF_ERROR(CheckMayGetIdentity(context, authority, {.host = host}));
  ASSIGN_OR_RETURN(const vault::Identity identity, authority.IdentityInUse());
  const vault::SigningKey signing = vault::SigningKey::Generate(context.env.random);
  RETURN_IF_ERROR(EndorseKeeper(authority, signing, host));
  return KeeperKeys{.identity = IdentityFileText(identity),
                    .signing_key = std::string(signing.ToSecret().view()),
                    .recipients = authority.Recipients(),
                    .signer = signing.verifying_key().ToString(),
                    .kit_signer = authority.kit().Signer()};
}

absl::StatusOr<ParsedKeeper> ParseKeeper(const FoundKeeper& keeper) {
  const auto loaded = config::Parse(keeper.config, keeper.config_path);
  if (!loaded.ok()) return WithExit(kUsage, base::Annotate(loaded.status(), keeper.host));
  ParsedKeeper parsed{.host = keeper.host, .config = loaded->config};
  const auto refuse = [&](const absl::Status& why, const std::string& path) {
    return WithExit(kKey, base::Annotate(why, fmt::format("{}: {}", keeper.host, path)));
  };
  if (!keeper.identity.empty()) {
    const auto identities = vault::ParseIdentities(keeper.identity);
    if (!identities.ok())
      return refuse(identities.status(), parsed.config.encryption.identity_file);
    parsed.identities = *identities;
  }
  if (!keeper.signing_key.empty()) {
    const auto key = vault::SigningKey::Parse(keeper.signing_key);
    if (!key.ok()) return refuse(key.status(), parsed.config.signing_key_file);
    parsed.signer = key->verifying_key().ToString();
  }
  return parsed;
}

absl::StatusOr<KeeperChange> RenewKeeper(const Context& context, const FoundKeeper& keeper) {
  ASSIGN_OR_RETURN(const ParsedKeeper parsed, ParseKeeper(keeper));
  const config::Config& config = parsed.config;
  ASSIGN_OR_RETURN(std::vector<Authority> authorities, AuthoritiesOf(context, parsed));
  Authority& first = authorities.front();
  const auto* const endorsement = CurrentEndorsement(first.record(), parsed);
  const bool as_found = endorsement != nullptr && endorsement->as_found;
  const bool is_endorsed = std::ranges::all_of(authorities, [&](Authority& authority) {
    return CurrentEndorsement(authority.record(), parsed) != nullptr;
  });
  const auto text = ConfigWithKit(first, keeper.config, config, as_found);
  if (!text.ok())
    return WithExit(ExitOf(text.status()), base::Annotate(text.status(), keeper.host));

  KeeperChange change;
  const std::string& recipient = first.record().recipient;
  if (!as_found && !config.encryption.identity_file.empty() && !recipient.empty() &&
      repository::FindIdentity(parsed.identities, recipient) == nullptr) {
    RETURN_IF_ERROR(CheckMayGetIdentity(context, first, parsed));
    // The kit's own open other clusters too.
    std::vector<vault::Identity> old = parsed.identities;
    std::erase_if(old, [&](const vault::Identity& one) {
      return repository::FindIdentity(first.kit().identities, one.recipient().ToString()) !=
             nullptr;
    });
    for (Authority& authority : authorities) RETURN_IF_ERROR(authority.Keep(old));
    ASSIGN_OR_RETURN(const vault::Identity identity, first.IdentityInUse());
    change.write.push_back({config.encryption.identity_file, IdentityFileText(identity)});
  }
  if (!is_endorsed && !config.signing_key_file.empty()) {
    const vault::SigningKey signing = vault::SigningKey::Generate(context.env.random);
    for (Authority& authority : authorities)
      RETURN_IF_ERROR(EndorseKeeper(authority, signing, keeper.host));
    change.write.push_back({config.signing_key_file, std::string(signing.ToSecret().view())});
  }
  if (change.empty() && *text == keeper.config) return change;
  change.write.push_back({keeper.config_path, *text});
  if (as_found) return change;
  // They would set up a keeper with the old keys.
  for (const char* name : {"join-command", "join-secret"})
    change.remove.push_back(base::JoinPath(base::DirName(keeper.config_path), name));
  return change;
}

}  // namespace ops

#include "recover/keepers.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>
#include <tuple>

#include "base/files.h"
#include "base/status.h"
#include "config/kit.h"
#include "config/load.h"
#include "provision/store_access.h"
#include "provision/store_edit.h"
#include "vault/signing.h"

namespace recover {
namespace {

// The first recipient was that of the lost keepers, unless the operator holds it. The others stay.
absl::StatusOr<std::string> ConfigWithNewKeys(const std::string& text, const config::Config& old,
                                              const KeeperKeys& keys) {
  ASSIGN_OR_RETURN(nlohmann::json document, ParseDocument(text));
  std::vector<std::string> signers = old.trusted_signers;
  for (const std::string& signer : keys.trusted_signers) {
    if (std::ranges::count(signers, signer) == 0) signers.push_back(signer);
  }
  document["trusted_signers"] = signers;
  if (!old.encryption.none() && !old.encryption.identity_file.empty()) {
    std::vector<std::string> recipients = old.encryption.recipients;
    const auto is_held = [&](const std::string& one) { return keys.held_recipients.contains(one); };
    if (!is_held(recipients.front()) && std::ranges::any_of(recipients, is_held))
      recipients.erase(recipients.begin());
    recipients.insert(recipients.begin(), keys.recipient);
    document["encryption"]["recipients"] = recipients;
  }
  return DocumentText(document, text);
}

// A host that had no identity gets none.
absl::StatusOr<std::string> WithKeysOf(const std::string& text, const config::Config& own,
                                       config::Config current) {
  if (own.encryption.identity_file.empty()) current.encryption.identity_file.clear();
  if (current.encryption.none()) current.encryption = own.encryption;
  const auto keys = [](const config::Config& one) {
    return std::tie(one.encryption, one.signing_key_file, one.trusted_signers, one.revoked_signers,
                    one.kit_signer);
  };
  if (keys(own) == keys(current)) return text;
  ASSIGN_OR_RETURN(nlohmann::json document, ParseDocument(text));
  if (!current.encryption.none())
    document["encryption"] = {{"recipients", current.encryption.recipients}};
  if (!current.encryption.identity_file.empty())
    document["encryption"]["identity_file"] = current.encryption.identity_file;
  document["signing_key_file"] = current.signing_key_file;
  document["trusted_signers"] = current.trusted_signers;
  document["revoked_signers"] = current.revoked_signers;
  document["kit_signer"] = current.kit_signer;
  if (current.kit_signer.empty()) document.erase("kit_signer");
  return DocumentText(document, text);
}

// For a host that was away during `store move`. Returns the files that the new stores need.
absl::StatusOr<FileSet> FollowMoves(const KeeperSources& sources, const std::string& config_path,
                                    std::string* text, KeeperFiles* made) {
  FileSet needed;
  if (sources.moved == nullptr) return needed;
  const std::string theirs = ContentOf(*sources.moved, config_path);
  ASSIGN_OR_RETURN(const config::Loaded moved, config::Parse(theirs, config_path));
  for (const std::string& name : moved.config.FindCluster(sources.left.cluster)->stores) {
    ASSIGN_OR_RETURN(const config::Loaded own, config::Parse(*text, config_path));
    const config::Store* const old = sources.left.FindIn(own.config);
    const config::Store& next = *moved.config.FindStore(name);
    // A move keeps a store's name, or adds a number to it.
    if (old == nullptr || (name != old->name && !name.starts_with(old->name + "-"))) continue;
    ASSIGN_OR_RETURN(nlohmann::json entry, provision::EntryOfStore(theirs, moved.config, next));
    ASSIGN_OR_RETURN(*text, provision::WithStoreReplaced(*text, own.config, *old, std::move(entry),
                                                         sources.left.cluster));
    made->warnings.push_back(fmt::format("its keeper gets {}, to which {} has moved",
                                         config::PortableLocation(next).location,
                                         config::PortableLocation(*old).location));
    for (const std::string& path :
         {next.credentials.where, next.prune_credentials_file, next.ca_file}) {
      if (std::string content = ContentOf(*sources.moved, path); !content.empty())
        needed[path] = {.content = std::move(content)};
    }
  }
  return needed;
}

// Two keepers that call one URL hide each other's silence.
absl::StatusOr<std::string> WithoutHeartbeats(const std::string& text,
                                              const config::Config& config) {
  const auto calls = [](const config::Cluster& one) { return one.heartbeat_url.given(); };
  if (std::ranges::none_of(config.clusters, calls)) return text;
  ASSIGN_OR_RETURN(nlohmann::json document, ParseDocument(text));
  for (nlohmann::json& cluster : document["clusters"]) {
    if (!cluster.is_object()) continue;
    for (auto field = cluster.begin(); field != cluster.end();)
      field = field.key().starts_with("heartbeat") ? cluster.erase(field) : std::next(field);
  }
  return DocumentText(document, text);
}

// The files of `theirs` that a host with `own` must not get: they mean something else there.
std::set<std::string> UnsharedFiles(const config::Config& own, const config::Config& theirs) {
  std::set<std::string> paths = OwnSecretFilesOf(own);
  paths.merge(OwnSecretFilesOf(theirs));
  for (const config::Store& store : own.stores) {
    if (provision::FindSameStore(theirs, store) == nullptr) continue;
    paths.erase(store.credentials.where);
    paths.erase(store.prune_credentials_file);
  }
  if (own.encryption.identity_file.empty()) paths.insert(theirs.encryption.identity_file);
  return paths;
}

void AddOperatorsCredentials(const config::Config& config, const KeeperKeys& keys, FileSet* files,
                             KeeperFiles* made) {
  std::map<std::string, std::map<std::string, std::string>> profiles;  // by file, then by name
  for (const config::Store& store : config.stores) {
    const auto given = keys.bucket_credentials.find(store.bucket);
    if (store.credentials.source != config::Secret::Source::kFile ||
        given == keys.bucket_credentials.end() || files->contains(store.credentials.where)) {
      continue;
    }
    profiles[store.credentials.where][store.profile.empty() ? "default" : store.profile] =
        given->second;
    made->warnings.push_back(
        fmt::format("its keeper gets the access key with which this command reads bucket {}, in {}",
                    store.bucket, store.credentials.where));
  }
  for (const auto& [path, of_file] : profiles) {
    for (const auto& [name, lines] : of_file)
      (*files)[path].content += fmt::format("[{}]\n{}", name, lines);
  }
}

}  // namespace

const config::Store* LeftStores::FindIn(const config::Config& config) const {
  const config::Cluster* const own = config.FindCluster(cluster);
  if (own == nullptr) return nullptr;
  for (const std::string& name : own->stores) {
    const config::Store* const store = config.FindStore(name);
    if (std::ranges::count(stores, config::PortableLocation(*store)) > 0) return store;
  }
  return nullptr;
}

std::string LeftBehindText(const config::Store& left) {
  return fmt::format("its keeper writes to {}, which no kit reads any more: run `store move` again",
                     config::PortableLocation(left).location);
}

std::set<std::string> OwnSecretFilesOf(const config::Config& config) {
  std::set<std::string> paths;
  for (const config::Cluster& cluster : config.clusters) paths.insert(cluster.heartbeat_url.where);
  for (const config::Store& store : config.stores)
    paths.insert({store.credentials.where, store.prune_credentials_file});
  return paths;
}

std::string SignerOf(const FileSet& files, const Setup& setup) {
  const std::optional<config::Config> config = KeeperConfigOf(files, setup);
  const auto key =
      vault::SigningKey::Parse(config ? ContentOf(files, config->signing_key_file) : "");
  return key.ok() ? key->verifying_key().ToString() : "";
}

absl::StatusOr<KeeperFiles> KeeperFilesFrom(const KeeperSources& sources, const Setup& setup,
                                            const Renames& addresses, const std::string& listen,
                                            const KeeperKeys& keys) {
  const std::string& config_path = setup.keeper_config;
  const std::string folder = base::DirName(config_path);
  const std::string theirs = WithAddresses(ContentOf(sources.current, config_path), addresses);
  ASSIGN_OR_RETURN(const config::Loaded current, config::Parse(theirs, config_path));
  KeeperFiles made{.install = {{.path = folder, .file = {.folder = true, .mode = 0700}}}};
  std::string text;
  if (sources.own != nullptr) {
    text = WithAddresses(ContentOf(*sources.own, config_path), addresses);
    ASSIGN_OR_RETURN(const config::Loaded own, config::Parse(text, config_path));
    ASSIGN_OR_RETURN(text, WithKeysOf(text, own.config, current.config));
  } else {
    ASSIGN_OR_RETURN(text, WithoutHeartbeats(theirs, current.config));
    made.warnings.push_back(fmt::format("no bundle has its own {}, so it gets another host's{}",
                                        config_path,
                                        text == theirs ? "" : ", without the heartbeat URL"));
  }
  ASSIGN_OR_RETURN(FileSet of_new_stores, FollowMoves(sources, config_path, &text, &made));
  ASSIGN_OR_RETURN(const config::Loaded loaded, config::Parse(text, config_path));
  const config::Config& config = loaded.config;
  if (const config::Store* old = sources.left.FindIn(config))
    made.warnings.push_back(LeftBehindText(*old));
  text = WithAddresses(text, {{config.listen, listen}});
  for (const config::Store& store : current.config.stores) {
    if (provision::FindSameStore(config, store) != nullptr ||
        &store == sources.left.FindIn(current.config)) {
      continue;
    }
    made.warnings.push_back(fmt::format("its {} lacks the store {}, which another keeper has",
                                        config_path, config::PortableLocation(store).location));
  }

  FileSet files;
  const std::set<std::string> secrets = OwnSecretFilesOf(config);
  const std::set<std::string> unshared = UnsharedFiles(config, current.config);
  for (const auto& [path, file] : sources.current) {
    const bool beside = base::DirName(path) == folder && path != config_path;
    const bool shared = beside || secrets.contains(path);
    if (shared && !base::BaseName(path).starts_with("recovery-") && !unshared.contains(path))
      files[path] = file;
  }
  for (const std::string& path : SecretFilesOf(config)) {
    const std::string content = sources.own != nullptr ? ContentOf(*sources.own, path) : "";
    if (content.empty()) continue;
    const auto own = sources.own->find(path);
    const bool is_file = own != sources.own->end() && own->second.link.empty();
    files[path] = is_file ? own->second : File{.content = content};
  }
  files.merge(of_new_stores);
  if (!files.contains(config.signing_key_file)) {
    ASSIGN_OR_RETURN(text, ConfigWithNewKeys(text, config, keys));
    files[config.signing_key_file] = {.content = keys.signing_key};
    if (!config.encryption.identity_file.empty()) {
      files[config.encryption.identity_file] = {.content = keys.identity};
    }
  }
  AddOperatorsCredentials(config, keys, &files, &made);

  for (const auto& [path, file] : files) made.install.push_back({path, file, /*replace=*/true});
  made.install.push_back({setup.keeper_config, {.content = text}, /*replace=*/true});
  made.lacking = SecretFilesOf(config);
  std::erase_if(made.lacking, [&](const std::string& path) { return files.contains(path); });
  return made;
}

}  // namespace recover

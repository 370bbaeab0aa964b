#include "recover/keepers.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "base/files.h"
#include "base/status.h"
#include "config/load.h"
#include "text/escape.h"
#include "vault/signing.h"

namespace recover {
namespace {

// The old recipients stay, and with them the recovery identity.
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
    recipients.insert(recipients.begin(), keys.recipient);
    document["encryption"]["recipients"] = recipients;
  }
  return DocumentText(document, text);
}

std::vector<std::string> SecretFilesOf(const config::Config& config) {
  std::vector<std::string> paths;
  const auto add = [&](const config::Secret& secret) {
    if (secret.source == config::Secret::Source::kFile) paths.push_back(secret.where);
  };
  for (const config::Store& store : config.stores) {
    add(store.credentials);
    paths.insert(paths.end(), {store.prune_credentials_file, store.ca_file});
  }
  for (const config::Cluster& cluster : config.clusters) {
    if (cluster.user.has_value()) add(cluster.user->password);
  }
  std::erase(paths, "");
  return paths;
}

}  // namespace

std::optional<config::Config> KeeperConfigOf(const FileSet& files, const Setup& setup) {
  const auto loaded = config::Parse(ContentOf(files, setup.keeper_config), setup.keeper_config);
  return loaded.ok() ? std::optional(loaded->config) : std::nullopt;
}

std::string KeeperCommand(const Setup& setup, const std::string& verb, const std::string& cluster) {
  const bool usual = setup.keeper_config == Setup().keeper_config;
  return fmt::format("engram-keeper {} {}{}", verb, text::ShellQuote(cluster),
                     usual ? "" : " --config " + text::ShellQuote(setup.keeper_config));
}

std::string SignerOf(const FileSet& files, const Setup& setup) {
  const std::optional<config::Config> config = KeeperConfigOf(files, setup);
  const auto key =
      vault::SigningKey::Parse(config ? ContentOf(files, config->signing_key_file) : "");
  return key.ok() ? key->verifying_key().ToString() : "";
}

absl::StatusOr<KeeperFiles> KeeperFilesFrom(const FileSet& source, const Setup& setup,
                                            const Renames& addresses, const std::string& listen,
                                            const KeeperKeys& keys) {
  std::string text = WithAddresses(ContentOf(source, setup.keeper_config), addresses);
  ASSIGN_OR_RETURN(const config::Loaded loaded, config::Parse(text, setup.keeper_config));
  const config::Config& config = loaded.config;
  text = WithAddresses(text, {{config.listen, listen}});
  const std::string folder = base::DirName(setup.keeper_config);

  FileSet files;
  for (const auto& [path, file] : source) {
    const bool beside = base::DirName(path) == folder && path != setup.keeper_config;
    if (beside && !base::BaseName(path).starts_with("recovery-")) files[path] = file;
  }
  if (!files.contains(config.signing_key_file)) {
    ASSIGN_OR_RETURN(text, ConfigWithNewKeys(text, config, keys));
    files[config.signing_key_file] = {.content = keys.signing_key};
    if (!config.encryption.identity_file.empty()) {
      files[config.encryption.identity_file] = {.content = keys.identity};
    }
  }
  for (const config::Store& store : config.stores) {
    if (store.credentials.source == config::Secret::Source::kFile && store.bucket == keys.bucket &&
        !keys.bucket_credentials.empty()) {
      files.try_emplace(store.credentials.where, File{.content = keys.bucket_credentials});
    }
  }

  KeeperFiles made{.install = {{.path = folder, .file = {.folder = true, .mode = 0700}}}};
  for (const auto& [path, file] : files) made.install.push_back({path, file, /*replace=*/true});
  made.install.push_back({setup.keeper_config, {.content = text}, /*replace=*/true});
  made.lacking = SecretFilesOf(config);
  std::erase_if(made.lacking, [&](const std::string& path) { return files.contains(path); });
  return made;
}

}  // namespace recover

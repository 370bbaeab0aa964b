#include "source.h"

#include <fmt/format.h>

#include <algorithm>
#include <deque>
#include <string_view>
#include <utility>

#include "base/status.h"
#include "config/load.h"
#include "ops/host.h"
#include "ops/kit_source.h"
#include "ops/setup_records.h"

namespace keeper {
namespace {

constexpr FlagSpec kSourceFlags[] = {
    {.name = "kit", .help = "the recovery kit, instead of a configuration"},
    {.name = "store",
     .help = "a directory or s3://BUCKET/PREFIX, instead of a configuration (repeatable)"},
    kStoreOption,
    {.name = "identity",
     .help = "the file with the age identity that decrypts backups (repeatable)"},
    kTrustedSigner,
    {.name = "revoked-signer",
     .type = FlagType::kStringList,
     .help = "a public signing key that is never trusted"},
    kTrustAnySigner,
    {.name = "include-deleted",
     .type = FlagType::kBool,
     .help = "also read what delete markers hide in a versioned bucket"},
};
constexpr FlagSpec kAccessFlags[] = {
    {.name = "endpoints",
     .type = FlagType::kStringList,
     .help = "with --kit or --store: the client URLs of the live cluster"},
    kCaCert,
    kClientCert,
    kClientKey,
};

constexpr std::string_view kReadingCommands[] = {
    "list",     "describe", "windows", "verify",    "history",       "get",
    "diff",     "export",   "sandbox", "drill run", "drill history", "bundle extract",
    "undelete", "changes",  "audit",   "report",    "retire"};
// These read backups, too, and look at the live cluster.
constexpr std::string_view kComparingCommands[] = {"status", "restore", "recover", "plan",
                                                   "apply",  "ui",      "switch"};
constexpr std::string_view kCommandsOfTheKit[] = {"keys rotate", "keys upgrade", "store move"};

void AddFlagsBelow(Command* command, const std::string& path) {
  for (Command& below : command->commands) {
    AddFlagsBelow(&below, fmt::format("{}{}{}", path, path.empty() ? "" : " ", below.name));
  }
  const bool compares = std::ranges::count(kComparingCommands, path) > 0;
  if (!compares &&
      std::ranges::count(kReadingCommands, path) + std::ranges::count(kCommandsOfTheKit, path) == 0)
    return;
  static std::deque<std::vector<FlagSpec>> tables;  // a Command only refers to its flags
  std::vector<FlagSpec>& flags = tables.emplace_back(command->flags.begin(), command->flags.end());
  const auto add = [&](const FlagSpec& spec) {
    if (std::ranges::count(flags, spec.name, &FlagSpec::name) == 0) flags.push_back(spec);
  };
  std::ranges::for_each(kSourceFlags, add);
  if (compares) std::ranges::for_each(kAccessFlags, add);
  command->flags = flags;
}

bool HasSourceFlags(const engramctl::FlagSet& flags) {
  return flags.Find("include-deleted") != nullptr;
}

// Adds the one store of `more`, and the clusters in it.
void AddStoreOf(config::Config more, config::Config* config) {
  config::Store& store = more.stores.front();
  store.name = config::NumberedStoreName(config->stores.size());
  config->state_dir = more.state_dir;
  config->stores.push_back(store);
  for (config::Cluster& cluster : more.clusters) {
    const auto known = std::ranges::find(config->clusters, cluster.name, &config::Cluster::name);
    cluster.stores.clear();
    (known != config->clusters.end() ? *known : config->clusters.emplace_back(std::move(cluster)))
        .stores.push_back(store.name);
  }
}

absl::Status LoadFromKit(const Invocation& invocation, Session* session) {
  RETURN_IF_ERROR(CheckOneKit(invocation));
  const engramctl::FlagSet& flags = *invocation.flags;
  ASSIGN_OR_RETURN(session->config,
                   ops::ConfigOfKit(session->env,
                                    {.path = KitPath(invocation),
                                     .stores = StoresOfFlags(invocation),
                                     .bucket_options = flags.List(kStoreOption.name),
                                     .include_deleted = flags.Bool("include-deleted"),
                                     .access = AccessOfFlags(flags),
                                     .wanted = session->words.empty() ? "" : session->words.front(),
                                     .for_move = invocation.path == "engram-keeper store move"},
                                    session->messages));
  return absl::OkStatus();
}

// A cluster whose stores are in doubt fails alone, unless the command is about no other.
absl::Status FollowKeepers(const Invocation& invocation, Session* session) {
  config::Config& config = session->config;
  const config::Cluster* const named =
      session->words.empty() ? nullptr : config.FindCluster(session->words.front());
  for (config::Cluster& cluster : config.clusters) {
    if ((named != nullptr && named != &cluster) || !cluster.unusable.empty()) continue;
    const absl::Status followed =
        ops::FollowStores(session->env, invocation.flags->List(kStoreOption.name),
                          session->messages, cluster.name, &config);
    if (named != nullptr || config.clusters.size() == 1) RETURN_IF_ERROR(followed);
    cluster.unusable = base::Message(followed);
  }
  return absl::OkStatus();
}

absl::Status LoadFromStores(const Invocation& invocation, Session* session) {
  const engramctl::FlagSet& flags = *invocation.flags;
  if (flags.Changed("config")) {
    return ops::Failure(kUsage, fmt::format("give --config or --{}, not both",
                                            flags.Changed("kit") ? "kit" : "store"));
  }
  if (!KitPath(invocation).empty()) return LoadFromKit(invocation, session);
  for (const ops::StoreLocation& store : StoresOfFlags(invocation)) {
    ASSIGN_OR_RETURN(
        config::Config one,
        ops::ConfigOfStore(session->env, {.store = store,
                                          .include_deleted = flags.Bool("include-deleted"),
                                          .access = AccessOfFlags(flags)}));
    AddStoreOf(std::move(one), &session->config);
  }
  return absl::OkStatus();
}

absl::Status LoadFromFile(const engramctl::FlagSet& flags, Session* session) {
  for (const char* name : {"store-option", "endpoints", "cacert", "cert", "key"}) {
    if (HasSourceFlags(flags) && flags.Find(name) != nullptr && flags.Changed(name)) {
      return ops::Failure(kUsage, fmt::format("--{} requires --store or --kit", name));
    }
  }
  const auto loaded = config::Load(session->env.files, flags.String("config"));
  if (absl::IsNotFound(loaded.status()) && !Given(flags, "config")) {
    return ops::Failure(
        kUsage,
        fmt::format(
            "{}; `engram-keeper init` writes one{}", base::Message(loaded.status()),
            HasSourceFlags(flags) ? ", and --kit or --store reads backups without one" : ""));
  }
  if (!loaded.ok()) return ops::WithExit(kUsage, loaded.status());
  session->config = loaded->config;
  session->config_warnings = loaded->warnings;
  return absl::OkStatus();
}

absl::Status ApplySourceFlags(const Invocation& invocation, config::Config* config) {
  const engramctl::FlagSet& flags = *invocation.flags;
  if (std::vector<std::string> paths = AllValues(invocation, "identity"); !paths.empty()) {
    // They replace a configuration's identity, but add to a kit's.
    if (HasNoConfigFile(invocation) && !config->encryption.identity_file.empty()) {
      paths.push_back(config->encryption.identity_file);
    }
    config->encryption.identity_file = paths.front();
    config->encryption.more_identity_files.assign(paths.begin() + 1, paths.end());
  }
  for (const auto& [flag, list] : {std::pair("trusted-signer", &config->trusted_signers),
                                   std::pair("revoked-signer", &config->revoked_signers)}) {
    const auto signers = ops::ParseSigners(flags.List(flag));
    if (!signers.ok()) return base::Annotate(signers.status(), fmt::format("--{}", flag));
    list->insert(list->end(), signers->begin(), signers->end());
  }
  if (flags.Bool("include-deleted")) {
    for (config::Store& store : config->stores) store.include_deleted = true;
    Warn("deleted objects are read too; they last only as long as the bucket keeps old versions");
  }
  return absl::OkStatus();
}

}  // namespace

void AddSourceFlags(Command* root) { AddFlagsBelow(root, ""); }

bool HasNoConfigFile(const Invocation& invocation) {
  const engramctl::FlagSet& flags = *invocation.flags;
  // A --config on the command line counts for more than a variable.
  const auto counts = [&](std::string_view flag) {
    return !flags.String(flag).empty() && (flags.Changed(flag) || !flags.Changed("config"));
  };
  return HasSourceFlags(flags) && (counts("store") || counts("kit"));
}

absl::Status CheckOneKit(const Invocation& invocation) {
  if (AllValues(invocation, "kit").size() < 2) return absl::OkStatus();
  return ops::Failure(kUsage, "give one --kit: run the command once for each");
}

std::string KitPath(const Invocation& invocation) {
  return HasNoConfigFile(invocation) ? ops::AbsolutePath(invocation.flags->String("kit")) : "";
}

absl::Status LoadSource(const Invocation& invocation, Session* session) {
  const engramctl::FlagSet& flags = *invocation.flags;
  RETURN_IF_ERROR(HasNoConfigFile(invocation) ? LoadFromStores(invocation, session)
                                              : LoadFromFile(flags, session));
  config::Config& config = session->config;
  if (HasNoConfigFile(invocation)) {
    // Only a keeper's own state directory says when it last verified.
    for (config::Cluster& cluster : config.clusters) cluster.verify.every = base::Duration(0);
  }
  if (HasSourceFlags(flags)) RETURN_IF_ERROR(ApplySourceFlags(invocation, &config));
  if (!KitPath(invocation).empty() && StoresOfFlags(invocation).empty()) {
    RETURN_IF_ERROR(FollowKeepers(invocation, session));
  }
  const std::string_view verb = invocation.command->name;
  if (!session->words.empty() &&
      (HasSourceFlags(flags) || verb == "copy" || verb == "repair" || verb == "rewrap")) {
    ops::AddImportsNamed(session->words.front(), &config);
  }
  return absl::OkStatus();
}

std::vector<std::string> SourceFlags(const Invocation& invocation) {
  const engramctl::FlagSet& flags = *invocation.flags;
  std::vector<std::string> words;
  const auto add = [&](std::string_view flag, const std::string& value) {
    if (!value.empty()) words.insert(words.end(), {fmt::format("--{}", flag), value});
  };
  if (!HasNoConfigFile(invocation)) {
    if (Given(flags, "config")) add("config", ops::AbsolutePath(flags.String("config")));
  } else {
    add("kit", KitPath(invocation));
    for (const std::string& store : AllValues(invocation, "store")) {
      add("store", store.find("://") == std::string::npos ? ops::AbsolutePath(store) : store);
    }
    for (const std::string& option : flags.List("store-option")) add("store-option", option);
    const config::ClusterFlags access = AccessOfFlags(flags);
    for (const std::string& endpoint : access.endpoints) add("endpoints", endpoint);
    add("cacert", access.tls.ca_file);
    add("cert", access.tls.cert_file);
    add("key", access.tls.key_file);
  }
  if (!HasSourceFlags(flags)) return words;
  for (const std::string& path : AllValues(invocation, "identity")) {
    add("identity", ops::AbsolutePath(path));
  }
  for (const std::string_view flag : {"trusted-signer", "revoked-signer"}) {
    for (const std::string& signer : flags.List(flag)) add(flag, signer);
  }
  for (const std::string_view flag : {"trust-any-signer", "include-deleted"}) {
    if (flags.Bool(flag)) words.push_back(fmt::format("--{}", flag));
  }
  return words;
}

std::vector<ops::StoreLocation> StoresOfFlags(const Invocation& invocation) {
  const std::vector<std::string> locations = AllValues(invocation, "store");
  const auto is_bucket = [](const std::string& location) {
    return location.find("://") != std::string::npos && !location.starts_with("file://");
  };
  std::vector<ops::StoreLocation> stores;
  for (const std::string& location : locations) {
    stores.push_back({.location = location});
    if (is_bucket(location) || std::ranges::none_of(locations, is_bucket)) {
      stores.back().options = invocation.flags->List(kStoreOption.name);
    }
  }
  return stores;
}

config::ClusterFlags AccessOfFlags(const engramctl::FlagSet& flags) {
  if (flags.Find(kCaCert.name) == nullptr) return {};
  return {.endpoints = flags.List("endpoints"),
          .tls = {.ca_file = ops::AbsolutePath(flags.String(kCaCert.name)),
                  .cert_file = ops::AbsolutePath(flags.String(kClientCert.name)),
                  .key_file = ops::AbsolutePath(flags.String(kClientKey.name))}};
}

}  // namespace keeper

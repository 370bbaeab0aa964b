#include "source.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <deque>
#include <filesystem>
#include <string_view>
#include <system_error>
#include <utility>

#include "base/status.h"
#include "config/keys.h"
#include "config/load.h"
#include "maintenance/import.h"
#include "repository/store_contents.h"
#include "stores/aws_sources.h"

namespace keeper {
namespace {

constexpr FlagSpec kSourceFlags[] = {
    {.name = "store", .help = "a folder or s3://BUCKET/PREFIX, in place of a configuration"},
    kStoreOption,
    {.name = "identity", .help = "the file with the identity that opens backups"},
    kTrustedSigner,
    kTrustAnySigner,
    {.name = "include-deleted",
     .type = FlagType::kBool,
     .help = "also read what delete markers hide in a versioned bucket"},
};
constexpr FlagSpec kAccessFlags[] = {
    {.name = "endpoints",
     .type = FlagType::kStringList,
     .help = "with --store: the client URLs of the cluster, if it is to be asked"},
    kCaCert,
    kClientCert,
    kClientKey,
};

constexpr std::string_view kReadingCommands[] = {
    "list", "describe", "windows", "verify",    "history",       "get",
    "diff", "export",   "sandbox", "drill run", "drill history", "bundle extract"};
// These read backups, too, and look at the live cluster.
constexpr std::string_view kComparingCommands[] = {"status", "restore", "plan", "apply"};

void AddFlagsBelow(Command* command, const std::string& path) {
  for (Command& below : command->commands) {
    AddFlagsBelow(&below, fmt::format("{}{}{}", path, path.empty() ? "" : " ", below.name));
  }
  const bool compares = std::ranges::count(kComparingCommands, path) > 0;
  if (!compares && std::ranges::count(kReadingCommands, path) == 0) return;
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

config::BucketDefaults DefaultsOfAwsTools() {
  const stores::AwsHost host = stores::RealAwsHost(base::PosixFiles());
  // A profile that cannot be read is reported when credentials are taken from it.
  const auto profile = stores::SharedProfile(host, "");
  const auto first = [&](const char* variable, const char* other, std::string_view setting) {
    std::string value = host.variable(variable);
    if (value.empty()) value = host.variable(other);
    if (value.empty() && profile.ok()) value = stores::SettingOf(*profile, setting);
    return value;
  };
  return {.endpoint = first("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "endpoint_url"),
          .region = first("AWS_REGION", "AWS_DEFAULT_REGION", "region")};
}

// The same folder each time, so that a command removes what a killed one left decrypted.
absl::StatusOr<std::string> TemporaryStateDir(base::Files& files) {
  const std::string parent = AbsolutePath(stores::EnvironmentVariable("TMPDIR"));
  const std::string path =
      fmt::format("{}/engram-keeper-{}", parent.empty() ? "/tmp" : parent, ::geteuid());
  RETURN_IF_ERROR(base::Annotate(files.MakeDirectory(path, 0700), "set TMPDIR to a folder"));
  struct stat info {};
  if (::lstat(path.c_str(), &info) != 0 || !S_ISDIR(info.st_mode) || info.st_uid != ::geteuid() ||
      (info.st_mode & 077) != 0) {
    return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                            "{} is not a private folder of this user: remove it, or set TMPDIR",
                            path);
  }
  return path;
}

int LoadFromStore(const engramctl::FlagSet& flags, Session* session) {
  if (flags.Changed("config")) return Fail(kUsage, "give --config or --store, not both");
  absl::StatusOr<config::Store> store = StoreOfFlags(flags);
  if (!store.ok()) return Fail(kUsage, base::Message(store.status()));
  store->include_deleted = flags.Bool("include-deleted");
  const auto names = repository::ClustersIn(session->env, *store);
  if (!names.ok()) {
    return Fail(kUnreachable,
                fmt::format("{}: {}", flags.String("store"), base::Message(names.status())));
  }
  if (names->empty()) {
    const bool may_hide = store->type == config::Store::Type::kS3 && !store->include_deleted;
    return Fail(kHole,
                fmt::format("{} holds no backups: check the location{}", flags.String("store"),
                            may_hide ? ", or try --include-deleted if they were deleted "
                                       "from a versioned bucket"
                                     : ""));
  }
  config::ClusterFlags access = AccessOfFlags(flags);
  for (const std::string& name : *names) {
    access.name = name;
    const auto cluster = config::ClusterOf(access, *store);
    if (!cluster.ok()) return Fail(kUsage, base::Message(cluster.status()));
    session->config.clusters.push_back(*cluster);
  }
  session->config.stores = {*store};
  const auto state_dir = TemporaryStateDir(session->env.files);
  if (!state_dir.ok()) return Fail(kUsage, base::Message(state_dir.status()));
  session->config.state_dir = *state_dir;
  return kOk;
}

int LoadFromFile(const engramctl::FlagSet& flags, Session* session) {
  for (const char* name : {"store-option", "endpoints", "cacert", "cert", "key"}) {
    if (HasSourceFlags(flags) && flags.Find(name) != nullptr && flags.Changed(name)) {
      return Fail(kUsage, fmt::format("--{} goes with --store", name));
    }
  }
  const auto loaded = config::Load(session->env.files, flags.String("config"));
  if (absl::IsNotFound(loaded.status()) && !Given(flags, "config")) {
    return Fail(kUsage,
                fmt::format("{}; `engram-keeper init` writes one{}", base::Message(loaded.status()),
                            HasSourceFlags(flags) ? ", and --store reads backups without" : ""));
  }
  if (!loaded.ok()) return Fail(kUsage, base::Message(loaded.status()));
  session->config = loaded->config;
  return kOk;
}

// A cluster's imports are read like a cluster of the configuration, when they are asked for.
void AddImportsNamed(const std::string& name, config::Config* config) {
  const auto owner = std::ranges::find_if(config->clusters, [&](const config::Cluster& cluster) {
    return maintenance::ImportedName(cluster.name) == name;
  });
  if (owner == config->clusters.end() || config->FindCluster(name) != nullptr) return;
  config::Cluster imports = *owner;
  imports.name = name;
  config->clusters.push_back(std::move(imports));
}

}  // namespace

void AddSourceFlags(Command* root) { AddFlagsBelow(root, ""); }

bool HasNoConfigFile(const Invocation& invocation) {
  const engramctl::FlagSet& flags = *invocation.flags;
  // A --config on the command line counts for more than a variable.
  return HasSourceFlags(flags) && !flags.String("store").empty() &&
         (flags.Changed("store") || !flags.Changed("config"));
}

bool TrustsAnySigner(const Invocation& invocation) {
  return invocation.flags->Find(kTrustAnySigner.name) != nullptr &&
         invocation.flags->Bool(kTrustAnySigner.name);
}

int LoadSource(const Invocation& invocation, Session* session) {
  const engramctl::FlagSet& flags = *invocation.flags;
  const int loaded =
      HasNoConfigFile(invocation) ? LoadFromStore(flags, session) : LoadFromFile(flags, session);
  if (loaded != kOk) return loaded;
  config::Config& config = session->config;
  const std::string_view verb = invocation.command->name;
  if (!session->words.empty() && (HasSourceFlags(flags) || verb == "copy" || verb == "rewrap")) {
    AddImportsNamed(session->words.front(), &config);
  }
  if (!HasSourceFlags(flags)) return kOk;

  if (!flags.String("identity").empty()) config.encryption.identity_file = flags.String("identity");
  const auto signers = SignersOfFlags(flags);
  if (!signers.ok()) return Fail(kUsage, base::Message(signers.status()));
  config.trusted_signers.insert(config.trusted_signers.end(), signers->begin(), signers->end());
  if (flags.Bool("include-deleted")) {
    for (config::Store& store : config.stores) store.include_deleted = true;
    Warn("deleted objects are read too; they last only as long as the bucket keeps old versions");
  }
  return kOk;
}

std::vector<std::string> SourceFlags(const Invocation& invocation) {
  const engramctl::FlagSet& flags = *invocation.flags;
  std::vector<std::string> words;
  const auto add = [&](std::string_view flag, const std::string& value) {
    if (!value.empty()) words.insert(words.end(), {fmt::format("--{}", flag), value});
  };
  if (!HasNoConfigFile(invocation)) {
    if (Given(flags, "config")) add("config", AbsolutePath(flags.String("config")));
  } else {
    const std::string& store = flags.String("store");
    add("store", store.find("://") == std::string::npos ? AbsolutePath(store) : store);
    for (const std::string& option : flags.List("store-option")) add("store-option", option);
    const config::ClusterFlags access = AccessOfFlags(flags);
    for (const std::string& endpoint : access.endpoints) add("endpoints", endpoint);
    add("cacert", access.tls.ca_file);
    add("cert", access.tls.cert_file);
    add("key", access.tls.key_file);
  }
  if (!HasSourceFlags(flags)) return words;
  add("identity", AbsolutePath(flags.String("identity")));
  for (const std::string& signer : flags.List("trusted-signer")) add("trusted-signer", signer);
  for (const std::string_view flag : {"trust-any-signer", "include-deleted"}) {
    if (flags.Bool(flag)) words.push_back(fmt::format("--{}", flag));
  }
  return words;
}

void FindHiddenLogs(const Session& session, Known* known) {
  for (const ledger::ReadableStore& readable : known->readable) {
    const config::Store& store = *session.config.FindStore(readable.name);
    const auto is_this = [&](const auto& unreadable) { return unreadable.first == store.name; };
    if (store.include_deleted || std::ranges::any_of(known->catalog.unreadable, is_this)) continue;
    const auto hidden = repository::HiddenLogHeads(session.env, store, session.cluster->name);
    if (!hidden.ok()) {
      Warn(fmt::format("store {}: cannot look for deleted backups: {}", store.name,
                       base::Message(hidden.status())));
      continue;
    }
    for (const std::string& head : *hidden) {
      known->catalog.findings.push_back(
          fmt::format("{}: {} is hidden by a delete marker, so backups were deleted; "
                      "--include-deleted reads them",
                      store.name, head));
    }
  }
}

std::string AbsolutePath(const std::string& path) {
  if (path.empty()) return path;
  std::error_code error;
  std::filesystem::path whole = std::filesystem::absolute(path, error);
  // Behind a symbolic link, only the file system knows where .. leads.
  if (!error && path.find("..") != std::string::npos) {
    whole = std::filesystem::weakly_canonical(whole, error);
  }
  if (error) return path;  // whoever uses it says what is wrong with it
  std::string text = whole.lexically_normal().string();
  if (text.size() > 1 && text.ends_with('/')) text.pop_back();
  return text;
}

absl::StatusOr<config::Store> StoreOfFlags(const engramctl::FlagSet& flags) {
  std::string location = flags.String("store");
  if (location.starts_with("file://")) location.erase(0, 7);
  std::vector<std::string> options = flags.List("store-option");
  for (std::string& option : options) {
    const size_t value = option.find('=') + 1;
    if (option.substr(0, value).ends_with("file=")) {
      option = option.substr(0, value) + AbsolutePath(option.substr(value));
    }
  }
  if (location.find("://") == std::string::npos) {
    return config::StoreAt(AbsolutePath(location), options, {});
  }
  return config::StoreAt(location, options, DefaultsOfAwsTools());
}

absl::StatusOr<std::vector<std::string>> SignersOfFlags(const engramctl::FlagSet& flags) {
  std::vector<std::string> signers;
  for (const std::string& typed : flags.List(kTrustedSigner.name)) {
    const std::optional<std::string> signer = config::SignerText(typed);
    if (!signer.has_value()) {
      return absl::InvalidArgumentError(
          "--trusted-signer: expected the public line of a signing key file, or its 43 characters "
          "of base64");
    }
    signers.push_back(*signer);
  }
  return signers;
}

config::ClusterFlags AccessOfFlags(const engramctl::FlagSet& flags) {
  if (flags.Find(kCaCert.name) == nullptr) return {};
  return {.endpoints = flags.List("endpoints"),
          .tls = {.ca_file = AbsolutePath(flags.String(kCaCert.name)),
                  .cert_file = AbsolutePath(flags.String(kClientCert.name)),
                  .key_file = AbsolutePath(flags.String(kClientKey.name))}};
}

}  // namespace keeper

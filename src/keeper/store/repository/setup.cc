#include "repository/setup.h"

#include <fmt/format.h>
#include <sys/resource.h>
#include <unistd.h>

#include <mutex>
#include <utility>

#include "base/bytes.h"
#include "base/log.h"
#include "base/status.h"
#include "config/kit.h"
#include "repository/store_setup.h"
#include "vault/key_text.h"
#include "vault/secret.h"

namespace repository {
namespace {

class LateStore final : public stores::Store {
 public:
  LateStore(Environment env, const config::Store& store, const std::string& state_dir)
      : env_(env), config_(store), state_dir_(state_dir) {}

  absl::Status Put(std::string_view name, const stores::Content& content,
                   const stores::Deadline& deadline) override {
    ASSIGN_OR_RETURN(const auto store, Opened());
    return store->Put(name, content, deadline);
  }
  absl::Status Replace(std::string_view name, std::string_view bytes,
                       const stores::Deadline& deadline) override {
    ASSIGN_OR_RETURN(const auto store, Opened());
    return store->Replace(name, bytes, deadline);
  }
  absl::Status Get(std::string_view name, uint64_t offset, uint64_t length, vault::Sink& sink,
                   const stores::Deadline& deadline) override {
    ASSIGN_OR_RETURN(const auto store, Opened());
    return store->Get(name, offset, length, sink, deadline);
  }
  absl::StatusOr<uint64_t> Stat(std::string_view name, const stores::Deadline& deadline) override {
    ASSIGN_OR_RETURN(const auto store, Opened());
    return store->Stat(name, deadline);
  }
  absl::StatusOr<std::vector<stores::ObjectInfo>> List(const stores::ListRequest& request,
                                                       const stores::Deadline& deadline) override {
    ASSIGN_OR_RETURN(const auto store, Opened());
    return store->List(request, deadline);
  }
  absl::Status Delete(std::string_view name, const stores::Deadline& deadline) override {
    ASSIGN_OR_RETURN(const auto store, Opened());
    return store->Delete(name, deadline);
  }
  absl::StatusOr<stores::Description> Describe(const stores::Deadline& deadline) override {
    ASSIGN_OR_RETURN(const auto store, Opened());
    return store->Describe(deadline);
  }
  std::string Location() override {
    const auto store = Opened();
    return store.ok() ? (*store)->Location() : "";
  }
  absl::StatusOr<uint64_t> Sweep(base::Duration older_than,
                                 const stores::Deadline& deadline) override {
    ASSIGN_OR_RETURN(const auto store, Opened());
    return store->Sweep(older_than, deadline);
  }

 private:
  absl::StatusOr<std::shared_ptr<stores::Store>> Opened() {
    const std::lock_guard lock(mutex_);
    if (store_ == nullptr) {
      ASSIGN_OR_RETURN(store_, OpenStore(env_, config_, {state_dir_}));
    }
    return store_;
  }

  const Environment env_;
  const config::Store& config_;
  const std::string state_dir_;
  std::mutex mutex_;
  std::shared_ptr<stores::Store> store_;  // null until it could be opened
};

constexpr int kSteppedBack = 10;  // nice

absl::StatusOr<vault::SigningKey> LoadSigningKey(Environment env, const config::Config& config) {
  ASSIGN_OR_RETURN(const vault::Secret text,
                   vault::ReadSecret(env.files, {.file = config.signing_key_file}));
  absl::StatusOr<vault::SigningKey> signing = vault::SigningKey::Parse(text.view());
  if (!signing.ok()) return base::Annotate(signing.status(), config.signing_key_file);
  return signing;
}

absl::StatusOr<vault::SigningKey> LoadKitKey(Environment env, const config::Config& config) {
  ASSIGN_OR_RETURN(const vault::Secret text,
                   vault::ReadSecret(env.files, {.file = config.kit_file}));
  ASSIGN_OR_RETURN(const config::Kit kit, config::ParseKit(text.view()));
  if (kit.signing.has_value()) return *kit.signing;
  return absl::PermissionDeniedError(config.kit_file + " has no signing key");
}

}  // namespace

absl::Status CheckIsKeeper(const config::Config& config) {
  if (!config.signing_key_file.empty()) return absl::OkStatus();
  return absl::PermissionDeniedError(
      "this host only reads: what it would state about backups is signed with signing_key_file, "
      "which its configuration does not give");
}

absl::StatusOr<WriterKeys> LoadWriterKeys(Environment env, const config::Config& config) {
  if (config.kit_file.empty()) RETURN_IF_ERROR(CheckIsKeeper(config));
  absl::StatusOr<vault::SigningKey> signing =
      config.kit_file.empty() ? LoadSigningKey(env, config) : LoadKitKey(env, config);
  RETURN_IF_ERROR(signing.status());
  for (const std::string& revoked : config.revoked_signers) {
    if (revoked != signing->verifying_key().ToString()) continue;
    return base::MakeStatus(
        absl::StatusCode::kPermissionDenied,
        "the key in {} is revoked: make a new one with `keys generate --signing`",
        config.signing_key_file);
  }
  WriterKeys keys{.signing = *std::move(signing), .seal = {}};
  for (const std::string& recipient : config.encryption.recipients) {
    ASSIGN_OR_RETURN(const vault::Recipient parsed, vault::Recipient::Parse(recipient));
    keys.seal.recipients.push_back(parsed);
  }
  return keys;
}

absl::StatusOr<ReaderKeys> LoadReaderKeys(Environment env, const config::Config& config) {
  ReaderKeys keys;
  for (const std::string& text : config.trusted_signers) {
    ASSIGN_OR_RETURN(const vault::VerifyingKey key, vault::VerifyingKey::Parse(text));
    keys.trusted.push_back(key);
  }
  if (!config.kit_signer.empty()) {
    ASSIGN_OR_RETURN(const vault::VerifyingKey key, vault::VerifyingKey::Parse(config.kit_signer));
    keys.trusted.push_back(key);
  }
  if (base::Exists(env.files, config.signing_key_file)) {
    ASSIGN_OR_RETURN(const vault::SigningKey own, LoadSigningKey(env, config));
    keys.trusted.push_back(own.verifying_key());
  }
  for (const std::string& text : config.revoked_signers) {
    ASSIGN_OR_RETURN(const vault::VerifyingKey key, vault::VerifyingKey::Parse(text));
    keys.revoked.push_back(key);
    std::erase(keys.trusted, key);
  }
  if (config.encryption.identity_file.empty()) return keys;
  std::vector<std::string> paths = config.encryption.more_identity_files;
  paths.insert(paths.begin(), config.encryption.identity_file);
  for (const std::string& path : paths) {
    ASSIGN_OR_RETURN(const vault::Secret text, vault::ReadSecret(env.files, {.file = path}));
    const auto identities = vault::ParseIdentities(text.view());
    if (!identities.ok()) return base::Annotate(identities.status(), path);
    keys.identities.insert(keys.identities.end(), identities->begin(), identities->end());
  }
  return keys;
}

bool StepBack() { return ::setpriority(PRIO_PROCESS, 0, kSteppedBack) == 0; }

std::vector<OpenedStore> OpenStores(Environment env, const config::Config& config,
                                    const config::Cluster& cluster) {
  std::vector<OpenedStore> opened;
  for (const std::string& name : cluster.stores) {
    OpenedStore entry{.name = name};
    auto store = OpenStore(env, *config.FindStore(name), {config.state_dir});
    if (store.ok()) {
      entry.store = *std::move(store);
    } else {
      entry.status = store.status();
    }
    opened.push_back(std::move(entry));
  }
  return opened;
}

std::shared_ptr<stores::Store> OpenStoreLate(Environment env, const config::Config& config,
                                             const std::string& name) {
  return std::make_shared<LateStore>(env, *config.FindStore(name), config.state_dir);
}

absl::StatusOr<std::shared_ptr<stores::Store>> OpenForPruning(Environment env,
                                                              const config::Config& config,
                                                              const std::string& name) {
  return OpenStore(env, WithPruneCredentials(*config.FindStore(name)), {config.state_dir});
}

absl::StatusOr<std::vector<ledger::ReadableStore>> Readable(
    const std::vector<OpenedStore>& stores) {
  std::vector<ledger::ReadableStore> readable;
  std::string reasons;
  for (const OpenedStore& store : stores) {
    if (store.store != nullptr) {
      readable.push_back({store.name, store.store});
    } else {
      reasons += fmt::format("{}{}: {}", reasons.empty() ? "" : "; store ", store.name,
                             base::Message(store.status));
    }
  }
  if (!readable.empty()) return readable;
  return base::MakeStatus(absl::StatusCode::kUnavailable, "cannot open store {}", reasons);
}

absl::StatusOr<std::string> WriterId(Environment env, const std::string& state_dir) {
  RETURN_IF_ERROR(base::MakeDirectoriesDurably(env.files, state_dir, 0700));
  const std::string path = base::JoinPath(state_dir, "writer");
  if (base::Exists(env.files, path)) {
    ASSIGN_OR_RETURN(std::string id, base::ReadFile(env.files, path));
    if (!id.empty() && id.back() == '\n') id.pop_back();
    if (uint64_t number = 0; base::ParseHex16(id, &number)) return id;
    LOG_WARN("the writer's id is damaged: continuing as a new writer", {"path", path});
  }
  const std::string id = fmt::format("{:016x}", env.random.Next());
  RETURN_IF_ERROR(base::WriteFileAtomically(env.files, path, id + "\n", 0600));
  return id;
}

absl::StatusOr<std::string> ReadHeartbeatUrl(Environment env, const config::Cluster& cluster) {
  ASSIGN_OR_RETURN(const vault::Secret saved, ReadSecretOf(env, cluster.heartbeat_url));
  std::string url(vault::Unquoted(vault::Trimmed(vault::AsUtf8(saved.view()).view())));
  const bool one_word = std::ranges::all_of(url, [](char c) { return c > ' ' && c < 0x7f; });
  if (one_word && url.size() <= 2048 && (url.starts_with("https://") || url.starts_with("http://")))
    return url;
  return base::MakeStatus(
      absl::StatusCode::kInvalidArgument,
      "{}: expected one URL that begins with https:// or http://, of 2,048 characters at most",
      cluster.heartbeat_url.where.empty() ? "heartbeat_url_command" : cluster.heartbeat_url.where);
}

std::string HostName() {
  char name[256] = {};
  return ::gethostname(name, sizeof name - 1) == 0 ? name : "";
}

}  // namespace repository

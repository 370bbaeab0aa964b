#include "ops/join.h"

#include <fmt/format.h>

#include <algorithm>
#include <span>
#include <string_view>

#include "base/status.h"
#include "ops/error.h"
#include "ops/host.h"
#include "text/escape.h"

namespace ops {
namespace {

// Kubernetes' key for service account tokens, which all control plane nodes have.
absl::StatusOr<vault::Secret> NodeSecret(base::Files& files, const FirstConfig& first) {
  constexpr size_t kBytesMin = 64;
  if (!first.plane.has_value() || first.plane->service_account_key.host.empty()) {
    return absl::NotFoundError("this is no kubeadm control plane node");
  }
  const std::string& path = first.plane->service_account_key.host;
  ASSIGN_OR_RETURN(std::string text, base::ReadFile(files, path));
  if (text.size() < kBytesMin) return absl::NotFoundError(path + " holds no key");
  return vault::Secret(std::move(text));
}

class CommandLine {
 public:
  void Add(std::string_view flag, const std::string& value, std::string_view usual = "") {
    if (value.empty() || value == usual) return;
    text_ += fmt::format(" --{} {}", flag, text::ShellQuote(value));
  }
  void AddAll(std::string_view flag, std::span<const std::string> values) {
    for (const std::string& value : values) Add(flag, value);
  }
  void AddSwitch(std::string_view flag, bool set) {
    if (set) text_ += fmt::format(" --{}", flag);
  }
  const std::string& text() const { return text_; }

 private:
  std::string text_ = "engram-keeper init";
};

void AddStores(const InitRequest& request, const config::Config& config, CommandLine& line) {
  const config::Store* bucket = nullptr;
  std::vector<std::string> options;
  for (size_t i = 0; i < request.stores.size(); ++i) {
    const config::Store& store = config.stores[i];
    line.Add("store", store.path.empty() ? request.stores[i].location : store.path);
    line.Add("mount-point", store.mount_point);
    if (store.path.empty()) bucket = &store;
    if (options.empty()) options = request.stores[i].options;
  }
  for (std::string& option : options) {
    const size_t value = option.find('=') + 1;
    if (!option.substr(0, value).ends_with("file=")) continue;
    option = option.substr(0, value) + AbsolutePath(option.substr(value));
  }
  // These may have come from this shell's environment.
  const auto ensure = [&](const std::string& key, const std::string& value) {
    const auto given = [&](const std::string& option) { return option.starts_with(key); };
    if (std::ranges::none_of(options, given)) options.push_back(key + value);
  };
  if (bucket != nullptr) {
    ensure("endpoint=", bucket->endpoint);
    ensure("region=", bucket->region);
  }
  line.AddAll("store-option", options);
}

void AddSettings(const InitRequest& request, const FirstConfig& first, CommandLine& line) {
  const config::ClusterFlags& cluster = request.cluster;
  line.AddAll("endpoints", cluster.endpoints);
  line.Add("cacert", cluster.tls.ca_file);
  line.Add("cert", cluster.tls.cert_file);
  line.Add("key", cluster.tls.key_file);
  line.Add("user", cluster.user);
  line.Add("password-file", cluster.password_file);
  line.Add("name", cluster.name, "etcd");
  line.Add("policy", cluster.policy, "production");
  line.Add("dir", AbsolutePath(request.dir), kDefaultConfigDir);
  line.Add("state-dir", AbsolutePath(request.state_dir));
  line.Add("host-root", AbsolutePath(request.host_root.value_or("")));
  line.Add("listen", request.listen);
  line.AddSwitch("static-pod", request.daemon == Daemon::kStaticPod);
  line.Add("image", request.image);
  line.AddSwitch("systemd", request.daemon == Daemon::kUnit);
  // The first one belongs to the shared identity.
  line.AddAll("recipient", std::span(first.config.encryption.recipients).subspan(1));
}

}  // namespace

absl::StatusOr<vault::SharedKeys> KeysToJoin(repository::Environment env, const std::string& join,
                                             const FirstConfig& first) {
  if (join.starts_with(vault::kJoinTokenPrefix)) {
    const auto secret = NodeSecret(env.files, first);
    if (secret.ok()) return vault::OpenJoinToken(join, secret->view());
    return base::Annotate(secret.status(), "the token needs the cluster's service account key");
  }
  const auto text = vault::ReadSecret(env.files, {.file = join});
  if (absl::IsNotFound(text.status())) {
    return base::Annotate(text.status(), "first copy this file from the node that has a keeper");
  }
  RETURN_IF_ERROR(text.status());
  return vault::ParseJoinSecret(text->view());
}

absl::StatusOr<JoinCommand> WriteJoinCommand(repository::Environment env,
                                             const InitRequest& request, const FirstConfig& first,
                                             const std::string& dir) {
  ASSIGN_OR_RETURN(const auto reader, repository::LoadReaderKeys(env, first.config));
  ASSIGN_OR_RETURN(const auto writer, repository::LoadWriterKeys(env, first.config));
  const vault::SharedKeys keys{reader.identities.front(), writer.signing};
  CommandLine line;
  AddStores(request, first.config, line);
  AddSettings(request, first, line);
  std::vector<std::string> signers = first.config.trusted_signers;
  const std::string own = keys.signing.verifying_key().ToString();
  if (std::ranges::count(signers, own) == 0) signers.push_back(own);
  line.AddAll("trusted-signer", signers);
  line.Add("kit-signer", first.config.kit_signer);

  JoinCommand command{.path = base::JoinPath(dir, "join-command")};
  if (const auto secret = NodeSecret(env.files, first); secret.ok()) {
    line.Add("join", vault::SealJoinToken(keys, secret->view(), env.random));
  } else {
    command.secret_path = base::JoinPath(dir, "join-secret");
    RETURN_IF_ERROR(base::WriteFileAtomically(env.files, command.secret_path,
                                              vault::JoinSecret(keys).view(), 0600));
    line.Add("join", command.secret_path);
  }
  command.text = line.text();
  RETURN_IF_ERROR(base::WriteFileAtomically(env.files, command.path, command.text + "\n", 0600));
  return command;
}

}  // namespace ops

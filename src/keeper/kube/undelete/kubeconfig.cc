#include "undelete/kubeconfig.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/ascii.h"
#include "base/base64.h"
#include "base/status.h"
#include "kube/yaml_text.h"
#include "text/escape.h"
#include "text/utf16.h"
#include "yaml/yaml.h"

namespace undelete {
namespace {

absl::Status KubeconfigFault(const yaml::Value& where, std::string_view what) {
  return base::MakeStatus(absl::StatusCode::kInvalidArgument, "line {}: {}", where.line, what);
}

const std::vector<yaml::Value>& ItemsOf(const yaml::Value& map, std::string_view key) {
  static const std::vector<yaml::Value> none;
  const yaml::Value* list = map.Find(key);
  return list != nullptr && list->is_sequence() ? list->items : none;
}

bool IsTrue(const yaml::Value& map, std::string_view key) {
  const std::string text = absl::AsciiStrToLower(base::ToAbsl(map.TextOf(key)));
  return text == "true" || text == "yes" || text == "on";
}

// The `section` of the entry `name` in the list `<section>s`.
absl::StatusOr<const yaml::Value*> NamedEntry(const yaml::Value& config, const std::string& section,
                                              std::string_view name) {
  std::string names;
  for (const yaml::Value& entry : ItemsOf(config, section + "s")) {
    const yaml::Value* settings = entry.Find(section);
    if (entry.TextOf("name") == name) return settings != nullptr ? settings : &entry;
    names += fmt::format("{}{}", names.empty() ? "; it has " : ", ", entry.TextOf("name"));
  }
  return base::MakeStatus(absl::StatusCode::kInvalidArgument, "there is no {} \"{}\"{}", section,
                          text::Escape(name), text::Escape(names));
}

class KubeconfigReader {
 public:
  KubeconfigReader(const std::string& folder, ReadNamedFile read) : folder_(folder), read_(read) {}

  absl::Status ReadCluster(const yaml::Value& cluster, Kubeconfig* config) const {
    std::string server(cluster.TextOf("server"));
    while (server.ends_with('/')) server.pop_back();
    if (server.empty()) return KubeconfigFault(cluster, "the cluster has no `server`");
    if (server.find("://") == std::string::npos) server.insert(0, "https://");
    if (!server.starts_with("https://") && !server.starts_with("http://")) {
      return KubeconfigFault(cluster, "`server` must begin with https://");
    }
    config->server = std::move(server);
    config->tls_server_name = cluster.TextOf("tls-server-name");
    config->proxy_url = cluster.TextOf("proxy-url");
    for (const yaml::Value& entry : ItemsOf(cluster, "extensions")) {
      const yaml::Value* extension = entry.Find("extension");
      if (entry.TextOf("name") != "client.authentication.k8s.io/exec" || extension == nullptr)
        continue;
      config->exec_config =
          kube::FromYaml(*extension).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
    }
    config->skip_tls_verify = IsTrue(cluster, "insecure-skip-tls-verify");
    ASSIGN_OR_RETURN(config->ca_pem, Pem(cluster, "certificate-authority"));
    return absl::OkStatus();
  }

  absl::Status ReadUser(const yaml::Value& user, Kubeconfig* config) const {
    Credentials& credentials = config->credentials;
    ASSIGN_OR_RETURN(credentials.certificate_pem, Pem(user, "client-certificate"));
    ASSIGN_OR_RETURN(credentials.key_pem, Pem(user, "client-key"));
    if (credentials.certificate_pem.empty() != credentials.key_pem.empty()) {
      return KubeconfigFault(user, "`client-certificate` and `client-key` go together");
    }
    ASSIGN_OR_RETURN(credentials.authorization, Authorization(user));
    // As for kubectl, the plugin is the last resort.
    const bool has_own = !credentials.authorization.empty() || !credentials.key_pem.empty();
    if (const yaml::Value* exec = user.Find("exec");
        exec != nullptr && !exec->is_null() && !has_own) {
      ASSIGN_OR_RETURN(config->exec, Plugin(*exec));
    }

    const auto impersonate = [&](const char* header, std::string_view value) {
      if (value.empty()) return;
      config->impersonation.push_back(
          fmt::format("Impersonate-{}: {}", header, text::Escape(value)));
    };
    impersonate("User", user.TextOf("as"));
    impersonate("Uid", user.TextOf("as-uid"));
    for (const yaml::Value& group : ItemsOf(user, "as-groups")) impersonate("Group", group.text);
    return absl::OkStatus();
  }

 private:
  std::string Resolve(std::string_view path) const {
    return path.starts_with('/') ? std::string(path) : fmt::format("{}/{}", folder_, path);
  }

  absl::StatusOr<std::string> File(const yaml::Value& settings, const std::string& key) const {
    absl::StatusOr<std::string> content = read_(Resolve(settings.TextOf(key)));
    if (content.ok()) return content;
    return KubeconfigFault(settings, fmt::format("`{}`: {}", key, base::Message(content.status())));
  }

  // From `<key>-data`, or else from the file `<key>`.
  absl::StatusOr<std::string> Pem(const yaml::Value& settings, const std::string& key) const {
    std::string digits(settings.TextOf(key + "-data"));
    // YAML folds a pasted value's lines with spaces, and its padding may be cut off.
    std::erase_if(digits, [](unsigned char c) { return absl::ascii_isspace(c); });
    std::optional<std::string> data = base::DecodeBase64(digits, {.padded = digits.ends_with('=')});
    if (!data.has_value()) {
      return KubeconfigFault(settings, fmt::format("`{}-data` is not base64", key));
    }
    std::string pem = *std::move(data);
    if (pem.empty() && !settings.TextOf(key).empty()) {
      ASSIGN_OR_RETURN(pem, File(settings, key));
    }
    if (!pem.empty() && pem.find("-----BEGIN ") == std::string::npos) {
      return KubeconfigFault(settings, fmt::format("`{}` is not in PEM format", key));
    }
    return pem;
  }

  absl::StatusOr<std::string> Authorization(const yaml::Value& user) const {
    std::string token(user.TextOf("token"));
    if (!user.TextOf("tokenFile").empty()) {
      const absl::StatusOr<std::string> file = File(user, "tokenFile");
      if (token.empty()) RETURN_IF_ERROR(file.status());
      if (file.ok() && !absl::StripAsciiWhitespace(*file).empty()) token = *file;
    }
    const yaml::Value* provider = user.Find("auth-provider");
    if (token.empty() && provider != nullptr && !provider->is_null()) {
      const yaml::Value* settings = provider->Find("config");
      if (settings != nullptr) token = settings->TextOf("id-token");
      if (token.empty()) {
        return KubeconfigFault(*provider, "`auth-provider` is not supported: use an exec plugin");
      }
    }
    if (!token.empty()) return BearerHeader(token);
    if (user.TextOf("username").empty()) return std::string();
    return "Basic " + base::EncodeBase64(
                          fmt::format("{}:{}", user.TextOf("username"), user.TextOf("password")));
  }

  absl::StatusOr<ExecPlugin> Plugin(const yaml::Value& exec) const {
    const std::string program(exec.TextOf("command"));
    if (program.empty()) return KubeconfigFault(exec, "`exec` has no `command`");
    ExecPlugin plugin{
        .api_version = std::string(exec.TextOf("apiVersion")),
        .command = {program.find('/') == std::string::npos ? program : Resolve(program)},
        .install_hint = std::string(exec.TextOf("installHint")),
        .may_prompt = exec.TextOf("interactiveMode") != "Never",
        .wants_cluster = IsTrue(exec, "provideClusterInfo")};
    for (const yaml::Value& argument : ItemsOf(exec, "args"))
      plugin.command.push_back(argument.text);
    for (const yaml::Value& variable : ItemsOf(exec, "env")) {
      plugin.environment.push_back(
          fmt::format("{}={}", variable.TextOf("name"), variable.TextOf("value")));
    }
    return plugin;
  }

  const std::string& folder_;
  const ReadNamedFile read_;
};

}  // namespace

absl::StatusOr<std::string> BearerHeader(std::string_view token) {
  const std::string trimmed(absl::StripAsciiWhitespace(base::ToAbsl(token)));
  if (text::Escape(trimmed) != trimmed) {
    return absl::InvalidArgumentError("the token contains control characters");
  }
  return "Bearer " + trimmed;
}

absl::StatusOr<Kubeconfig> ParseKubeconfig(const KubeconfigSource& source, ReadNamedFile read) {
  const auto documents =
      yaml::Parse(text::FromUtf16(source.text), {.bytes_max = kKubeconfigBytesMax});
  if (!documents.ok()) {
    return absl::InvalidArgumentError(fmt::format("line {}", base::Message(documents.status())));
  }
  if (documents->empty() || ItemsOf(documents->front(), "contexts").empty()) {
    return absl::InvalidArgumentError("not a kubeconfig: it has no `contexts`");
  }
  const yaml::Value& file = documents->front();
  const std::string_view name =
      source.context.empty() ? file.TextOf("current-context") : std::string_view(source.context);
  if (name.empty()) return absl::InvalidArgumentError("no `current-context`: give --context");

  ASSIGN_OR_RETURN(const yaml::Value* context, NamedEntry(file, "context", name));
  ASSIGN_OR_RETURN(const yaml::Value* cluster,
                   NamedEntry(file, "cluster", context->TextOf("cluster")));
  const KubeconfigReader reader(source.folder, read);
  Kubeconfig config;
  RETURN_IF_ERROR(reader.ReadCluster(*cluster, &config));
  if (context->TextOf("user").empty()) return config;
  ASSIGN_OR_RETURN(const yaml::Value* user, NamedEntry(file, "user", context->TextOf("user")));
  RETURN_IF_ERROR(reader.ReadUser(*user, &config));
  return config;
}

}  // namespace undelete

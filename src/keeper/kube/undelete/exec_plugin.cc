#include "undelete/exec_plugin.h"

#include <fmt/format.h>
#include <unistd.h>

#include <chrono>

#include "base/base64.h"
#include "base/process.h"
#include "base/status.h"
#include "text/escape.h"
#include "undelete/versions.h"

namespace undelete {
namespace {

constexpr auto kPluginTimeout = std::chrono::minutes(5);
constexpr size_t kPluginOutputBytesMax = size_t{1} << 20;

std::vector<std::string> PluginEnvironment(const ExecPlugin& plugin, const Kubeconfig& config,
                                           bool interactive) {
  Json request = {{"apiVersion", plugin.api_version},
                  {"kind", "ExecCredential"},
                  {"spec", {{"interactive", interactive}}}};
  if (plugin.wants_cluster) {
    request["spec"]["cluster"] = {{"server", config.server},
                                  {"tls-server-name", config.tls_server_name},
                                  {"insecure-skip-tls-verify", config.skip_tls_verify},
                                  {"certificate-authority-data", base::EncodeBase64(config.ca_pem)},
                                  {"proxy-url", config.proxy_url}};
    if (!config.exec_config.empty()) {
      request["spec"]["cluster"]["config"] =
          Json::parse(config.exec_config, nullptr, /*allow_exceptions=*/false);
    }
  }
  std::vector<std::string> variables = plugin.environment;
  variables.push_back("KUBERNETES_EXEC_INFO=" +
                      request.dump(-1, ' ', false, Json::error_handler_t::replace));
  return variables;
}

absl::StatusOr<Credentials> CredentialsFromPlugin(const ExecPlugin& plugin,
                                                  const Kubeconfig& config) {
  const bool interactive = plugin.may_prompt && ::isatty(STDIN_FILENO) == 1;
  std::string output;
  const absl::Status ran =
      base::RunForOutput({.command = plugin.command,
                          .variables = PluginEnvironment(plugin, config, interactive),
                          .inherit_input = interactive},
                         {.timeout = kPluginTimeout, .bytes_max = kPluginOutputBytesMax}, &output);
  if (absl::IsNotFound(ran) && !plugin.install_hint.empty()) {
    return base::MakeStatus(ran.code(), "{}. {}", base::Message(ran),
                            text::Escape(plugin.install_hint));
  }
  RETURN_IF_ERROR(ran);
  return ParseExecCredential(output);
}

}  // namespace

absl::StatusOr<Credentials> ParseExecCredential(std::string_view output) {
  const Json printed = Json::parse(output, nullptr, /*allow_exceptions=*/false);
  Credentials credentials{.certificate_pem = kube::TextAt(printed, "status.clientCertificateData"),
                          .key_pem = kube::TextAt(printed, "status.clientKeyData")};
  if (const std::string token = kube::TextAt(printed, "status.token"); !token.empty()) {
    ASSIGN_OR_RETURN(credentials.authorization, BearerHeader(token));
  } else if (credentials.certificate_pem.empty() || credentials.key_pem.empty()) {
    return absl::UnauthenticatedError("it printed no ExecCredential with a token or a certificate");
  }
  return credentials;
}

absl::StatusOr<Credentials> RunExecPlugin(const ExecPlugin& plugin, const Kubeconfig& config) {
  absl::StatusOr<Credentials> credentials = CredentialsFromPlugin(plugin, config);
  if (credentials.ok()) return credentials;
  return base::MakeStatus(absl::StatusCode::kUnauthenticated, "the kubeconfig's exec plugin {}: {}",
                          text::Escape(plugin.command[0]), base::Message(credentials.status()));
}

}  // namespace undelete

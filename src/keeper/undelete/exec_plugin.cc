#include "undelete/exec_plugin.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <csignal>
#include <system_error>
#include <thread>

#include "absl/strings/escaping.h"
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
                                  {"certificate-authority-data", absl::Base64Escape(config.ca_pem)},
                                  {"proxy-url", config.proxy_url}};
  }
  std::vector<std::string> variables = plugin.environment;
  variables.push_back("KUBERNETES_EXEC_INFO=" +
                      request.dump(-1, ' ', false, Json::error_handler_t::replace));
  for (char** inherited = environ; *inherited != nullptr; ++inherited) {
    const std::string_view variable = *inherited;
    const std::string_view name = variable.substr(0, variable.find('=') + 1);
    const auto is_set = [&](const std::string& set) { return set.starts_with(name); };
    if (std::none_of(variables.begin(), variables.end(), is_set)) variables.emplace_back(variable);
  }
  return variables;
}

std::vector<char*> ArgumentVector(std::vector<std::string>& words) {
  std::vector<char*> pointers(words.size() + 1);
  for (size_t i = 0; i < words.size(); ++i) pointers[i] = words[i].data();
  return pointers;
}

// Returns 0 or an errno.
int SpawnPlugin(const ExecPlugin& plugin, const Kubeconfig& config, int output, pid_t* pid) {
  const bool interactive = plugin.may_prompt && ::isatty(STDIN_FILENO) == 1;
  std::vector<std::string> command = plugin.command;
  std::vector<std::string> environment = PluginEnvironment(plugin, config, interactive);

  posix_spawn_file_actions_t actions;
  posix_spawn_file_actions_init(&actions);
  posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO);
  if (!interactive)
    posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  sigset_t signals;
  sigemptyset(&signals);
  posix_spawnattr_setsigmask(&attributes, &signals);
  sigaddset(&signals, SIGPIPE);
  posix_spawnattr_setsigdefault(&attributes, &signals);
  posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF);

  const int error =
      ::posix_spawnp(pid, command[0].c_str(), &actions, &attributes, ArgumentVector(command).data(),
                     ArgumentVector(environment).data());
  posix_spawnattr_destroy(&attributes);
  posix_spawn_file_actions_destroy(&actions);
  return error;
}

// Reads until the plugin exits. A helper that it started may keep the pipe open for longer.
absl::StatusOr<std::string> OutputOfPlugin(pid_t pid, int pipe) {
  const auto deadline = std::chrono::steady_clock::now() + kPluginTimeout;
  std::string output;
  int status = 0;
  bool exited = false;
  while (output.size() <= kPluginOutputBytesMax && std::chrono::steady_clock::now() < deadline) {
    pollfd readable{.fd = pipe, .events = POLLIN};
    char buffer[4096];
    const bool ready = ::poll(&readable, 1, 0) == 1;
    if (const ssize_t size = ready ? ::read(pipe, buffer, sizeof buffer) : 0; size > 0) {
      output.append(buffer, static_cast<size_t>(size));
    } else if (exited) {
      if (WIFEXITED(status) && WEXITSTATUS(status) == 0) return output;
      return absl::UnauthenticatedError(WIFEXITED(status)
                                            ? fmt::format("exit status {}", WEXITSTATUS(status))
                                            : fmt::format("killed by signal {}", WTERMSIG(status)));
    } else {
      exited = ::waitpid(pid, &status, WNOHANG) != 0;
      if (!exited) std::this_thread::sleep_for(std::chrono::milliseconds(10));
    }
  }
  if (!exited) {
    ::kill(pid, SIGKILL);
    ::waitpid(pid, nullptr, 0);
  }
  return absl::UnauthenticatedError(output.size() > kPluginOutputBytesMax
                                        ? "it printed more than 1 MiB"
                                        : "it did not finish within 5 minutes");
}

absl::StatusOr<Credentials> CredentialsFromPlugin(const ExecPlugin& plugin,
                                                  const Kubeconfig& config) {
  int ends[2];
  if (::pipe2(ends, O_CLOEXEC) != 0) {
    return absl::UnauthenticatedError(std::generic_category().message(errno));
  }
  pid_t pid = 0;
  const int error = SpawnPlugin(plugin, config, ends[1], &pid);
  ::close(ends[1]);
  const absl::StatusOr<std::string> output =
      error == 0 ? OutputOfPlugin(pid, ends[0])
                 : absl::UnauthenticatedError(fmt::format(
                       "cannot be started: {}{}{}", std::generic_category().message(error),
                       plugin.install_hint.empty() ? "" : ". ", text::Escape(plugin.install_hint)));
  ::close(ends[0]);
  RETURN_IF_ERROR(output.status());
  return ParseExecCredential(*output);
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

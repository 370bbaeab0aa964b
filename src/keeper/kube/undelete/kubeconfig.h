// Reads a kubeconfig. Thread-safe.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"

namespace undelete {

inline constexpr size_t kKubeconfigBytesMax = size_t{16} << 20;

struct Credentials {
  std::string authorization;  // the value of the HTTP header
  std::string certificate_pem;
  std::string key_pem;
};

struct ExecPlugin {
  std::string api_version;
  std::vector<std::string> command;      // the program and its arguments
  std::vector<std::string> environment;  // NAME=value, in addition to ours
  std::string install_hint;
  bool may_prompt = true;
  bool wants_cluster = false;  // provideClusterInfo
};

// One context, with the files that it names read.
struct Kubeconfig {
  std::string server;  // "https://10.0.0.1:6443", without a slash at the end
  std::string ca_pem;  // empty: the system's
  std::string tls_server_name;
  std::string proxy_url;
  std::string exec_config;  // JSON for the exec plugin, from the cluster's extensions; may be empty
  bool skip_tls_verify = false;
  Credentials credentials;
  std::optional<ExecPlugin> exec;
  std::vector<std::string> impersonation;  // HTTP header lines
};

struct KubeconfigSource {
  std::string_view text;
  std::string folder;   // against which relative paths are resolved
  std::string context;  // empty: current-context
};
using ReadNamedFile = absl::FunctionRef<absl::StatusOr<std::string>(const std::string& path)>;

// InvalidArgument says what is wrong and where, and never quotes a credential.
absl::StatusOr<Kubeconfig> ParseKubeconfig(const KubeconfigSource& source, ReadNamedFile read);

// "Bearer <token>". InvalidArgument if the token cannot be sent in a header.
absl::StatusOr<std::string> BearerHeader(std::string_view token);

}  // namespace undelete

// The Release of a real pod: the API server, the peer ports, and `engram-keeper` and `engramutl` as
// child processes.
#pragma once

#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "net/http_client.h"
#include "pods/kube_api.h"
#include "pods/release.h"

namespace pods {

struct RealReleaseOptions {
  net::HttpClientOptions peer_client;
  bool has_keeper = false;
  std::string root_password_file;  // empty: none
};

// `interrupt` outlives the result.
std::unique_ptr<Release> NewRealRelease(KubeApi api, RealReleaseOptions options,
                                        const net::Interrupt& interrupt);

// The file has one line, as for the keeper. Its end is not part of the password.
absl::StatusOr<std::string> ReadRootPassword(const std::string& path);

}  // namespace pods

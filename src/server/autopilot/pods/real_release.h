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

// Line ends at the end of the file are not part of the password.
absl::StatusOr<std::string> ReadRootPassword(const std::string& path);

// Whether an --engram-restore names a snapshot file, and not a point of the backups.
inline bool IsSnapshotFile(const std::string& source) { return source.starts_with('/'); }

}  // namespace pods

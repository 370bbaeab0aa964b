// Internal to the library: gRPC credentials whose server certificates x509::Verify judges, and why
// handshakes fail. Thread-safe.
#pragma once

#include <grpcpp/security/credentials.h>

#include <memory>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/mutex.h"
#include "client/client.h"
#include "x509/pem_files.h"

namespace client {

struct TlsMaterial {
  std::string certificate;  // PEM; empty if there is none
  std::string key;
  std::string authorities;             // PEM of the CA file, if one is named
  std::optional<TlsOptions> followed;  // the files, if gRPC is to reread them
  x509::Roots roots;                   // null with skip_verify
};
absl::StatusOr<TlsMaterial> ReadTls(const TlsOptions& tls);

// The recent handshakes with one endpoint. gRPC does not tell a call that waits for a connection
// why there is none.
class Handshakes {
 public:
  void Record(absl::Status verdict);
  // For an endpoint that is not connected: what its handshakes suggest. Empty if nothing.
  std::string Diagnosis() const;

 private:
  mutable base::Mutex mutex_;
  absl::Status last_ ABSL_GUARDED_BY(mutex_);
  base::Duration last_at_ ABSL_GUARDED_BY(mutex_){};  // monotonic
  int in_a_row_ ABSL_GUARDED_BY(mutex_) = 0;          // handshakes with short gaps between them
};

// The server's certificate must be valid for `host`. Verdicts go to `handshakes`.
std::shared_ptr<grpc::ChannelCredentials> TlsCredentials(const TlsMaterial& material,
                                                         std::string host,
                                                         std::shared_ptr<Handshakes> handshakes);

}  // namespace client

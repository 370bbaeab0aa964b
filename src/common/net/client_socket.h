// The steps of an outgoing connection, plain or TLS. None of them waits for the other side: each
// says what the socket has to become first. HttpClient waits for that on its thread,
// AsyncHttpClient on a loop. Errors are Unavailable, in the words of Go's net package.
#pragma once

#include <sys/socket.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/urls.h"
#include "net/sockets.h"
#include "x509/pem_files.h"

struct ssl_st;

namespace net {

struct TlsClientOptions {
  std::string cert_file;  // shown to the server when it asks; may be empty
  std::string key_file;
  std::string trusted_ca_file;  // empty: the system's roots
  std::string server_name;      // the name to check instead of the URL's host
  bool skip_verify = false;
  std::string min_version = "TLS1.2";
  std::string max_version;                 // empty: the newest
  std::vector<std::string> cipher_suites;  // IANA names; empty: a good default
  // As in TlsOptions, for the server's certificate. Not checked with skip_verify.
  std::vector<std::string> allowed_common_names;
  std::vector<std::string> allowed_hostnames;
  std::string alpn;  // the protocol to ask for; empty: none
};

struct SocketAddress {
  sockaddr_storage storage{};
  socklen_t length = 0;
};

// At least one. `ips` is what a lookup of the URL's host gave, and means nothing for a Unix socket.
absl::StatusOr<std::vector<SocketAddress>> SocketAddresses(
    const base::Url& url, const absl::StatusOr<std::vector<std::string>>& ips);
// A non-blocking socket that begins to connect, from `local_ip` unless that is empty.
absl::StatusOr<Fd> BeginDial(const SocketAddress& address, const std::string& local_ip);
// How that went, once the socket is writable.
absl::Status FinishDial(int fd, const SocketAddress& address);
absl::Status DialError(const SocketAddress& address, std::string_view why);

enum class Await : uint8_t { kNothing, kReadable, kWritable };

// Bytes that were read or written, or else what to wait for.
struct Transferred {
  size_t bytes = 0;
  Await await = Await::kNothing;
};

// One thread at a time. After an error it is of no use.
class ClientSocket {
 public:
  explicit ClientSocket(Fd connected) : fd_(std::move(connected)) {}
  ~ClientSocket();
  ClientSocket(const ClientSocket&) = delete;
  ClientSocket& operator=(const ClientSocket&) = delete;

  // Reads the certificates, so a renewed one needs no restart. `host` is the URL's.
  absl::Status BeginTls(const TlsClientOptions& options, const std::string& host);
  // With the same options, until there is nothing to wait for.
  absl::StatusOr<Await> Handshake(const TlsClientOptions& options);
  // No bytes and nothing to wait for is the end of the input.
  absl::StatusOr<Transferred> Read(char* out, size_t n);
  // After a wait, `bytes` must begin as before.
  absl::StatusOr<Transferred> Write(std::string_view bytes);

  // Whether Read has something although the socket may not be readable.
  bool has_buffered_input() const;
  // The connection will end without TLS's closing alert.
  void Abandon() { failed_ = true; }
  bool failed() const { return failed_; }
  int fd() const { return fd_.get(); }

 private:
  absl::StatusOr<Transferred> ReadTls(char* out, size_t n);
  absl::Status Fail(std::string_view step, std::string_view why);

  Fd fd_;
  ssl_st* ssl_ = nullptr;
  x509::Roots roots_;                    // null unless the server is verified
  std::string server_name_;              // what its certificate must be valid for
  std::optional<absl::Status> tls_end_;  // how the input ended, perhaps after the bytes last read
  bool failed_ = false;
};

}  // namespace net

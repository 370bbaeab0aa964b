#include "net/client_socket.h"

#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <sys/un.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <map>
#include <memory>
#include <utility>

#include "base/log.h"
#include "base/mutex.h"
#include "base/status.h"
#include "net/openssl_ptr.h"
#include "net/refused.h"
#include "net/tls.h"
#include "net/tls_context.h"
#include "net/tls_state.h"
#include "x509/verify.h"

namespace net {
namespace {

constexpr size_t kClientWriteBytesMax = 1 << 20;

using ClientContext = std::unique_ptr<SSL_CTX, OpenSslDeleter<SSL_CTX_free>>;

// Gives a socket that is not connected yet its source address.
absl::Status BindSource(int fd, int family, const std::string& ip) {
  addrinfo hints{};
  hints.ai_family = family;
  hints.ai_socktype = SOCK_STREAM;
  hints.ai_flags = AI_NUMERICHOST;
  addrinfo* found = nullptr;
  if (::getaddrinfo(ip.c_str(), nullptr, &hints, &found) != 0)
    return absl::UnavailableError("local address " + ip + " is of another address family");
  // Leaves the choice of the port to connect, which may use one for several destinations.
  const int on = 1;
  ::setsockopt(fd, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &on, sizeof on);
  const int error = ::bind(fd, found->ai_addr, found->ai_addrlen) == 0 ? 0 : errno;
  ::freeaddrinfo(found);
  return error == 0 ? absl::OkStatus()
                    : absl::UnavailableError("bind " + ip + ": " + ErrnoText(error));
}

// The app data of a connection during a step of its handshake.
struct ServerCheck {
  const TlsClientOptions& options;
  const x509::Certificates* roots;
  const std::string& server_name;
  absl::Status verdict;
};

absl::Status CheckServer(const ServerCheck& check, const x509::Certificates& presented) {
  RETURN_IF_ERROR(base::Annotate(x509::Verify(presented, *check.roots,
                                              {.role = x509::Role::kServer,
                                               .host = check.server_name,
                                               .now = base::SystemClock().Wall()}),
                                 "failed to verify certificate"));
  if (HasAllowedName(presented.front(), check.options.allowed_common_names,
                     check.options.allowed_hostnames))
    return absl::OkStatus();
  return absl::PermissionDeniedError(
      "the server's certificate has no allowed common name or host name");
}

int VerifyServer(X509_STORE_CTX* verification, void* /*unused*/) {
  auto* check = static_cast<ServerCheck*>(SSL_get_app_data(ConnectionOf(verification)));
  if (check == nullptr)
    return ConcludeVerification(verification, absl::PermissionDeniedError("renegotiation"));
  check->verdict = CheckServer(*check, PresentedTo(verification));
  return ConcludeVerification(verification, check->verdict);
}

// The error's text is without the step's name.
absl::StatusOr<ClientContext> NewClientContext(const TlsClientOptions& options) {
  const auto failed = [] { return absl::UnavailableError(TakeOpenSslError()); };
  ClientContext owned(NewTlsContext(TLS_client_method()));
  SSL_CTX* const context = owned.get();
  if (context == nullptr) return failed();
  SSL_CTX_set_min_proto_version(context,
                                options.min_version == "TLS1.3" ? TLS1_3_VERSION : TLS1_2_VERSION);
  if (options.max_version == "TLS1.2") SSL_CTX_set_max_proto_version(context, TLS1_2_VERSION);
  std::string ciphers;
  for (const std::string& name : options.cipher_suites) {
    if (name.starts_with("TLS_AES_") || name.starts_with("TLS_CHACHA20_")) continue;
    if (!ciphers.empty()) ciphers += ":";
    ciphers += OpenSslCipherName(name);
  }
  if (!ciphers.empty() && SSL_CTX_set_cipher_list(context, ciphers.c_str()) != 1) return failed();
  SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
  SSL_CTX_set_read_ahead(context, 1);  // else a record takes two reads

  if (!options.cert_file.empty())
    RETURN_IF_ERROR(LoadKeyPair(context, options.cert_file, options.key_file));
  SSL_CTX_set_verify(context, options.skip_verify ? SSL_VERIFY_NONE : SSL_VERIFY_PEER, nullptr);
  if (!options.skip_verify) SSL_CTX_set_cert_verify_callback(context, VerifyServer, nullptr);
  return owned;
}

// As on a listener, a CA file that has become unusable leaves its previous contents in force.
class KnownRoots {
 public:
  absl::StatusOr<x509::Roots> Read(const std::string& ca_file) {
    absl::StatusOr<x509::Roots> read = x509::ReadRoots(ca_file);
    const base::MutexLock lock(mutex_);
    if (read.ok()) {
      by_file_[ca_file] = {.roots = *read};
      return read;
    }
    const auto known = by_file_.find(ca_file);
    if (known == by_file_.end()) return read;
    if (!std::exchange(known->second.outdated, true))
      LOG_WARN("failed to reload the CA file; keeping the previous one", {"error", read.status()});
    return known->second.roots;
  }

 private:
  struct Known {
    x509::Roots roots;
    bool outdated = false;
  };

  base::Mutex mutex_;
  std::map<std::string, Known> by_file_ ABSL_GUARDED_BY(mutex_);
};

// kNothing if waiting does not help.
Await AwaitOf(int ssl_error) {
  if (ssl_error == SSL_ERROR_WANT_READ) return Await::kReadable;
  return ssl_error == SSL_ERROR_WANT_WRITE ? Await::kWritable : Await::kNothing;
}

bool IsTransient(int error) { return error == EINTR || error == EAGAIN; }

absl::Status ConnectError(const SocketAddress& address, int error) {
  const absl::Status status = DialError(address, "connect: " + ErrnoText(error));
  return error == ECONNREFUSED ? kConnectionRefused.On(status) : status;
}

}  // namespace

absl::StatusOr<std::vector<SocketAddress>> SocketAddresses(
    const base::Url& url, const absl::StatusOr<std::vector<std::string>>& ips) {
  std::vector<SocketAddress> addresses;
  if (url.is_unix()) {
    SocketAddress address;
    auto* un = reinterpret_cast<sockaddr_un*>(&address.storage);
    if (url.host_port.size() >= sizeof un->sun_path)
      return absl::UnavailableError("dial unix " + url.host_port + ": path too long");
    un->sun_family = AF_UNIX;
    std::memcpy(un->sun_path, url.host_port.data(), url.host_port.size());
    address.length =
        static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + url.host_port.size() + 1);
    addresses.push_back(address);
    return addresses;
  }
  const auto failed = [&url](std::string_view why) {
    return absl::UnavailableError(fmt::format("dial tcp: lookup {}: {}", url.host, why));
  };
  if (absl::IsCancelled(ips.status())) return ips.status();
  if (!ips.ok())
    return failed(absl::IsNotFound(ips.status()) ? "no such host" : base::Message(ips.status()));

  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  hints.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV;
  const std::string port = url.port.empty() ? (url.tls() ? "443" : "80") : url.port;
  for (const std::string& ip : *ips) {
    addrinfo* found = nullptr;
    if (const int error = ::getaddrinfo(ip.c_str(), port.c_str(), &hints, &found); error != 0)
      return failed(::gai_strerror(error));
    SocketAddress& address = addresses.emplace_back();
    std::memcpy(&address.storage, found->ai_addr, found->ai_addrlen);
    address.length = found->ai_addrlen;
    ::freeaddrinfo(found);
  }
  return addresses;
}

absl::Status DialError(const SocketAddress& address, std::string_view why) {
  return absl::UnavailableError(fmt::format("dial {} {}: {}",
                                            address.storage.ss_family == AF_UNIX ? "unix" : "tcp",
                                            AddressText(address.storage, address.length), why));
}

absl::StatusOr<Fd> BeginDial(const SocketAddress& address, const std::string& local_ip) {
  const int family = address.storage.ss_family;
  Fd fd(::socket(family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  if (fd.get() < 0) return DialError(address, "socket: " + ErrnoText(errno));
  if (family != AF_UNIX) {
    const int on = 1;
    ::setsockopt(fd.get(), IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    ::setsockopt(fd.get(), SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
    const absl::Status bound =
        local_ip.empty() ? absl::OkStatus() : BindSource(fd.get(), family, local_ip);
    if (!bound.ok()) return DialError(address, base::Message(bound));
  }
  const auto* to = reinterpret_cast<const sockaddr*>(&address.storage);
  if (::connect(fd.get(), to, address.length) != 0 && errno != EINPROGRESS)
    return ConnectError(address, errno);
  return fd;
}

absl::Status FinishDial(int fd, const SocketAddress& address) {
  int error = 0;
  socklen_t length = sizeof error;
  if (::getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &length) != 0) error = errno;
  return error == 0 ? absl::OkStatus() : ConnectError(address, error);
}

ClientSocket::~ClientSocket() {
  if (ssl_ == nullptr) return;
  if (!failed_) SSL_shutdown(ssl_);
  SSL_free(ssl_);
  ERR_clear_error();
}

absl::Status ClientSocket::Fail(std::string_view step, std::string_view why) {
  failed_ = true;
  return absl::UnavailableError(fmt::format("{}: {}", step, why));
}

absl::Status ClientSocket::BeginTls(const TlsClientOptions& options, const std::string& host) {
  const absl::StatusOr<ClientContext> context = NewClientContext(options);
  if (!context.ok()) return Fail("tls", base::Message(context.status()));
  if (!options.skip_verify) {
    static auto* const known_roots = new KnownRoots;
    absl::StatusOr<x509::Roots> roots = known_roots->Read(options.trusted_ca_file);
    if (!roots.ok()) return Fail("tls", base::Message(roots.status()));
    roots_ = *std::move(roots);
    if (!options.trusted_ca_file.empty()) AddChainCandidates(context->get(), *roots_);
  }
  ssl_ = SSL_new(context->get());
  if (ssl_ == nullptr || SSL_set_fd(ssl_, fd()) != 1) return Fail("tls", TakeOpenSslError());
  if (!options.alpn.empty()) {
    const std::string protocols = static_cast<char>(options.alpn.size()) + options.alpn;
    if (SSL_set_alpn_protos(ssl_, reinterpret_cast<const unsigned char*>(protocols.data()),
                            static_cast<unsigned>(protocols.size())) != 0) {
      return Fail("tls", TakeOpenSslError());
    }
  }

  server_name_ = options.server_name.empty() ? host : options.server_name;
  if (!base::IsIpLiteral(server_name_)) SSL_set_tlsext_host_name(ssl_, server_name_.c_str());
  return absl::OkStatus();
}

absl::StatusOr<Await> ClientSocket::Handshake(const TlsClientOptions& options) {
  ForgetOpenSslErrors();
  ServerCheck check{
      .options = options, .roots = roots_.get(), .server_name = server_name_, .verdict = {}};
  SSL_set_app_data(ssl_, &check);
  const int result = SSL_connect(ssl_);
  SSL_set_app_data(ssl_, nullptr);  // the connection outlives `check`
  if (result == 1) return Await::kNothing;
  if (const Await await = AwaitOf(SSL_get_error(ssl_, result)); await != Await::kNothing)
    return await;

  const std::string why = TakeOpenSslError();
  return Fail("tls", check.verdict.ok() ? std::string_view(why) : base::Message(check.verdict));
}

bool ClientSocket::has_buffered_input() const {
  return ssl_ != nullptr && (tls_end_.has_value() || SSL_has_pending(ssl_) != 0);
}

absl::StatusOr<Transferred> ClientSocket::Read(char* out, size_t n) {
  if (ssl_ != nullptr) return ReadTls(out, n);
  const ssize_t got = ::recv(fd(), out, n, 0);
  if (got >= 0) return Transferred{.bytes = static_cast<size_t>(got)};
  if (IsTransient(errno)) return Transferred{.await = Await::kReadable};
  return Fail("read", ErrnoText(errno));
}

// Like recv, takes what has arrived, not just one record.
absl::StatusOr<Transferred> ClientSocket::ReadTls(char* out, size_t n) {
  size_t total = 0;
  while (total < n && !tls_end_.has_value()) {
    ForgetOpenSslErrors();
    size_t got = 0;
    if (SSL_read_ex(ssl_, out + total, n - total, &got) == 1) {
      total += got;
      // OpenSSL's buffer was not filled, so the socket is empty.
      if (total < SSL3_RT_MAX_PLAIN_LENGTH && SSL_has_pending(ssl_) == 0) break;
      continue;
    }
    const int error = SSL_get_error(ssl_, 0);
    if (const Await await = AwaitOf(error); await != Await::kNothing) {
      if (total == 0) return Transferred{.await = await};
      break;
    }
    tls_end_ = error == SSL_ERROR_ZERO_RETURN ? absl::OkStatus() : Fail("read", TakeOpenSslError());
  }
  if (total == 0 && tls_end_.has_value()) RETURN_IF_ERROR(*tls_end_);
  return Transferred{.bytes = total};
}

absl::StatusOr<Transferred> ClientSocket::Write(std::string_view bytes) {
  if (ssl_ == nullptr) {
    const ssize_t put = ::send(fd(), bytes.data(), bytes.size(), MSG_NOSIGNAL);
    if (put >= 0) return Transferred{.bytes = static_cast<size_t>(put)};
    if (IsTransient(errno)) return Transferred{.await = Await::kWritable};
    return Fail("write", ErrnoText(errno));
  }

  ForgetOpenSslErrors();
  const int put =
      SSL_write(ssl_, bytes.data(), static_cast<int>(std::min(bytes.size(), kClientWriteBytesMax)));
  if (put > 0) return Transferred{.bytes = static_cast<size_t>(put)};
  const Await await = AwaitOf(SSL_get_error(ssl_, put));
  if (await == Await::kNothing) return Fail("write", TakeOpenSslError());
  return Transferred{.await = await};
}

}  // namespace net

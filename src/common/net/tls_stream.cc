#include "net/tls_stream.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <openssl/err.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <span>
#include <thread>
#include <utility>

#include "base/check.h"
#include "base/status.h"
#include "net/lookup.h"
#include "net/tls_context.h"
#include "net/tls_state.h"
#include "x509/verify.h"

namespace net {
namespace {

// A connection that has been this busy keeps OpenSSL's two buffers of 17 KiB between records.
constexpr uint64_t kRecordsToKeepBuffers = 64;

// Alerts of the peer in the words of Go's crypto/tls.
std::string_view AlertText(int alert) {
  switch (alert) {
    case 0:
      return "close notify";
    case 10:
      return "unexpected message";
    case 20:
      return "bad record MAC";
    case 21:
      return "decryption failed";
    case 22:
      return "record overflow";
    case 30:
      return "decompression failure";
    case 40:
      return "handshake failure";
    case 42:
      return "bad certificate";
    case 43:
      return "unsupported certificate";
    case 44:
      return "revoked certificate";
    case 45:
      return "expired certificate";
    case 46:
      return "unknown certificate";
    case 47:
      return "illegal parameter";
    case 48:
      return "unknown certificate authority";
    case 49:
      return "access denied";
    case 50:
      return "error decoding message";
    case 51:
      return "error decrypting message";
    case 60:
      return "export restriction";
    case 70:
      return "protocol version not supported";
    case 71:
      return "insufficient security level";
    case 80:
      return "internal error";
    case 86:
      return "inappropriate fallback";
    case 90:
      return "user canceled";
    case 100:
      return "no renegotiation";
    case 109:
      return "missing extension";
    case 110:
      return "unsupported extension";
    case 111:
      return "certificate unobtainable";
    case 112:
      return "unrecognized name";
    case 113:
      return "bad certificate status response";
    case 114:
      return "bad certificate hash value";
    case 115:
      return "unknown PSK identity";
    case 116:
      return "certificate required";
    case 120:
      return "no application protocol";
    default:
      return "";
  }
}

bool NameMatches(std::string_view pattern, std::string_view name) {
  while (!name.empty() && name.back() == '.') name.remove_suffix(1);
  if (pattern == name) return true;
  // As in etcd, the wildcard stands for any number of labels here.
  return pattern.starts_with("*.") && name.ends_with(pattern.substr(1));
}

// The next bytes to encrypt. Small pieces are joined: a record costs more than copying them.
std::string_view NextRecord(const OutputQueue& plain) {
  constexpr size_t kRecordBytes = 16 << 10;
  const std::string_view front = plain.Front();
  if (front.size() >= kRecordBytes || front.size() == plain.size()) return front;

  thread_local std::string joined;
  joined.clear();
  std::array<iovec, 16> pieces;
  const int count = plain.Fill(pieces.data(), pieces.size());
  for (const iovec& piece : std::span(pieces.data(), static_cast<size_t>(count))) {
    joined.append(static_cast<const char*>(piece.iov_base),
                  std::min(piece.iov_len, kRecordBytes - joined.size()));
  }
  return joined;
}

int BioRead(BIO* bio, char* out, int n);
int BioWrite(BIO* bio, const char* data, int n);

long BioControl(BIO*, int command, long, void*) { return command == BIO_CTRL_FLUSH ? 1 : 0; }

BIO_METHOD* Method() {
  static BIO_METHOD* method = [] {
    BIO_METHOD* m = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "engram");
    CHECK(m != nullptr);
    BIO_meth_set_read(m, BioRead);
    BIO_meth_set_write(m, BioWrite);
    BIO_meth_set_ctrl(m, BioControl);
    return m;
  }();
  return method;
}

}  // namespace

bool HasAllowedName(const x509::Certificate& leaf, const std::vector<std::string>& common_names,
                    const std::vector<std::string>& hostnames) {
  if (!common_names.empty() && std::find(common_names.begin(), common_names.end(),
                                         x509::CommonName(leaf)) == common_names.end())
    return false;
  return hostnames.empty() ||
         std::any_of(hostnames.begin(), hostnames.end(),
                     [&](const std::string& host) { return x509::IsValidFor(leaf, host); });
}

struct TlsCallbacks {
  static TlsStream* Stream(const SSL* ssl) {
    return static_cast<TlsStream*>(SSL_get_app_data(ssl));
  }

  static int Read(BIO* bio, char* out, int n) {
    auto* stream = static_cast<TlsStream*>(BIO_get_data(bio));
    BIO_clear_retry_flags(bio);
    if (stream->raw_in_.empty()) {
      BIO_set_retry_read(bio);
      return -1;
    }
    const size_t taken = std::min(static_cast<size_t>(n), stream->raw_in_.size());
    std::memcpy(out, stream->raw_in_.data(), taken);
    stream->raw_in_.remove_prefix(taken);
    return static_cast<int>(taken);
  }

  static int Write(BIO* bio, const char* data, int n) {
    auto* stream = static_cast<TlsStream*>(BIO_get_data(bio));
    BIO_clear_retry_flags(bio);
    stream->raw_out_->Append(std::string_view(data, static_cast<size_t>(n)));
    return n;
  }

  static int SelectAlpn(SSL*, const unsigned char** out, unsigned char* out_length,
                        const unsigned char* offered, unsigned offered_length, void* arg) {
    const auto& wanted = *static_cast<const std::vector<std::string>*>(arg);
    bool offers_http1 = false;
    for (const std::string& protocol : wanted) {
      for (unsigned i = 0; i < offered_length && i + 1U + offered[i] <= offered_length;
           i += offered[i] + 1U) {
        const std::string_view name(reinterpret_cast<const char*>(offered + i + 1), offered[i]);
        if (name == "http/1.1") offers_http1 = true;
        if (name != protocol) continue;
        *out = offered + i + 1;
        *out_length = offered[i];
        return SSL_TLSEXT_ERR_OK;
      }
    }
    // As in Go: a server that speaks HTTP/2 only lets a client that offers HTTP/1.1 in without a
    // protocol.
    return offers_http1 ? SSL_TLSEXT_ERR_NOACK : SSL_TLSEXT_ERR_ALERT_FATAL;
  }

  static int Verify(X509_STORE_CTX* verification, void* roots) {
    TlsStream* stream = Stream(ConnectionOf(verification));
    const absl::Status verdict = CheckClient(*stream, PresentedTo(verification),
                                             *static_cast<const x509::Certificates*>(roots));
    stream->verify_error_ = base::Message(verdict);
    return ConcludeVerification(verification, verdict);
  }

  static absl::Status CheckClient(TlsStream& stream, const x509::Certificates& presented,
                                  const x509::Certificates& roots) {
    RETURN_IF_ERROR(base::Annotate(
        x509::Verify(presented, roots,
                     {.role = x509::Role::kClient, .host = {}, .now = base::SystemClock().Wall()}),
        "tls: failed to verify certificate"));
    const TlsOptions& options = stream.server_->options();
    if (!options.crl_file.empty()) {
      ASSIGN_OR_RETURN(const auto revoked,
                       TlsServerAccess::StateOf(*stream.server_).Revoked(options.crl_file));
      for (const x509::Certificate& certificate : presented) {
        const std::string serial = SerialHex(X509_get0_serialNumber(certificate.get()));
        if (revoked->contains(serial))
          return absl::PermissionDeniedError("transport: certificate serial " + serial +
                                             " revoked");
      }
    }
    if (!HasAllowedName(presented.front(), options.allowed_common_names, options.allowed_hostnames))
      return absl::PermissionDeniedError("client certificate authentication failed");
    return options.check_client_san ? CheckAddress(stream, presented.front()) : absl::OkStatus();
  }

  // Leaves DNS names for the connection to resolve.
  static absl::Status CheckAddress(TlsStream& stream, const x509::Certificate& leaf) {
    if (stream.remote_ip_.empty() || x509::IsValidFor(leaf, stream.remote_ip_))
      return absl::OkStatus();
    x509::AlternativeNames names = x509::AlternativeNamesOf(leaf);
    stream.names_to_resolve_ = std::move(names.dns);
    if (names.ips.empty() || !stream.names_to_resolve_.empty()) return absl::OkStatus();

    std::string addresses;
    for (const std::string& ip : names.ips)
      addresses += (addresses.empty() ? "" : ", ") + x509::IpText(ip);
    return base::MakeStatus(absl::StatusCode::kPermissionDenied,
                            "tls: \"{0}\" does not match any of the certificate's IP addresses "
                            "(x509: certificate is valid for {1}, not {0})",
                            stream.remote_ip_, addresses);
  }
};

namespace {
int BioRead(BIO* bio, char* out, int n) { return TlsCallbacks::Read(bio, out, n); }
int BioWrite(BIO* bio, const char* data, int n) { return TlsCallbacks::Write(bio, data, n); }
}  // namespace

void SetUpAlpn(SSL_CTX* context, const TlsOptions& options) {
  if (options.alpn.empty()) return;
  // The options live as long as the TlsServer, which every TlsStream holds.
  SSL_CTX_set_alpn_select_cb(context, TlsCallbacks::SelectAlpn,
                             const_cast<std::vector<std::string>*>(&options.alpn));
}

void SetUpClientVerification(SSL_CTX* context, const x509::Certificates& roots) {
  SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nullptr);
  SSL_CTX_set_cert_verify_callback(context, TlsCallbacks::Verify,
                                   const_cast<x509::Certificates*>(&roots));
}

TlsStream::TlsStream(std::shared_ptr<TlsServer> server, std::shared_ptr<ssl_ctx_st> context,
                     std::string remote_ip)
    : server_(std::move(server)),
      context_(std::move(context)),
      remote_ip_(std::move(remote_ip)),
      ssl_(SSL_new(context_.get())) {
  CHECK(ssl_ != nullptr);
  BIO* bio = BIO_new(Method());
  CHECK(bio != nullptr);
  BIO_set_data(bio, this);
  BIO_set_init(bio, 1);
  SSL_set_bio(ssl_, bio, bio);  // owns it
  SSL_set_app_data(ssl_, this);
  SSL_set_accept_state(ssl_);
}

TlsStream::~TlsStream() { SSL_free(ssl_); }

absl::Status TlsStream::Handshake() {
  ERR_clear_error();
  const int result = SSL_do_handshake(ssl_);
  if (result == 1) {
    handshake_done_ = true;
    return absl::OkStatus();
  }
  if (SSL_get_error(ssl_, result) == SSL_ERROR_WANT_READ) return absl::OkStatus();
  return Failure(result);
}

absl::Status TlsStream::Failure(int result) {
  failed_ = true;
  const int kind = SSL_get_error(ssl_, result);
  const unsigned long code = ERR_peek_last_error();
  const int reason = ERR_GET_REASON(code);
  std::string text;
  if (kind != SSL_ERROR_SSL && code == 0) {
    text = "EOF";
  } else if (reason > SSL_AD_REASON_OFFSET && reason <= SSL_AD_REASON_OFFSET + 255) {
    const int alert = reason - SSL_AD_REASON_OFFSET;
    const std::string_view name = AlertText(alert);
    text = name.empty() ? fmt::format("remote error: tls: alert({})", alert)
                        : fmt::format("remote error: tls: {}", name);
  } else {
    switch (reason) {
      case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE:
        text = "tls: client didn't provide a certificate";
        break;
      case SSL_R_CERTIFICATE_VERIFY_FAILED:
        text = verify_error_;
        break;
      case SSL_R_HTTP_REQUEST:
      case SSL_R_HTTPS_PROXY_REQUEST:
      case SSL_R_WRONG_VERSION_NUMBER:
        text = "tls: first record does not look like a TLS handshake";
        break;
      case SSL_R_NO_SHARED_CIPHER:
        text = "tls: no cipher suite supported by both client and server";
        break;
      case SSL_R_UNSUPPORTED_PROTOCOL:
      case SSL_R_VERSION_TOO_LOW:
        text = "tls: client offered only unsupported versions";
        break;
      case SSL_R_NO_APPLICATION_PROTOCOL:
        text = "tls: client requested unsupported application protocols";
        break;
      default:
        text = "tls: " + TakeOpenSslError();
        break;
    }
  }
  ERR_clear_error();
  return absl::Status(absl::StatusCode::kUnauthenticated, base::ToAbsl(text));
}

absl::Status TlsStream::OnInput(std::string_view raw, OutputQueue* raw_out,
                                absl::FunctionRef<void(std::string_view)> on_plain) {
  if (failed_ || closed_by_peer_) return absl::OkStatus();
  raw_in_ = raw;
  raw_out_ = raw_out;
  if (!handshake_done_) {
    RETURN_IF_ERROR(Handshake());
    if (!handshake_done_) return absl::OkStatus();
  }
  // A record holds 16 KiB at most, so one call never returns more.
  thread_local const std::unique_ptr<char[]> buffer(new char[16 << 10]);
  while (!raw_in_.empty() || SSL_pending(ssl_) > 0) {
    ForgetOpenSslErrors();
    size_t n = 0;
    const int result = SSL_read_ex(ssl_, buffer.get(), 16 << 10, &n);
    if (result == 1) {
      on_plain({buffer.get(), n});
      raw_out_ = raw_out;  // whoever was called may have used this object
      continue;
    }
    switch (SSL_get_error(ssl_, result)) {
      case SSL_ERROR_WANT_READ:
        return absl::OkStatus();
      case SSL_ERROR_ZERO_RETURN:
        closed_by_peer_ = true;
        return absl::OkStatus();
      default:
        return Failure(result);
    }
  }
  return absl::OkStatus();
}

absl::Status TlsStream::Encrypt(OutputQueue* plain, OutputQueue* raw_out, size_t raw_bytes_max) {
  if (!handshake_done_ || failed_) return absl::OkStatus();
  raw_out_ = raw_out;
  while (!plain->empty() && raw_out->size() < raw_bytes_max) {
    const std::string_view front = NextRecord(*plain);
    ForgetOpenSslErrors();
    size_t n = 0;
    const int result = SSL_write_ex(ssl_, front.data(), front.size(), &n);
    if (result != 1) return Failure(result);
    plain->Consume(n);
    if (++records_written_ == kRecordsToKeepBuffers) SSL_clear_mode(ssl_, SSL_MODE_RELEASE_BUFFERS);
  }
  return absl::OkStatus();
}

void TlsStream::CloseNotify(OutputQueue* raw_out) {
  if (!handshake_done_ || failed_) return;
  raw_out_ = raw_out;
  ERR_clear_error();
  SSL_shutdown(ssl_);
  ERR_clear_error();
}

std::string_view TlsStream::alpn() const {
  const unsigned char* name = nullptr;
  unsigned length = 0;
  SSL_get0_alpn_selected(ssl_, &name, &length);
  return {reinterpret_cast<const char*>(name), length};
}

std::string TlsStream::server_name() const {
  const char* name = SSL_get_servername(ssl_, TLSEXT_NAMETYPE_host_name);
  return name == nullptr ? "" : name;
}

x509::Certificate TlsStream::verified_certificate() const {
  if (SSL_get_verify_result(ssl_) != X509_V_OK || SSL_get_verify_mode(ssl_) == SSL_VERIFY_NONE)
    return nullptr;
  return x509::Share(SSL_get0_peer_certificate(ssl_));
}

namespace {

// Before the reverse lookup, which only a wildcard needs, and after it.
constexpr base::Duration kForwardPatience = std::chrono::milliseconds(300);
constexpr base::Duration kLastForwardPatience = std::chrono::seconds(10);

// A certificate that all members share also names those that are gone, so the first match counts.
bool AnyNameHasAddress(const std::vector<std::string>& names, const std::string& ip,
                       base::Duration patience) {
  std::vector<Lookup> lookups;
  for (const std::string& name : names) {
    if (!name.starts_with("*.")) lookups.push_back(LookUp(name));
  }
  while (true) {
    const base::Duration now = base::SystemClock().Monotonic();
    bool waits = false;
    for (const Lookup& lookup : lookups) {
      if (!lookup.done()) {
        waits |= now - lookup.begun < patience;
      } else if (const Addresses& ips = lookup.result.get(); ips.ok()) {
        if (std::ranges::find(*ips, ip) != ips->end()) return true;
      }
    }
    if (!waits) return false;
    std::this_thread::sleep_for(std::chrono::milliseconds(2));
  }
}

bool AddressHasAnyName(const std::vector<std::string>& names, const std::string& ip) {
  addrinfo hints{};
  hints.ai_flags = AI_NUMERICHOST;
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* remote = nullptr;
  if (::getaddrinfo(ip.c_str(), nullptr, &hints, &remote) != 0) return false;
  char host[NI_MAXHOST] = "";
  const int error = ::getnameinfo(remote->ai_addr, remote->ai_addrlen, host, sizeof host, nullptr,
                                  0, NI_NAMEREQD);
  ::freeaddrinfo(remote);
  return error == 0 && std::ranges::any_of(names, [&host](const std::string& name) {
           return NameMatches(name, host);
         });
}

}  // namespace

bool ResolvesTo(const std::vector<std::string>& names, const std::string& ip) {
  return AnyNameHasAddress(names, ip, kForwardPatience) || AddressHasAnyName(names, ip) ||
         AnyNameHasAddress(names, ip, kLastForwardPatience);
}

}  // namespace net

#include "client/tls.h"

#include <grpcpp/security/tls_certificate_provider.h>
#include <grpcpp/security/tls_certificate_verifier.h>
#include <grpcpp/security/tls_credentials_options.h>
#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/x509.h>
#include <sys/stat.h>

#include <atomic>
#include <utility>
#include <vector>

#include "base/input_file.h"
#include "base/status.h"
#include "client/renewal.h"
#include "x509/verify.h"

namespace client {
namespace {

namespace grpc_tls = grpc::experimental;

// Longer than the pause between two attempts to connect.
constexpr base::Duration kHandshakeGapMax = std::chrono::seconds(5);

constexpr unsigned kRereadSeconds = 2;

std::atomic<bool> follows_renewals{false};

template <typename T, void (*kFree)(T*)>
struct Freer {
  void operator()(T* object) const { kFree(object); }
};
struct BioFreer {
  void operator()(BIO* bio) const { BIO_free(bio); }
};
using Bio = std::unique_ptr<BIO, BioFreer>;
using Certificate = std::unique_ptr<X509, Freer<X509, X509_free>>;
using Key = std::unique_ptr<EVP_PKEY, Freer<EVP_PKEY, EVP_PKEY_free>>;

Bio BioOf(const std::string& text) {
  return Bio(BIO_new_mem_buf(text.data(), static_cast<int>(text.size())));
}

bool HasPem(const std::string& text, std::string_view kind) {
  const size_t begin = text.find("-----BEGIN ");
  return begin != std::string::npos && text.find(kind, begin) != std::string::npos;
}

std::string TextOf(const Bio& bio) {
  char* text = nullptr;
  const long length = BIO_get_mem_data(bio.get(), &text);
  return {text, static_cast<size_t>(length)};
}

// Returns the key that belongs to the certificate, in a form that gRPC reads.
absl::StatusOr<std::string> ReadKeyOf(const std::string& certificate_pem,
                                      const std::string& key_file) {
  ASSIGN_OR_RETURN(const std::string key_pem,
                   base::ReadInputFile(key_file, x509::kPemFileBytesMax));
  const Certificate certificate(
      PEM_read_bio_X509(BioOf(certificate_pem).get(), nullptr, nullptr, nullptr));
  if (certificate == nullptr && HasPem(certificate_pem, "PRIVATE KEY-----")) {
    return absl::InvalidArgumentError(
        "tls: failed to find certificate PEM data in certificate input, but did find a private "
        "key; PEM inputs may have been switched");
  }
  if (certificate == nullptr) {
    return absl::InvalidArgumentError("tls: failed to find any PEM data in certificate input");
  }
  const std::shared_ptr<EVP_PKEY> key = x509::ParsePrivateKey(key_pem);
  if (key == nullptr) {
    return absl::InvalidArgumentError("tls: failed to find any PEM data in key input");
  }
  if (X509_check_private_key(certificate.get(), key.get()) != 1) {
    return absl::InvalidArgumentError("tls: private key does not match public key");
  }
  // gRPC would fail every connection without a word.
  constexpr int kRsaBitsMin = 2048;
  if (const int bits = EVP_PKEY_get_bits(key.get());
      EVP_PKEY_is_a(key.get(), "RSA") == 1 && bits < kRsaBitsMin) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "tls: {} is an RSA key of {} bits; use at least {}", key_file, bits,
                            kRsaBitsMin);
  }

  const Bio pem(BIO_new(BIO_s_mem()));
  if (PEM_write_bio_PrivateKey(pem.get(), key.get(), nullptr, nullptr, 0, nullptr, nullptr) != 1)
    return absl::InternalError("tls: failed to encode the private key");
  return TextOf(pem);
}

// A pipe can be read only once, and gRPC knows fewer forms of a key than ReadKeyOf.
bool GrpcCanReread(const TlsOptions& tls) {
  for (const std::string* path : {&tls.cert_file, &tls.key_file, &tls.ca_file}) {
    struct stat info {};
    if (::stat(path->c_str(), &info) != 0 || !S_ISREG(info.st_mode)) return false;
  }
  const std::string pem = base::ReadInputFile(tls.key_file, x509::kPemFileBytesMax).value_or("");
  const auto no_password = [](char*, int, int, void*) { return -1; };
  const Key key(PEM_read_bio_PrivateKey(BioOf(pem).get(), nullptr, no_password, nullptr));
  ERR_clear_error();
  return key != nullptr;
}

// A root that has signed nothing, since gRPC verifies nothing itself. Without one it would parse
// all of the system's roots, which takes longer than a whole command otherwise does.
// Empty if OpenSSL fails.
std::string PlaceholderRoot() {
  const Key key(EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519"));
  const Certificate root(X509_new());
  const Bio pem(BIO_new(BIO_s_mem()));
  if (key == nullptr || root == nullptr || pem == nullptr ||
      X509_gmtime_adj(X509_getm_notBefore(root.get()), 0) == nullptr ||
      X509_gmtime_adj(X509_getm_notAfter(root.get()), 0) == nullptr ||
      X509_set_pubkey(root.get(), key.get()) != 1 ||
      X509_sign(root.get(), key.get(), nullptr) <= 0 ||
      PEM_write_bio_X509(pem.get(), root.get()) != 1) {
    return "";
  }
  return TextOf(pem);
}

// gRPC destroys it with the last of its channel's handshakes.
class ServerVerifier final : public grpc_tls::ExternalCertificateVerifier {
 public:
  // Null `roots` accept any certificate.
  ServerVerifier(x509::Roots roots, std::string host, std::shared_ptr<Handshakes> handshakes)
      : roots_(std::move(roots)), host_(std::move(host)), handshakes_(std::move(handshakes)) {}

  bool Verify(grpc_tls::TlsCustomVerificationCheckRequest* request,
              std::function<void(grpc::Status)> /*later*/, grpc::Status* result) override {
    const grpc::string_ref chain = request->peer_cert_full_chain();
    const absl::Status verdict =
        base::Annotate(Judge({chain.data(), chain.size()}), "tls: failed to verify certificate");
    handshakes_->Record(verdict);
    *result = verdict.ok() ? grpc::Status::OK
                           : grpc::Status(grpc::StatusCode::UNAUTHENTICATED,
                                          std::string(base::Message(verdict)));
    return true;
  }
  void Cancel(grpc_tls::TlsCustomVerificationCheckRequest* /*request*/) override {}

 private:
  absl::Status Judge(std::string_view chain_pem) const {
    if (roots_ == nullptr) return absl::OkStatus();
    ASSIGN_OR_RETURN(const x509::Certificates presented, x509::ParseCertificates(chain_pem));
    return x509::Verify(
        presented, *roots_,
        {.role = x509::Role::kServer, .host = host_, .now = base::SystemClock().Wall()});
  }

  const x509::Roots roots_;
  const std::string host_;
  const std::shared_ptr<Handshakes> handshakes_;
};

}  // namespace

void FollowRenewedCertificates() { follows_renewals = true; }

absl::StatusOr<TlsMaterial> ReadTls(const TlsOptions& tls) {
  TlsMaterial material;
  if (!tls.ca_file.empty()) {
    ASSIGN_OR_RETURN(material.authorities,
                     base::ReadInputFile(tls.ca_file, x509::kPemFileBytesMax));
    auto roots = x509::ParseCertificates(material.authorities);
    RETURN_IF_ERROR(base::Annotate(roots.status(), "tls: the CA file " + tls.ca_file));
    if (roots->empty()) {
      return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                              "tls: no certificate in the CA file {}", tls.ca_file);
    }
    if (!tls.skip_verify)
      material.roots = std::make_shared<const x509::Certificates>(*std::move(roots));
  } else if (!tls.skip_verify) {
    ASSIGN_OR_RETURN(material.roots, x509::ReadRoots(""));
  }

  if (tls.cert_file.empty() && tls.key_file.empty()) return material;
  if (tls.cert_file.empty() || tls.key_file.empty()) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "KeyFile and CertFile must both be present[key: {}, cert: {}]",
                            tls.key_file, tls.cert_file);
  }
  ASSIGN_OR_RETURN(material.certificate,
                   base::ReadInputFile(tls.cert_file, x509::kPemFileBytesMax));
  ASSIGN_OR_RETURN(material.key, ReadKeyOf(material.certificate, tls.key_file));
  if (follows_renewals && GrpcCanReread(tls)) material.followed = tls;
  return material;
}

void Handshakes::Record(absl::Status verdict) {
  const base::Duration now = base::SystemClock().Monotonic();
  const base::MutexLock lock(mutex_);
  in_a_row_ = now - last_at_ > kHandshakeGapMax ? 1 : in_a_row_ + 1;
  last_at_ = now;
  last_ = std::move(verdict);
}

std::string Handshakes::Diagnosis() const {
  const base::MutexLock lock(mutex_);
  if (in_a_row_ == 0 || base::SystemClock().Monotonic() - last_at_ > kHandshakeGapMax) return "";
  if (!last_.ok()) return std::string(base::Message(last_));
  if (in_a_row_ < 2) return "";
  // In TLS 1.3 a server judges the client's certificate after the client's handshake has ended.
  return "tls: the server closes each connection after the handshake; the client certificate is "
         "probably missing or refused, and the server's log says why";
}

std::shared_ptr<grpc::ChannelCredentials> TlsCredentials(const TlsMaterial& material,
                                                         std::string host,
                                                         std::shared_ptr<Handshakes> handshakes) {
  grpc_tls::TlsChannelCredentialsOptions options;
  options.set_verify_server_certs(false);
  options.set_check_call_host(false);
  options.set_certificate_verifier(grpc_tls::ExternalCertificateVerifier::Create<ServerVerifier>(
      material.roots, std::move(host), std::move(handshakes)));

  if (const std::optional<TlsOptions>& files = material.followed; files.has_value()) {
    options.set_certificate_provider(std::make_shared<grpc_tls::FileWatcherCertificateProvider>(
        files->key_file, files->cert_file, files->ca_file, kRereadSeconds));
    options.watch_root_certs();
    options.watch_identity_key_cert_pairs();
    return grpc_tls::TlsCredentials(options);
  }

  std::vector<grpc_tls::IdentityKeyCertPair> pairs;
  if (!material.certificate.empty()) pairs.push_back({material.key, material.certificate});
  // The authorities only serve to complete the client's own chain.
  const std::string roots = material.authorities.empty() ? PlaceholderRoot() : material.authorities;
  if (!roots.empty() || !pairs.empty()) {
    options.set_certificate_provider(
        std::make_shared<grpc_tls::StaticDataCertificateProvider>(roots, pairs));
    if (!roots.empty()) options.watch_root_certs();
    if (!pairs.empty()) options.watch_identity_key_cert_pairs();
  }
  return grpc_tls::TlsCredentials(options);
}

}  // namespace client

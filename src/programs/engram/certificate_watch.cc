#include "certificate_watch.h"

#include <openssl/x509.h>

#include <algorithm>
#include <limits>
#include <utility>

#include "base/log.h"
#include "net/tls_state.h"
#include "x509/loose_encoding.h"
#include "x509/pem_files.h"

namespace engram {
namespace {

constexpr base::Duration kStampInterval = std::chrono::seconds(2);
constexpr base::Duration kExpiryCheckInterval = std::chrono::hours(24);
constexpr int64_t kWarningLeadSeconds = 30 * 24 * 3600;

prometheus::Gauge& ExpiryGauge(base::Metrics& metrics, const std::string& flag) {
  return metrics.Gauge("engram_certificate_expiry_timestamp_seconds",
                       "When the first certificate in the file of this flag expires.",
                       {{"flag", flag}});
}

int64_t EndOf(const x509::Certificate& certificate) {
  return x509::ValidityOf(certificate).not_after;
}

// A CA that has a later twin in the file, as during its rotation, does not count.
x509::Certificate FirstToExpire(const x509::Certificates& certificates, bool is_ca_file) {
  x509::Certificate first;
  for (const x509::Certificate& certificate : certificates) {
    if (first != nullptr && EndOf(first) <= EndOf(certificate)) continue;
    const auto replaces = [&](const x509::Certificate& other) {
      return X509_subject_name_cmp(other.get(), certificate.get()) == 0 &&
             EndOf(other) > EndOf(certificate);
    };
    if (!is_ca_file || std::none_of(certificates.begin(), certificates.end(), replaces))
      first = certificate;
  }
  return first;
}

class WatchedFile {
 public:
  WatchedFile(CertificateFile file, base::Metrics& metrics)
      : file_(std::move(file)), expiry_(&ExpiryGauge(metrics, file_.flag)) {}

  void CheckIfDue() {
    const base::Duration now = base::SystemClock().Wall();
    if (net::StampOf(file_.path) == stamp_ &&
        std::chrono::abs(now - checked_at_) < kExpiryCheckInterval)
      return;
    checked_at_ = now;
    if (file_.self_signed.has_value()) {
      const absl::Status renewed = net::EnsureSelfSigned(*file_.self_signed, now).status();
      if (!renewed.ok()) LOG_WARN("failed to create a self-signed certificate", {"error", renewed});
    }

    stamp_ = net::StampOf(file_.path);
    const auto certificates = x509::ReadCertificates(file_.path);
    if (certificates.ok()) {
      for (const x509::Certificate& certificate : *certificates) ReportEncoding(certificate);
      return Report(FirstToExpire(*certificates, file_.flag.ends_with("ca-file")), now);
    }
    LOG_WARN("failed to read a certificate file", {"flag", file_.flag},
             {"error", certificates.status()});
  }

 private:
  void ReportEncoding(const x509::Certificate& certificate) const {
    const std::string_view loose = x509::LooseEncodingOf(certificate);
    if (loose.empty()) return;
    LOG_WARN("etcd and Go clients refuse this certificate; issue it again", {"flag", file_.flag},
             {"path", file_.path}, {"common-name", x509::CommonName(certificate)},
             {"reason", loose});
  }

  void Report(const x509::Certificate& certificate, base::Duration now) const {
    const int64_t end = EndOf(certificate);
    expiry_->Set(static_cast<double>(end));
    const int64_t left = end - std::chrono::duration_cast<std::chrono::seconds>(now).count();
    if (left > kWarningLeadSeconds) return;
    LOG_WARN(left < 0 ? "a certificate has expired; replace it"
                      : "a certificate expires soon; replace it",
             {"flag", file_.flag}, {"path", file_.path},
             {"common-name", x509::CommonName(certificate)}, {"not-after", x509::DateText(end)});
  }

  CertificateFile file_;
  prometheus::Gauge* expiry_;
  net::FileStamp stamp_;
  base::Duration checked_at_{};  // wall time, by which certificates expire
};

}  // namespace

std::unique_ptr<Repeating> WatchCertificates(const std::vector<CertificateFile>& files,
                                             base::Metrics& metrics) {
  if (files.empty()) {
    ExpiryGauge(metrics, "cert-file").Set(std::numeric_limits<double>::infinity());
    return nullptr;
  }
  std::vector<WatchedFile> watched;
  for (const CertificateFile& file : files) watched.emplace_back(file, metrics).CheckIfDue();
  return std::make_unique<Repeating>(kStampInterval, [all = std::move(watched)]() mutable {
    for (WatchedFile& file : all) file.CheckIfDue();
    return kStampInterval;
  });
}

}  // namespace engram

// Tells operators before a certificate expires, and renews those that the server has issued itself.
// The main thread owns it; it has a thread of its own, since it reads and writes files.
#pragma once

#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "base/metrics.h"
#include "net/http_client.h"
#include "net/tls.h"

namespace engram {

struct CertificateFile {
  std::string flag;
  std::string path;
  std::optional<net::SelfSignedOptions> self_signed = std::nullopt;
};

class CertificateWatch {
 public:
  // Checks the files now, whenever one changes, and daily. `metrics` outlives the watch.
  CertificateWatch(const std::vector<CertificateFile>& files, base::Metrics& metrics);
  ~CertificateWatch();

 private:
  net::Interrupt stop_;
  std::thread thread_;
};

}  // namespace engram

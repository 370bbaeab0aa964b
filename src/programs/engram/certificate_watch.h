// Tells operators before a certificate expires, and renews those that the server has issued itself.
// The main thread.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/metrics.h"
#include "net/tls.h"
#include "repeating.h"

namespace engram {

struct CertificateFile {
  std::string flag;
  std::string path;
  std::optional<net::SelfSignedOptions> self_signed = std::nullopt;
};

// Checks the files now, whenever one changes, and daily. Null without files. `metrics` outlives the
// result.
std::unique_ptr<Repeating> WatchCertificates(const std::vector<CertificateFile>& files,
                                             base::Metrics& metrics);

}  // namespace engram

// The dashboard on a listener of its own: the embedded pages and the JSON API. It runs on its own
// threads from Start until it is destroyed.
#pragma once

#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "dashboard/json_api.h"

namespace dashboard {

class Server {
 public:
  // `settings.token_file` is not read: see ReadToken. Fails if the address or the certificate
  // cannot be used.
  static absl::StatusOr<std::unique_ptr<Server>> Start(const Source& source,
                                                       const config::Dashboard& settings,
                                                       const std::string& token);
  // Cancels the requests that can be, and waits for the others.
  virtual ~Server() = default;

  // "http://127.0.0.1:9381/".
  virtual std::string url() const = 0;
};

}  // namespace dashboard

// `sandbox`: a server that holds one restore point, for this user and root only. One thread.
#pragma once

#include <cstdint>
#include <memory>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "ops/context.h"
#include "ops/point.h"

namespace ops {

struct SandboxRequest {
  PointRequest point;
  bool writable = false;
  std::optional<std::string> server;  // not set: the configuration's
  std::optional<uint16_t> port;       // 0: a free one; not set: only a Unix socket
};
struct SandboxResult {
  std::string endpoint;
  int64_t revision = 0;
  catalog::Time time{0};  // of that revision
  bool writable = false;
};
nlohmann::json ToJson(const SandboxResult& result);

class Sandbox {
 public:
  // Restores the point into a scratch directory. Leaves no thread or process, so that the caller
  // can block signals before Serve.
  static absl::StatusOr<std::unique_ptr<Sandbox>> Restore(const Context& context,
                                                          const SandboxRequest& request);
  // Stops the server and removes its data.
  ~Sandbox();

  // Starts the server and returns once it responds. Call once.
  absl::StatusOr<SandboxResult> Serve();

 private:
  struct State;
  explicit Sandbox(std::unique_ptr<State> state);
  const std::unique_ptr<State> state_;
};

}  // namespace ops

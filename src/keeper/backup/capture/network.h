// How members are reached, and how time passes meanwhile: gRPC and threads in production, a model
// of a cluster in the simulator. Thread-safe.
#pragma once

#include <cstddef>
#include <memory>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "client/client.h"

namespace capture {

class Network {
 public:
  virtual ~Network() = default;
  // As client::Client::Open.
  virtual absl::StatusOr<std::unique_ptr<client::Client>> Connect(client::Options options) = 0;
  // Returns when `call(0)` to `call(count - 1)` have. None of them waits for another.
  virtual void CallAll(size_t count, absl::FunctionRef<void(size_t)> call) = 0;
  virtual base::Duration Monotonic() const = 0;
  virtual void Sleep(base::Duration time) = 0;
};

Network& RealNetwork();

}  // namespace capture

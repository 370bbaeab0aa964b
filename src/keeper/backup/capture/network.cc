#include "capture/network.h"

#include <thread>
#include <utility>
#include <vector>

namespace capture {
namespace {

class GrpcNetwork final : public Network {
 public:
  absl::StatusOr<std::unique_ptr<client::Client>> Connect(client::Options options) override {
    return client::Client::Open(std::move(options));
  }
  void CallAll(size_t count, absl::FunctionRef<void(size_t)> call) override {
    std::vector<std::jthread> threads;
    for (size_t i = 1; i < count; ++i) threads.emplace_back([&call, i] { call(i); });
    if (count > 0) call(0);
  }
  base::Duration Monotonic() const override { return base::SystemClock().Monotonic(); }
  void Sleep(base::Duration time) override { std::this_thread::sleep_for(time); }
};

}  // namespace

Network& RealNetwork() {
  static GrpcNetwork network;
  return network;
}

}  // namespace capture

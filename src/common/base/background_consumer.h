// SHA-256 cannot be split, and takes longer than reading and writing the same bytes. This passes a
// stream to a function on another thread, so that the producer's own work runs beside it. It holds
// 4 MiB at most, and a stream that is shorter than one piece starts no thread. One producer.
#pragma once

#include <array>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <mutex>
#include <string>
#include <string_view>
#include <thread>
#include <utility>

namespace base {

class BackgroundConsumer {
 public:
  static constexpr size_t kPieceBytes = size_t{512} << 10;

  // `consume` gets all bytes in order, one call at a time.
  explicit BackgroundConsumer(std::function<void(std::string_view)> consume)
      : consume_(std::move(consume)) {}
  ~BackgroundConsumer() { Join(); }
  BackgroundConsumer(const BackgroundConsumer&) = delete;
  BackgroundConsumer& operator=(const BackgroundConsumer&) = delete;

  // Copies the bytes. Waits while the consumer is behind.
  void Write(std::string_view data);
  // Once, after the last Write. On return everything has been consumed.
  void Finish();

 private:
  void HandOver();
  void Work();
  void Join();
  std::string& PieceAt(uint64_t number) { return pieces_[number % pieces_.size()]; }

  const std::function<void(std::string_view)> consume_;
  // Those from `consumed_` up to `filled_` are the consumer's, the others the producer's.
  std::array<std::string, 8> pieces_;
  std::mutex mutex_;  // guards the next three; only the producer changes `filled_`
  uint64_t filled_ = 0;
  uint64_t consumed_ = 0;
  bool ended_ = false;
  std::condition_variable changed_;
  std::thread thread_;
};

}  // namespace base

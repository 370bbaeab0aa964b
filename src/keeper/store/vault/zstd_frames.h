// One zstd frame can be unpacked by only one core, which would bound a restore. So a snapshot is a
// row of frames, which are packed and unpacked side by side, and which `zstd -d` opens like one:
//
// | frame of kFrameBytes | frame of kFrameBytes | ... | a shorter frame, perhaps empty |
//
// Each states its plain size and has a checksum. Only the last is shorter, which is how a row that
// was cut off between two frames is told from a whole one.
//
// A sink or source belongs to one thread, and only that thread calls the next stage.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "vault/stream.h"

namespace vault {

inline constexpr size_t kFrameBytes = size_t{1} << 20;
inline constexpr size_t kFrameHeaderBytesMax = 18;

// Whether these first bytes, kFrameHeaderBytesMax or all there are, begin a row of several frames.
// Otherwise they are for ZstdSource.
bool BeginsRowOfFrames(std::string_view start);

class ZstdFramesSink final : public Sink {
 public:
  // Uses up to `threads` cores; with 1, only the caller's thread. The level is as for ZstdSink.
  ZstdFramesSink(int level, unsigned threads, Sink& next);
  ~ZstdFramesSink() override;
  absl::Status Write(std::string_view data) override;
  absl::Status Finish() override;

 private:
  struct Frame;
  Frame& FrameAt(uint64_t number);
  absl::Status WriteOldest();

  const int level_;
  Sink& next_;
  std::vector<std::unique_ptr<Frame>> frames_;  // a ring
  uint64_t started_ = 0;                        // the next one is being filled
  uint64_t written_ = 0;
  absl::Status failure_;
};

// DataLoss when the row is damaged, cut off, followed by anything, or unpacks to more than
// `plain_bytes_max`.
class ZstdFramesSource final : public Source {
 public:
  ZstdFramesSource(uint64_t plain_bytes_max, Source& from);
  ~ZstdFramesSource() override;
  absl::StatusOr<size_t> Read(char* out, size_t n) override;
  // Read without a copy: up to `n` bytes, valid until the next call; none only at the end.
  absl::StatusOr<std::string_view> Next(size_t n);

 private:
  struct Frame;
  Frame& FrameAt(uint64_t number);
  absl::Status Advance();
  absl::Status StartFrame();
  // Returns the length of the frame that `packed` then begins with.
  absl::StatusOr<size_t> ReadFrame(std::string* packed);
  absl::StatusOr<size_t> ReadMore(std::string* packed);

  Source& from_;
  const uint64_t plain_bytes_max_;
  std::vector<std::unique_ptr<Frame>> frames_;  // a ring
  uint64_t started_ = 0;
  uint64_t taken_ = 0;
  bool last_started_ = false;
  std::string ahead_;      // read beyond the frame that was started last
  std::string_view left_;  // of the frame that was taken last
  absl::Status failure_;
};

}  // namespace vault

#include "vault/zstd_frames.h"

#include <zstd.h>
#include <zstd_errors.h>

#include <algorithm>
#include <future>

#include "base/bytes.h"
#include "base/check.h"
#include "base/cpus.h"
#include "base/status.h"

namespace vault {
namespace {

constexpr size_t kPackedFrameBytesMax = ZSTD_COMPRESSBOUND(kFrameBytes);
constexpr size_t kFrameReadBytes = size_t{64} << 10;
// With more, the caller's thread, which hashes, encrypts and writes, is the limit.
constexpr unsigned kPackingThreadsMax = 8;
constexpr unsigned kUnpackingThreadsMax = 4;
// So many frames more than threads are under way, or a core idles while the oldest is awaited.
constexpr unsigned kSpareFrames = 2;
// Where no thread can be started, whoever waits for the frame does the work.
constexpr std::launch kOnAnyThread = std::launch::async | std::launch::deferred;

// Above kFrameBytes unless a frame begins here that states its size.
uint64_t StatedFrameBytes(std::string_view start) {
  if (start.size() < sizeof(uint32_t) || base::LoadLe<uint32_t>(start.data()) != ZSTD_MAGICNUMBER)
    return ZSTD_CONTENTSIZE_ERROR;
  return ::ZSTD_getFrameContentSize(start.data(), start.size());
}

absl::Status FrameDamage(uint64_t number, std::string_view what) {
  return base::MakeStatus(absl::StatusCode::kDataLoss, "zstd: {} after {} bytes", what,
                          number * kFrameBytes);
}

}  // namespace

bool BeginsRowOfFrames(std::string_view start) { return StatedFrameBytes(start) == kFrameBytes; }

struct ZstdFramesSink::Frame {
  explicit Frame(int level) {
    CHECK(zstd != nullptr);
    const auto set = [this](ZSTD_cParameter parameter, int value) {
      return ::ZSTD_isError(::ZSTD_CCtx_setParameter(zstd.get(), parameter, value)) == 0;
    };
    CHECK(set(ZSTD_c_compressionLevel, level));
    CHECK(set(ZSTD_c_checksumFlag, 1));
    plain.reserve(kFrameBytes);
  }

  void Start(std::launch where) {
    packed_bytes = std::async(where, [this] {
      return ::ZSTD_compress2(zstd.get(), packed.get(), kPackedFrameBytesMax, plain.data(),
                              plain.size());
    });
  }

  const std::unique_ptr<ZSTD_CCtx, decltype(&::ZSTD_freeCCtx)> zstd{::ZSTD_createCCtx(),
                                                                    &::ZSTD_freeCCtx};
  std::string plain;
  const std::unique_ptr<char[]> packed =
      std::make_unique_for_overwrite<char[]>(kPackedFrameBytesMax);
  std::future<size_t> packed_bytes;  // last, so that its thread ends before the buffers go
};

ZstdFramesSink::ZstdFramesSink(int level, unsigned threads, Sink& next)
    : level_(level),
      next_(next),
      frames_(threads > 1 ? std::min(threads, kPackingThreadsMax) + kSpareFrames : 1) {}

ZstdFramesSink::~ZstdFramesSink() = default;

ZstdFramesSink::Frame& ZstdFramesSink::FrameAt(uint64_t number) {
  std::unique_ptr<Frame>& frame = frames_[number % frames_.size()];
  if (frame == nullptr) frame = std::make_unique<Frame>(level_);
  return *frame;
}

absl::Status ZstdFramesSink::Write(std::string_view data) {
  while (!data.empty() && failure_.ok()) {
    Frame& frame = FrameAt(started_);
    const std::string_view part = data.substr(0, kFrameBytes - frame.plain.size());
    frame.plain.append(part);
    data.remove_prefix(part.size());
    if (frame.plain.size() < kFrameBytes) break;
    frame.Start(frames_.size() > 1 ? kOnAnyThread : std::launch::deferred);
    if (++started_ - written_ == frames_.size()) failure_ = WriteOldest();
  }
  return failure_;
}

absl::Status ZstdFramesSink::Finish() {
  RETURN_IF_ERROR(failure_);
  FrameAt(started_++).Start(std::launch::deferred);
  while (written_ < started_ && failure_.ok()) failure_ = WriteOldest();
  if (failure_.ok()) failure_ = next_.Finish();
  return failure_;
}

absl::Status ZstdFramesSink::WriteOldest() {
  CHECK_OP(written_, <, started_);
  Frame& frame = FrameAt(written_++);
  const size_t bytes = frame.packed_bytes.get();
  frame.plain.clear();
  if (::ZSTD_isError(bytes) != 0)
    return base::MakeStatus(absl::StatusCode::kInternal, "zstd: {}", ::ZSTD_getErrorName(bytes));
  return next_.Write({frame.packed.get(), bytes});
}

struct ZstdFramesSource::Frame {
  const std::unique_ptr<ZSTD_DCtx, decltype(&::ZSTD_freeDCtx)> zstd{::ZSTD_createDCtx(),
                                                                    &::ZSTD_freeDCtx};
  std::string packed;
  const std::unique_ptr<char[]> plain = std::make_unique_for_overwrite<char[]>(kFrameBytes);
  std::future<size_t> plain_bytes;  // last, so that its thread ends before the buffers go
};

ZstdFramesSource::ZstdFramesSource(uint64_t plain_bytes_max, Source& from)
    : from_(from),
      plain_bytes_max_(plain_bytes_max),
      frames_(std::min(base::UsableCpus(), kUnpackingThreadsMax) + kSpareFrames) {}

ZstdFramesSource::~ZstdFramesSource() = default;

ZstdFramesSource::Frame& ZstdFramesSource::FrameAt(uint64_t number) {
  std::unique_ptr<Frame>& frame = frames_[number % frames_.size()];
  if (frame == nullptr) frame = std::make_unique<Frame>();
  CHECK(frame->zstd != nullptr);
  return *frame;
}

absl::StatusOr<size_t> ZstdFramesSource::Read(char* out, size_t n) {
  ASSIGN_OR_RETURN(const std::string_view bytes, Next(n));
  return bytes.copy(out, n);
}

absl::StatusOr<std::string_view> ZstdFramesSource::Next(size_t n) {
  if (left_.empty() && failure_.ok()) failure_ = Advance();
  RETURN_IF_ERROR(failure_);
  const std::string_view bytes = left_.substr(0, n);
  left_.remove_prefix(bytes.size());
  return bytes;
}

absl::Status ZstdFramesSource::Advance() {
  while (!last_started_ && started_ - taken_ < frames_.size()) RETURN_IF_ERROR(StartFrame());
  if (taken_ == started_) return absl::OkStatus();
  Frame& frame = FrameAt(taken_);
  const size_t bytes = frame.plain_bytes.get();  // zstd has compared it with the stated size
  if (::ZSTD_isError(bytes) != 0) return FrameDamage(taken_, ::ZSTD_getErrorName(bytes));
  left_ = {frame.plain.get(), bytes};
  ++taken_;
  return absl::OkStatus();
}

absl::Status ZstdFramesSource::StartFrame() {
  Frame& frame = FrameAt(started_);
  frame.packed = ahead_;
  ASSIGN_OR_RETURN(const size_t packed_bytes, ReadFrame(&frame.packed));
  ahead_.assign(frame.packed, packed_bytes);
  const uint64_t plain_bytes = StatedFrameBytes(frame.packed);
  if (plain_bytes > kFrameBytes) return FrameDamage(started_, "no frame of at most 1 MiB");
  if (started_ * kFrameBytes + plain_bytes > plain_bytes_max_) {
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "zstd: unpacks to more than the {} bytes it may hold",
                            plain_bytes_max_);
  }
  last_started_ = plain_bytes < kFrameBytes;
  // The end is one only if nothing follows; reading on also lets the stages before check theirs.
  if (last_started_ && ahead_.empty()) RETURN_IF_ERROR(ReadMore(&ahead_).status());
  if (last_started_ && !ahead_.empty()) return FrameDamage(started_, "bytes follow the last frame");

  frame.plain_bytes = std::async(kOnAnyThread, [&frame, packed_bytes] {
    return ::ZSTD_decompressDCtx(frame.zstd.get(), frame.plain.get(), kFrameBytes,
                                 frame.packed.data(), packed_bytes);
  });
  ++started_;
  return absl::OkStatus();
}

absl::StatusOr<size_t> ZstdFramesSource::ReadFrame(std::string* packed) {
  while (true) {
    const size_t bytes = ::ZSTD_findFrameCompressedSize(packed->data(), packed->size());
    if (::ZSTD_isError(bytes) == 0) return bytes;
    if (::ZSTD_getErrorCode(bytes) != ZSTD_error_srcSize_wrong)
      return FrameDamage(started_, ::ZSTD_getErrorName(bytes));
    if (packed->size() >= kPackedFrameBytesMax)
      return FrameDamage(started_, "no frame of at most 1 MiB");
    ASSIGN_OR_RETURN(const size_t got, ReadMore(packed));
    if (got == 0) return FrameDamage(started_, "cut off");
  }
}

absl::StatusOr<size_t> ZstdFramesSource::ReadMore(std::string* packed) {
  const size_t had = packed->size();
  packed->resize(had + kFrameReadBytes);
  ASSIGN_OR_RETURN(const size_t got, ReadFully(from_, packed->data() + had, kFrameReadBytes));
  packed->resize(had + got);
  return got;
}

}  // namespace vault

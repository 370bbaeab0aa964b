#include "kube/compression.h"

#include <zlib.h>

#include <cstddef>
#include <cstdint>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/status.h"
#include "base/wire.h"
#include "kube/object.h"

namespace kube {
namespace {

// The magic, a byte for the algorithm, and the little-endian CRC-32C of all other bytes. The body
// is the value, or its length as a varint and a raw DEFLATE stream.
constexpr std::string_view kFrameMagic{"\0k8s", 4};
constexpr size_t kFrameChecksumAt = 5;
constexpr size_t kFrameBodyAt = 9;
enum FrameAlgorithm : uint8_t { kFrameStored = 0, kFrameDeflate = 1 };

absl::Status DamagedFrame() { return absl::DataLossError("the compressed value is damaged"); }

absl::StatusOr<std::string> InflateFrameBody(std::string_view body) {
  const char* next = body.data();
  const char* const end = next + body.size();
  uint64_t length = 0;
  if (!base::wire::Reader::ReadVarint(&next, end, &length)) return DamagedFrame();
  if (length > kValueBytesMax) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument, "the value is larger than {} MiB",
                            kValueBytesMax >> 20);
  }

  std::string plain(length, '\0');
  z_stream stream{};
  if (inflateInit2(&stream, -MAX_WBITS) != Z_OK) {
    return absl::ResourceExhaustedError("there is no memory to decompress the value");
  }
  stream.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(next));
  stream.avail_in = static_cast<uInt>(end - next);
  stream.next_out = reinterpret_cast<Bytef*>(plain.data());
  stream.avail_out = static_cast<uInt>(length);
  const bool whole =
      inflate(&stream, Z_FINISH) == Z_STREAM_END && stream.avail_in == 0 && stream.avail_out == 0;
  inflateEnd(&stream);
  if (!whole) return DamagedFrame();
  return plain;
}

}  // namespace

bool IsCompressed(std::string_view value) { return value.starts_with(kFrameMagic); }

absl::StatusOr<std::string> Decompress(std::string_view frame) {
  if (frame.size() < kFrameBodyAt) return DamagedFrame();
  const std::string_view body = frame.substr(kFrameBodyAt);
  if (base::LoadLe<uint32_t>(frame.data() + kFrameChecksumAt) !=
      base::Crc32c(base::Crc32c(0, frame.substr(0, kFrameChecksumAt)), body)) {
    return DamagedFrame();
  }
  const auto algorithm = static_cast<uint8_t>(frame[kFrameMagic.size()]);
  if (algorithm == kFrameStored) return std::string(body);
  if (algorithm == kFrameDeflate) return InflateFrameBody(body);
  return base::MakeStatus(absl::StatusCode::kUnimplemented,
                          "compressed with algorithm {}, which this release does not know",
                          algorithm);
}

}  // namespace kube

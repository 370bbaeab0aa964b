#include "snapshot/trailer.h"

#include <algorithm>
#include <cstring>

#include "base/progress.h"
#include "base/status.h"

namespace snapshot {
namespace {

constexpr uint64_t kWindowBytes = uint64_t{8} << 20;

std::string Decimals(const base::Digest& digest) {
  std::string out;
  for (const uint8_t byte : digest) out += fmt::format("{}{}", out.empty() ? "" : " ", byte);
  return out;
}

// SHA-256 is one core's work and the longest step, so that core does not copy the bytes too. Each
// window has its own mapping, which keeps the resident memory small.
absl::StatusOr<base::Digest> DigestOfStart(base::File& file, uint64_t bytes) {
  base::Progress progress("hashing");
  base::Sha256Stream stream;
  for (uint64_t at = 0; at < bytes;) {
    const uint64_t end = std::min(bytes, at + kWindowBytes);
    ASSIGN_OR_RETURN(const uint64_t size, file.Size());
    if (size < end) {
      return base::MakeStatus(absl::StatusCode::kDataLoss,
                              "{}: the file became shorter while it was read", file.path());
    }
    ASSIGN_OR_RETURN(const auto mapping, file.Map(end));
    stream.Update({mapping->data() + at, mapping->data() + end});
    at = end;
    progress.At(at, bytes);
  }
  return stream.Finish();
}

}  // namespace

absl::Status CompareDigests(const base::Digest& expected, const base::Digest& actual) {
  if (expected == actual) return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kDataLoss, "expected sha256 [{}], got [{}]",
                          Decimals(expected), Decimals(actual));
}

absl::StatusOr<base::Digest> ReadTrailer(const base::File& file, uint64_t file_bytes) {
  char bytes[kTrailerBytes];
  ASSIGN_OR_RETURN(const size_t n, file.ReadAt(file_bytes - kTrailerBytes, bytes, sizeof bytes));
  if (n != sizeof bytes) {
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "{}: the file became shorter while it was read", file.path());
  }
  base::Digest digest{};
  std::memcpy(digest.data(), bytes, sizeof bytes);
  return digest;
}

absl::Status RefuseCompressed(base::Files& files, const std::string& path) {
  struct Format {
    std::string_view magic, name, command;
  };
  constexpr Format kFormats[] = {{"PK\x03\x04", "zip", "unzip"},
                                 {"\x1f\x8b\x08", "gzip", "gunzip"},
                                 {"\x28\xb5\x2f\xfd", "zstd", "unzstd"}};
  ASSIGN_OR_RETURN(const auto file, files.Open(path, {}));
  char start[4];
  ASSIGN_OR_RETURN(const size_t n, file->ReadAt(0, start, sizeof start));
  for (const Format& format : kFormats) {
    if (!std::string_view(start, n).starts_with(format.magic)) continue;
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "{} is a {} file, not a snapshot: unpack it with {} first", path,
                            format.name, format.command);
  }
  return absl::OkStatus();
}

absl::StatusOr<bool> VerifyTrailer(base::Files& files, const std::string& path) {
  ASSIGN_OR_RETURN(const auto file, files.Open(path, {}));
  ASSIGN_OR_RETURN(const uint64_t size, file->Size());
  if (!HasTrailer(size)) return false;
  ASSIGN_OR_RETURN(const base::Digest expected, ReadTrailer(*file, size));
  ASSIGN_OR_RETURN(const base::Digest actual, DigestOfStart(*file, size - kTrailerBytes));
  RETURN_IF_ERROR(CompareDigests(expected, actual));
  return true;
}

absl::Status AppendTrailer(base::File& file) {
  ASSIGN_OR_RETURN(const uint64_t size, file.Size());
  ASSIGN_OR_RETURN(const base::Digest digest, DigestOfStart(file, size));
  return file.WriteAt(size, base::DigestBytes(digest));
}

}  // namespace snapshot

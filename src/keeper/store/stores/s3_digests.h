// The digests by which an S3 service can vouch for an object. For one thread.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/sha256.h"
#include "stores/content.h"
#include "stores/deadline.h"

namespace stores {

inline constexpr uint64_t kPartBytesMin = uint64_t{16} << 20;
inline constexpr uint64_t kPartsMax = 10'000;  // S3's

// The smallest size of a part, in whole MiB, that makes no more parts than S3 allows.
uint64_t PartBytes(uint64_t content_bytes);

struct S3Part {
  uint64_t offset = 0;
  uint64_t bytes = 0;
  base::Digest sha256{};
  std::string md5;  // 16 bytes; empty unless asked for, and where OpenSSL has no MD5 (FIPS)
};

// Cuts a content into parts of PartBytes, one at least, and hashes them. DataLoss unless the whole
// has the digest that it states.
absl::StatusOr<std::vector<S3Part>> HashParts(const Content& content, bool with_md5,
                                              const base::Clock& clock, const Deadline& deadline);

// A digest as x-amz-checksum-sha256 has it.
std::string S3Checksum(const base::Digest& sha256);

// The header by which the service checks what arrives: the SHA-256 checksum, or else Content-MD5.
// Buckets with object lock take nothing without one of them.
std::vector<std::string> IntegrityHeaders(const S3Part& part, bool sha256_checksum);

// Whether an object's x-amz-checksum-sha256, or its ETag, is that of these parts, sent at once or
// as a multipart upload. False proves nothing: other part sizes and encryption give other values.
bool ChecksumMatches(std::string_view checksum, const std::vector<S3Part>& parts);
bool EtagMatches(std::string_view etag, const std::vector<S3Part>& parts);

}  // namespace stores

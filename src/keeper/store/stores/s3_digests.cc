#include "stores/s3_digests.h"

#include <fmt/format.h>
#include <openssl/evp.h>

#include <algorithm>
#include <memory>

#include "base/base64.h"
#include "base/bytes.h"
#include "base/status.h"

namespace stores {
namespace {

constexpr size_t kHashPieceBytes = size_t{256} << 10;
constexpr uint64_t kMiB = uint64_t{1} << 20;

class Md5Stream {
 public:
  explicit Md5Stream(bool wanted)
      : usable_(wanted && context_ != nullptr &&
                ::EVP_DigestInit_ex(context_.get(), ::EVP_md5(), nullptr) == 1) {}
  void Update(std::string_view data) {
    usable_ = usable_ && ::EVP_DigestUpdate(context_.get(), data.data(), data.size()) == 1;
  }
  // Empty where it was not wanted or cannot be computed.
  std::string Finish() {
    unsigned char digest[EVP_MAX_MD_SIZE];
    unsigned size = 0;
    if (!usable_ || ::EVP_DigestFinal_ex(context_.get(), digest, &size) != 1) return "";
    return {reinterpret_cast<const char*>(digest), size};
  }

 private:
  const std::unique_ptr<EVP_MD_CTX, decltype(&::EVP_MD_CTX_free)> context_{::EVP_MD_CTX_new(),
                                                                           &::EVP_MD_CTX_free};
  bool usable_;
};

}  // namespace

uint64_t PartBytes(uint64_t content_bytes) {
  const uint64_t least = (content_bytes + kPartsMax - 1) / kPartsMax;
  return std::max(kPartBytesMin, (least + kMiB - 1) / kMiB * kMiB);
}

absl::StatusOr<std::vector<S3Part>> HashParts(const Content& content, bool with_md5,
                                              const base::Clock& clock, const Deadline& deadline) {
  const uint64_t part_bytes = PartBytes(content.bytes());
  std::vector<S3Part> parts;
  base::Sha256Stream whole;
  std::vector<char> piece(std::min<uint64_t>(kHashPieceBytes, content.bytes()));
  uint64_t at = 0;
  do {
    base::Sha256Stream sha256;
    Md5Stream md5(with_md5);
    const uint64_t begin = at;
    const uint64_t end = std::min(content.bytes(), at + part_bytes);
    while (at < end) {
      RETURN_IF_ERROR(deadline.Check(clock));
      const auto wanted = static_cast<size_t>(std::min<uint64_t>(piece.size(), end - at));
      ASSIGN_OR_RETURN(const size_t n, content.ReadAt(at, piece.data(), wanted));
      if (n == 0) {
        return base::MakeStatus(absl::StatusCode::kDataLoss,
                                "what is to be stored ends at {} of {} bytes", at, content.bytes());
      }
      sha256.Update({piece.data(), n});
      md5.Update({piece.data(), n});
      whole.Update({piece.data(), n});
      at += n;
    }
    parts.push_back(
        {.offset = begin, .bytes = end - begin, .sha256 = sha256.Finish(), .md5 = md5.Finish()});
  } while (at < content.bytes());
  if (whole.Finish() != content.sha256()) {
    return absl::DataLossError("what is to be stored does not have the sha256 it should");
  }
  return parts;
}

std::string S3Checksum(const base::Digest& sha256) {
  return base::EncodeBase64(base::DigestBytes(sha256));
}

std::vector<std::string> IntegrityHeaders(const S3Part& part, bool sha256_checksum) {
  if (sha256_checksum) return {"x-amz-checksum-sha256: " + S3Checksum(part.sha256)};
  if (part.md5.empty()) return {};
  return {"content-md5: " + base::EncodeBase64(part.md5)};
}

bool ChecksumMatches(std::string_view checksum, const std::vector<S3Part>& parts) {
  if (parts.size() == 1 && checksum == S3Checksum(parts[0].sha256)) return true;
  // Of a multipart upload: the digest of the parts' digests. Not every service adds their number.
  base::Sha256Stream digests;
  for (const S3Part& part : parts) {
    digests.Update({reinterpret_cast<const char*>(part.sha256.data()), part.sha256.size()});
  }
  const std::string composite = S3Checksum(digests.Finish());
  return checksum == composite || checksum == fmt::format("{}-{}", composite, parts.size());
}

bool EtagMatches(std::string_view etag, const std::vector<S3Part>& parts) {
  if (etag.size() >= 2 && etag.front() == '"' && etag.back() == '"') {
    etag = etag.substr(1, etag.size() - 2);
  }
  Md5Stream digests(true);
  for (const S3Part& part : parts) {
    if (part.md5.empty()) return false;
    digests.Update(part.md5);
  }
  if (parts.size() == 1 && etag == base::ToHex(parts[0].md5)) return true;
  return etag == fmt::format("{}-{}", base::ToHex(digests.Finish()), parts.size());
}

}  // namespace stores

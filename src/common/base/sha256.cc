#include "base/sha256.h"

#include <openssl/evp.h>

#include "base/bytes.h"
#include "base/check.h"

namespace base {
namespace {

// With EVP_sha256(), OpenSSL looks the algorithm up for each digest, under a lock.
const EVP_MD* Sha256Algorithm() {
  static const EVP_MD* const algorithm = EVP_MD_fetch(nullptr, "SHA2-256", nullptr);
  CHECK(algorithm != nullptr);
  return algorithm;
}

// The value of each lower-case hex digit; 16 for any other byte.
constexpr std::array<uint8_t, 256> kHexDigitValues = [] {
  std::array<uint8_t, 256> values{};
  values.fill(16);
  for (uint8_t i = 0; i < 16; ++i) values[static_cast<uint8_t>("0123456789abcdef"[i])] = i;
  return values;
}();

}  // namespace

struct Sha256Stream::Context {
  EVP_MD_CTX* evp = EVP_MD_CTX_new();
  Context() = default;
  ~Context() { EVP_MD_CTX_free(evp); }
  Context(const Context&) = delete;
  Context& operator=(const Context&) = delete;
};

Sha256Stream::Sha256Stream() : context_(std::make_unique<Context>()) {
  CHECK(context_->evp != nullptr);
  CHECK(EVP_DigestInit_ex2(context_->evp, Sha256Algorithm(), nullptr) == 1);
}

Sha256Stream::~Sha256Stream() = default;
Sha256Stream::Sha256Stream(Sha256Stream&&) noexcept = default;
Sha256Stream& Sha256Stream::operator=(Sha256Stream&&) noexcept = default;

void Sha256Stream::Update(std::string_view data) {
  CHECK(EVP_DigestUpdate(context_->evp, data.data(), data.size()) == 1);
}

Digest Sha256Stream::Peek() const {
  Sha256Stream copy;
  CHECK(EVP_MD_CTX_copy_ex(copy.context_->evp, context_->evp) == 1);
  return copy.Finish();
}

Digest Sha256Stream::Finish() {
  Digest digest{};
  unsigned length = 0;
  CHECK(EVP_DigestFinal_ex(context_->evp, digest.data(), &length) == 1);
  CHECK(length == digest.size());
  CHECK(EVP_DigestInit_ex2(context_->evp, nullptr, nullptr) == 1);
  return digest;
}

void TrailingDigest::Update(std::string_view data) {
  bytes_ += data.size();
  if (data.size() >= kDigestBytes) {
    stream_.Update(tail_);
    stream_.Update(data.substr(0, data.size() - kDigestBytes));
    tail_ = data.substr(data.size() - kDigestBytes);
    return;
  }
  tail_ += data;
  if (tail_.size() > kDigestBytes) {
    const size_t surplus = tail_.size() - kDigestBytes;
    stream_.Update(std::string_view(tail_).substr(0, surplus));
    tail_.erase(0, surplus);
  }
}

TrailingDigest::Result TrailingDigest::Finish() {
  Result result;
  result.matches = tail_ == DigestBytes(stream_.Peek());
  stream_.Update(tail_);
  result.whole = stream_.Finish();
  return result;
}

Digest Sha256(std::string_view data) {
  Digest digest{};
  CHECK(EVP_Digest(data.data(), data.size(), digest.data(), nullptr, Sha256Algorithm(), nullptr) ==
        1);
  return digest;
}

std::string DigestToHex(const Digest& digest) { return ToHex(DigestBytes(digest)); }

bool ParseDigest(std::string_view hex, Digest* digest) {
  if (hex.size() != 2 * kDigestBytes) return false;
  Digest parsed{};
  for (size_t i = 0; i < parsed.size(); ++i) {
    const uint8_t high = kHexDigitValues[static_cast<uint8_t>(hex[2 * i])];
    const uint8_t low = kHexDigitValues[static_cast<uint8_t>(hex[2 * i + 1])];
    if ((high | low) > 15) return false;
    parsed[i] = static_cast<uint8_t>(high << 4 | low);
  }
  *digest = parsed;
  return true;
}

}  // namespace base

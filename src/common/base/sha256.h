// SHA-256 of bytes that come in pieces. A stream belongs to one thread; the functions are safe on
// any.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

namespace base {

inline constexpr size_t kDigestBytes = 32;
using Digest = std::array<uint8_t, kDigestBytes>;

class Sha256Stream {
 public:
  Sha256Stream();
  ~Sha256Stream();
  Sha256Stream(const Sha256Stream&) = delete;
  Sha256Stream& operator=(const Sha256Stream&) = delete;
  // What was moved from can only be assigned to.
  Sha256Stream(Sha256Stream&&) noexcept;
  Sha256Stream& operator=(Sha256Stream&&) noexcept;
  void Update(std::string_view data);
  // Of what came so far; the stream goes on.
  Digest Peek() const;
  // Ends the stream; what comes next is another one.
  Digest Finish();

 private:
  struct Context;
  std::unique_ptr<Context> context_;
};

// For bytes the last 32 of which are the SHA-256 of those before, as those of a snapshot: one pass
// gives that digest and the one of all of them.
class TrailingDigest {
 public:
  void Update(std::string_view data);
  // Once, after the last byte.
  struct Result {
    bool matches = false;  // the last bytes are the digest of those before
    Digest whole{};        // of all bytes
  };
  Result Finish();
  uint64_t bytes() const { return bytes_; }

 private:
  Sha256Stream stream_;
  std::string tail_;  // held back, since only the end tells which bytes they are
  uint64_t bytes_ = 0;
};

Digest Sha256(std::string_view data);
// The bytes of the digest, valid as long as it is.
inline std::string_view DigestBytes(const Digest& digest) {
  return {reinterpret_cast<const char*>(digest.data()), digest.size()};
}
// 64 lower-case hex digits.
std::string DigestToHex(const Digest& digest);
// Takes what DigestToHex gives and nothing else; false otherwise.
bool ParseDigest(std::string_view hex, Digest* digest);

}  // namespace base

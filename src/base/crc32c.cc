#include "base/crc32c.h"

#include <array>

#include "base/bytes.h"

#if defined(__x86_64__)
#include <nmmintrin.h>
#elif defined(__aarch64__)
#include <arm_acle.h>
#include <sys/auxv.h>
#endif

namespace base {
namespace {

constexpr std::array<uint32_t, 256> MakeTable() {
  std::array<uint32_t, 256> table{};
  for (uint32_t i = 0; i < 256; ++i) {
    uint32_t c = i;
    for (int k = 0; k < 8; ++k) c = (c & 1) != 0 ? (c >> 1) ^ 0x82F63B78U : c >> 1;
    table[i] = c;
  }
  return table;
}
constexpr std::array<uint32_t, 256> kTable = MakeTable();

uint32_t Portable(uint32_t c, const char* p, size_t n) {
  for (; n > 0; --n) c = kTable[(c ^ static_cast<unsigned char>(*p++)) & 0xff] ^ (c >> 8);
  return c;
}

#if defined(__x86_64__)
// What each byte of the CRC register becomes over a lane of zeros.
template <size_t kLaneBytes>
constexpr auto kLaneShift = [] {
  std::array<std::array<uint32_t, 256>, 4> table{};
  for (uint32_t bit = 0; bit < 32; ++bit) {
    uint32_t c = 1U << bit;
    for (size_t i = 0; i < kLaneBytes; ++i) c = kTable[c & 0xff] ^ (c >> 8);
    const uint32_t mask = 1U << bit % 8;
    for (uint32_t low = 0; low < mask; ++low) table[bit / 8][mask | low] = table[bit / 8][low] ^ c;
  }
  return table;
}();

template <size_t kLaneBytes>
inline uint32_t SkipLane(uint64_t c) {
  const auto& shift = kLaneShift<kLaneBytes>;
  return shift[0][c & 0xff] ^ shift[1][c >> 8 & 0xff] ^ shift[2][c >> 16 & 0xff] ^
         shift[3][c >> 24 & 0xff];
}

// The instruction takes three cycles and a new one can begin in each, so three lanes run side by
// side. Leaves in `p` and `n` what does not fill them.
template <size_t kLaneBytes>
__attribute__((target("sse4.2"))) uint64_t InLanes(uint64_t c, const char*& p, size_t& n) {
  for (; n >= 3 * kLaneBytes; n -= 3 * kLaneBytes, p += 3 * kLaneBytes) {
    uint64_t second = 0;
    uint64_t third = 0;
    for (size_t i = 0; i < kLaneBytes; i += 8) {
      c = _mm_crc32_u64(c, LoadLe<uint64_t>(p + i));
      second = _mm_crc32_u64(second, LoadLe<uint64_t>(p + kLaneBytes + i));
      third = _mm_crc32_u64(third, LoadLe<uint64_t>(p + 2 * kLaneBytes + i));
    }
    c = SkipLane<kLaneBytes>(SkipLane<kLaneBytes>(c) ^ second) ^ third;
  }
  return c;
}

__attribute__((target("sse4.2"))) uint32_t Hardware(uint32_t crc, const char* p, size_t n) {
  uint64_t c = InLanes<1360>(crc, p, n);  // nearly a db page
  c = InLanes<168>(c, p, n);
  for (; n >= 8; n -= 8, p += 8) c = _mm_crc32_u64(c, LoadLe<uint64_t>(p));
  auto c32 = static_cast<uint32_t>(c);
  for (; n > 0; --n) c32 = _mm_crc32_u8(c32, static_cast<unsigned char>(*p++));
  return c32;
}
#elif defined(__aarch64__)
__attribute__((target("+crc"))) uint32_t Hardware(uint32_t crc, const char* p, size_t n) {
  for (; n >= 8; n -= 8, p += 8) crc = __crc32cd(crc, LoadLe<uint64_t>(p));
  for (; n > 0; --n) crc = __crc32cb(crc, static_cast<unsigned char>(*p++));
  return crc;
}
#endif

}  // namespace

uint32_t Crc32c(uint32_t seed, std::string_view data) {
  const uint32_t start = ~seed;
#if defined(__x86_64__)
  static const bool has_sse42 = __builtin_cpu_supports("sse4.2") != 0;
  if (has_sse42) return ~Hardware(start, data.data(), data.size());
#elif defined(__aarch64__)
  static const bool has_crc = (::getauxval(AT_HWCAP) & HWCAP_CRC32) != 0;
  if (has_crc) return ~Hardware(start, data.data(), data.size());
#endif
  return ~Portable(start, data.data(), data.size());
}

uint64_t Fnv1a64(std::string_view data) {
  uint64_t h = 0xcbf29ce484222325ULL;
  for (const char c : data) h = (h ^ static_cast<unsigned char>(c)) * 0x100000001b3ULL;
  return h;
}

}  // namespace base

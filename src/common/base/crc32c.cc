#include "base/crc32c.h"

#include <algorithm>
#include <array>

#include "base/bytes.h"

#if defined(__x86_64__)
#include <nmmintrin.h>
#include <wmmintrin.h>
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
constexpr size_t kLaneWordsMin = 8;
constexpr size_t kLaneWordsMax = 170;  // three of them are nearly a db page

// Entry i is x^(64 i - 33) modulo the polynomial. Multiplying by it and reducing, which adds the
// other 33, moves a CRC register over i words of zeros.
constexpr auto kSkipWords = [] {
  std::array<uint32_t, 2 * kLaneWordsMax + 1> table{};
  uint32_t c = 1;
  for (size_t words = 1; words < table.size(); ++words) {
    table[words] = c;
    for (int i = 0; i < 8; ++i) c = kTable[c & 0xff] ^ (c >> 8);
  }
  return table;
}();

__attribute__((target("sse4.2,pclmul"))) uint64_t SkipWords(uint64_t c, size_t words) {
  const __m128i product = _mm_clmulepi64_si128(_mm_cvtsi64_si128(static_cast<int64_t>(c)),
                                               _mm_cvtsi64_si128(kSkipWords[words]), 0);
  return _mm_crc32_u64(0, static_cast<uint64_t>(_mm_cvtsi128_si64(product)));
}

// The instruction takes three cycles and a new one can begin in each, so three lanes run side by
// side.
__attribute__((target("sse4.2,pclmul"))) uint64_t InLanes(uint64_t c, const char* p, size_t words) {
  uint64_t second = 0;
  uint64_t third = 0;
  for (const char* const end = p + 8 * words; p != end; p += 8) {
    c = _mm_crc32_u64(c, LoadLe<uint64_t>(p));
    second = _mm_crc32_u64(second, LoadLe<uint64_t>(p + 8 * words));
    third = _mm_crc32_u64(third, LoadLe<uint64_t>(p + 16 * words));
  }
  return SkipWords(c, 2 * words) ^ SkipWords(second, words) ^ third;
}

__attribute__((target("sse4.2"))) uint32_t Hardware(uint32_t crc, const char* p, size_t n) {
  uint64_t c = crc;
  while (n >= 24 * kLaneWordsMin && __builtin_cpu_supports("pclmul") != 0) {
    const size_t words = std::min(n / 24, kLaneWordsMax);
    c = InLanes(c, p, words);
    p += 24 * words;
    n -= 24 * words;
  }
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

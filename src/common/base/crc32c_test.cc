#include "base/crc32c.h"

#include <string>

#include "base/random.h"
#include "base/testing.h"

namespace base {
namespace {

TEST(Crc32cTest, AgreesWithTheDefinitionAtEveryLength) {
  SeededRandom random(TestSeed());
  const auto seed = static_cast<uint32_t>(random.Next());
  uint32_t state = ~seed;
  for (std::string data; data.size() < 9000;) {
    data.push_back(static_cast<char>(random.Next()));
    state ^= static_cast<unsigned char>(data.back());
    for (int bit = 0; bit < 8; ++bit) state = (state >> 1) ^ (state & 1) * 0x82F63B78U;
    ASSERT_EQ(Crc32c(seed, data), ~state) << data.size();
  }
}

TEST(Crc32cTest, DoesNotDependOnAlignment) {
  for (size_t start = 0; start < 16; ++start) {
    const std::string bytes = std::string(start, ' ') + "123456789";
    EXPECT_EQ(Crc32c(0, std::string_view(bytes).substr(start)), 0xe3069283U);
  }
}

}  // namespace
}  // namespace base

#include "base/base64.h"

#include "base/testing.h"

namespace base {
namespace {

TEST(Base64, HasTheVectorsOfRfc4648) {
  const std::string texts[] = {"", "Zg==", "Zm8=", "Zm9v", "Zm9vYg==", "Zm9vYmE=", "Zm9vYmFy"};
  for (size_t size = 0; size < std::size(texts); ++size) {
    const std::string bytes = std::string("foobar").substr(0, size);
    const std::string unpadded = texts[size].substr(0, texts[size].find('='));
    EXPECT_EQ(EncodeBase64(bytes), texts[size]);
    EXPECT_EQ(DecodeBase64(texts[size]), bytes);
    EXPECT_EQ(EncodeBase64(bytes, kBase64Unpadded), unpadded);
    EXPECT_EQ(DecodeBase64(unpadded, kBase64Unpadded), bytes);
  }
}

TEST(Base64, EachFormTakesOnlyItsAlphabetAndPadding) {
  EXPECT_EQ(EncodeBase64("\xfb\xff"), "+/8=");
  EXPECT_EQ(EncodeBase64("\xfb\xff", kBase64Jwt), "-_8");
  EXPECT_EQ(DecodeBase64("+/\r\n9=\n"), "\xfb\xff");
  for (const char* bad : {"-_8=", "+/8", "+/8==", "+=/8", "A===", "====", "AA A", "AAA\xc1"}) {
    EXPECT_EQ(DecodeBase64(bad), std::nullopt) << bad;
  }
  for (const char* bad : {"+/8", "-_8=", "A"}) {
    EXPECT_EQ(DecodeBase64(bad, kBase64Jwt), std::nullopt) << bad;
  }
}

}  // namespace
}  // namespace base

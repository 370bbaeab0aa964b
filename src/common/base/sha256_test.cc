#include "base/sha256.h"

#include <gtest/gtest.h>

#include <string>

namespace base {
namespace {

// FIPS 180-2, appendix B.1.
constexpr char kAbc[] = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

TEST(Sha256, IsTheStandardsForOnePieceAndForMany) {
  EXPECT_EQ(DigestToHex(Sha256("abc")), kAbc);
  Sha256Stream stream;
  for (const char* piece : {"a", "", "b", "c"}) stream.Update(piece);
  EXPECT_EQ(stream.Peek(), Sha256("abc"));
  EXPECT_EQ(DigestToHex(stream.Finish()), kAbc);
  stream.Update("d");
  EXPECT_EQ(stream.Finish(), Sha256("d"));
}

TEST(TrailingDigest, IsThatOfAllButTheLast32BytesInWhateverPieces) {
  const std::string body(1000, 'x');
  const std::string whole = body + std::string(DigestBytes(Sha256(body)));
  for (const size_t piece :
       {size_t{1}, size_t{7}, size_t{31}, size_t{32}, size_t{33}, whole.size()}) {
    std::string damaged = whole;
    damaged[500] ^= 1;
    for (const std::string& bytes : {whole, damaged}) {
      TrailingDigest digest;
      for (size_t at = 0; at < bytes.size(); at += piece) digest.Update(bytes.substr(at, piece));
      const TrailingDigest::Result result = digest.Finish();
      EXPECT_EQ(result.matches, bytes == whole) << piece;
      EXPECT_EQ(result.whole, Sha256(bytes)) << piece;
      EXPECT_EQ(digest.bytes(), bytes.size());
    }
  }
  for (const char* few : {"", "abc"}) {
    TrailingDigest digest;
    digest.Update(few);
    const TrailingDigest::Result result = digest.Finish();
    EXPECT_FALSE(result.matches);
    EXPECT_EQ(result.whole, Sha256(few));
  }
}

TEST(ParseDigest, TakesWhatIsPrintedAndNothingElse) {
  Digest digest{};
  ASSERT_TRUE(ParseDigest(kAbc, &digest));
  EXPECT_EQ(digest, Sha256("abc"));
  const std::string text = kAbc;
  for (const std::string& bad :
       {std::string(), text.substr(1), text + "0", "B" + text.substr(1), "g" + text.substr(1)}) {
    EXPECT_FALSE(ParseDigest(bad, &digest)) << bad;
  }
  EXPECT_EQ(digest, Sha256("abc")) << "untouched by what is refused";
}

}  // namespace
}  // namespace base

#include "vault/zstd_frames.h"

#include <zstd.h>

#include "base/testing.h"
#include "vault/seal.h"
#include "vault/test_age.h"

namespace vault {
namespace {

class ZstdFramesTest : public testing::Test {
 protected:
  // Each frame differs from the others, and packs to a few hundred bytes.
  static std::string Sparse(size_t bytes) {
    std::string plain(bytes, 'p');
    for (size_t at = 0; at + 20 < bytes; at += 300'000) plain.replace(at, 20, TestBytes(20, at));
    return plain;
  }

  static std::string Pack(std::string_view plain, unsigned threads) {
    std::string packed;
    StringSink to(&packed, kTestBytesMax);
    ZstdFramesSink sink(kLevelMin, threads, to);
    for (size_t at = 0; at < plain.size(); at += 700'001)
      EXPECT_OK(sink.Write(plain.substr(at, 700'001)));
    EXPECT_OK(sink.Finish());
    return packed;
  }

  // As a reader of a store does, but with no digest to fall back on.
  static absl::StatusOr<std::string> Unpack(std::string_view packed,
                                            uint64_t bytes_max = kTestBytesMax) {
    StringSource from(packed);
    ASSIGN_OR_RETURN(
        const auto source,
        OpeningSource::Open({.encrypted = false, .plain_bytes_max = bytes_max}, {}, from));
    std::string plain;
    StringSink to(&plain, bytes_max);
    RETURN_IF_ERROR(source->CopyTo(to));
    return plain;
  }

  static bool IsDamaged(std::string_view packed, uint64_t bytes_max = kTestBytesMax) {
    return absl::IsDataLoss(Unpack(packed, bytes_max).status());
  }
};

TEST_F(ZstdFramesTest, EverySizeComesBackWithAnyNumberOfThreads) {
  for (const size_t bytes : {size_t{0}, kFrameBytes - 1, kFrameBytes, kFrameBytes + 1,
                             4 * kFrameBytes, 11 * kFrameBytes + 32}) {
    const std::string plain = Sparse(bytes);
    const std::string packed = Pack(plain, 1);
    EXPECT_EQ(BeginsRowOfFrames(packed), bytes >= kFrameBytes);
    for (const unsigned threads : {2U, 32U}) EXPECT_TRUE(Pack(plain, threads) == packed) << bytes;
    EXPECT_TRUE(Unpack(packed, bytes).value_or("failed") == plain) << bytes;

    std::string by_zstd(bytes, '\0');
    EXPECT_EQ(::ZSTD_decompress(by_zstd.data(), bytes, packed.data(), packed.size()), bytes);
    EXPECT_TRUE(by_zstd == plain) << bytes;
  }
}

TEST_F(ZstdFramesTest, WhatDoesNotPackComesBackThroughAllStages) {
  const Identity identity = TestIdentity(1);
  const std::string plain = TestBytes(3 * kFrameBytes + 32);
  base::SeededRandom random(3);
  std::string stored;
  StringSink to(&stored, kTestBytesMax);
  ASSERT_OK_AND_ASSIGN(
      const auto sink,
      SealingSink::Open(ForSnapshot({.recipients = {identity.recipient()}}, 2), random, to));
  ASSERT_OK(sink->Write(plain));
  ASSERT_OK(sink->Finish());

  const auto open = [&](const OpeningOptions& options) -> absl::StatusOr<std::string> {
    StringSource from(stored);
    ASSIGN_OR_RETURN(const auto source, OpeningSource::Open(options, {&identity, 1}, from));
    return ReadAll(*source);
  };
  EXPECT_TRUE(open({.plain_sha256 = base::Sha256(plain), .stored_sha256 = base::Sha256(stored)})
                  .value_or("failed") == plain);
  EXPECT_TRUE(absl::IsDataLoss(open({.plain_sha256 = base::Digest()}).status()));
  EXPECT_TRUE(absl::IsDataLoss(open({.stored_sha256 = base::Digest()}).status()));
}

TEST_F(ZstdFramesTest, ACutAnywhereIsDamage) {
  const std::string packed = Pack(Sparse(2 * kFrameBytes), 1);
  for (size_t bytes = 0; bytes < packed.size(); ++bytes)
    ASSERT_TRUE(IsDamaged(packed.substr(0, bytes))) << bytes;
}

TEST_F(ZstdFramesTest, AChangedByteNeverGivesOtherContent) {
  const std::string plain = Sparse(kFrameBytes + 1000);
  const std::string packed = Pack(plain, 1);
  for (size_t at = 0; at < packed.size(); ++at) {
    std::string changed = packed;
    changed[at] = static_cast<char>(changed[at] ^ (1 << at % 8));
    const absl::StatusOr<std::string> got = Unpack(changed);
    ASSERT_TRUE(got.ok() ? *got == plain : absl::IsDataLoss(got.status())) << at;
  }
}

TEST_F(ZstdFramesTest, RefusesWhatFollowsAndWhatIsTooLarge) {
  const std::string packed = Pack(Sparse(kFrameBytes + 5), 1);
  EXPECT_TRUE(IsDamaged(packed + "x"));
  EXPECT_TRUE(IsDamaged(packed + packed));
  EXPECT_TRUE(IsDamaged(packed, kFrameBytes + 4));

  const std::string first =
      packed.substr(0, ::ZSTD_findFrameCompressedSize(packed.data(), packed.size()));
  const std::string plain = Sparse(kFrameBytes + 1);
  std::string large(kFrameBytes, '\0');
  large.resize(::ZSTD_compress(large.data(), large.size(), plain.data(), plain.size(), 1));
  EXPECT_TRUE(IsDamaged(first + large));
  const std::string skippable("\x50\x2a\x4d\x18\0\0\0\0", 8);
  EXPECT_TRUE(IsDamaged(first + skippable));
}

TEST_F(ZstdFramesTest, AFailureOfTheNextStageIsFinal) {
  std::string packed;
  StringSink small(&packed, 10);
  ZstdFramesSink sink(kLevelMin, 2, small);
  EXPECT_THAT(sink.Write(Sparse(8 * kFrameBytes)),
              base::StatusIs(absl::StatusCode::kResourceExhausted));
  EXPECT_THAT(sink.Finish(), base::StatusIs(absl::StatusCode::kResourceExhausted));
}

}  // namespace
}  // namespace vault

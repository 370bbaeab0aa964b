#include "kube/compression.h"

#include "absl/strings/escaping.h"
#include "base/crc32c.h"
#include "base/testing.h"
#include "kube/object.h"

namespace kube {
namespace {

std::string SealedFrame(char algorithm, const std::string& body) {
  std::string frame = std::string("\0k8s", 4) + algorithm;
  const uint32_t checksum = base::Crc32c(0, frame + body);
  for (int shift = 0; shift < 32; shift += 8) frame += static_cast<char>(checksum >> shift);
  return frame + body;
}

// A ConfigMap as JSON, which the compression package of k8s.io/apiserver v0.38.0 has framed.
std::string ApiServersFrame() {
  return absl::HexStringToBytes(
      "006b3873017f5738e18610ecc1310a84301086d1bb7c759a6da7dd7adbed07a2320849509140c8dd3d87f0bf"
      "37f016ffe538a3168cfb43628f9231beb5acb1fdbc91c87e3936708cdebb8a8888bc1c733e010000ffff");
}

TEST(Decompress, ReadsWhatTheApiServerWrites) {
  ASSERT_OK_AND_ASSIGN(const Object object, Decode(ApiServersFrame()));
  EXPECT_EQ(TextAt(object.json, "data.a"), std::string(2000, 'x'));
  EXPECT_OK(Decode(SealedFrame(0, R"({"apiVersion":"a.io/v1","kind":"A"})")));
}

TEST(Decompress, RefusesEveryTruncationAndEveryChangedByte) {
  const std::string whole = ApiServersFrame();
  for (size_t at = 0; at < whole.size(); ++at) {
    std::string changed = whole;
    changed[at] ^= 1;
    EXPECT_FALSE(Decode(changed).ok()) << at;
    EXPECT_FALSE(Decode(whole.substr(0, at)).ok()) << at;
  }
}

TEST(Decompress, HoldsAnIntactFrameToItsLength) {
  const auto code_of = [](char algorithm, const std::string& body) {
    return Decompress(SealedFrame(algorithm, body)).status().code();
  };
  const std::string body = ApiServersFrame().substr(9), stream = body.substr(2);
  EXPECT_EQ(code_of(1, body), absl::StatusCode::kOk);
  for (const std::string& wrong : {"\x05" + stream, "\xff\x7f" + stream, body + "x",
                                   body.substr(0, body.size() - 1), std::string()}) {
    EXPECT_EQ(code_of(1, wrong), absl::StatusCode::kDataLoss);
  }
  EXPECT_EQ(code_of(1, "\xff\xff\xff\xff\x7f" + stream), absl::StatusCode::kInvalidArgument);
  EXPECT_EQ(code_of(2, body), absl::StatusCode::kUnimplemented);
}

}  // namespace
}  // namespace kube

#include "stores/sigv4.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/time_text.h"

namespace stores {
namespace {

// With the keys and the time of the examples in Amazon S3's API reference.
std::vector<std::string> SignExample(std::string_view method, std::string_view url,
                                     std::vector<std::string> headers, std::string_view body = "") {
  return SignedHeaders(
      {.method = method,
       .url = url,
       .headers = std::move(headers),
       .body_sha256 = base::Sha256(body)},
      *MakeS3Credentials("AKIAIOSFODNN7EXAMPLE", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY", ""),
      "us-east-1", *base::ParseRfc3339("2013-05-24T00:00:00Z"));
}

TEST(SigV4, GivesTheSignaturesThatAmazonPublishes) {
  using testing::EndsWith;
  EXPECT_EQ(
      SignExample("GET", "https://examplebucket.s3.amazonaws.com/test.txt", {"Range: bytes=0-9"})
          .back(),
      "authorization: AWS4-HMAC-SHA256 "
      "Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request, "
      "SignedHeaders=host;range;x-amz-content-sha256;x-amz-date, "
      "Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41");
  EXPECT_THAT(SignExample("PUT", "https://examplebucket.s3.amazonaws.com/test%24file.text",
                          {"Date: Fri, 24 May 2013 00:00:00 GMT",
                           "x-amz-storage-class: REDUCED_REDUNDANCY"},
                          "Welcome to Amazon S3.")
                  .back(),
              EndsWith("=98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd"));
  EXPECT_THAT(
      SignExample("GET", "https://examplebucket.s3.amazonaws.com/?max-keys=2&prefix=J", {}).back(),
      EndsWith("=34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"));
}

TEST(SigV4, SortsANameBeforeTheNamesThatBeginWithIt) {
  EXPECT_THAT(SignExample("PUT", "https://s3/b/k", {"x-amz-e-id: 1", "x-amz-e: 2"}).back(),
              testing::HasSubstr(";x-amz-e;x-amz-e-id,"));
}

TEST(SigV4, SendsValuesAsTheyAreSigned) {
  EXPECT_THAT(SignExample("PUT", "https://s3/b/k", {"X-Amz-A:  b \t c "}),
              testing::Contains("x-amz-a: b c"));
}

TEST(SigV4, TheHostHasItsPortUnlessItIsTheDefault) {
  EXPECT_EQ(SignExample("GET", "https://s3:443/b", {}).front(), "host: s3");
  EXPECT_EQ(SignExample("GET", "http://s3:443/b", {}).front(), "host: s3:443");
  EXPECT_EQ(SignExample("GET", "http://[::1]:8080/b?a=/", {}).front(), "host: [::1]:8080");
}

}  // namespace
}  // namespace stores

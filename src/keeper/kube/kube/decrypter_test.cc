#include "kube/decrypter.h"

#include <atomic>

#include "absl/strings/escaping.h"
#include "base/testing.h"
#include "base/wire.h"
#include "client/fake_server.h"
#include "proto/kms.pb.h"

namespace kube {
namespace {

constexpr const char* kSecretKey = "/registry/secrets/shop/db";
constexpr const char* kSecretPlain = R"({"apiVersion":"v1","kind":"Secret"})";
constexpr const char* kRightKey = "0123456789abcdef0123456789abcdef";

// kSecretPlain under kRightKey, encrypted by other programs: Node's crypto module and libsodium.
constexpr const char* kCbc =
    "CQkJCQkJCQkJCQkJCQkJCX6j2C97n+i66jXf+/fjXRhXRLqw2/ME+w5PSz6gSSbnug9qSYI/Y/2osbLD/ptFQg==";
constexpr const char* kGcm =
    "BwcHBwcHBwcHBwcHz6CWd2bEIVE+pUL4lElsG46rwRe9+VQt+m7WQKhkUzEcVMG5wSw5aIN4ogup5L0AMMMN";
constexpr const char* kSeededGcm =
    "BQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUHBwcHBwcHBwcHBwc/tgsOhNjN4NmkCyMb7zV6bNR7TzAmgho6"
    "7rOQcPqQgR+DX8gSLpxII9+Siz3dZhcoKDU=";
constexpr const char* kBox =
    "AwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMD/UdbCcA1+NizIwt7m5KqxeWG+//2G0NSwtzYzqvISP3mmbmZiKgn7F8xn2IO"
    "EAsXHVKl";

std::string Unbase64(const char* text) {
  std::string bytes;
  EXPECT_TRUE(absl::Base64Unescape(text, &bytes));
  return bytes;
}

std::string ConfigWith(const std::string& provider) {
  return "kind: EncryptionConfiguration\nresources:\n- providers:\n  - " + provider +
         "\n  - identity: {}\n";
}

std::string KeyConfig(const std::string& provider, const std::string& key) {
  return ConfigWith(provider + ": {keys: [{name: k, secret: " + absl::Base64Escape(key) + "}]}");
}

TEST(Decrypter, ReadsEachProviderAndTellsMissingFromWrongKeys) {
  for (const auto& [provider, data] : std::map<std::string, const char*>{
           {"aescbc", kCbc}, {"aesgcm", kGcm}, {"secretbox", kBox}}) {
    SCOPED_TRACE(provider);
    const std::string value = "k8s:enc:" + provider + ":v1:k:" + Unbase64(data);
    Decrypter decrypter;
    EXPECT_THAT(decrypter.Decrypt(kSecretKey, value),
                base::StatusIs(absl::StatusCode::kPermissionDenied,
                               testing::HasSubstr("--encryption-config")));
    ASSERT_OK(decrypter.AddConfig(KeyConfig(provider, std::string(32, 'x'))));
    EXPECT_THAT(decrypter.Decrypt(kSecretKey, value),
                base::StatusIs(absl::StatusCode::kPermissionDenied, testing::HasSubstr("wrong")));

    ASSERT_OK(decrypter.AddConfig(KeyConfig(provider, kRightKey)));
    EXPECT_THAT(decrypter.Decrypt(kSecretKey, value), base::IsOkAndHolds(kSecretPlain));
    for (size_t size = 0; size < value.size(); ++size) {
      EXPECT_FALSE(decrypter.Read(kSecretKey, value.substr(0, size), 1).ok()) << size;
    }
  }
}

TEST(Decrypter, GcmAuthenticatesTheEtcdKey) {
  Decrypter decrypter;
  ASSERT_OK(decrypter.AddConfig(KeyConfig("aesgcm", kRightKey)));
  EXPECT_FALSE(decrypter.Decrypt("/other", "k8s:enc:aesgcm:v1:k:" + Unbase64(kGcm)).ok());
}

TEST(Decrypter, NamesTheLineOfABadKeyButNotTheKey) {
  EXPECT_THAT(Decrypter().AddConfig(KeyConfig("aescbc", "short")),
              base::StatusIs(absl::StatusCode::kInvalidArgument,
                             "line 4: `secret` must be 16, 24 or 32 bytes in base64"));
}

std::string KmsValue(const char* data, bool seeded, const std::string& wrapped_key) {
  std::string value = "k8s:enc:kms:v2:vault:";
  base::wire::AppendBytes(&value, 1, Unbase64(data));
  base::wire::AppendBytes(&value, 2, "key-7");
  base::wire::AppendBytes(&value, 3, wrapped_key);
  base::wire::AppendNonZero(&value, 5, seeded ? 1 : 0);
  return value;
}

TEST(Decrypter, CallsAKmsPluginOnceForEachKey) {
  const base::ScratchDirectory dir;
  std::atomic<int> calls = 0;
  client::FakeServer plugin("unix:" + (dir / "kms.sock"));
  plugin.Handle("/v2.KeyManagementService/Decrypt",
                [&](const grpc::ByteBuffer& bytes, const auto&) {
                  ++calls;
                  v2::DecryptRequest request;
                  EXPECT_TRUE(client::Parse(bytes, &request));
                  EXPECT_EQ(request.key_id(), "key-7");
                  v2::DecryptResponse response;
                  response.set_plaintext(kRightKey);
                  return client::FakeReaction{.answers = {client::Serialize(response)}};
                });
  Decrypter decrypter;
  ASSERT_OK(decrypter.AddConfig(ConfigWith("kms: {apiVersion: v2, name: vault, endpoint: 'unix://" +
                                           (dir / "kms.sock") + "'}")));

  EXPECT_THAT(decrypter.Decrypt(kSecretKey, KmsValue(kSeededGcm, true, "a")),
              base::IsOkAndHolds(kSecretPlain));
  EXPECT_THAT(decrypter.Decrypt(kSecretKey, KmsValue(kGcm, false, "a")),
              base::IsOkAndHolds(kSecretPlain));
  EXPECT_EQ(calls, 1);

  plugin.Stop();
  EXPECT_THAT(decrypter.Decrypt(kSecretKey, KmsValue(kGcm, false, "b")),
              base::StatusIs(absl::StatusCode::kUnavailable, testing::HasSubstr("kms.sock")));
}

}  // namespace
}  // namespace kube

// Asking a KMS plugin, over a real socket.
#include "bundle/kms.h"

#include "base/testing.h"
#include "client/fake_server.h"
#include "proto/kms.pb.h"

namespace bundle {
namespace {

// A plugin that listens on `address` answers at `endpoint`, and nobody does once it is gone.
void ExpectAnswers(const std::string& address, const std::string& endpoint) {
  client::FakeServer plugin(address);
  plugin.Handle("/v2.KeyManagementService/Status", [](const grpc::ByteBuffer&, const auto&) {
    v2::StatusResponse answer;
    answer.set_version("v2");
    answer.set_healthz("ok");
    answer.set_key_id("key-7");
    return client::FakeReaction{.answers = {client::Serialize(answer)}};
  });
  ASSERT_OK_AND_ASSIGN(const KmsStatus status, AskKmsPlugin(endpoint, std::chrono::seconds(10)));
  EXPECT_EQ(status.version, "v2");
  EXPECT_EQ(status.healthz, "ok");
  EXPECT_EQ(status.key_id, "key-7");
  plugin.Stop();
  EXPECT_FALSE(AskKmsPlugin(endpoint, std::chrono::seconds(10)).ok());
}

TEST(Kms, IsAskedOverItsSocket) {
  const base::ScratchDirectory dir;
  ExpectAnswers("unix:" + (dir / "kms.sock"), "unix://" + (dir / "kms.sock"));
}

TEST(Kms, IsAskedOverASocketThatLiesInNoFolder) {
  const base::ScratchDirectory dir;  // for a name that nobody else has
  ExpectAnswers("unix-abstract:" + (dir / "kms.sock"), "unix:///@" + (dir / "kms.sock"));
}

}  // namespace
}  // namespace bundle

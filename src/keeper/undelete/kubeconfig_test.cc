#include "undelete/kubeconfig.h"

#include "base/testing.h"
#include "undelete/api.h"

namespace undelete {
namespace {

absl::StatusOr<Kubeconfig> KubeconfigWithUser(const std::string& user) {
  const std::string content =
      "\xef\xbb\xbf"
      "current-context: c\r\ncontexts: [{name: c, context: {cluster: c, user: u}}]\r\n"
      "clusters: [{name: c, cluster: {server: 'k:6443/'}}]\r\nusers: [{name: u, user: " +
      user + "}]\r\n";
  return ParseKubeconfig(
      {.text = content, .folder = "/home"},
      [](const std::string& path) -> absl::StatusOr<std::string> { return path + "\n"; });
}

TEST(Kubeconfig, ResolvesPathsAgainstItsFolder) {
  ASSERT_OK_AND_ASSIGN(
      const Kubeconfig config,
      KubeconfigWithUser("{tokenFile: t, as: ann, exec: {command: bin/p, args: [a], env: null}}"));
  EXPECT_EQ(config.server, "https://k:6443");
  EXPECT_EQ(config.credentials.authorization, "Bearer /home/t");
  EXPECT_THAT(config.impersonation, testing::ElementsAre("Impersonate-User: ann"));
  EXPECT_THAT(config.exec.value_or(ExecPlugin()).command, testing::ElementsAre("/home/bin/p", "a"));
}

TEST(Kubeconfig, SaysWhatIsWrongWithoutQuotingCredentials) {
  const std::pair<const char*, const char*> cases[] = {
      {"{client-key-data: 'se!cret'}", "line 4: `client-key-data` is not base64"},
      {"{client-key-data: c2VjcmV0}", "line 4: `client-key` is not in PEM format"},
      {R"({token: "a\r\nX: y"})", "the token contains control characters"},
      {"{auth-provider: {name: gcp}}",
       "line 4: `auth-provider` is not supported: use an exec plugin"}};
  for (const auto& [user, message] : cases) {
    EXPECT_THAT(KubeconfigWithUser(user),
                base::StatusIs(absl::StatusCode::kInvalidArgument, message));
  }
}

// ConnectApi itself opens no connection.
TEST(ConnectApi, RefusesPlainHttpBeyondLoopback) {
  EXPECT_FALSE(ConnectApi({.server = "http://127.0.0.1.invalid"}, {}).ok());
  EXPECT_TRUE(ConnectApi({.server = "http://127.0.0.1:1"}, {}).ok());
}

}  // namespace
}  // namespace undelete

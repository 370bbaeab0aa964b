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
  return ParseKubeconfig({.text = content, .folder = "/home"},
                         [](const std::string& path) -> absl::StatusOr<std::string> {
                           if (path.ends_with("missing")) return absl::NotFoundError(path);
                           return path + "\n";
                         });
}

TEST(Kubeconfig, ResolvesPathsAgainstItsFolder) {
  ASSERT_OK_AND_ASSIGN(Kubeconfig config, KubeconfigWithUser("{tokenFile: t, as: ann}"));
  EXPECT_EQ(config.server, "https://k:6443");
  EXPECT_EQ(config.credentials.authorization, "Bearer /home/t");
  EXPECT_THAT(config.impersonation, testing::ElementsAre("Impersonate-User: ann"));
  ASSERT_OK_AND_ASSIGN(config,
                       KubeconfigWithUser("{exec: {command: bin/p, args: [a], env: null}}"));
  EXPECT_THAT(config.exec.value_or(ExecPlugin()).command, testing::ElementsAre("/home/bin/p", "a"));
}

TEST(Kubeconfig, ChoosesCredentialsAsKubectlDoes) {
  const std::pair<const char*, const char*> cases[] = {
      {"{token: a, exec: {command: p}}", "Bearer a"},
      {"{token: a, tokenFile: missing}", "Bearer a"},
      {"{token: a, tokenFile: t}", "Bearer /home/t"},
      {"{<<: {token: a}}", "Bearer a"},
      {"{<<: [{token: a}, {token: b}]}", "Bearer a"},
      {"{<<: {token: a}, token: b}", "Bearer b"}};
  for (const auto& [user, header] : cases) {
    ASSERT_OK_AND_ASSIGN(const Kubeconfig config, KubeconfigWithUser(user));
    EXPECT_EQ(config.credentials.authorization, header) << user;
    EXPECT_FALSE(config.exec.has_value()) << user;
  }
  EXPECT_FALSE(KubeconfigWithUser("{tokenFile: missing}").ok());
  EXPECT_FALSE(KubeconfigWithUser("{<<: a}").ok());
}

TEST(Kubeconfig, ReadsUtf16AndThePluginsExtension) {
  const std::u16string text =
      u"\ufeffcurrent-context: c\r\ncontexts: [{name: c, context: {cluster: c}}]\r\n"
      u"clusters: [{name: c, cluster: {server: k, extensions: [{name: "
      u"client.authentication.k8s.io/exec, extension: {a: [1, '1', true, "
      u"\u00e4\u20ac\U0001f600]}}]}}]";
  for (const int first_shift : {0, 8}) {
    std::string bytes;
    for (const char16_t unit : text) {
      bytes +=
          {static_cast<char>(unit >> first_shift), static_cast<char>(unit >> (8 - first_shift))};
    }
    ASSERT_OK_AND_ASSIGN(
        const Kubeconfig config,
        ParseKubeconfig(
            {.text = bytes},
            [](const std::string& path) -> absl::StatusOr<std::string> { return path; }));
    EXPECT_EQ(config.exec_config, "{\"a\":[1,\"1\",true,\"\u00e4\u20ac\U0001f600\"]}");
  }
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

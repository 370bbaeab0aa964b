#include "dashboard/access.h"

#include "base/testing.h"
#include "support/memory_files.h"

namespace dashboard {
namespace {

const Access& TestAccess() {
  static const Access access("0123456789abcdef", {"keeper.example"});
  return access;
}

TEST(Access, TakesOnlyHostsThatCannotBeRebound) {
  for (const char* host : {"localhost", "LOCALHOST:1", "127.0.0.1:9381", "[::1]:9381", "[::1]",
                           "10.0.0.1", "Keeper.Example:443"}) {
    EXPECT_EQ(TestAccess().Screen({.method = "GET", .host = host}).status, 0) << host;
  }
  for (const char* host :
       {"", "other.example", "localhost.other.example", "127.0.0.1.other.example",
        "localhost:1@other.example", "x.keeper.example", "[", ":"}) {
    EXPECT_EQ(TestAccess().Screen({.method = "GET", .host = host}).status, 403) << host;
  }
}

TEST(Access, RefusesOtherOriginsAndWrites) {
  const auto status = [](const char* method, const char* origin) {
    return TestAccess().Screen({.method = method, .host = "localhost:1", .origin = origin}).status;
  };
  EXPECT_EQ(status("GET", "http://localhost:1"), 0);
  EXPECT_EQ(status("HEAD", "https://localhost:1"), 0);
  for (const char* origin : {"null", "http://localhost:2", "http://localhost:10", "http://other"}) {
    EXPECT_EQ(status("GET", origin), 403) << origin;
  }
  for (const char* method : {"POST", "PUT", "DELETE", "OPTIONS"})
    EXPECT_EQ(status(method, ""), 405);
}

TEST(Access, TheApiTakesOnlyTheBearerToken) {
  const Access& access = TestAccess();
  EXPECT_EQ(access.AuthorizeApi({.authorization = "bearer 0123456789abcdef"}).status, 0);
  for (const char* header : {"", "Bearer", "Bearer ", "Bearer 0123456789abcde", "0123456789abcdef",
                             "Bearer 0123456789abcdef0", "Basic 0123456789abcdef"}) {
    EXPECT_EQ(access.AuthorizeApi({.authorization = header}).status, 401) << header;
  }
  EXPECT_EQ(access.AuthorizeApi({.cookies = access.cookie()}).status, 401);
  EXPECT_EQ(
      access.AuthorizeApi({.fetch_site = "same-site", .authorization = "Bearer 0123456789abcdef"})
          .status,
      403);
}

TEST(Access, FilesTakeTheCookieOfThisToken) {
  const Access& access = TestAccess();
  EXPECT_TRUE(access.MayLoadFiles({.cookies = "a=b; " + access.cookie() + ";c=d"}));
  EXPECT_FALSE(access.MayLoadFiles({.cookies = ";;"}));
  EXPECT_FALSE(access.MayLoadFiles({.cookies = Access("fedcba9876543210", {}).cookie()}));
  EXPECT_EQ(access.cookie().find("0123456789abcdef"), std::string::npos);
}

TEST(Access, ReadsATokenAsEditorsSaveIt) {
  test_support::MemoryFiles files;
  const auto read = [&](const std::string& content) {
    EXPECT_OK(base::WriteFileAtomically(files, "/token", content, 0600));
    return ReadToken(files, "/token");
  };
  EXPECT_EQ(read("\xef\xbb\xbf 0123456789abcdef \r\n\r\n").value(), "0123456789abcdef");
  EXPECT_FALSE(read("short\n").ok());
  EXPECT_FALSE(read("0123456789 abcdefgh\n").ok());
}

}  // namespace
}  // namespace dashboard

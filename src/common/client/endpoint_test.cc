#include "client/endpoint.h"

#include <gtest/gtest.h>

namespace client {
namespace {

TEST(ParseEndpoint, SchemesDecideAboutTls) {
  EXPECT_EQ(ParseEndpoint("a:1").security, EndpointSecurity::kAsConfigured);
  EXPECT_EQ(ParseEndpoint("http://a:1").security, EndpointSecurity::kNever);
  EXPECT_EQ(ParseEndpoint("https://a:1").security, EndpointSecurity::kAlways);
  EXPECT_EQ(ParseEndpoint("HTTPS://a:1").security, EndpointSecurity::kAlways);
  EXPECT_EQ(ParseEndpoint("unix://a:1").security, EndpointSecurity::kNever);
  EXPECT_EQ(ParseEndpoint("unixs://a:1").security, EndpointSecurity::kAlways);
}

TEST(ParseEndpoint, AuthorityIsTheAddressWithoutScheme) {
  EXPECT_EQ(ParseEndpoint(" https://localhost:20000/path ").authority, "localhost:20000");
  EXPECT_EQ(ParseEndpoint("http://user:word@localhost:1/").authority, "localhost:1");
  EXPECT_EQ(ParseEndpoint("127.0.0.1:2379").authority, "127.0.0.1:2379");
  EXPECT_EQ(ParseEndpoint("unix:localhost:20000").authority, "localhost:20000");
  EXPECT_EQ(ParseEndpoint("unix://localhost:20000").authority, "localhost:20000");
  EXPECT_EQ(ParseEndpoint("unix:///run/x.sock").authority, "");
}

TEST(ParseEndpoint, HostIsWithoutPort) {
  EXPECT_EQ(ParseEndpoint("https://example.com:2379").host, "example.com");
  EXPECT_EQ(ParseEndpoint("[::1]:2379").host, "::1");
  EXPECT_EQ(ParseEndpoint("unix:///run/x.sock").target, "unix:/run/x.sock");
  EXPECT_EQ(ParseEndpoint("unix:///@x.sock").target, "unix-abstract:x.sock");
}

TEST(ParseEndpoint, OnlyNamesAreLookedUp) {
  for (const char* text : {"127.0.0.1:1", "[::1]:1", "[fe80::1%25lo]:1", "LOCALHOST:1", "unix:a"}) {
    EXPECT_FALSE(ParseEndpoint(text).needs_lookup()) << text;
  }
  EXPECT_TRUE(ParseEndpoint("https://member:2379/").needs_lookup());
  EXPECT_EQ(ParseEndpoint("https://member:2379/").port, "2379");
  EXPECT_EQ(ParseEndpoint("https://member").port, "443");
}

TEST(ParseEndpoint, AnIpv4AddressMayBeInBrackets) {
  EXPECT_EQ(ParseEndpoint("[127.0.0.1]:2379").target, "ipv4:127.0.0.1:2379");
  EXPECT_EQ(ParseEndpoint("https://[127.0.0.1]:2379").host, "127.0.0.1");
}

TEST(TargetOf, KeepsTheOrderOfBothFamilies) {
  EXPECT_EQ(TargetOf({"127.0.0.2", "127.0.0.1"}, "5"), "ipv4:127.0.0.2:5,127.0.0.1:5");
  EXPECT_EQ(TargetOf({"fe80::1%lo", "127.0.0.1"}, "5"),
            "ipv6:[fe80::1%25lo]:5,[::ffff:127.0.0.1]:5");
}

}  // namespace
}  // namespace client

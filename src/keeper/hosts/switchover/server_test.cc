#include "switchover/server.h"

#include <gtest/gtest.h>

namespace switchover {
namespace {

TEST(ServerTest, ReadsVersionsAsNumbers) {
  EXPECT_EQ(VersionOf("v3.6.16-0"), (Version{3, 6, 16}));
  EXPECT_LT(VersionOf("0.9.0"), VersionOf("0.10.0"));
  for (const char* none : {"", "latest", "3.6", "3..5", "3.6.x", "99999999999.0.0"})
    EXPECT_EQ(VersionOf(none), Version()) << none;
}

TEST(ServerTest, TellsEngramFromEtcdOfTheSameVersion) {
  const std::string page = "# HELP\netcd_server_version{server_version=\"3.7.3\"} 1\n";
  EXPECT_EQ(ServerOfMetrics(page)->Text(), "etcd 3.7.3");
  EXPECT_EQ(ServerOfMetrics(page + "engram_version{version=\"0.4.0\"} 1\n")->Text(),
            "Engram 0.4.0");
  EXPECT_FALSE(ServerOfMetrics("404 page not found"));

  EXPECT_EQ(ServerOfVersionOutput("etcd Version: 3.7.3\nGo Version: go1.26\n")->Text(),
            "etcd 3.7.3");
  EXPECT_EQ(ServerOfVersionOutput("etcd Version: 3.7.3\nGo Version: none (Engram 0.4.0)\n")->Text(),
            "Engram 0.4.0");
  EXPECT_FALSE(ServerOfVersionOutput("usage: sh"));
}

TEST(ServerTest, TakesOnlyImageNamesThatKubeadmCanBeTold) {
  const std::string name = "registry.example:5000/a/etcd:3.7.3-engram.0.4.1@sha256:00";
  const ImageName image = *ParseImageName(name);
  EXPECT_EQ(image.repository, "registry.example:5000/a");
  EXPECT_EQ(image.server.Text(), "Engram 0.4.1");
  EXPECT_EQ(image.Text(), name);
  EXPECT_EQ(ParseImageName("registry.k8s.io/etcd:3.6.5-0")->server.Text(), "etcd 3.6.5");
  for (const char* other : {"etcd:3.6.5", "a/engram:3.7.3", "a/etcd:latest", "a/etcd@sha256:00"})
    EXPECT_FALSE(ParseImageName(other)) << other;
}

}  // namespace
}  // namespace switchover

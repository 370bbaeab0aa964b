#include "provision/release.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/status.h"
#include "base/testing.h"
#include "provision/archives_for_test.h"

namespace provision {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

constexpr char kName[] = "localhost/engram/etcd:3.7.3-engram.0.4.0";

TEST(ImageArchiveTest, GivesNameDigestAndArchitectures) {
  for (const std::vector<std::string>& wanted :
       {std::vector<std::string>{"amd64"}, std::vector<std::string>{"amd64", "arm64"}}) {
    const Packed files = ImageFiles(kName, wanted);
    const auto image = ParseImage(TarOfFiles(files));
    ASSERT_TRUE(image.ok()) << image.status();
    EXPECT_EQ(image->name, kName);
    EXPECT_THAT(files.at("index.json"), HasSubstr(image->digest));
    EXPECT_THAT(image->architectures, ::testing::ElementsAreArray(wanted));
  }
}

TEST(ImageArchiveTest, RefusesEachMissingOrChangedFile) {
  const Packed whole = ImageFiles(kName, {"amd64"});
  for (const auto& [name, content] : whole) {
    Packed files = whole;
    files[name][1] = '?';
    EXPECT_FALSE(ParseImage(TarOfFiles(files)).ok()) << name;
    files.erase(name);
    EXPECT_FALSE(ParseImage(TarOfFiles(files)).ok()) << name;
  }
}

TEST(ImageArchiveTest, RefusesEachCutBeforeTheEndOfItsIndex) {
  const Packed files = ImageFiles(kName, {"amd64"});
  const std::string tar = TarOfFiles(files), &index = files.at("index.json");
  for (size_t size = 0; size < tar.find(index) + index.size(); size += 37)
    EXPECT_FALSE(ParseImage(tar.substr(0, size)).ok()) << size;
}

TEST(ImageArchiveTest, KnowsANameFromAFileOrAnOption) {
  EXPECT_TRUE(IsImageName("registry.test:5000/engram/etcd:3.7.3-engram.0.4.0"));
  EXPECT_TRUE(IsImageName("registry.test/etcd@sha256:00"));
  for (const char* name : {"", "engram-oci.tar", "./a/oci.tar", "-x/y:1", "https://a/b:1", "a/b",
                           "a:5000/b", "a/b:1 c", "a/b:$(c)"}) {
    EXPECT_FALSE(IsImageName(name)) << name;
  }
}

class FindReleaseTest : public ::testing::Test {
 protected:
  void Save(const std::string& name, const std::string& content) {
    ASSERT_TRUE(
        base::WriteFileAtomically(files_, base::JoinPath(dir_.path(), name), content, 0644).ok());
  }
  absl::StatusOr<Release> Find(const std::string& version, const std::string& image = "") {
    return FindRelease(files_, dir_.path(), version, image);
  }

  base::Files& files_ = base::PosixFiles();
  base::ScratchDirectory dir_;
  const std::string tarball_ = TarOfFiles({{"engram/bin/engram-keeper", "12345"}});
};

TEST_F(FindReleaseTest, TakesOnlyTheWantedVersionAndTheImageWithTheKeeper) {
  for (const char* name : {"0.4.0-linux-amd64", "0.4.0-linux-arm64", "0.5.0-linux-amd64"})
    Save(fmt::format("engram-{}.tar.gz", name), tarball_);
  Save("engram-0.4.0-linux-amd64-arm64-oci.tar", TarOfFiles(ImageFiles(kName, {"amd64", "arm64"})));
  Save("engram-0.4.0-linux-amd64-oci.tar", TarOfFiles(ImageFiles(kName, {"amd64"})));
  Save("engram-0.4.0-linux-amd64-oci-server.tar", "not read");
  Save("engram-0.4.0-linux-amd64 (1).tar.gz", "not read");

  const auto release = Find("0.4.0");
  ASSERT_TRUE(release.ok()) << release.status();
  ASSERT_EQ(release->tarballs.size(), 2U);
  EXPECT_EQ(release->tarballs[1].architecture, "arm64");
  EXPECT_EQ(release->tarballs[1].bytes, 5U);
  EXPECT_THAT(release->image->architectures, ElementsAre("amd64", "arm64"));
  EXPECT_THAT(base::Message(Find("").status()), HasSubstr("0.4.0 and 0.5.0"));
  EXPECT_EQ(Find("0.4.0", "registry.test/etcd:1")->image->path, "");
  EXPECT_TRUE(Find("0.6.0")->tarballs.empty());
}

TEST_F(FindReleaseTest, ComparesWithTheListOfChecksums) {
  const std::string name = "engram-0.4.0-linux-amd64.tar.gz";
  Save(name, tarball_);
  Save("SHA256SUMS", base::DigestToHex(base::Sha256(tarball_)) + " *./" + name + "\r\n");
  EXPECT_TRUE(Find("").ok());
  Save(name, TarOfFiles({{"engram/bin/engram-keeper", "54321"}}));
  EXPECT_THAT(base::Message(Find("").status()), HasSubstr("SHA256SUMS"));
}

TEST_F(FindReleaseTest, RefusesATarballThatIsCutOrAnother) {
  for (const std::string& content : {std::string(), tarball_.substr(0, tarball_.find("12345") + 2),
                                     TarOfFiles({{"a/b", "c"}})}) {
    Save("engram-0.4.0-linux-amd64.tar.gz", content);
    EXPECT_THAT(base::Message(Find("").status()), HasSubstr("copy it again"));
  }
}

}  // namespace
}  // namespace provision

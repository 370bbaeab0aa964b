// The decoder against the test data of the Go module k8s.io/api: every kind with every field set.
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "base/testing.h"
#include "kube/object.h"
#include "kube/yaml_text.h"
#include "yaml/yaml.h"

namespace kube {
namespace {

namespace fs = std::filesystem;

// Empty if Go or the module is not available.
fs::path FindTestData() {
  FILE* go = ::popen("cd '" ENGRAM_SOURCE_DIR
                     "/tests/interop/modules/kube' && GOTOOLCHAIN=local GOWORK=off "
                     "GOFLAGS=-mod=readonly go mod download -json k8s.io/api",
                     "r");
  if (go == nullptr) return {};
  const std::string folder = TextAt(nlohmann::json::parse(go, nullptr, false), "Dir");
  ::pclose(go);
  return folder.empty() ? fs::path() : fs::path(folder) / "testdata";
}

std::string ContentOf(const fs::path& file) {
  std::ostringstream content;
  content << std::ifstream(file, std::ios::binary).rdbuf();
  return content.str();
}

// A WatchEvent is never stored, and its envelope does not name its type.
std::string ProtobufOf(const fs::path& pb) {
  std::string bytes = ContentOf(pb);
  if (pb.filename() == "core.v1.WatchEvent.pb")
    bytes.replace(4, 6, "\n\x10\n\x02v1\x12\nWatchEvent");
  return bytes;
}

// What Kubernetes itself makes of `pb`. A field that changed since gives an after_roundtrip file.
std::string ExpectedFor(fs::path pb, const std::string& format) {
  if (fs::exists(pb.replace_extension("after_roundtrip." + format))) return ContentOf(pb);
  return ContentOf(pb.replace_extension().replace_extension(format));
}

void ExpectSameYaml(const yaml::Value& ours, const yaml::Value& theirs) {
  ASSERT_EQ(ours.kind, theirs.kind) << "line " << theirs.line;
  EXPECT_EQ(ours.text, theirs.text);
  EXPECT_TRUE(ours.quoted || !theirs.quoted) << theirs.text;
  ASSERT_EQ(ours.items.size(), theirs.items.size());
  for (size_t i = 0; i < ours.items.size(); ++i) {
    const yaml::Value* other = ours.is_map() ? theirs.Find(ours.keys[i]) : &theirs.items[i];
    ASSERT_NE(other, nullptr) << ours.keys[i];
    ExpectSameYaml(ours.items[i], *other);
  }
}

class Golden : public testing::Test {
 protected:
  void SetUp() override {
    static const fs::path found = FindTestData();
    if (found.empty()) GTEST_SKIP() << "the Go module k8s.io/api is not available";
    root_ = found;
  }

  std::vector<fs::path> ProtobufFiles(const std::string& release) const {
    std::vector<fs::path> files;
    for (const auto& file : fs::directory_iterator(root_ / release)) {
      const std::string name = file.path().filename();
      if (name.ends_with(".pb") && !name.ends_with("after_roundtrip.pb")) files.push_back(file);
    }
    return files;
  }

  // The difference to the expected JSON, as a patch.
  static std::string Mismatch(nlohmann::json decoded, const fs::path& pb) {
    const nlohmann::json expected = nlohmann::json::parse(ExpectedFor(pb, "json"));
    if (decoded["kind"] == "WatchEvent") {
      decoded.erase("kind");
      decoded.erase("apiVersion");
    }
    return decoded == expected ? "" : nlohmann::json::diff(decoded, expected).dump();
  }

  fs::path root_;
};

TEST_F(Golden, EveryKindDecodesToItsJsonAndEncodesBack) {
  const std::vector<fs::path> files = ProtobufFiles("HEAD");
  EXPECT_GE(files.size(), 190U);
  for (const fs::path& pb : files) {
    SCOPED_TRACE(pb.filename());
    ASSERT_OK_AND_ASSIGN(const Object object, Decode(ProtobufOf(pb)));
    EXPECT_EQ(Omissions(object), "");
    EXPECT_EQ(Mismatch(object.json, pb), "");

    ASSERT_OK_AND_ASSIGN(const std::string encoded, EncodeProtobuf(object.json));
    ASSERT_OK_AND_ASSIGN(const Object again, Decode(encoded));
    EXPECT_EQ(Mismatch(again.json, pb), "");
  }
}

TEST_F(Golden, TheOldestReleaseDecodesToItsJson) {
  std::string oldest = "w";
  for (const auto& folder : fs::directory_iterator(root_)) {
    const std::string name = folder.path().filename();
    if (name.starts_with("v1.")) oldest = std::min(oldest, name);
  }
  size_t known = 0;
  for (const fs::path& pb : ProtobufFiles(oldest)) {
    SCOPED_TRACE(pb.filename());
    ASSERT_OK_AND_ASSIGN(const Object object, Decode(ProtobufOf(pb)));
    if (!object.known_kind) continue;  // removed since
    ++known;
    EXPECT_EQ(Mismatch(object.json, pb), "");
  }
  EXPECT_GE(known, 150U);
}

TEST_F(Golden, YamlMeansWhatKubernetesPrints) {
  for (const char* kind : {"core.v1.Pod", "core.v1.Secret", "core.v1.Node", "batch.v1.CronJob"}) {
    SCOPED_TRACE(kind);
    const fs::path pb = root_ / "HEAD" / (std::string(kind) + ".pb");
    ASSERT_OK_AND_ASSIGN(const Object object, Decode(ProtobufOf(pb)));
    ASSERT_OK_AND_ASSIGN(const auto ours, yaml::Parse(ToYaml(object.json)));
    ASSERT_OK_AND_ASSIGN(const auto theirs, yaml::Parse(ExpectedFor(pb, "yaml")));
    ExpectSameYaml(ours[0], theirs[0]);
  }
}

}  // namespace
}  // namespace kube

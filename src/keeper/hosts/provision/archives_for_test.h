// Small archives in the formats of scripts/package, for tests.
#pragma once

#include <map>
#include <nlohmann/json.hpp>
#include <string>

#include "base/check.h"
#include "base/sha256.h"
#include "bundle/tar.h"

namespace provision {

using Packed = std::map<std::string, std::string>;  // contents by name

inline std::string TarOfFiles(const Packed& files) {
  std::string tar;
  const auto append = [&](std::string_view bytes) {
    tar += bytes;
    return absl::OkStatus();
  };
  bundle::TarWriter writer(append);
  for (const auto& [name, content] : files) CHECK(writer.Add({.path = name}, content).ok());
  CHECK(writer.Finish().ok());
  return tar;
}

// With several architectures, the index names a second one.
inline Packed ImageFiles(const std::string& name, const std::vector<std::string>& architectures) {
  Packed files;
  const auto blob = [&](const std::string& content) {
    const std::string digest = base::DigestToHex(base::Sha256(content));
    files["blobs/sha256/" + digest] = content;
    return nlohmann::json{{"digest", "sha256:" + digest}};
  };
  nlohmann::json manifests = nlohmann::json::array();
  for (const std::string& one : architectures) {
    manifests.push_back(
        blob(nlohmann::json{{"config", blob(nlohmann::json{{"architecture", one}}.dump())},
                            {"layers", nlohmann::json::array({blob("the layer of " + one)})}}
                 .dump()));
  }
  nlohmann::json entry =
      manifests.size() == 1 ? manifests[0] : blob(nlohmann::json{{"manifests", manifests}}.dump());
  entry["annotations"]["io.containerd.image.name"] = name;
  files["index.json"] = nlohmann::json{{"manifests", nlohmann::json::array({entry})}}.dump();
  return files;
}

}  // namespace provision

// The operator has a folder with the files of a release, as scripts/package names them. This finds
// those that hosts need, and checks them before any host is changed. Blocking; any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/files.h"
#include "provision/archives.h"

namespace provision {

struct Tarball {
  std::string path;
  std::string version;       // "0.4.0"
  std::string architecture;  // "amd64"
  std::string sha256;
  uint64_t bytes = 0;  // unpacked
};

struct Release {
  std::string folder;
  std::string version;
  std::vector<Tarball> tarballs;  // one for each architecture
  std::optional<Image> image;     // the one with the keeper
};

// The files of `version` in `folder`; with an empty `version`, those of the only one there. They
// are compared with SHA256SUMS if that lists them. `image`, if not empty, is a name in a registry
// and takes the archive's place. A file that is absent is no error: the hosts may have it already.
absl::StatusOr<Release> FindRelease(base::Files& files, const std::string& folder,
                                    const std::string& version, const std::string& image);

// Of any OCI archive, also etcd's.
absl::StatusOr<Image> ReadImage(base::Files& files, const std::string& path);

}  // namespace provision

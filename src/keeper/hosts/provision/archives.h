// A download that was cut off must be noticed on the operator's machine, and not by the third of
// three hosts. So the tarball and the image archive are read to their ends before a plan names
// them. Pure functions, thread-safe.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"

namespace provision {

inline constexpr uint64_t kArchiveBytesMax = uint64_t{4} << 30;  // also when it is unpacked

struct Image {
  std::string name;    // "localhost/engram/etcd:3.7.3-engram.0.4.0"
  std::string path;    // of its OCI archive; empty: the hosts pull it, and the rest is empty too
  std::string digest;  // "sha256:...", as containerd lists it
  std::set<std::string> architectures;
  uint64_t bytes = 0;
};

// The first image of an OCI archive, without its `path`. DataLoss if a blob is missing or differs
// from its digest, InvalidArgument if it is no such archive.
absl::StatusOr<Image> ParseImage(std::string_view archive);

// The size of what is in the tarball. DataLoss if it is cut off, InvalidArgument if it has no
// FOLDER/bin/engram-keeper.
absl::StatusOr<uint64_t> UnpackedBytes(std::string_view tarball);

// Whether it could be an image's name: REGISTRY/PATH:TAG, or with @DIGEST.
bool IsImageName(std::string_view name);

}  // namespace provision

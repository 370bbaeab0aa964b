#include "provision/release.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cctype>
#include <map>
#include <memory>
#include <set>
#include <sstream>

#include "base/sha256.h"
#include "base/status.h"

namespace provision {
namespace {

constexpr std::string_view kReleasePrefix = "engram-", kReleaseSystem = "-linux-";
constexpr std::string_view kTarballSuffix = ".tar.gz", kImageSuffix = "-oci.tar";
constexpr uint64_t kChecksumsBytesMax = 1 << 20;

struct MappedFile {
  std::unique_ptr<base::File> file;
  std::unique_ptr<base::Mapping> mapping;
  std::string_view bytes;
};

absl::StatusOr<MappedFile> MapFile(base::Files& files, const std::string& path,
                                   uint64_t bytes_max) {
  MappedFile mapped;
  ASSIGN_OR_RETURN(mapped.file, files.Open(path, {}));
  ASSIGN_OR_RETURN(const uint64_t size, mapped.file->Size());
  if (size > bytes_max) return absl::InvalidArgumentError(path + " is too large");
  if (size == 0) return mapped;
  ASSIGN_OR_RETURN(mapped.mapping, mapped.file->Map(size));
  mapped.bytes = {mapped.mapping->data(), size};
  return mapped;
}

absl::Status BadDownload(const std::string& path, std::string_view why) {
  return absl::InvalidArgumentError(fmt::format("{}: {}: copy it again", path, why));
}

// By the files' names. Empty if the folder has no such list.
absl::StatusOr<std::map<std::string, std::string>> ListedChecksums(base::Files& files,
                                                                   const std::string& folder) {
  std::map<std::string, std::string> sums;
  const auto list = MapFile(files, base::JoinPath(folder, "SHA256SUMS"), kChecksumsBytesMax);
  if (absl::IsNotFound(list.status())) return sums;
  RETURN_IF_ERROR(list.status());
  std::istringstream lines{std::string(list->bytes)};
  for (std::string line; std::getline(lines, line);) {
    std::string sum, name;
    std::istringstream(line) >> sum >> name;
    sums[base::BaseName(name.substr(name.starts_with('*') ? 1 : 0))] = sum;
  }
  return sums;
}

// Empty unless the name is that of a tarball or an image. It becomes part of a path on the hosts.
std::string VersionInName(const std::string& name) {
  const size_t end = name.find(kReleaseSystem, kReleasePrefix.size());
  const auto is_plain = [](char c) {
    return std::isalnum(static_cast<unsigned char>(c)) != 0 || c == '.' || c == '-' || c == '_';
  };
  if (!name.starts_with(kReleasePrefix) || end == std::string::npos ||
      !std::ranges::all_of(name, is_plain) ||
      !(name.ends_with(kTarballSuffix) || name.ends_with(kImageSuffix))) {
    return "";
  }
  return name.substr(kReleasePrefix.size(), end - kReleasePrefix.size());
}

absl::StatusOr<Image> ImageOfFile(const std::string& path, std::string_view bytes) {
  absl::StatusOr<Image> image = ParseImage(bytes);
  if (!image.ok()) return BadDownload(path, base::Message(image.status()));
  image->path = path;
  return image;
}

absl::Status AddReleaseFile(base::Files& files, const std::string& name,
                            const std::string& listed_sha256, Release* release) {
  const std::string path = base::JoinPath(release->folder, name);
  ASSIGN_OR_RETURN(const MappedFile file, MapFile(files, path, kArchiveBytesMax));
  const std::string sha256 = base::DigestToHex(base::Sha256(file.bytes));
  if (!listed_sha256.empty() && listed_sha256 != sha256)
    return BadDownload(path, "its checksum is not the one in SHA256SUMS");
  if (name.ends_with(kImageSuffix)) {
    ASSIGN_OR_RETURN(Image image, ImageOfFile(path, file.bytes));
    // Of a build for one processor and a build for several, the second serves every host.
    if (!release->image || release->image->architectures.size() < image.architectures.size())
      release->image = std::move(image);
    return absl::OkStatus();
  }
  const absl::StatusOr<uint64_t> bytes = UnpackedBytes(file.bytes);
  if (!bytes.ok()) return BadDownload(path, base::Message(bytes.status()));
  const std::string rest =
      name.substr(kReleasePrefix.size() + release->version.size() + kReleaseSystem.size());
  release->tarballs.push_back({.path = path,
                               .version = release->version,
                               .architecture = rest.substr(0, rest.find('.')),
                               .sha256 = sha256,
                               .bytes = *bytes});
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<Image> ReadImage(base::Files& files, const std::string& path) {
  ASSIGN_OR_RETURN(const MappedFile file, MapFile(files, path, kArchiveBytesMax));
  return ImageOfFile(path, file.bytes);
}

absl::StatusOr<Release> FindRelease(base::Files& files, const std::string& folder,
                                    const std::string& version, const std::string& image) {
  if (!image.empty() && !IsImageName(image)) {
    return absl::InvalidArgumentError(fmt::format(
        "--image {}: give REGISTRY/PATH:TAG; an archive is found in the folder of --from", image));
  }
  const auto names = files.List(folder);
  if (!names.ok())
    return absl::InvalidArgumentError(fmt::format("--from: {}", base::Message(names.status())));
  Release release{.folder = folder, .version = version};
  if (version.empty()) {
    std::set<std::string> versions;
    for (const std::string& name : *names) versions.insert(VersionInName(name));
    versions.erase("");
    if (versions.size() > 1) {
      return absl::InvalidArgumentError(
          fmt::format("{} has the files of releases {}: give --from a folder with only one", folder,
                      fmt::join(versions, " and ")));
    }
    if (!versions.empty()) release.version = *versions.begin();
  }
  ASSIGN_OR_RETURN(auto sums, ListedChecksums(files, folder));
  for (const std::string& name : *names) {
    if (release.version.empty() || VersionInName(name) != release.version) continue;
    if (!image.empty() && name.ends_with(kImageSuffix)) continue;
    RETURN_IF_ERROR(AddReleaseFile(files, name, sums[name], &release));
  }
  if (!image.empty()) release.image = Image{.name = image};
  return release;
}

}  // namespace provision

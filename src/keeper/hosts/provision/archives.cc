#include "provision/archives.h"

#include <archive.h>
#include <archive_entry.h>
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <map>
#include <memory>
#include <nlohmann/json.hpp>

#include "absl/functional/function_ref.h"
#include "base/sha256.h"
#include "base/status.h"
#include "kube/object.h"

namespace provision {
namespace {

constexpr size_t kArchiveEntriesMax = 20'000;
constexpr size_t kDocumentBytesMax = 64 << 10;  // of an index, a manifest or a configuration
constexpr size_t kDocumentsMax = 256;
constexpr int kDocumentDepthMax = 32;
constexpr size_t kImageNameBytesMax = 512;
constexpr std::string_view kBlobFolder = "blobs/sha256/";

struct PackedFile {
  std::string name;
  std::string sha256;
  std::string content;  // empty if it is larger than a document
  uint64_t bytes = 0;
};

absl::Status ArchiveFault(archive* reader) {
  const char* why = archive_error_string(reader);
  return absl::DataLossError(
      fmt::format("it is cut off or damaged ({})", why == nullptr ? "no reason given" : why));
}

absl::Status ReadPackedFiles(std::string_view bytes, bool compressed,
                             absl::FunctionRef<absl::Status(PackedFile)> visit) {
  const std::unique_ptr<archive, decltype(&archive_read_free)> reader(archive_read_new(),
                                                                      archive_read_free);
  archive_read_support_format_tar(reader.get());
  if (compressed) archive_read_support_filter_gzip(reader.get());
  if (archive_read_open_memory(reader.get(), bytes.data(), bytes.size()) != ARCHIVE_OK)
    return ArchiveFault(reader.get());
  uint64_t total = 0;
  std::array<char, 64 << 10> block{};
  for (size_t count = 0; count < kArchiveEntriesMax; ++count) {
    archive_entry* entry = nullptr;
    const int next = archive_read_next_header(reader.get(), &entry);
    if (next == ARCHIVE_EOF) return absl::OkStatus();
    if (next != ARCHIVE_OK && next != ARCHIVE_WARN) return ArchiveFault(reader.get());
    if (archive_entry_sparse_count(entry) > 0)
      return absl::InvalidArgumentError("it has a sparse file");
    const char* name = archive_entry_pathname(entry);
    PackedFile file{.name = name == nullptr ? "" : name};
    if (file.name.starts_with("./")) file.name.erase(0, 2);
    base::Sha256Stream hash;
    while (const la_ssize_t size = archive_read_data(reader.get(), block.data(), block.size())) {
      if (size < 0) return ArchiveFault(reader.get());
      const std::string_view piece(block.data(), static_cast<size_t>(size));
      hash.Update(piece);
      file.bytes += piece.size();
      total += piece.size();
      if (total > kArchiveBytesMax) return absl::InvalidArgumentError("it holds more than 4 GiB");
      if (file.bytes <= kDocumentBytesMax) file.content += piece;
    }
    if (file.bytes > kDocumentBytesMax) file.content.clear();
    file.sha256 = base::DigestToHex(hash.Finish());
    if (archive_entry_filetype(entry) == AE_IFREG) RETURN_IF_ERROR(visit(std::move(file)));
  }
  return absl::InvalidArgumentError("it has more than 20,000 files");
}

// Null unless it is a JSON object.
nlohmann::json ImageDocument(const std::string& text) {
  const auto shallow = [](int depth, nlohmann::json::parse_event_t, nlohmann::json&) {
    return depth < kDocumentDepthMax;
  };
  nlohmann::json parsed = nlohmann::json::parse(text, shallow, /*allow_exceptions=*/false);
  return parsed.is_object() ? parsed : nlohmann::json();
}

using Blobs = std::map<std::string, nlohmann::json>;  // by digest; null for a layer

// An export may leave out whole platforms, but not a part of one.
absl::Status AddPlatform(const Blobs& blobs, const std::string& digest, Image* image) {
  const auto manifest = blobs.find(digest);
  if (manifest == blobs.end()) return absl::OkStatus();
  const auto config = blobs.find(kube::TextAt(manifest->second, "config.digest"));
  const auto is_there = [&](const nlohmann::json& layer) {
    return blobs.contains(kube::TextAt(layer, "digest"));
  };
  if (config == blobs.end() ||
      !std::ranges::all_of(kube::ListAt(manifest->second, "layers"), is_there)) {
    return absl::DataLossError("a part of its image is missing");
  }
  image->architectures.insert(kube::TextAt(config->second, "architecture"));
  return absl::OkStatus();
}

}  // namespace

bool IsImageName(std::string_view name) {
  const auto is_plain = [](char c) { return std::isalnum(static_cast<unsigned char>(c)) != 0; };
  const auto fits = [&](char c) {
    return is_plain(c) || std::string_view("._-/:@[]").find(c) != std::string_view::npos;
  };
  const size_t slash = name.rfind('/');
  return slash != std::string_view::npos && name.find(':', slash) != std::string_view::npos &&
         name.size() <= kImageNameBytesMax && (is_plain(name.front()) || name.front() == '[') &&
         name.find("//") == std::string_view::npos && std::ranges::all_of(name, fits);
}

absl::StatusOr<Image> ParseImage(std::string_view archive) {
  nlohmann::json index;
  Blobs blobs;
  size_t documents = 0;
  RETURN_IF_ERROR(ReadPackedFiles(archive, /*compressed=*/false, [&](const PackedFile& file) {
    if (file.name == "index.json") index = ImageDocument(file.content);
    if (!file.name.starts_with(kBlobFolder)) return absl::OkStatus();
    if (file.name.substr(kBlobFolder.size()) != file.sha256)
      return absl::DataLossError("it is damaged: a blob differs from its digest");
    documents += (blobs["sha256:" + file.sha256] = ImageDocument(file.content)).is_object();
    return documents <= kDocumentsMax ? absl::OkStatus()
                                      : absl::InvalidArgumentError("it has too many images");
  }));
  const nlohmann::json& entries = kube::ListAt(index, "manifests");
  if (entries.empty()) return absl::InvalidArgumentError("it is cut off, or no OCI archive");
  const nlohmann::json& notes = kube::At(entries.front(), "annotations");
  const auto name = notes.find("io.containerd.image.name");
  Image image{.name = name != notes.end() && name->is_string() ? name->get<std::string>() : "",
              .digest = kube::TextAt(entries.front(), "digest"),
              .bytes = archive.size()};
  if (!IsImageName(image.name)) return absl::InvalidArgumentError("its image has no name");

  const auto top = blobs.find(image.digest);
  if (top != blobs.end() && top->second.contains("manifests")) {
    for (const nlohmann::json& platform : kube::ListAt(top->second, "manifests"))
      RETURN_IF_ERROR(AddPlatform(blobs, kube::TextAt(platform, "digest"), &image));
  } else {
    RETURN_IF_ERROR(AddPlatform(blobs, image.digest, &image));
  }
  if (image.architectures.empty()) return absl::DataLossError("its image is missing");
  return image;
}

absl::StatusOr<uint64_t> UnpackedBytes(std::string_view tarball) {
  uint64_t bytes = 0;
  bool has_keeper = false;
  RETURN_IF_ERROR(ReadPackedFiles(tarball, /*compressed=*/true, [&](const PackedFile& file) {
    bytes += file.bytes;
    has_keeper = has_keeper || file.name.substr(file.name.find('/') + 1) == "bin/engram-keeper";
    return absl::OkStatus();
  }));
  if (!has_keeper) return absl::InvalidArgumentError("it has no bin/engram-keeper");
  return bytes;
}

}  // namespace provision

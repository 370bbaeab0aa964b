// Arbitrary bytes as an image archive and as a tarball. An image that is accepted can be named to
// a host.
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "base/check.h"
#include "provision/archives.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  CHECK(provision::UnpackedBytes(bytes).value_or(0) <= provision::kArchiveBytesMax);
  const auto image = provision::ParseImage(bytes);
  if (!image.ok()) return 0;
  CHECK(provision::IsImageName(image->name));
  CHECK(image->digest.starts_with("sha256:"));
  CHECK(!image->architectures.empty());
  return 0;
}

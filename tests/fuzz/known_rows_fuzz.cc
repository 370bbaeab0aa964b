// The keeper's file of known rows, with and without a checksum that fits.
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/check.h"
#include "base/sha256.h"
#include "capture/known_rows.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  std::string bytes(reinterpret_cast<const char*>(data), size);
  capture::KnownRows::Decode(bytes).IgnoreError();
  const base::Digest checksum = base::Sha256(bytes);
  bytes += base::DigestBytes(checksum);
  CHECK(capture::KnownRows::Decode(bytes).ok() == (size >= 32 && size % 4 == 0));
  return 0;
}

// Control over the page cache in front of a file. Thread-safe, blocking.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>

#include "absl/status/statusor.h"
#include "base/files.h"

namespace base {

// How much of a file this process can keep cached. A server sets it.
inline std::atomic<uint64_t> cacheable_bytes{UINT64_MAX};
// A file's free pages count too, since the kernel reads them along with their neighbours.
inline bool ExceedsCache(uint64_t file_bytes) { return file_bytes > cacheable_bytes; }

// Implemented by a File that has a cache in front of its device.
class CachedFile {
 public:
  virtual ~CachedFile() = default;
  virtual absl::StatusOr<size_t> ReadDeviceAt(uint64_t offset, char* out, size_t n) const = 0;
  virtual absl::Status StartWriteback(uint64_t offset, uint64_t bytes) = 0;
  virtual void ReadAhead(uint64_t offset, uint64_t bytes) const = 0;
};

// Reads what the device holds. Falls back to File::ReadAt where there is no direct I/O.
inline absl::StatusOr<size_t> ReadFromDevice(const File& file, uint64_t offset, char* out,
                                             size_t n) {
  const auto* const device = dynamic_cast<const CachedFile*>(&file);
  return device != nullptr ? device->ReadDeviceAt(offset, out, n) : file.ReadAt(offset, out, n);
}

// Has the device begin to write these bytes, so that a later Sync finds little to do. Makes nothing
// durable.
inline absl::Status StartWriteback(File& file, uint64_t offset, uint64_t bytes) {
  auto* const cached = dynamic_cast<CachedFile*>(&file);
  return cached != nullptr ? cached->StartWriteback(offset, bytes) : absl::OkStatus();
}

// Has the device begin to read these bytes into the cache. Only advice, so it cannot fail.
inline void ReadAhead(const File& file, uint64_t offset, uint64_t bytes) {
  if (const auto* const cached = dynamic_cast<const CachedFile*>(&file))
    cached->ReadAhead(offset, bytes);
}

}  // namespace base

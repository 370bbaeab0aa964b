// A store's copy of a data object: finding it, checking it and reading its stored bytes. Blocking;
// any thread.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/files.h"
#include "base/sha256.h"
#include "ledger/load.h"
#include "stores/read_ahead.h"
#include "vault/stream.h"

namespace ledger {

// What was wrong with a copy.
struct BadCopy {
  std::string name;   // of the object
  std::string store;  // of the configuration
  absl::Status why;
};

// Whether an error is about the copy, not about reaching its store.
bool IsDamage(const absl::Status& status);

absl::StatusOr<base::Digest> StoredDigest(const catalog::Object& object);
// Of the first `bytes`. DataLoss if the file is shorter.
absl::StatusOr<base::Digest> DigestOfFile(const base::File& file, uint64_t bytes);

// Where a store may have an object: first where the logs say, then where it was before it was
// rolled up, since those copies stay for a while.
std::vector<catalog::Extent> ExtentsOf(const catalog::Object& object, const std::string& store);

// Whether the bytes at `extent` have the object's length and digest.
absl::Status VerifyExtent(stores::Store& store, const catalog::Object& object,
                          const catalog::Extent& extent, const stores::Deadline& deadline);
// Whether the copy is present and long enough, and with `read_back` also VerifyExtent.
absl::Status CheckExtent(base::Clock& clock, const ReadableStore& store,
                         const catalog::Object& object, const catalog::Extent& extent,
                         bool read_back);
// CheckExtent where the logs have the object.
absl::Status CheckCopy(base::Clock& clock, const ReadableStore& store,
                       const catalog::Object& object, bool read_back);

// Writes the stored bytes to the sink and finishes it. DataLoss unless they have the digest.
absl::Status ReadExtent(stores::Store& store, const catalog::Object& object,
                        const catalog::Extent& extent, vault::Sink& sink,
                        const stores::Deadline& deadline);
// The same into a file from `at` on, from the first of ExtentsOf that is intact.
absl::Status Download(const ReadableStore& from, const catalog::Object& object, base::File& file,
                      uint64_t at, const NextDeadline& deadline);

// Stores for one reading of many objects. Thread-safe.
class StoresAhead {
 public:
  // `patience`: see stores::ReadAhead.
  StoresAhead(const base::Clock& clock, std::span<const ReadableStore> stores,
              base::Duration patience = {});

  // Announces the next object that will be read from readable().
  void Expect(const catalog::Object& object) const;

  const std::vector<ReadableStore>& readable() const { return stores_; }
  bool GaveUp(size_t store) const { return views_[store]->gave_up(); }

 private:
  std::vector<ReadableStore> stores_;
  std::vector<stores::ReadAhead*> views_;  // of each
};

}  // namespace ledger

// Gets objects out of the stores, opened and checked. Where one store fails or has damaged bytes,
// the next one is asked. A bucket that stalls is soon left for the next store, and is waited for in
// full only where no other store gives the object. Thread-safe; blocking.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/bulk_writer.h"
#include "base/clock.h"
#include "base/files.h"
#include "base/status.h"
#include "catalog/coverage.h"
#include "catalog/inventory.h"
#include "ledger/copies.h"
#include "vault/age_keys.h"
#include "vault/stream.h"

namespace repository {

using ledger::BadCopy;

// A sink that owns the file it writes, which is whole after Finish. `wrote` may be empty.
class OwnFileSink final : public vault::Sink {
 public:
  OwnFileSink(std::unique_ptr<base::File> file, std::function<void(uint64_t)> wrote)
      : file_(std::move(file)),
        writer_(*file_, base::Durability::kScratch),
        wrote_(std::move(wrote)) {}
  absl::Status Write(std::string_view data) override { return Told(writer_.Write(data)); }
  absl::Status Finish() override { return Told(writer_.Flush()); }

 private:
  absl::Status Told(absl::Status written) {
    if (written.ok() && wrote_) wrote_(writer_.written_bytes());
    return written;
  }

  const std::unique_ptr<base::File> file_;
  base::BulkWriter writer_;
  const std::function<void(uint64_t)> wrote_;
};

// The catalog as it is now. May be called from several threads, one at a time.
using Reload = std::function<absl::StatusOr<ledger::Catalog>()>;

class Fetcher {
 public:
  // The stores in the order in which they are asked. `reload` may be empty: who reads for long may
  // find that a daemon rolled up or re-wrapped objects meanwhile. What is not where it was is then
  // looked for where the logs have it now, once, before it counts as missing.
  Fetcher(base::Clock& clock, const std::vector<ledger::ReadableStore>& stores,
          std::vector<vault::Identity> identities, Reload reload = nullptr,
          std::function<void(const std::string&)> warn = nullptr);

  // Announces objects in the order in which they will be fetched, so that a distant store is read
  // ahead. It costs no request until one of them is.
  void Expect(const catalog::Object& object) const {
    impatient_.Expect(object);
    stores_.Expect(object);
  }
  void Expect(const std::vector<catalog::Piece>& pieces) const {
    for (const catalog::Piece& piece : pieces) Expect(*piece.segment);
  }

  // The signed digest of a snapshot's stored bytes determines its plain bytes, so a reader does not
  // hash those. After this call, which precedes all fetching, it does: for a check of the writer.
  void HashPlainSnapshots() { hashes_plain_snapshots_ = true; }

  // A stage for each attempt: `make` is called for every store that is tried and begins anew. The
  // plain bytes are right only if Fetch returns OK: the digests and the length are those that the
  // log states, and an object that should be encrypted is. Errors: PermissionDenied when no
  // identity opens it; DataLoss when every copy is damaged; Unavailable when no store answers;
  // Aborted when retention deleted it meanwhile, and there is another way to the same point. An
  // error of the stage is returned as it is, and no other store is asked.
  absl::Status Fetch(const catalog::Object& object,
                     absl::FunctionRef<absl::StatusOr<std::unique_ptr<vault::Sink>>()> make);
  // The same of a small object, as a string. Either way a block comes as one segment.
  absl::StatusOr<std::string> FetchBytes(const catalog::Object& object);

  // The catalog as it is now; FailedPrecondition without `reload`.
  absl::StatusOr<ledger::Catalog> LoadCatalog();

  // Replaces a block of that catalog by its segments; see ledger::OpenBlocks.
  absl::Status OpenBlock(const std::string& name, ledger::Catalog* known) const;

  // Passes on to `warn`, if there is one, what a reader had to work around.
  void Warn(const std::string& line) const {
    if (warn_) warn_(line);
  }

  // Copies that were found damaged or missing so far.
  std::vector<BadCopy> bad_copies() const;

 private:
  struct Attempt {
    absl::Status status;
    bool missing = false;  // in a store that should have it, or in all of them
    std::vector<BadCopy> bad_copies;
  };
  Attempt FetchAsStated(const catalog::Object& object,
                        absl::FunctionRef<absl::StatusOr<std::unique_ptr<vault::Sink>>()> make);
  // The object as the logs state it now. They are read again, unless another thread did that since
  // they had been read `reloads` times.
  absl::StatusOr<catalog::Object> StatedNow(const catalog::Object& object, uint64_t reloads);
  // `wrong_key`: the object is whole, and no identity opens it.
  absl::Status FetchFrom(const ledger::ReadableStore& from, const catalog::Object& object,
                         const catalog::Extent& extent, vault::Sink& to, bool* wrong_key);

  base::Clock& clock_;
  const ledger::StoresAhead stores_;
  const ledger::StoresAhead impatient_;  // all of them but the last
  const std::vector<vault::Identity> identities_;
  const Reload reload_;
  const std::function<void(const std::string&)> warn_;
  bool hashes_plain_snapshots_ = false;
  std::mutex reload_mutex_;  // of what follows; held while the logs are read again
  uint64_t reloads_ = 0;
  std::map<std::string, catalog::Object> stated_;  // by their first names, since the last reload
  mutable std::mutex mutex_;
  std::vector<BadCopy> bad_copies_;
};

}  // namespace repository

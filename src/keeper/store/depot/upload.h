// Puts the bytes of one spooled object into one store. Blocking; any thread.
#pragma once

#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "base/files.h"
#include "catalog/inventory.h"
#include "stores/store.h"
#include "vault/signing.h"

namespace depot {

struct UploadResult {
  // Why no retry can succeed.
  enum class Obstacle { kNone, kDamagedInSpool, kNameTaken };

  absl::Status status;
  Obstacle obstacle = Obstacle::kNone;
};

// Uploads the file at `path` and confirms its size, or of a snapshot its content. Only this writer
// uses the object's name, so other bytes under it are a damaged copy and are replaced, unless they
// have a manifest that is not this object's as signed by `signer`.
UploadResult Upload(base::Files& files, const std::string& path, const catalog::Object& object,
                    stores::Store& store, const vault::VerifyingKey& signer,
                    absl::FunctionRef<stores::Deadline(uint64_t bytes)> deadline);

// Such an object costs two requests, itself and its manifest. The rarer ones are checked once more.
inline bool IsRemoteSegment(stores::Store& store, const catalog::Object& object) {
  return object.kind == catalog::Kind::kSegment && store.traits().remote;
}

// DataLoss unless the store has an object of that name and size.
absl::Status ConfirmSize(stores::Store& store, const catalog::Object& object,
                         const stores::Deadline& deadline);

}  // namespace depot

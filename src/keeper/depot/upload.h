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
  absl::Status status;
  // No retry can succeed: the spooled file is damaged, or the store keeps other bytes of that name.
  bool permanent = false;
};

// Uploads the file at `path` and confirms its size. Other bytes of that name are replaced only if a
// manifest in the store, signed by `signer`, shows that they are a damaged copy of this object.
UploadResult Upload(base::Files& files, const std::string& path, const catalog::Object& object,
                    stores::Store& store, const vault::VerifyingKey& signer,
                    absl::FunctionRef<stores::Deadline(uint64_t bytes)> deadline);

// DataLoss unless the store has an object of that name and size.
absl::Status ConfirmSize(stores::Store& store, const catalog::Object& object,
                         const stores::Deadline& deadline);

}  // namespace depot

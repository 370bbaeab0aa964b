#include "depot/upload.h"

#include <fmt/format.h>

#include "base/sha256.h"
#include "base/status.h"
#include "ledger/copies.h"
#include "ledger/removal.h"
#include "ledger/sidecars.h"

namespace depot {
namespace {

// AlreadyExists if the copy has to stay.
absl::Status ReplaceDamagedCopy(stores::Store& store, const catalog::Object& object,
                                const stores::Content& content, const vault::VerifyingKey& signer,
                                const stores::Deadline& deadline) {
  absl::Status status = ledger::ReadManifest(store, object, {signer}, deadline).status();
  if (status.ok() || absl::IsNotFound(status)) {
    status = ledger::Remove(store, object.name, ledger::evidence::Rewritten{content}, deadline);
    if (absl::IsDataLoss(status)) return status;  // of this upload, which is repeated
  }
  if (!absl::IsDataLoss(status) && !absl::IsPermissionDenied(status)) return status;
  return base::MakeStatus(absl::StatusCode::kAlreadyExists,
                          "{} exists with other content and cannot be replaced: {}", object.name,
                          base::Message(status));
}

}  // namespace

UploadResult Upload(base::Files& files, const std::string& path, const catalog::Object& object,
                    stores::Store& store, const vault::VerifyingKey& signer,
                    absl::FunctionRef<stores::Deadline(uint64_t bytes)> deadline) {
  using Obstacle = UploadResult::Obstacle;
  const absl::StatusOr<base::Digest> digest = ledger::StoredDigest(object);
  if (!digest.ok()) return {base::Annotate(digest.status(), path), Obstacle::kDamagedInSpool};
  const auto file = files.Open(path, {});
  if (absl::IsNotFound(file.status())) return {file.status(), Obstacle::kDamagedInSpool};
  if (!file.ok()) return {file.status()};
  const stores::FileContent content(**file, object.stored_bytes, *digest);

  absl::Status put = store.Put(object.name, content, deadline(object.stored_bytes));
  if (absl::IsDataLoss(put) || absl::IsAlreadyExists(put)) {
    absl::StatusOr<base::Digest> spooled = ledger::DigestOfFile(**file, object.stored_bytes);
    if (spooled.ok() && *spooled != *digest)
      spooled = absl::DataLossError("its checksum does not match");
    const absl::Status read = base::Annotate(spooled.status(), path);
    if (!read.ok())
      return {read, absl::IsDataLoss(read) ? Obstacle::kDamagedInSpool : Obstacle::kNone};
  }
  if (absl::IsAlreadyExists(put)) {
    put = ReplaceDamagedCopy(store, object, content, signer, deadline(object.stored_bytes));
    if (absl::IsAlreadyExists(put)) return {put, Obstacle::kNameTaken};
  }
  // A bucket's Put has compared a checksum, or read the object back. A directory confirms nothing.
  if (put.ok() && object.kind == catalog::Kind::kFull && !store.traits().remote) {
    put = ConfirmSize(store, object, deadline(0));
    if (!put.ok()) return {put};
    return {stores::VerifyObject(store, object.name, object.stored_bytes, *digest,
                                 deadline(object.stored_bytes))};
  }
  return {put.ok() && !IsRemoteSegment(store, object) ? ConfirmSize(store, object, deadline(0))
                                                      : put};
}

absl::Status ConfirmSize(stores::Store& store, const catalog::Object& object,
                         const stores::Deadline& deadline) {
  const absl::StatusOr<uint64_t> size = store.Stat(object.name, deadline);
  if (size.ok() ? *size == object.stored_bytes : !absl::IsNotFound(size.status())) {
    return size.status();
  }
  return base::MakeStatus(absl::StatusCode::kDataLoss, "{}: the store accepted it but has {}",
                          object.name,
                          size.ok() ? fmt::format("{} of {} bytes", *size, object.stored_bytes)
                                    : std::string("no such object"));
}

}  // namespace depot

#include "depot/upload.h"

#include <fmt/format.h>

#include "base/sha256.h"
#include "base/status.h"
#include "ledger/removal.h"
#include "ledger/sidecars.h"
#include "vault/stream.h"

namespace depot {
namespace {

absl::Status CheckSpooled(const stores::Content& content, const std::string& path) {
  stores::ContentSource source(content);
  vault::HashingSource hashing(source);
  vault::NullSink nowhere;
  if (const absl::Status read = vault::Copy(hashing, nowhere).status(); !read.ok())
    return base::Annotate(read, path);
  if (hashing.digest() == content.sha256()) return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kDataLoss, "{}: its checksum does not match", path);
}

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
  base::Digest digest;
  if (!base::ParseDigest(object.stored_sha256, &digest)) {
    return {absl::DataLossError(path + ": it has no recorded checksum"), Obstacle::kDamagedInSpool};
  }
  const auto file = files.Open(path, {});
  if (absl::IsNotFound(file.status())) return {file.status(), Obstacle::kDamagedInSpool};
  if (!file.ok()) return {file.status()};
  const stores::FileContent content(**file, object.stored_bytes, digest);

  absl::Status put = store.Put(object.name, content, deadline(object.stored_bytes));
  if (absl::IsDataLoss(put) || absl::IsAlreadyExists(put)) {
    const absl::Status spooled = CheckSpooled(content, path);
    if (absl::IsDataLoss(spooled)) return {spooled, Obstacle::kDamagedInSpool};
    if (!spooled.ok()) return {spooled};
  }
  if (absl::IsAlreadyExists(put)) {
    put = ReplaceDamagedCopy(store, object, content, signer, deadline(object.stored_bytes));
    if (absl::IsAlreadyExists(put)) return {put, Obstacle::kNameTaken};
  }
  return {put.ok() ? ConfirmSize(store, object, deadline(0)) : put};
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

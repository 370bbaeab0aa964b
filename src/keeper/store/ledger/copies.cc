#include "ledger/copies.h"

#include "base/status.h"

namespace ledger {
namespace {

// A block has a name, but no store has an object of that name.
absl::Status CheckCanLieAt(const catalog::Object& object, const catalog::Extent& extent) {
  if (!object.IsBlock() || extent.name != object.name) return absl::OkStatus();
  return absl::NotFoundError("the store does not have its roll-up");
}

}  // namespace

bool IsDamage(const absl::Status& status) {
  return absl::IsNotFound(status) || absl::IsDataLoss(status) || absl::IsOutOfRange(status);
}

absl::StatusOr<base::Digest> StoredDigest(const catalog::Object& object) {
  base::Digest digest{};
  if (base::ParseDigest(object.stored_sha256, &digest)) return digest;
  return absl::DataLossError("it has no recorded checksum");
}

absl::StatusOr<base::Digest> DigestOfFile(const base::File& file, uint64_t bytes) {
  vault::FileSource source(file, 0, bytes);
  vault::HashingSource hashing(source);
  vault::NullSink nowhere;
  RETURN_IF_ERROR(vault::Copy(hashing, nowhere).status());
  return hashing.digest().value_or(base::Digest());
}

std::vector<catalog::Extent> ExtentsOf(const catalog::Object& object, const std::string& store) {
  std::vector<catalog::Extent> extents = {object.In(store)};
  if (!object.held.contains(store)) return extents;
  if (!object.container.empty() && object.container != extents[0].name) {
    extents.push_back({.name = object.container, .offset = object.container_offset});
  }
  if (!object.IsBlock()) extents.push_back({.name = object.name, .offset = 0});
  return extents;
}

absl::Status VerifyExtent(stores::Store& store, const catalog::Object& object,
                          const catalog::Extent& extent, const stores::Deadline& deadline) {
  ASSIGN_OR_RETURN(const base::Digest digest, StoredDigest(object));
  if (extent.name == object.name) {
    return stores::VerifyObject(store, object.name, object.stored_bytes, digest, deadline);
  }
  return stores::VerifyRange(store, extent.name, extent.offset, object.stored_bytes, digest,
                             deadline);
}

absl::Status CheckExtent(base::Clock& clock, const ReadableStore& store,
                         const catalog::Object& object, const catalog::Extent& extent,
                         bool read_back) {
  RETURN_IF_ERROR(CheckCanLieAt(object, extent));
  const auto deadline = [&] { return stores::Deadline::ForBytes(clock, object.stored_bytes); };
  ASSIGN_OR_RETURN(const uint64_t bytes, store.store->Stat(extent.name, deadline()));
  const bool held = extent.name != object.name;  // in a roll-up
  if (held && bytes < extent.offset + object.stored_bytes) {
    return base::MakeStatus(absl::StatusCode::kDataLoss, "{} ends at {}, before the end of it",
                            extent.name, bytes);
  }
  if (!held && bytes != object.stored_bytes) {
    return base::MakeStatus(absl::StatusCode::kDataLoss, "it has {} bytes and should have {}",
                            bytes, object.stored_bytes);
  }
  return read_back ? VerifyExtent(*store.store, object, extent, deadline()) : absl::OkStatus();
}

absl::Status CheckCopy(base::Clock& clock, const ReadableStore& store,
                       const catalog::Object& object, bool read_back) {
  return CheckExtent(clock, store, object, object.In(store.name), read_back);
}

absl::Status ReadExtent(stores::Store& store, const catalog::Object& object,
                        const catalog::Extent& extent, vault::Sink& sink,
                        const stores::Deadline& deadline) {
  RETURN_IF_ERROR(CheckCanLieAt(object, extent));
  vault::HashingSink hashing(sink);
  RETURN_IF_ERROR(store.Get(extent.name, extent.offset, object.stored_bytes, hashing, deadline));
  RETURN_IF_ERROR(hashing.Finish());
  if (base::DigestToHex(hashing.digest()) == object.stored_sha256) return absl::OkStatus();
  return absl::DataLossError("its checksum does not match");
}

absl::Status Download(const ReadableStore& from, const catalog::Object& object, base::File& file,
                      uint64_t at, const NextDeadline& deadline) {
  absl::Status first_failure;
  for (const catalog::Extent& extent : ExtentsOf(object, from.name)) {
    vault::FileSink sink(file, at);
    absl::Status got = ReadExtent(*from.store, object, extent, sink, deadline());
    if (got.ok()) return got;
    first_failure.Update(got);
  }
  return first_failure;
}

StoresAhead::StoresAhead(const base::Clock& clock, std::span<const ReadableStore> stores,
                         base::Duration patience) {
  for (const ReadableStore& store : stores) {
    auto view = std::make_shared<stores::ReadAhead>(store.store, clock, patience);
    views_.push_back(view.get());
    stores_.push_back({store.name, std::move(view)});
  }
}

void StoresAhead::Expect(const catalog::Object& object) const {
  for (size_t i = 0; i < stores_.size(); ++i) {
    if (!object.stores.contains(stores_[i].name)) continue;
    const catalog::Extent extent = object.In(stores_[i].name);
    if (extent.name == object.name) {
      views_[i]->ExpectObject(object.name, object.stored_bytes);
    } else {
      views_[i]->ExpectRange(extent.name, extent.offset, object.stored_bytes);
    }
  }
}

}  // namespace ledger

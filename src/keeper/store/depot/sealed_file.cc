#include "depot/sealed_file.h"

#include "base/bulk_writer.h"
#include "base/sha256.h"
#include "base/status.h"

namespace depot {
namespace {

class SpoolSink final : public vault::Sink {
 public:
  SpoolSink(base::File& file, uint64_t sync_every_bytes)
      : writer_(file, base::Durability::kDurable, sync_every_bytes) {}
  absl::Status Write(std::string_view data) override { return writer_.Write(data); }
  absl::Status Finish() override { return writer_.Flush(); }

 private:
  base::BulkWriter writer_;
};

}  // namespace

absl::StatusOr<vault::Sealed> SealFile(base::Files& files, base::Random& random,
                                       const std::string& path, const vault::SealOptions& options,
                                       absl::FunctionRef<absl::Status(vault::Sink& plain)> fill,
                                       uint64_t sync_every_bytes) {
  ASSIGN_OR_RETURN(const auto file,
                   files.Open(path, {.write = true, .create = true, .truncate = true}));
  SpoolSink sink(*file, sync_every_bytes);
  ASSIGN_OR_RETURN(const auto sealing, vault::SealingSink::Open(options, random, sink));
  RETURN_IF_ERROR(fill(*sealing));
  RETURN_IF_ERROR(sealing->Finish());
  RETURN_IF_ERROR(file->Sync());
  return sealing->sealed();
}

void SetSealed(const vault::Sealed& sealed, catalog::Object* object) {
  object->plain_bytes = sealed.plain_bytes;
  object->stored_bytes = sealed.stored_bytes;
  object->plain_sha256 = base::DigestToHex(sealed.plain_sha256);
  object->stored_sha256 = base::DigestToHex(sealed.stored_sha256);
  object->recipients = sealed.recipients;
}

}  // namespace depot

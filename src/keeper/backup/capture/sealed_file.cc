#include "capture/sealed_file.h"

#include "base/sha256.h"
#include "base/status.h"

namespace capture {
namespace {

class SyncingSink final : public vault::Sink {
 public:
  SyncingSink(base::File& file, uint64_t every_bytes)
      : file_(file), sink_(file), every_bytes_(every_bytes) {}
  absl::Status Write(std::string_view data) override {
    RETURN_IF_ERROR(sink_.Write(data));
    if (every_bytes_ == 0 || sink_.offset() - synced_ < every_bytes_) return absl::OkStatus();
    synced_ = sink_.offset();
    return file_.Sync();
  }
  absl::Status Finish() override { return sink_.Finish(); }

 private:
  base::File& file_;
  vault::FileSink sink_;
  const uint64_t every_bytes_;
  uint64_t synced_ = 0;
};

}  // namespace

absl::StatusOr<vault::Sealed> SealFile(base::Files& files, base::Random& random,
                                       const std::string& path, const vault::SealOptions& options,
                                       absl::FunctionRef<absl::Status(vault::Sink& plain)> fill,
                                       uint64_t sync_every_bytes) {
  ASSIGN_OR_RETURN(const auto file,
                   files.Open(path, {.write = true, .create = true, .truncate = true}));
  SyncingSink sink(*file, sync_every_bytes);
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

}  // namespace capture

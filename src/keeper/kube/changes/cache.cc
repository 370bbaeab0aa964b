#include "changes/cache.h"

#include <fmt/format.h>

#include <utility>

#include "base/status.h"
#include "vault/seal.h"

namespace changes {
namespace {

constexpr size_t kCacheFileBytesMax = size_t{64} << 20;
constexpr char kPartialMark = '~';

}  // namespace

Cache::Cache(base::Files& files, base::Random& random, std::string dir,
             std::vector<vault::Identity> identities)
    : files_(files), random_(random), dir_(std::move(dir)), identities_(std::move(identities)) {}

std::optional<std::string> Cache::Load(const std::string& name) const {
  const absl::StatusOr<std::string> sealed = base::ReadFile(files_, base::JoinPath(dir_, name));
  if (!sealed.ok()) return std::nullopt;
  vault::StringSource source(*sealed);
  const auto opening = vault::OpeningSource::Open(
      {.encrypted = !identities_.empty(), .plain_bytes_max = kCacheFileBytesMax}, identities_,
      source);
  std::string bytes;
  vault::StringSink sink(&bytes, kCacheFileBytesMax);
  if (!opening.ok() || !vault::Copy(**opening, sink).ok()) return std::nullopt;
  return bytes;
}

absl::Status Cache::Store(const std::string& name, std::string_view bytes) const {
  vault::SealOptions options{.compression_level = vault::kLevelMin};
  for (const vault::Identity& identity : identities_) {
    options.recipients.push_back(identity.recipient());
  }
  std::string sealed;
  vault::StringSink sink(&sealed, kCacheFileBytesMax);
  ASSIGN_OR_RETURN(const auto sealing, vault::SealingSink::Open(options, random_, sink));
  RETURN_IF_ERROR(sealing->Write(bytes));
  RETURN_IF_ERROR(sealing->Finish());

  RETURN_IF_ERROR(base::MakeDirectories(files_, dir_, 0700));
  const std::string path = base::JoinPath(dir_, name);
  const std::string partial = fmt::format("{}{}{:016x}", path, kPartialMark, random_.Next());
  ASSIGN_OR_RETURN(const auto file,
                   files_.Open(partial, {.write = true, .create = true, .exclusive = true}));
  absl::Status status = file->Append(sealed);
  if (status.ok()) status = files_.Rename(partial, path);
  if (!status.ok()) files_.Remove(partial).IgnoreError();  // the first error says why
  return status;
}

absl::Status Cache::KeepOnly(const std::set<std::string>& names) const {
  const absl::StatusOr<std::vector<std::string>> present = files_.List(dir_);
  if (absl::IsNotFound(present.status())) return absl::OkStatus();
  RETURN_IF_ERROR(present.status());
  for (const std::string& name : *present) {
    // A partial file of a wanted name may be another process's, at this moment.
    if (names.contains(name.substr(0, name.find(kPartialMark)))) continue;
    const absl::Status removed = files_.Remove(base::JoinPath(dir_, name));
    if (!absl::IsNotFound(removed)) RETURN_IF_ERROR(removed);
  }
  return absl::OkStatus();
}

}  // namespace changes

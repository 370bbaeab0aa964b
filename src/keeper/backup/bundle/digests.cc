#include "bundle/digests.h"

#include "base/files.h"
#include "base/status.h"
#include "bundle/contents.h"
#include "bundle/static_pods.h"

namespace bundle {

absl::StatusOr<Digests> SetupDigests(std::string_view tar) {
  ASSIGN_OR_RETURN(const Contents contents, Contents::Read(tar));
  Digests digests;
  const auto add = [&](const std::string& path) {
    if (base::DirName(path).ends_with(kStoppedSuffix)) return;
    if (const File* file = contents.At(path)) digests[path] = base::Sha256(file->content);
  };
  for (const Document& document : contents.documents()) {
    const std::string_view kind = document.value.TextOf("kind");
    if (kind == "Pod" || kind == "Config") add(document.path);
  }
  for (const Document& document : EncryptionConfigsOf(contents)) add(document.path);
  for (const auto& [path, file] : contents.files()) {
    if (file.content.find("-----BEGIN ") != std::string::npos) add(path);
  }
  return digests;
}

}  // namespace bundle

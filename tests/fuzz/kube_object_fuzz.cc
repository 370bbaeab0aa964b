// Arbitrary bytes as a value that kube-apiserver stored, and as the key that it is stored under.
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "base/check.h"
#include "base/crc32c.h"
#include "kube/compression.h"
#include "kube/decrypter.h"
#include "kube/diff.h"
#include "kube/managers.h"
#include "kube/names.h"
#include "kube/object.h"
#include "kube/secrets.h"
#include "kube/yaml_text.h"
#include "text/escape.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  static const kube::Decrypter decrypter = [] {
    kube::Decrypter keys;
    for (const std::string provider : {"aescbc", "aesgcm", "secretbox"}) {
      CHECK(keys.AddConfig("{kind: EncryptionConfiguration, resources: [{providers: [{" + provider +
                           ": {keys: [{name: k, secret: " + std::string(43, 'A') + "=}]}}]}]}")
                .ok());
    }
    return keys;
  }();
  const std::string_view input(reinterpret_cast<const char*>(data), size);
  if (const auto key = kube::ParseKey(input)) CHECK(!kube::ShellName(*key).empty());

  // With the right checksum, which the fuzzer would not find.
  std::string frame("\0k8s\1", 5);
  const uint32_t checksum = base::Crc32c(base::Crc32c(0, frame), input);
  for (int shift = 0; shift < 32; shift += 8) frame += static_cast<char>(checksum >> shift);
  kube::Decompress(frame.append(input)).IgnoreError();

  auto object = decrypter.Read("/registry/secrets/a/b", input, 1, {.keep_unknown = true});
  if (!object.ok()) return 0;
  CHECK(!object->json.dump().empty());
  kube::EncodeProtobuf(object->json).IgnoreError();
  kube::ResourceOfCrd(object->json);
  kube::ManagerOfChange({{"metadata", kube::At(object->json, "metadata")}}, object->json, true);

  nlohmann::json other = {{"kind", "Secret"}, {"data", {{"a", "b"}}}};
  kube::HideSecrets(object->json, other);
  const std::string shown = kube::Omissions(*object) + kube::ToYaml(object->json) +
                            kube::Summary(kube::Compare(other, object->json)) +
                            kube::UnifiedDiff(other, object->json);
  CHECK(text::EscapeLines(shown) == shown);
  return 0;
}

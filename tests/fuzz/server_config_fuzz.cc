// Arbitrary bytes as the server's --config-file: it is loaded or refused with a reason, and a file
// that sets nothing is never taken without a warning.
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "../../src/programs/engram/flags.h"
#include "../../src/programs/engram/yaml_document.h"
#include "base/check.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  engram::Config config;
  const absl::Status status = engram::LoadConfigFile(text, &config);
  if (!status.ok()) {
    CHECK(!status.message().empty());
    return 0;
  }
  const auto document = engram::ParseYamlDocument(text);
  CHECK(document.ok());
  if (document->root->entries.empty()) CHECK(!config.file_warnings.empty());
  return 0;
}

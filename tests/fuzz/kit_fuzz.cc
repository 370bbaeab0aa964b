// Arbitrary bytes as a recovery kit. What is accepted can be written and read again unchanged.
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "base/check.h"
#include "config/kit.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const auto kit = config::ParseKit(std::string_view(reinterpret_cast<const char*>(data), size));
  if (!kit.ok()) return 0;
  const vault::Secret text = config::KitText(*kit);
  const auto again = config::ParseKit(text.view());
  CHECK(again.ok());
  CHECK(again->clusters == kit->clusters);
  CHECK(config::KitText(*again).view() == text.view());
  return 0;
}

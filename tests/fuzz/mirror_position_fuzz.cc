// Arbitrary bytes as the position that make-mirror keeps in its destination. One that is accepted
// survives being written and read again.
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "../../src/programs/engramctl/mirror_position.h"
#include "base/check.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  engramctl::MirrorPosition position;
  if (!engramctl::ParsePosition({reinterpret_cast<const char*>(data), size}, &position)) return 0;
  CHECK(position.revision > 0);

  const std::string text = engramctl::FormatPosition(position);
  engramctl::MirrorPosition again;
  CHECK(engramctl::ParsePosition(text, &again));
  CHECK(again.prefix == position.prefix && engramctl::FormatPosition(again) == text);
  return 0;
}

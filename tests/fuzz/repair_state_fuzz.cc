// Arbitrary bytes as a peer's fingerprints: what is accepted is a set, and encodes to the same
// bytes.
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "base/check.h"
#include "repair/fingerprints.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view body(reinterpret_cast<const char*>(data), size);
  const auto state = repair::DecodeFingerprints(body);
  if (!state.ok()) return 0;
  CHECK(repair::EncodeFingerprints(*state) == body);
  CHECK(repair::LiesBetween(*state, *state, *state));
  CHECK(repair::LiesBetween({}, *state, *state) == state->empty());
  return 0;
}

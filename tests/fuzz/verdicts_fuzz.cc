// A keeper's diary of verdicts, as a store or the state directory has it.
#include <cstddef>
#include <cstdint>
#include <nlohmann/json.hpp>
#include <string_view>

#include "base/check.h"
#include "ledger/json.h"
#include "repository/verdicts.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const auto diary = repository::DecodeDiary({reinterpret_cast<const char*>(data), size}, {});
  if (!diary.ok()) return 0;
  CHECK(diary->from() <= diary->to());
  base::SeededRandom random(1);
  const auto line = repository::EncodeDiary(*diary, {}, random);
  if (!line.ok()) return 0;
  const auto again = repository::DecodeDiary(ledger::JsonLine(*line), {});
  CHECK(again.ok() && again->spans.size() == diary->spans.size());
  return 0;
}

// Manifests, indexes and checkpoints as they come out of a store that anybody can write to. The
// input is also signed here, so that the parsers behind the signature see it.
#include <cstddef>
#include <cstdint>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/check.h"
#include "base/random.h"
#include "ledger/checkpoint.h"
#include "ledger/inventory_builder.h"
#include "ledger/manifest.h"
#include "ledger/names.h"
#include "ledger/signed.h"

namespace {

constexpr std::string_view kRollUp =
    "prod/0000000000000001-0000000000000001/00000000000000aa/archive/1/roll-up.seg";
constexpr std::string_view kCheckpoint = "prod/checkpoints/0000000000000001-a.jsonl.zst";
// Deeper values overflow the stack of the writer here; the readers do not use it.
constexpr size_t kLineBytesMax = 4096;

void FuzzManifest(std::string_view line, const vault::SigningKey& key) {
  const std::string statement =
      "engram-keeper manifest 3\n" + std::string(kRollUp) + "\n" + std::string(line) + "\n";
  const std::string bytes = std::string(line) + "\n" + ledger::SignatureLine(key, statement);
  const auto manifest = ledger::DecodeManifest(kRollUp, bytes, {key.verifying_key()});
  if (!manifest.ok()) return;
  const std::string written = ledger::EncodeManifest(*manifest, key);
  const auto again = ledger::DecodeManifest(kRollUp, written, {key.verifying_key()});
  CHECK(again.ok());
  CHECK(ledger::EncodeManifest(*again, key) == written);
}

std::string Packed(std::string_view kind, std::string_view name, std::string_view lines,
                   const vault::SigningKey& key) {
  ledger::PackedWriter writer;
  while (const auto line = ledger::TakeLine(&lines)) {
    const auto value = nlohmann::json::parse(line->substr(0, kLineBytesMax), nullptr, false);
    if (!value.is_discarded()) writer.Add(value);
  }
  return writer.Finish(kind, name, key).value_or("");
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  static const vault::SigningKey key = [] {
    base::SeededRandom random(1);
    return vault::SigningKey::Generate(random);
  }();
  const std::vector<vault::VerifyingKey> trusted = {key.verifying_key()};
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  const std::string checkpoint(kCheckpoint);

  CHECK(!ledger::DecodeManifest(kRollUp, bytes, {}).ok());
  CHECK(!ledger::DecodeIndex(kRollUp, bytes, {}).ok());
  CHECK(!ledger::DecodeCheckpoint(checkpoint, bytes, {}).ok());
  ledger::KeyNamedBy(bytes);
  if (const auto mark = ledger::ParseTrimMark(bytes)) CHECK(mark->bytes <= size);

  FuzzManifest(bytes.substr(0, bytes.find('\n')), key);
  ledger::DecodeIndex(kRollUp, Packed("index", kRollUp, bytes, key), trusted).IgnoreError();
  auto state =
      ledger::DecodeCheckpoint(checkpoint, Packed("checkpoint", kCheckpoint, bytes, key), trusted);
  if (!state.ok()) return 0;
  ledger::InventoryBuilder builder("prod");
  builder.Restore(std::move(state->inventory), state->decisions);
  CHECK(builder.Take().objects.size() == state->checkpoint.objects);
  return 0;
}

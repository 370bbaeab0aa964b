// The files of a kit's folder, as they come out of a store that anybody can write to. A record that
// is accepted can be written and read again.
#include <cstddef>
#include <cstdint>
#include <nlohmann/json.hpp>
#include <string_view>

#include "base/check.h"
#include "base/random.h"
#include "ledger/json.h"
#include "repository/keyring.h"
#include "repository/kit_drills.h"
#include "repository/kit_record.h"
#include "repository/signature_lists.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view line(reinterpret_cast<const char*>(data), size);
  if (const auto record = repository::DecodeKitRecord(line); record.ok()) {
    const auto again =
        repository::DecodeKitRecord(ledger::JsonLine(repository::KitRecordJson(*record)));
    CHECK(again.ok());
    CHECK(again->signers.size() == record->signers.size() && again->revoked == record->revoked);
  }
  if (const auto keyring = repository::DecodeKeyring(line); keyring.ok()) {
    base::SeededRandom random(1);
    repository::OpenKeyring(*keyring, {vault::Identity::Generate(random)}).IgnoreError();
  }
  if (const auto keys = vault::DecodeFileKeys(line); keys.ok())
    CHECK(vault::EncodeFileKeys(*keys).view() == line);
  repository::DecodeSignatureList(line).IgnoreError();
  repository::DecodeKitDrill(line).IgnoreError();
  if (const auto claimed = ledger::SignatureOf(line)) CHECK(!claimed->key_id.empty());
  return 0;
}

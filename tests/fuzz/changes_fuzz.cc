// Any bytes as a stored value, as a key, as a file of the index and as the file of alarms.
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "base/check.h"
#include "changes/alarm.h"
#include "changes/describe.h"
#include "changes/fold.h"
#include "changes/index.h"
#include "kube/decrypter.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);

  const kube::Decrypter decrypter;
  changes::Folder folder(
      {}, [&](const mvcc::KeyValue& kv) { return decrypter.Decrypt(kv.key, kv.value); });
  int64_t revision = 1;
  for (const std::string_view key : {std::string_view("/registry/deployments/a/b"), bytes}) {
    folder.Prime({.key = key, .version = 1, .value = bytes.substr(0, size / 2)});
    folder.Add({.revision = ++revision, .kv = {.key = key, .version = 2, .value = bytes}});
    folder.Add({.revision = ++revision, .deleted = true, .kv = {.key = key}});
  }
  for (const changes::Entry& entry : folder.Finish().entries) {
    changes::WhatOf(entry);
    CHECK(changes::UndoCommand({"prod"}, entry).find('\n') == std::string::npos);
  }

  if (const auto summaries = changes::DecodeSummaries(bytes)) {
    const std::string again = changes::EncodeSummaries(*summaries);
    CHECK(changes::EncodeSummaries(changes::DecodeSummaries(again).value()) == again);
  }
  if (const auto alarms = changes::ParseAlarms(bytes); alarms.ok()) {
    for (const changes::MassDeletion& alarm : *alarms) {
      changes::AlarmText(alarm);
      CHECK(!changes::UndoCommands({"prod"}, alarm).empty());
    }
  }
  return 0;
}

// Arbitrary bytes as the plan that `apply` reads, as the value of --members, and as what a host
// tells `recover` or has in a file that a job changes.
#include <cstddef>
#include <cstdint>
#include <nlohmann/json.hpp>
#include <string_view>

#include "base/check.h"
#include "bundle/unit.h"
#include "engine/edit.h"
#include "engine/journal.h"
#include "engine/scripts.h"
#include "recover/journal.h"
#include "recover/plan_file.h"
#include "restore/members.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view input(reinterpret_cast<const char*>(data), size);
  if (const auto members = restore::ParseMembers(input); members.ok()) {
    for (const auto& member : *members) CHECK(!member.peer_urls.empty());
  }
  if (const auto plan = recover::ParsePlan(input); plan.ok()) CHECK(!plan->members.empty());
  if (const auto journal = recover::ParseJournal(input); journal.ok()) {
    CHECK(!journal->seats.empty());
  }
  for (const bundle::Assignment& one : bundle::ParseEnvironmentFile(input)) {
    CHECK(one.begin < one.end && one.end <= size);
  }
  if (const auto journal = engine::ParseJournal(input); journal.ok()) {
    CHECK(!journal->token.empty());
  }
  if (auto document = engine::ParseDocument(input); document.ok()) {
    for (nlohmann::json& value : *document) {
      if (value.is_structured() && !value.empty()) *value.begin() = {{"changed", true}};
    }
    (*document)["added"] = "text";
    CHECK(!engine::DocumentText(*document, input).empty());
  }
  engine::Host host;
  engine::ParseFacts(input, &host).IgnoreError();
  return 0;
}

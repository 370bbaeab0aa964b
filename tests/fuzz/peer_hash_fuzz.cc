// Arbitrary bytes as one peer's response to a hash request: whatever it says, it cannot outvote
// the two members that agree.
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "api/hash_comparison.h"
#include "base/check.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view body(reinterpret_cast<const char*>(data), size);
  const mvcc::HashKv local{
      .hash = 1, .hash_revision = 10, .compact_revision = 5, .current_revision = 10};
  for (const int http_status : {200, 400}) {
    const api::HashRound round{
        .local_id = 1,
        .local = local,
        .peers = {{.id = 2, .hash = local},
                  {.id = 3, .hash = api::ParsePeerHash(http_status, body, local.hash_revision)}},
        .after_read = api::HashRound::Revisions{.current = 10, .compact = 5}};
    for (const uint64_t id : api::CorruptMembers(round)) CHECK_OP(id, ==, 3U);
    CHECK(api::DecideAtStart(round, /*out_of_time=*/false) == api::StartDecision::kServe);
  }
  return 0;
}

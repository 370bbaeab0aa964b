// The second copy of records that no manifest can stand in for. Pure; any thread.
#pragma once

#include <string>
#include <string_view>

#include "ledger/log.h"

namespace ledger {

// As EncodeChunk, but a keeper of format 2 can verify it, and so honours the pins in it. No keeper
// deletes such a copy, or takes it for progress in the log.
std::string EncodeDecisions(const Place& place, const SeqRange& range, std::string_view lines,
                            const std::string& last_sha256, const vault::SigningKey& key);

}  // namespace ledger

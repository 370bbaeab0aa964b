// The form of a simple token: "<16 random letters>.<raft index>". Thread-safe.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace auth {

// The letters, from the system's cryptographic generator.
std::string NewSimpleTokenPrefix();
// The token that the Authenticate entry at `entry_index` assigns on every member.
std::string SimpleToken(std::string_view prefix, uint64_t entry_index);
// The index of the entry that assigned `token`; nullopt if it is not of this form.
std::optional<uint64_t> EntryIndexOfSimpleToken(std::string_view token);

}  // namespace auth

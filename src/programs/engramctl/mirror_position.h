// What a restarted mirror must know, as the text that it keeps in the destination:
// "<source cluster id in hex> <revision> <source prefix quoted>", and on a second line the digest
// in hex, if there is one. Pure functions.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace engramctl {

struct MirrorPosition {
  uint64_t cluster_id = 0;
  int64_t revision = 0;  // 0: nothing was mirrored
  std::string prefix;
  // Of the source's keys under the prefix at that revision. A mirror that made no copy has none.
  std::optional<uint64_t> digest = {};
};
std::string FormatPosition(const MirrorPosition& position);
// False when the text is no position.
bool ParsePosition(std::string_view text, MirrorPosition* position);

}  // namespace engramctl

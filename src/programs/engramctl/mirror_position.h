// A restarted mirror must know how far it came, and which keys of the destination it wrote.
// mirror.h describes the text that holds this. Pure functions.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace engramctl {

// Revisions of the destination that the mirror wrote. Its size is bounded, so it forgets the
// shortest runs if others write in between; it never holds a revision of theirs.
struct OwnRevisions {
  struct Run {
    int64_t first = 0;
    int64_t last = 0;
  };
  uint64_t cluster_id = 0;
  std::vector<Run> runs = {};

  void Add(uint64_t of_cluster, int64_t revision);
  bool Has(int64_t revision) const;
};

struct MirrorPosition {
  uint64_t cluster_id = 0;
  int64_t revision = 0;
  std::string prefix;
  OwnRevisions written = {};
};
std::string FormatPosition(const MirrorPosition& position);
// False when the text is no position.
bool ParsePosition(std::string_view text, MirrorPosition* position);

}  // namespace engramctl

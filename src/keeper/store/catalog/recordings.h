// Who recorded which states of a timeline. Revision numbers say nothing of content: after a revert,
// two histories use the same ones. But one snapshot, or one run, is always of one history. Pure
// functions, thread-safe; pointers into an inventory are valid as long as it is unchanged.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <vector>

#include "catalog/inventory.h"
#include "catalog/windows.h"

namespace catalog {

// One snapshot, or segments of one run without a gap. Segments of store formats 1 and 2 have no
// run, and are grouped by their writer.
struct Recording {
  std::vector<const Object*> objects;  // by first_revision; never empty
  // The revisions whose states it may name. A run's first one is that which it read.
  int64_t first = 0;
  int64_t last = 0;

  const Object& front() const { return *objects.front(); }
  const Object& back() const { return *objects.back(); }
  bool IsSnapshot() const { return front().kind == Kind::kFull; }
  bool Spans(int64_t revision) const { return first <= revision && revision <= last; }
  // A snapshot also holds the revisions since its compaction, but only its db has their digests.
  int64_t Oldest() const;
  bool Holds(int64_t revision) const { return Oldest() <= revision && revision <= last; }
  Time BeganAt() const;
  Time EndedAt() const;
  bool WasWatching(Time time) const;
  // Requires Holds(revision).
  const Object& ObjectOf(int64_t revision) const;
};

// When the first revision of a segment had come, or a snapshot was taken.
Time BeganAt(const Object& object);

// The snapshots by their revisions, and then the runs by their first ones.
std::vector<Recording> RecordingsOf(const Parts& parts);

// The digest that the catalog has of a revision of the object, or of the one before a segment.
// 0: it is inside the object, or was never recorded.
uint64_t StateInCatalog(const Inventory& inventory, const Object& object, int64_t revision);

inline bool StatesDiffer(uint64_t a, uint64_t b) { return a != 0 && b != 0 && a != b; }

// Whether a segment left before its run had read the member, and no witness has followed.
inline bool AwaitsProof(const Object& segment) { return segment.run != 0 && segment.state == 0; }

// The newest revision up to `revision` that awaits no proof; 0: none.
int64_t NewestProven(const Parts& parts, int64_t revision);

// The names of the segments without an intact copy whose revisions other segments have, as far as
// the catalog shows of the same history. No restore point is lost with them.
std::set<std::string> RedundantLosses(const Inventory& inventory);

// A revision as --to takes it: "45", or with a digest "45@3fa9c1d2e5b60718".
std::string RevisionText(int64_t revision, uint64_t state);

}  // namespace catalog

// Whether a timeline has more than one history. Keepers that cannot see each other may write both
// sides of a revert to it: one has archived up to revision 60, the cluster is set back to 50, and
// another keeper goes on from there. Then both have a revision 60, with different digests.
//
// Only the ends of recordings have to be compared. Within one history, another recording passes
// through the state in which each one ends, unless a gap follows or it is the newest. Of two
// histories, the shorter one ends in a state that the longer one has otherwise.
//
// No I/O; one thread. The inventory must stay unchanged.
#pragma once

#include <cstdint>
#include <map>
#include <vector>

#include "absl/functional/function_ref.h"
#include "catalog/inventory.h"
#include "catalog/recordings.h"

namespace catalog {

// `other` holds the revision at which `ended` ends.
struct Meeting {
  const Recording* ended = nullptr;
  const Recording* other = nullptr;
  int64_t revision() const { return ended->last; }
};

class Histories {
 public:
  // Compares what the catalog has in the clear.
  Histories(const Inventory& inventory, const Timeline& timeline);
  Histories(const Histories&) = delete;
  Histories& operator=(const Histories&) = delete;

  // Compares the open meetings too. `look_up` reads a digest from inside a segment or a snapshot,
  // and returns 0 if it cannot.
  void Compare(absl::FunctionRef<uint64_t(const Recording&, int64_t revision)> look_up);

  // Without the snapshots of members that disagreed: a wrong value has an alarm of its own.
  const std::vector<Recording>& recordings() const { return recordings_; }
  // Where the digests differ.
  const std::vector<Meeting>& forks() const { return forks_; }
  // Where they have not been compared; those with runs first.
  const std::vector<Meeting>& open() const { return open_; }

  // The last recording of those that continue `one`, without a gap.
  const Recording& EndOf(const Recording& one) const;
  // Whether nothing but its own db tells what a snapshot has at an earlier revision that it holds.
  bool StandsAlone(const Recording& snapshot, int64_t revision) const;
  // A snapshot that showed members to disagree after one of the two had begun, unless a proven one
  // has cleared that side; null: none. Such a fork is of a wrong value, which `accept` settles.
  const Object* DisputeOf(const Meeting& meeting) const;
  // The first fork that no dispute explains; null: there is none.
  const Meeting* UnexplainedFork() const;

 private:
  void Meet(const Recording& ended);
  void Judge(const Meeting& meeting, uint64_t found);
  void ForgetSettled();

  const Inventory& inventory_;
  std::vector<Recording> recordings_;
  std::vector<const Object*> disputes_;
  std::map<const Recording*, const Recording*> next_;  // passes through its end
  std::vector<Meeting> forks_;
  std::vector<Meeting> open_;
};

}  // namespace catalog

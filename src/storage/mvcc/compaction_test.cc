// The set of what a compaction drops; the job itself is tested with the store.
#include "mvcc/compaction.h"

#include <set>

#include "base/random.h"
#include "base/testing.h"

namespace mvcc {
namespace {

TEST(DropSetTest, HoldsWhatWasAddedAndNothingElse) {
  for (const size_t count : {size_t{0}, size_t{1}, size_t{512}, size_t{20000}}) {
    base::SeededRandom random(count);
    std::set<std::pair<int64_t, int64_t>> added;
    DropSet drops;
    while (added.size() < count) {
      const Revision revision{static_cast<int64_t>(random.Below(15000)),
                              static_cast<int64_t>(random.Below(3))};
      if (!added.insert({revision.main, revision.sub}).second) continue;
      drops.Add({revision, revision.sub == 1});
    }
    for (int64_t main = 0; main < 15000; ++main) {
      for (int64_t sub = 0; sub < 3; ++sub) {
        const bool wanted = added.contains({main, sub});
        ASSERT_EQ(drops.Contains({{main, sub}, sub == 1}), wanted)
            << count << ": " << main << "/" << sub;
        ASSERT_FALSE(drops.Contains({{main, sub}, sub != 1})) << "a record of the other kind";
      }
    }
  }
}

}  // namespace
}  // namespace mvcc

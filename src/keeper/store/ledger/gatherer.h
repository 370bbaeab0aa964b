// Gives an InventoryBuilder the facts of all logs, one log after the other. For this layer's own
// use; one thread.
//
// One writer may speak of another's objects, whose log is read later. So some facts wait until all
// logs were read, in the order of their logs:
//
//   - those that speak of an object that no log stated yet, and whatever speaks of the same object
//     behind them, but for the two kinds that shape the catalog: how an object is called now, and
//     in which container it lies. These wait for one another alone: all of them come before
//     anything else that is said of the same object.
//   - once anything waits, what is said of containers, and of what lies in them: two containers
//     may hold the same object, and the one that was read back first is where it is read.
#pragma once

#include <deque>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/container/flat_hash_set.h"
#include "base/bytes.h"
#include "ledger/findings.h"
#include "ledger/inventory_builder.h"
#include "ledger/log.h"

namespace ledger {

class Gatherer {
 public:
  explicit Gatherer(const std::string& cluster) : builder_(cluster) {}

  // `place` is that of the log with the record, and stays until Finish.
  void Take(const Place& place, Record record);
  void Saw(const Place& place, const Watched& watched);
  // Takes a fact that no log has, from a manifest or an index. It comes before those that wait.
  void Recover(const Place& place, Time at, Fact fact);

  // Whether an object of this name is known, or stated by a fact that waits.
  bool States(std::string_view name) const;
  // The names that waiting facts speak of and nothing states, sorted.
  std::vector<std::string> Unknown() const;
  // The names that waiting facts pin, and that they rewrap.
  std::vector<std::string> WaitingPins() const;
  std::vector<std::string> WaitingRewraps() const;
  // The waiting containers with parts that nothing states. Parts may be added to them.
  std::vector<catalog::Object*> Incomplete();
  // Whether a record says so of it, also one that waits. Not for segments.
  bool WasPruned(std::string_view name) const { return pruned_.contains(name); }

  // Takes what waited. What could not be applied is said in `findings`, unless the object may be
  // gone by right: `after_checkpoint`, any may be.
  void Finish(bool after_checkpoint, std::vector<Finding>* findings);

  InventoryBuilder& builder() { return builder_; }

 private:
  struct Waiting {
    const Place* place;
    Record record;
  };
  enum class For { kFacts, kShape };  // what waits of an object

  bool Waits(const Fact& fact) const;
  bool Awaited(const catalog::Object& object, For what) const;
  void Announce(const Fact& fact);

  InventoryBuilder builder_;
  std::vector<Waiting> waiting_;  // in the order of their logs
  std::vector<Waiting> recovered_;
  std::deque<Place> recovered_places_;
  using Names = absl::flat_hash_set<std::string, base::StringHash, std::equal_to<>>;
  Names announced_;  // stated by facts that wait
  Names pruned_;
  // By any name of an object of which something waits.
  absl::flat_hash_map<std::string, For, base::StringHash, std::equal_to<>> awaited_;
};

}  // namespace ledger

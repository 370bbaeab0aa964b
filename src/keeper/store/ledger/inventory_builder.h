// Gathers the facts of logs into what is known. One thread.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/status/status.h"
#include "catalog/inventory.h"
#include "ledger/record.h"

namespace ledger {

class InventoryBuilder {
 public:
  explicit InventoryBuilder(std::string cluster) { inventory_.cluster = std::move(cluster); }
  InventoryBuilder(InventoryBuilder&&) = default;
  InventoryBuilder& operator=(InventoryBuilder&&) = default;

  // Takes a record of a log of `timeline`. Facts of objects that are not known are NotFound: a log
  // states an object before it says anything of it, and a container after what it holds. What is
  // said of copies under a name that the object no longer has is passed over.
  // Of pins, notes and suspicions the latest counts: within the log of one `writer` by its order,
  // between logs by time.
  absl::Status Apply(Record record, const catalog::Timeline& timeline,
                     std::string_view writer = "");
  void Watched(const catalog::Timeline& timeline, int64_t revision, Time at);
  // The object that has, or had, this name; null when there is none.
  const catalog::Object* Find(std::string_view name) const;

  // Begins with what a checkpoint has. The first call.
  void Restore(catalog::Inventory inventory, const std::vector<Decision>& decisions);
  // Puts the segments that a block stands for, as Unfold gives them, in its place.
  void OpenBlock(const std::string& name, std::vector<catalog::Object> segments);
  // The timeline was begun by a keeper that knew of no other.
  void BeganBlind(const catalog::Timeline& timeline) { blind_starts_.insert(timeline); }

  std::vector<Decision> Decisions() const;
  catalog::Inventory Take();
  const catalog::Inventory& inventory() const { return inventory_; }
  // For corrections of where objects are. Names and containers must stay as they are.
  catalog::Inventory& mutable_inventory() { return inventory_; }

 private:
  friend struct FactApplier;
  void JudgeBlindStart(const catalog::Timeline& timeline);
  // Makes an object of the inventory known by its names, and shares what it has in common.
  void Index(catalog::Object* object);
  // Lists it in the containers that it says it is in.
  void ListInContainers(catalog::Object* object);

  catalog::Inventory inventory_;
  std::set<catalog::Timeline> blind_starts_;  // begun by a keeper that knew of no other timeline
  // An object that a container lists. Two containers may list the same one, when two keepers were
  // at it at once.
  struct Listed {
    catalog::Object* object = nullptr;
    uint64_t offset = 0;
    std::optional<Time> rewrapped;  // as it was then: the container has the bytes from before
  };
  // By all names that an object has had. It holds them itself, and stays where it is.
  absl::flat_hash_map<std::string_view, catalog::Object*> by_name_;
  std::unordered_map<std::string, std::vector<Listed>> parts_;  // of containers, by their names
  using Matter = Decision::Matter;
  struct Decided {
    Time at{0};
    std::string writer;
  };
  std::map<std::pair<const catalog::Object*, Matter>, Decided> decisions_;  // that count
  // Who last found a copy damaged or healed it, by object and store.
  std::map<std::pair<const catalog::Object*, std::string>, Decided> conditions_;
  catalog::SharedPool<std::string> texts_;
  catalog::SharedPool<std::vector<std::string>> lists_;
  catalog::SharedPool<std::set<std::string>> sets_;
};

}  // namespace ledger

// An object store in memory with the faults that the simulator draws, and a process's view of it.
// Calls that only read may come from several threads; everything else comes from one.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "model_network.h"
#include "stores/store.h"
#include "stores/testing/manual_time.h"
#include "stores/testing/memory_store.h"

namespace keeper_sim {

struct StoreFaults {
  bool down = false;
  bool slow = false;  // calls take time, and some run into their deadline
  bool full = false;
  std::optional<uint64_t> capacity_bytes;  // deleting makes room
  bool late = false;                       // listings lack the last half minute's changes
  bool lying = false;                      // writes are acknowledged and dropped
};

// Of a remote store. All calls of all keepers run one after another, so 20 ms here are as much as
// 300 ms with sixteen at a time.
struct StoreLink {
  base::Duration latency{0};
  uint64_t bytes_per_second = 1;
};

class Bucket {
 public:
  explicit Bucket(stores::ManualClock& time)
      : time_(time), objects_(std::make_unique<stores::MemoryStore>(time)) {}

  StoreFaults faults;
  std::optional<StoreLink> link;

  void Flip(const std::string& name, uint64_t bit);
  void Remove(const std::string& name);
  void Empty();
  void SwapWith(Bucket& other);

  // The truth, whatever the faults.
  std::vector<stores::ObjectInfo> List() const;
  bool Has(const std::string& name) const;
  // Whether a log or a checkpoint names this object.
  bool HasRecordOf(const std::string& name) const;
  uint64_t UsedBytes() const;
  // Whether it still holds an object with a flipped bit.
  bool has_flipped() const { return !flipped_.empty(); }
  // Whether it ever lost or changed anything.
  bool was_damaged() const { return was_damaged_; }
  uint64_t deletions() const { return deletions_; }  // by keepers

 private:
  friend class BucketView;
  struct Change {
    base::Duration at{0};
    bool deleted = false;
    uint64_t bytes = 0;  // of what was deleted
  };
  stores::Deadline Soon() const { return stores::Deadline::In(time_, std::chrono::hours(1)); }

  stores::ManualClock& time_;
  std::unique_ptr<stores::MemoryStore> objects_;
  std::map<std::string, Change> changes_;  // the last creation or deletion of each name
  std::set<std::string> flipped_;
  bool was_damaged_ = false;
  uint64_t deletions_ = 0;
  uint64_t slow_calls_ = 0;
};

class BucketView final : public stores::Store {
 public:
  struct Options {
    Gate gate;
    std::function<bool()> may_take_time;  // whether a slow store may move the clock in this call
    std::string location;
    bool sees_faults = true;
    const base::Clock* own_clock = nullptr;  // if set, the store reports its skew against it
  };
  // `bucket` outlives it.
  BucketView(Bucket& bucket, Options options) : bucket_(bucket), options_(std::move(options)) {}

  absl::Status Put(std::string_view name, const stores::Content& content,
                   const stores::Deadline& deadline) override;
  absl::Status Replace(std::string_view name, std::string_view bytes,
                       const stores::Deadline& deadline) override;
  absl::Status Get(std::string_view name, uint64_t offset, uint64_t length, vault::Sink& sink,
                   const stores::Deadline& deadline) override;
  absl::StatusOr<uint64_t> Stat(std::string_view name, const stores::Deadline& deadline) override;
  absl::StatusOr<std::vector<stores::ObjectInfo>> List(const stores::ListRequest& request,
                                                       const stores::Deadline& deadline) override;
  absl::Status Delete(std::string_view name, const stores::Deadline& deadline) override;
  absl::StatusOr<stores::Description> Describe(const stores::Deadline& deadline) override;
  std::string Location() override { return options_.location; }
  stores::Traits traits() override { return {.remote = bucket_.link.has_value()}; }
  absl::StatusOr<uint64_t> Sweep(base::Duration older_than,
                                 const stores::Deadline& deadline) override;

 private:
  StoreFaults faults() const { return options_.sees_faults ? bucket_.faults : StoreFaults(); }
  absl::Status Reach(uint64_t bytes = 0);
  absl::Status Store(std::string_view name, uint64_t bytes,
                     const std::function<absl::Status()>& write);

  Bucket& bucket_;
  const Options options_;
};

}  // namespace keeper_sim

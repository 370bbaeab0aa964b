#include "planted.h"

#include <algorithm>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/status.h"
#include "catalog/timetable.h"
#include "stores/decorators.h"
#include "stores/testing/memory_store.h"

namespace keeper_sim {
namespace {

using stores::Deadline;

// Writes go to the store and to a cache; reads see the cache alone.
class WriteCache final : public stores::Decorator {
 public:
  WriteCache(std::unique_ptr<Store> store, const base::Clock& clock)
      : Decorator(std::make_unique<stores::MemoryStore>(clock)), store_(std::move(store)) {}

  absl::Status Put(std::string_view name, const stores::Content& content,
                   const Deadline& deadline) override {
    RETURN_IF_ERROR(store_->Put(name, content, deadline));
    return Decorator::Put(name, content, deadline);
  }
  absl::Status Replace(std::string_view name, std::string_view bytes,
                       const Deadline& deadline) override {
    RETURN_IF_ERROR(store_->Replace(name, bytes, deadline));
    return Decorator::Replace(name, bytes, deadline);
  }

 private:
  const std::unique_ptr<Store> store_;
};

class GiveUp final : public stores::Decorator {
 public:
  using Decorator::Decorator;
  absl::Status Put(std::string_view name, const stores::Content& content,
                   const Deadline& deadline) override {
    if (failure_.ok()) failure_ = Decorator::Put(name, content, deadline);
    return failure_;
  }

 private:
  absl::Status failure_;
};

void ShareRecipients(catalog::Inventory* inventory) {
  std::set<std::string> all;
  for (const catalog::Object& object : inventory->objects) {
    all.insert(object.recipients.begin(), object.recipients.end());
  }
  for (catalog::Object& object : inventory->objects) {
    if (!object.recipients.empty()) object.recipients = std::vector(all.begin(), all.end());
  }
}

// No revision is then younger than a later one is said to be.
void BelieveDates(catalog::Inventory* inventory) {
  for (const catalog::Timeline& timeline : inventory->timelines) {
    const catalog::Timetable times(*inventory, timeline);
    const auto backdate = [&](int64_t revision, catalog::Seen* seen) {
      for (int64_t later = revision + 1; later <= times.newest_revision(); ++later) {
        seen->to = std::min(seen->to, times.Of(later).to);
      }
      seen->from = std::min(seen->from, seen->to);
    };
    for (catalog::Object& object : inventory->objects) {
      if (object.timeline != timeline || object.last_revision == 0) continue;
      backdate(object.last_revision, &object.first_seen);
      backdate(object.last_revision, &object.last_seen);
    }
  }
}

}  // namespace

void Blind(Plant plant, catalog::Inventory* inventory) {
  if (plant == Plant::kIgnoreRecipients) ShareRecipients(inventory);
  if (plant == Plant::kBelieveDates) BelieveDates(inventory);
}

std::unique_ptr<stores::Store> WithWriteCache(std::unique_ptr<stores::Store> store,
                                              const base::Clock& clock) {
  return std::make_unique<WriteCache>(std::move(store), clock);
}
std::unique_ptr<stores::Store> GivingUp(std::unique_ptr<stores::Store> store) {
  return std::make_unique<GiveUp>(std::move(store));
}

bool HoldsData(std::string_view name) { return name.ends_with(".age") || name.ends_with(".seg"); }

}  // namespace keeper_sim

#include "dashboard/overview.h"

#include "base/testing.h"

namespace dashboard {
namespace {

constexpr base::Duration kOneDay = std::chrono::hours(24);
constexpr catalog::Time kNoon = 20'000 * kOneDay + std::chrono::hours(12);

void AddObject(catalog::Inventory* inventory, catalog::Kind kind, catalog::Range revisions,
               int days_ago) {
  catalog::Object& object = inventory->objects.emplace_back();
  object.kind = kind;
  object.name = std::to_string(inventory->objects.size());
  object.timeline = {1, 1};
  object.first_revision = object.compact_revision = revisions.first;
  object.last_revision = revisions.last;
  object.first_seen = object.last_seen = {kNoon - days_ago * kOneDay, kNoon - days_ago * kOneDay};
  object.events = kind == catalog::Kind::kSegment ? 10 : 0;
  object.stores = {"disk"};
}

TEST(RecentDays, TellsAGapFromWhatRetentionThinnedOut) {
  catalog::Inventory inventory{.timelines = {{1, 1}}};
  AddObject(&inventory, catalog::Kind::kFull, {10, 10}, 6);
  AddObject(&inventory, catalog::Kind::kFull, {100, 100}, 4);
  AddObject(&inventory, catalog::Kind::kSegment, {101, 110}, 4);
  AddObject(&inventory, catalog::Kind::kSegment, {111, 120}, 2);
  AddObject(&inventory, catalog::Kind::kFull, {200, 200}, 2);
  AddObject(&inventory, catalog::Kind::kSegment, {201, 210}, 1);

  const std::vector<Day> days = RecentDays(inventory, kNoon);
  ASSERT_EQ(days.size(), 30);
  std::vector<std::string_view> week;
  for (size_t i = 23; i < 30; ++i) week.push_back(days[i].state);
  EXPECT_THAT(week, testing::ElementsAre("snapshots", "none", "continuous", "continuous", "gap",
                                         "continuous", "none"));
}

}  // namespace
}  // namespace dashboard

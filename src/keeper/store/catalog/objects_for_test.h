// Objects in each state, and readers of results, for the tests of this folder. Any thread.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "catalog/bundles.h"
#include "catalog/calendar.h"  // later, its kHour and kDay would shadow those below
#include "catalog/retention.h"
#include "catalog/suspicion_cause.h"
#include "catalog/test_inventory.h"

namespace catalog {

inline constexpr Timeline kThird{.cluster_id = 0x123, .number = 1};

inline constexpr int64_t kHour = 3600;
inline constexpr int64_t kDay = 24 * kHour;
// 2026-08-10T00:00:00Z, a Monday.
inline constexpr int64_t kMonday = 1'786'320'000;

inline std::vector<std::string> Deleted(const RetentionPlan& plan) {
  std::vector<std::string> names;
  for (const Deletion& deletion : plan.deletions) names.push_back(deletion.name);
  return names;
}

inline std::string WhyKept(const RetentionPlan& plan, const std::string& name) {
  for (const Kept& kept : plan.keeps) {
    if (kept.object->name == name) return kept.why;
  }
  return "not kept";
}

inline Object Named(Object object, const std::string& name) {
  object.name = name;
  return object;
}

// Restores its own revision only.
inline Object Snapshot(const std::string& name, int64_t revision, int64_t seconds) {
  return Named(Full(revision, revision, seconds), name);
}

inline Object OfKind(Kind kind, Object object) {
  object.kind = kind;
  return object;
}

inline Object Drill(const std::string& name, int64_t seconds) {
  return OfKind(Kind::kDrill, Snapshot(name, 0, seconds));
}

inline Object EmptyRollUp(const std::string& name) {
  return OfKind(Kind::kRollUp, Snapshot(name, 0, 1));
}

inline constexpr char kKey1[] = "k8s:enc:aescbc:v1:key1:";
inline constexpr char kKey2[] = "k8s:enc:aescbc:v1:key2:";
inline constexpr char kKey3[] = "k8s:enc:aescbc:v1:key3:";

inline Object Bundle(const std::string& name, int64_t seconds, KeyNames keys, uint64_t files = 30) {
  Object bundle = Named(Full(0, 0, kMonday + seconds), name);
  bundle.kind = Kind::kBundle;
  bundle.host = "cp1";
  bundle.plain_sha256 = name;
  bundle.key_count = files;
  keys.emplace(kNoEncryption);
  bundle.encryptions = keys;
  return bundle;
}

// The `number`th of its writer's log, whatever its date.
inline Object NumberedBundle(int number, int64_t seconds) {
  return OfKind(Kind::kBundle, Snapshot("Z-" + std::to_string(number), 0, seconds));
}

inline Object Incomplete(Object object) {
  object.strain = "/etc/kubernetes does not exist";
  return object;
}

inline Object Doubted(Object object, std::string_view why = "keys are gone") {
  object.suspect = why;
  return object;
}

inline Object Distrusted(Object object) { return Doubted(std::move(object), kDistrusted); }

inline Object OnTimeline(const Timeline& timeline, Object object) {
  object.timeline = timeline;
  return object;
}

inline Object WrittenBy(const std::string& writer, Object object) {
  object.writer = writer;
  return object;
}

inline Object RolledInto(const std::string& roll_up, Object object) {
  object.container = roll_up;
  return object;
}

inline Object Pinned(Object object) {
  object.pinned = true;
  return object;
}

inline Object Pruned(Object object) {
  object.pruned = true;
  return object;
}

inline Object Damaged(Object object) {
  object.damaged = object.stores;
  return object;
}

inline Object Unstored(Object object) {
  object.stores.clear();
  return object;
}

// After kFirst, the timelines are in the order in which the objects name them.
inline Inventory WithTimelines(const std::vector<Object>& objects) {
  Inventory inventory = Of(objects);
  for (const Object& object : objects) {
    if (std::ranges::count(inventory.timelines, object.timeline) == 0) {
      inventory.timelines.push_back(object.timeline);
    }
  }
  return inventory;
}

// Separated by blanks.
inline std::string NamesOf(const std::vector<const Object*>& objects) {
  std::string names;
  for (const Object* object : objects) names += (names.empty() ? "" : " ") + object->name;
  return names;
}

}  // namespace catalog

#include "changes/sizes.h"

#include <algorithm>
#include <chrono>
#include <nlohmann/json.hpp>
#include <utility>

#include "kube/names.h"
#include "text/escape.h"

namespace changes {
namespace {

constexpr int64_t kSamplesMax = 32;
constexpr size_t kSizesListed = 50;

}  // namespace

std::vector<const catalog::Object*> SampleSnapshots(const catalog::Inventory& inventory) {
  std::vector<const catalog::Object*> all;
  for (const catalog::Object& object : inventory.objects) {
    if (object.kind == catalog::Kind::kFull && catalog::Usable(object)) all.push_back(&object);
  }
  std::ranges::stable_sort(all, {}, [](const catalog::Object* one) { return one->last_seen.to; });
  if (all.empty()) return all;

  // The first of each slot. Slots double in width, so a wider one begins with a narrower one's.
  base::Duration width = std::chrono::seconds(1);
  while ((all.back()->last_seen.to - all.front()->last_seen.to) / width > kSamplesMax) width *= 2;
  std::vector<const catalog::Object*> samples;
  for (const catalog::Object* snapshot : all) {
    if (samples.empty() || snapshot == all.back() ||
        snapshot->last_seen.to / width != samples.back()->last_seen.to / width) {
      samples.push_back(snapshot);
    }
  }
  return samples;
}

void SizeCounter::Add(const Event& record) {
  const std::optional<kube::ObjectKey> object = kube::ParseKey(record.kv.key);
  std::string resource = "(other keys)", ns = "(no namespace)";
  if (object.has_value()) {
    const bool custom =
        !object->group.empty() && kube::BuiltinResource(object->group, object->resource) == nullptr;
    resource = custom ? object->resource + "." + object->group : object->resource;
    if (!object->ns.empty()) ns = object->ns;
  }

  const size_t hash = std::hash<std::string_view>()(record.kv.key);
  const auto previous = live_.extract(hash);
  const uint64_t bytes = record.kv.key.size() + record.kv.value.size();
  if (!record.deleted) live_.emplace(hash, bytes);
  for (Size* size : {&resources_[resource], &namespaces_[ns]}) {
    if (!previous.empty()) *size = {size->keys - 1, size->bytes - previous.mapped()};
    if (!record.deleted) *size = {size->keys + 1, size->bytes + bytes};
  }
}

nlohmann::json SizeCounter::ToJson() const {
  const auto largest = [](const Sizes& sizes) {
    std::vector<std::pair<std::string, Size>> sorted(sizes.begin(), sizes.end());
    std::ranges::stable_sort(sorted, std::greater(),
                             [](const auto& one) { return one.second.bytes; });
    Sizes listed;
    for (const auto& [name, size] : sorted) {
      if (size.keys == 0) continue;
      Size& sum = listed[listed.size() < kSizesListed ? text::Escape(name) : "(others)"];
      sum = {sum.keys + size.keys, sum.bytes + size.bytes};
    }
    nlohmann::json out = nlohmann::json::object();
    for (const auto& [name, size] : listed)
      out[name] = {{"keys", size.keys}, {"bytes", size.bytes}};
    return out;
  };
  return {{"resources", largest(resources_)}, {"namespaces", largest(namespaces_)}};
}

}  // namespace changes

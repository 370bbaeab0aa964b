#include "ledger/heads.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "base/status.h"
#include "ledger/names.h"

namespace ledger {

std::string HeadName(const Place& place, uint64_t generation) {
  return generation == 0 ? HeadName(place)
                         : fmt::format("{}head-{:016x}.json", LogFolder(place), generation);
}

std::optional<uint64_t> HeadGeneration(std::string_view name) {
  constexpr std::string_view kBegin = "head-", kEnd = ".json";
  const std::string_view file = name.substr(name.rfind('/') + 1);
  if (file == "head.json") return 0;
  uint64_t generation = 0;
  const bool numbered = file.size() == kBegin.size() + 16 + kEnd.size() &&
                        file.starts_with(kBegin) && file.ends_with(kEnd) &&
                        base::ParseHex16(file.substr(kBegin.size(), 16), &generation);
  if (!numbered || generation == 0 || generation > UINT32_MAX) return std::nullopt;
  return generation;
}

uint64_t NewestHeadGeneration(const std::vector<std::string>& names) {
  uint64_t newest = 0;
  for (const std::string& name : names) newest = std::max(newest, HeadGeneration(name).value_or(0));
  return newest;
}

absl::StatusOr<uint64_t> ListHeadGeneration(stores::Store& store, const Place& place,
                                            const stores::Deadline& deadline) {
  std::vector<std::string> names;
  RETURN_IF_ERROR(stores::ForEachObject(store, LogFolder(place) + "head-", deadline,
                                        [&](const stores::ObjectInfo& object) {
                                          names.push_back(object.name);
                                          return absl::OkStatus();
                                        }));
  return NewestHeadGeneration(names);
}

StoredHead ReadNewestHead(stores::Store& store, const Place& place, uint64_t generation,
                          const std::vector<vault::VerifyingKey>& trusted,
                          const NextDeadline& deadline) {
  const auto read = [&](uint64_t of) {
    auto bytes = stores::GetBytes(store, HeadName(place, of), kHeadBytesMax, deadline());
    absl::StatusOr<Head> head = bytes.ok() ? DecodeHead(place, *bytes, trusted) : bytes.status();
    return StoredHead{of, std::move(bytes), std::move(head)};
  };
  StoredHead newest = read(generation);
  while (newest.head.ok() && newest.head->number / kHeadsOfName > newest.generation)
    newest = read(newest.head->number / kHeadsOfName);
  if (newest.generation == 0 || !newest.head.ok()) return newest;

  // See WriteHead.
  StoredHead first = read(0);
  first.generation = newest.generation;
  return first.head.ok() && first.head->number > newest.head->number ? first : newest;
}

absl::Status WriteHead(stores::Store& store, const Place& place, uint64_t number,
                       std::string_view bytes, const stores::Deadline& deadline) {
  const auto replace = [&](uint64_t generation) {
    return store.Replace(HeadName(place, generation), bytes, deadline);
  };
  const uint64_t generation = number / kHeadsOfName;
  absl::Status written = replace(generation);
  if (generation > 0 && written.ok() && number % kHeadsOfName == 0)
    written = replace(generation - 1);
  // A bucket's policy may let only `head.json` be overwritten.
  if (generation > 0 && absl::IsAlreadyExists(written)) written = replace(0);
  // One that lets nothing be keeps each name's first head. Readers accept records beyond it.
  return absl::IsAlreadyExists(written) ? absl::OkStatus() : written;
}

}  // namespace ledger

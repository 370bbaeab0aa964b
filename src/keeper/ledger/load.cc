#include "ledger/load.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "absl/functional/function_ref.h"
#include "base/status.h"
#include "ledger/gatherer.h"
#include "ledger/names.h"

namespace ledger {
namespace {

// One copy of a log.
struct FoundCopy {
  size_t store = 0;                  // place in the list of stores
  std::vector<std::string> objects;  // of the log's folder
  uint64_t last_listed = 0;          // the newest record that a chunk's name speaks of
  uint64_t records = 0;              // that could be read
};
struct FoundLog {
  Place place;
  std::vector<FoundCopy> copies;
};

// Calls `visit` with the range and the bytes of each chunk that a log may begin with, until it
// returns true.
absl::Status ForEachFirstChunk(
    stores::Store& store, const std::vector<std::string>& names, const stores::Deadline& deadline,
    absl::FunctionRef<bool(const SeqRange&, std::string_view bytes)> visit) {
  for (const std::string& name : names) {
    const auto range = ChunkRange(name);
    if (!range.has_value() || range->first != 1) continue;
    const auto bytes = stores::GetBytes(store, name, kChunkBytesMax, deadline);
    if (absl::IsNotFound(bytes.status())) continue;  // merged into a larger one meanwhile
    RETURN_IF_ERROR(bytes.status());
    if (visit(*range, *bytes)) return absl::OkStatus();
  }
  return absl::OkStatus();
}

// The key that a log's first record names, taken on trust.
absl::StatusOr<vault::VerifyingKey> KeyNamedBy(stores::Store& store, const Place& place,
                                               const std::vector<std::string>& names,
                                               const stores::Deadline& deadline) {
  absl::StatusOr<vault::VerifyingKey> key =
      base::MakeStatus(absl::StatusCode::kNotFound, "{}: the log names no key", place.Folder());
  RETURN_IF_ERROR(
      ForEachFirstChunk(store, names, deadline, [&](const SeqRange&, std::string_view bytes) {
        const auto record = DecodeLine(bytes.substr(0, bytes.find('\n')), place.Folder());
        if (!record.ok()) {
          key = record.status();
          return false;
        }
        const auto* opened = std::get_if<Opened>(&record->fact);
        if (opened != nullptr) key = vault::VerifyingKey::Parse(opened->public_key);
        return opened != nullptr;
      }));
  return key;
}

// What a log's first record says; the end of time where it cannot be read.
struct Beginning {
  Time at = Time::max();
  std::optional<catalog::Timeline> follows;
};

// When each timeline began: by the clocks of those who said so first, and after the one it follows,
// whatever they said.
std::map<catalog::Timeline, Time> Order(
    const std::vector<std::pair<catalog::Timeline, Beginning>>& logs) {
  std::map<catalog::Timeline, Time> began;
  std::map<catalog::Timeline, catalog::Timeline> follows;
  for (const auto& [timeline, beginning] : logs) {
    const auto known = began.emplace(timeline, beginning.at).first;
    known->second = std::min(known->second, beginning.at);
    if (beginning.follows.has_value()) follows.emplace(timeline, *beginning.follows);
  }
  // Each round sets one more of a chain right; logs that contradict each other end it too.
  for (size_t round = 0; round < follows.size(); ++round) {
    for (const auto& [timeline, before] : follows) {
      const auto earlier = began.find(before);
      if (earlier == began.end() || earlier->second == Time::max()) continue;
      Time& own = began.at(timeline);
      own = std::max(own, earlier->second + Time(1));
    }
  }
  return began;
}

class Loader {
 public:
  Loader(base::Clock& clock, const std::vector<ReadableStore>& stores, const std::string& cluster,
         const LoadOptions& options)
      : clock_(clock),
        stores_(stores),
        cluster_(cluster),
        options_(options),
        failures_(stores.size()),
        gatherer_(cluster) {}

  absl::StatusOr<Catalog> Run() {
    for (size_t store = 0; store < stores_.size(); ++store) failures_[store] = FindLogs(store);
    for (FoundLog* log : InOrder()) Read(*log);

    std::string reasons;
    for (size_t store = 0; store < stores_.size(); ++store) {
      if (failures_[store].ok()) continue;
      reasons += fmt::format("{}{}: {}", reasons.empty() ? "" : "; ", stores_[store].name,
                             base::Message(failures_[store]));
      catalog_.unreadable.emplace_back(stores_[store].name, failures_[store]);
    }
    if (catalog_.unreadable.size() == stores_.size()) {
      return base::MakeStatus(absl::StatusCode::kUnavailable, "no store can be read: {}", reasons);
    }
    catalog_.logs = logs_.size();
    for (const auto& [folder, log] : logs_) SayWhoIsBehind(folder, log);
    catalog_.inventory = gatherer_.Finish(&catalog_.findings);
    return std::move(catalog_);
  }

 private:
  stores::Deadline Soon() const {
    return stores::Deadline::In(clock_, options_.timeout, options_.cancelled);
  }

  absl::Status FindLogs(size_t store) {
    return stores::ForEachObject(
        *stores_[store].store, cluster_ + "/", Soon(), [&](const stores::ObjectInfo& object) {
          const auto place = Place::OfName(object.name);
          if (!place.has_value() || !object.name.starts_with(LogFolder(*place))) {
            return absl::OkStatus();
          }
          FoundLog& log = logs_[place->Folder()];
          log.place = *place;
          if (log.copies.empty() || log.copies.back().store != store) {
            log.copies.push_back({.store = store});
          }
          FoundCopy& copy = log.copies.back();
          const auto range = ChunkRange(object.name);
          if (range.has_value()) copy.last_listed = std::max(copy.last_listed, range->last);
          copy.objects.push_back(object.name);
          return absl::OkStatus();
        });
  }

  // Timelines are listed in the order of their beginnings, and the logs of one in that of their
  // writers' ids.
  std::vector<FoundLog*> InOrder() {
    std::vector<FoundLog*> logs;
    for (auto& [folder, log] : logs_) logs.push_back(&log);
    if (logs.size() < 2) return logs;
    std::vector<std::pair<catalog::Timeline, Beginning>> beginnings;
    for (const FoundLog* log : logs)
      beginnings.emplace_back(log->place.timeline, BeginningOf(*log));
    const std::map<catalog::Timeline, Time> began = Order(beginnings);
    std::stable_sort(logs.begin(), logs.end(), [&](const FoundLog* a, const FoundLog* b) {
      return began.at(a->place.timeline) < began.at(b->place.timeline);
    });
    return logs;
  }

  // Where it cannot be read, that is said when the whole log is.
  Beginning BeginningOf(const FoundLog& log) const {
    for (const FoundCopy& copy : log.copies) {
      if (!failures_[copy.store].ok()) continue;
      const stores::Deadline deadline = Soon();
      const Trust trust = Trusted(log.place, copy, deadline);
      std::optional<Beginning> beginning;
      ForEachFirstChunk(*stores_[copy.store].store, copy.objects, deadline,
                        [&](const SeqRange& range, std::string_view bytes) {
                          const auto chunk = DecodeChunk(log.place, bytes, range, {}, trust.keys);
                          if (!chunk.ok()) return false;
                          const Record& first = chunk->records.front();
                          beginning = {.at = first.at};
                          if (const auto* opened = std::get_if<Opened>(&first.fact)) {
                            beginning->follows = catalog::Timeline::Parse(opened->follows);
                          }
                          return true;
                        })
          .IgnoreError();
      if (beginning.has_value()) return *beginning;
    }
    return {};
  }

  // The copy with the most records is read first: where two copies differ, the longer one counts.
  void Read(FoundLog& log) {
    std::stable_sort(
        log.copies.begin(), log.copies.end(),
        [](const FoundCopy& a, const FoundCopy& b) { return a.last_listed > b.last_listed; });
    std::optional<Time> last_record;
    LogReader reader(log.place, [&](Record record) {
      last_record = record.at;
      gatherer_.Take(log.place, std::move(record));
    });
    for (FoundCopy& copy : log.copies) {
      if (failures_[copy.store].ok()) failures_[copy.store] = ReadCopy(reader, copy);
    }
    if (last_record.has_value()) Signed(log.place, *last_record);
  }

  struct Trust {
    std::vector<vault::VerifyingKey> keys;
    std::string finding;  // where a key is believed that only the log itself names
  };
  Trust Trusted(const Place& place, const FoundCopy& copy, const stores::Deadline& deadline) const {
    Trust trust{.keys = options_.trusted, .finding = ""};
    if (!options_.trust_any_signer) return trust;
    const auto key = KeyNamedBy(*stores_[copy.store].store, place, copy.objects, deadline);
    if (key.ok()) {
      trust.keys.push_back(*key);
      trust.finding =
          fmt::format("{}: signed by key {}, believed unseen", place.Folder(), key->Id());
    } else {
      trust.finding = base::Message(key.status());
    }
    return trust;
  }

  absl::Status ReadCopy(LogReader& reader, FoundCopy& copy) {
    const ReadableStore& from = stores_[copy.store];
    const stores::Deadline deadline = Soon();
    const Trust trust = Trusted(reader.place(), copy, deadline);
    if (!trust.finding.empty()) Finding(from, trust.finding);
    ASSIGN_OR_RETURN(const LogCopy read,
                     reader.Read(*from.store, copy.objects, trust.keys, deadline));
    for (const std::string& finding : read.findings) Finding(from, finding);
    copy.records = read.records;
    if (read.head.has_value()) {
      gatherer_.Saw(reader.place(), read.head->watched);
      Signed(reader.place(), read.head->at);
    }
    return absl::OkStatus();
  }

  void Signed(const Place& place, Time at) {
    Time& last = catalog_.last_signed.emplace(place.writer, at).first->second;
    last = std::max(last, at);
  }

  void SayWhoIsBehind(const std::string& folder, const FoundLog& log) {
    std::vector<uint64_t> records(stores_.size());
    for (const FoundCopy& copy : log.copies) records[copy.store] = copy.records;
    const uint64_t most = *std::max_element(records.begin(), records.end());
    for (size_t store = 0; store < stores_.size(); ++store) {
      if (failures_[store].ok() && records[store] < most) {
        catalog_.behind[stores_[store].name].insert(folder);
      }
    }
  }

  void Finding(const ReadableStore& from, const std::string& text) {
    catalog_.findings.push_back(fmt::format("store {}: {}", from.name, text));
  }

  base::Clock& clock_;
  const std::vector<ReadableStore>& stores_;
  const std::string& cluster_;
  const LoadOptions& options_;
  std::map<std::string, FoundLog> logs_;  // by folder
  std::vector<absl::Status> failures_;    // of each store
  Gatherer gatherer_;
  Catalog catalog_;
};

}  // namespace

absl::StatusOr<Catalog> LoadCatalog(base::Clock& clock, const std::vector<ReadableStore>& stores,
                                    const std::string& cluster, const LoadOptions& options) {
  return Loader(clock, stores, cluster, options).Run();
}

}  // namespace ledger

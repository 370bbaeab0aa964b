#include "ledger/load.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "base/sha256.h"
#include "base/status.h"
#include "ledger/gatherer.h"
#include "ledger/locate.h"
#include "ledger/names.h"

namespace ledger {
namespace {

// One copy of a log.
struct FoundCopy {
  size_t store = 0;                  // place in the list of stores
  std::vector<std::string> objects;  // of the log's folder
};
struct FoundLog {
  Place place;
  std::vector<FoundCopy> copies;
};

// So many chunks are tried to learn when a log began.
constexpr int kBeginningChunksMax = 8;

// An acknowledgement is a note on a name that no object has, which older programs can read.
std::string FindingsFolder(const std::string& cluster) { return cluster + "/findings/"; }
std::string NameOfFinding(const std::string& cluster, const std::string& finding) {
  return FindingsFolder(cluster) + base::DigestToHex(base::Sha256(finding));
}

// The key that the first record of a chunk names, unchecked.
std::optional<vault::VerifyingKey> KeyNamedByOpening(const Place& place, std::string_view bytes) {
  const auto record = DecodeLine(bytes.substr(0, bytes.find('\n')), place.Folder());
  const auto* opened = record.ok() ? std::get_if<Opened>(&record->fact) : nullptr;
  if (opened == nullptr) return std::nullopt;
  const auto key = vault::VerifyingKey::Parse(opened->public_key);
  return key.ok() ? std::optional(*key) : std::nullopt;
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
        trusted_(options.trusted),
        failures_(stores.size()),
        listings_(stores.size()),
        gatherer_(cluster) {}

  absl::StatusOr<Catalog> Run() {
    for (size_t store = 0; store < stores_.size(); ++store) failures_[store] = FindLogs(store);
    if (options_.trust_any_signer) {
      for (const auto& [folder, log] : logs_) TrustKeysOf(log);
    }
    for (FoundLog* log : InOrder()) Read(*log);
    catalog_.inventory = gatherer_.Finish(&catalog_.findings);
    Locate();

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
    for (const StoredLog& log : catalog_.stored_logs) SayWhoIsBehind(log);
    std::erase_if(catalog_.findings, [&](const std::string& finding) {
      if (!IsAcknowledged(catalog_, finding)) return false;
      catalog_.acknowledged.push_back(finding);
      return true;
    });
    return std::move(catalog_);
  }

 private:
  stores::Deadline Soon() const {
    return stores::Deadline::In(clock_, options_.timeout, options_.cancelled);
  }

  NextDeadline Deadlines() const {
    return [this] { return Soon(); };
  }

  absl::Status FindLogs(size_t store) {
    return ListAll(*stores_[store].store, cluster_ + "/", Deadlines(),
                   [&](const stores::ObjectInfo& object) {
                     const auto place = Place::OfName(object.name);
                     if (!place.has_value()) return;
                     if (!object.name.starts_with(LogFolder(*place))) {
                       return listings_[store].Add(object);
                     }
                     FoundLog& log = logs_[place->Folder()];
                     log.place = *place;
                     if (log.copies.empty() || log.copies.back().store != store) {
                       log.copies.push_back({.store = store});
                     }
                     log.copies.back().objects.push_back(object.name);
                   });
  }

  // What cannot be read here is said when the whole log is.
  absl::StatusOr<std::string> Peek(const FoundCopy& copy, const std::string& name) const {
    RETURN_IF_ERROR(failures_[copy.store]);
    return stores::GetBytes(*stores_[copy.store].store, name,
                            ChunkRange(name).has_value() ? kChunkBytesMax : kHeadBytesMax, Soon());
  }

  void TrustKeysOf(const FoundLog& log) {
    for (const FoundCopy& copy : log.copies) {
      for (const std::string& name : copy.objects) {
        const auto range = ChunkRange(name);
        if (range.has_value() ? range->first != 1 : name != HeadName(log.place)) continue;
        const auto bytes = Peek(copy, name);
        if (!bytes.ok()) continue;
        const auto key =
            range.has_value() ? KeyNamedByOpening(log.place, *bytes) : KeyNamedByHead(*bytes);
        if (!key.has_value() || std::count(trusted_.begin(), trusted_.end(), *key) > 0) continue;
        if (std::count(options_.revoked.begin(), options_.revoked.end(), *key) > 0) continue;
        trusted_.push_back(*key);
        catalog_.warnings.push_back(
            fmt::format("store {}: {}: signed by key {}, believed unseen: {}",
                        stores_[copy.store].name, log.place.Folder(), key->Id(), key->ToString()));
      }
    }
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

  // By the first intact chunk; where none is, by the head.
  Beginning BeginningOf(const FoundLog& log) const {
    Beginning beginning;
    for (const FoundCopy& copy : log.copies) {
      int tries = 0;
      for (const std::string& name : copy.objects) {
        const auto range = ChunkRange(name);
        if (range.has_value() && ++tries > kBeginningChunksMax) continue;
        const auto bytes = Peek(copy, name);
        if (!bytes.ok()) continue;
        if (!range.has_value()) {
          const auto head = DecodeHead(log.place, *bytes, trusted_);
          if (head.ok()) beginning.at = std::min(beginning.at, head->at);
          continue;
        }
        const auto chunk = DecodeChunk(log.place, *bytes, *range, {}, trusted_);
        if (!chunk.ok()) continue;
        const Record& first = chunk->records.front();
        if (const auto* opened = std::get_if<Opened>(&first.fact)) {
          return {.at = first.at, .follows = catalog::Timeline::Parse(opened->follows)};
        }
        beginning.at = std::min(beginning.at, first.at);
        break;
      }
    }
    return beginning;
  }

  std::unique_ptr<base::File> LocalCopyOf(const Place& place) const {
    if (options_.files == nullptr) return nullptr;
    auto file = options_.files->Open(LocalLogPath(options_.logs_dir, place), {});
    return file.ok() ? *std::move(file) : nullptr;  // most logs are other hosts'
  }

  void Read(FoundLog& log) {
    std::erase_if(log.copies, [&](const FoundCopy& copy) { return !failures_[copy.store].ok(); });
    std::vector<LogSource> sources;
    for (FoundCopy& copy : log.copies) {
      sources.push_back({stores_[copy.store].store.get(), std::move(copy.objects)});
    }
    std::optional<Time> last_record;
    const std::string findings_folder = FindingsFolder(cluster_);
    std::vector<LogCopy> copies =
        ReadLog(log.place, sources,
                {.trusted = trusted_, .deadline = Deadlines(), .local = LocalCopyOf(log.place)},
                [&](Record record) {
                  last_record = record.at;
                  const auto* note = std::get_if<Annotated>(&record.fact);
                  if (note != nullptr && note->name.starts_with(findings_folder)) {
                    catalog_.acknowledgements.insert(note->name);
                  } else {
                    gatherer_.Take(log.place, std::move(record));
                  }
                });
    if (last_record.has_value()) Signed(log.place, *last_record);

    catalog_.stored_logs.push_back({.place = log.place});
    for (size_t i = 0; i < copies.size(); ++i) {
      const size_t store = log.copies[i].store;
      LogCopy& copy = copies[i];
      failures_[store] = copy.failure;
      if (!copy.failure.ok()) continue;
      for (const std::string& finding : copy.findings) Finding(stores_[store], finding);
      if (copy.head.has_value()) {
        gatherer_.Saw(log.place, copy.head->watched);
        Signed(log.place, copy.head->at);
      }
      catalog_.stored_logs.back().copies[stores_[store].name] = std::move(copy);
    }
  }

  void Locate() {
    std::set<std::string> names;
    for (const ReadableStore& store : stores_) names.insert(store.name);
    std::map<std::string, const Listing*> listings;
    for (size_t store = 0; store < stores_.size(); ++store) {
      if (failures_[store].ok()) listings[stores_[store].name] = &listings_[store];
    }
    AdoptRenamedCopies(names, listings, &catalog_.inventory);
    for (size_t store = 0; options_.mark_missing && store < stores_.size(); ++store) {
      if (!failures_[store].ok()) continue;
      failures_[store] = MarkMissingCopies(stores_[store].name, *stores_[store].store,
                                           listings_[store], Deadlines(), &catalog_.inventory);
    }
  }

  void Signed(const Place& place, Time at) {
    Time& last = catalog_.last_signed.emplace(place.writer, at).first->second;
    last = std::max(last, at);
  }

  void SayWhoIsBehind(const StoredLog& log) {
    uint64_t most = 0;
    for (const auto& [store, copy] : log.copies) most = std::max(most, copy.records);
    for (size_t store = 0; store < stores_.size(); ++store) {
      const auto copy = log.copies.find(stores_[store].name);
      if (failures_[store].ok() && (copy == log.copies.end() ? 0 : copy->second.records) < most) {
        catalog_.behind[stores_[store].name].insert(log.place.Folder());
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
  std::vector<vault::VerifyingKey> trusted_;
  std::map<std::string, FoundLog> logs_;  // by folder
  std::vector<absl::Status> failures_;    // of each store
  std::vector<Listing> listings_;         // of each store
  Gatherer gatherer_;
  Catalog catalog_;
};

}  // namespace

Fact Acknowledgement(const std::string& cluster, const std::string& finding) {
  return Annotated{.name = NameOfFinding(cluster, finding), .note = finding};
}

bool IsAcknowledged(const Catalog& catalog, const std::string& finding) {
  return catalog.acknowledgements.contains(NameOfFinding(catalog.inventory.cluster, finding));
}

absl::StatusOr<Catalog> LoadCatalog(base::Clock& clock, const std::vector<ReadableStore>& stores,
                                    const std::string& cluster, const LoadOptions& options) {
  return Loader(clock, stores, cluster, options).Run();
}

}  // namespace ledger

#include "repository/named_records.h"

#include <algorithm>
#include <functional>
#include <map>

#include "base/status.h"
#include "base/time_text.h"
#include "ledger/log_reader.h"

namespace repository {
namespace {

// A daemon that starts names so many in each folder, and later what is added.
constexpr size_t kNewestRecordsMax = 32;
constexpr size_t kRecordTimeBytes = 16;

// Sorts as text. Empty: the name is not ours.
std::string TimeInRecordName(const std::string& name) {
  const std::string file = base::BaseName(name);
  const bool dated = file.size() >= kRecordTimeBytes && file[8] == 'T' && file[15] == 'Z';
  return dated ? file.substr(0, kRecordTimeBytes) : "";
}

// What stands for the record in a listing: a copy of an audit log is replaced by a longer one, so
// for that it is the log's folder. All copies of a diary begin alike.
std::string PlaceOfRecord(const std::string& name) {
  if (name.starts_with(ledger::kVerdictsFolderEnding))
    return name.substr(0, name.rfind('/') + 1 + kRecordTimeBytes);
  return name.starts_with(ledger::kAuditFolderEnding) ? name.substr(0, name.rfind('/') + 1) : name;
}

}  // namespace

absl::StatusOr<std::set<std::string>> ListNewestRecords(const Repository& backups,
                                                        stores::Store& store,
                                                        std::string_view folder) {
  const std::string& cluster = backups.cluster().name;
  std::set<std::string> all;
  const auto add = [&](const stores::ObjectInfo& object) {
    if (!object.name.ends_with(".json") || TimeInRecordName(object.name).empty()) return;
    const std::string name = object.name.substr(cluster.size());
    AddRecordName(folder == ledger::kVerdictsFolderEnding ? PlaceOfRecord(name) : name, &all);
  };
  RETURN_IF_ERROR(ledger::ListAll(store, cluster + std::string(folder), backups.Deadlines(), add));
  std::multimap<std::string, std::string, std::greater<>> by_time;
  for (const std::string& name : all) by_time.emplace(TimeInRecordName(name), name);
  std::set<std::string> newest;
  for (const auto& [time, name] : by_time) {
    if (newest.size() < kNewestRecordsMax) newest.insert(name);
  }
  return newest;
}

void AddRecordName(const std::string& name, std::set<std::string>* names) {
  const auto added = names->insert(name).first;
  names->erase(names->lower_bound(PlaceOfRecord(name)), added);
}

std::vector<std::string> MissingRecords(const RecordSource& source,
                                        const std::set<std::string>& named, catalog::Time since,
                                        catalog::Time until, catalog::Time now) {
  // The keeper that expires them may have a clock that is ahead of this one.
  const catalog::Time kept_from = now - kRecordsKeptFor + std::chrono::days(7);
  const std::string last = base::CompactUtc(until);
  std::vector<std::string> missing;
  for (const std::string_view folder : kNamedFolders) {
    // A diary tells of the silence after it too.
    const catalog::Time from = folder == ledger::kVerdictsFolderEnding ? kept_from : since;
    const std::string first = base::CompactUtc(std::max({from, kept_from, catalog::Time(0)}));
    std::set<std::string> wanted;
    for (const std::string& name : named) {
      if (name.starts_with(folder) && TimeInRecordName(name) >= first) AddRecordName(name, &wanted);
    }
    if (wanted.empty()) continue;

    std::map<std::string, std::string> listed;  // the newest time, by place
    const Records none = ReadRecords(source, folder, "", [&](const std::vector<std::string>& all) {
      for (const std::string& name : all) {
        std::string& time = listed[PlaceOfRecord(std::string(folder) + name)];
        time = std::max(time, TimeInRecordName(name));
      }
      return std::vector<std::string>();
    });
    if (none.unlisted.size() == source.stores.size()) continue;
    for (const std::string& name : wanted) {
      const std::string place = PlaceOfRecord(name), time = TimeInRecordName(name);
      // What an audit log lacks begins after its last copy.
      const std::string& has = listed[place];
      if (has < time && (place == name ? time : has) <= last)
        missing.push_back(source.cluster + name);
    }
  }
  return missing;
}

}  // namespace repository

#include "repository/drill_results.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "base/status.h"
#include "base/time_text.h"
#include "ledger/json.h"

namespace repository {
namespace {

constexpr std::string_view kDrillKind = "drill";

}  // namespace

absl::Status RecordDrill(const Repository& backups, const RecordedDrill& drill) {
  nlohmann::json record = {{"began", base::Rfc3339(drill.began)},
                           {"passed", drill.passed},
                           {"rto_ms", MillisecondsOf(drill.rto)},
                           {"revision", drill.revision}};
  if (drill.rpo.has_value()) record["rpo_ms"] = MillisecondsOf(*drill.rpo);
  const std::string name = fmt::format("{}-{:08x}.json", base::CompactUtc(drill.began),
                                       backups.env().random.Next() & 0xffffffff);
  return PutRecord(backups, ledger::kDrillsFolderEnding, kDrillKind, name, record);
}

std::vector<RecordedDrill> ReadDrills(const RecordSource& source, catalog::Time since,
                                      catalog::Time until, std::vector<absl::Status>* failures) {
  const Records records =
      ReadRecords(source, ledger::kDrillsFolderEnding, kDrillKind, since, until);
  failures->insert(failures->end(), records.unlisted.begin(), records.unlisted.end());
  for (const auto& [name, why] : records.unread) failures->push_back(why);
  std::vector<RecordedDrill> drills;
  for (const Record& record : records.read) {
    RecordedDrill drill;
    const absl::Status read = ledger::ReadJsonLine(record.line, [&](ledger::Fields& in) {
      drill = {.began = in.Moment("began"),
               .passed = in.Flag("passed"),
               .rto = ReadMilliseconds(in, "rto_ms").value_or(base::Duration(0)),
               .rpo = ReadMilliseconds(in, "rpo_ms"),
               .revision = in.Revision("revision")};
    });
    if (read.ok()) {
      drills.push_back(drill);
    } else {
      failures->push_back(base::Annotate(read, record.where));
    }
  }
  std::ranges::sort(drills, {}, &RecordedDrill::began);
  return drills;
}

}  // namespace repository

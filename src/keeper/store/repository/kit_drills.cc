#include "repository/kit_drills.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <optional>
#include <utility>

#include "base/status.h"
#include "base/time_text.h"
#include "ledger/json.h"

namespace repository {
namespace {

constexpr std::string_view kKitDrillPrefix = "drill-";
constexpr size_t kKitDrillsReadMax = 16;

}  // namespace

bool IsKitDrill(const std::string& name) {
  return base::BaseName(name).starts_with(kKitDrillPrefix);
}

absl::StatusOr<KitDrill> DecodeKitDrill(std::string_view line) {
  KitDrill drill;
  catalog::Object& object = drill.object;
  object.kind = catalog::Kind::kDrill;
  RETURN_IF_ERROR(ledger::ReadJsonLine(line, [&](ledger::Fields& in) {
    const std::optional<catalog::Timeline> timeline = catalog::Timeline::Parse(in.Text("timeline"));
    if (!timeline.has_value()) in.Fault("`timeline` is no timeline");
    object.timeline = timeline.value_or(catalog::Timeline());
    object.first_revision = object.last_revision = in.Revision("revision");
    object.first_seen = object.last_seen = {in.Moment("began"), in.Moment("ended")};
    object.note = in.Flag("passed") ? "passed" : "failed";
    object.tested = in.SetOfTexts("tested");
    drill.report = in.Text("report");
  }));
  return drill;
}

std::vector<catalog::Object> ReadKitDrills(KitFolders& folders, const ledger::Trusted& trusted) {
  std::vector<std::string> names = folders.Names(kKitDrillPrefix);
  names.erase(names.begin(),
              names.end() - static_cast<ptrdiff_t>(std::min(names.size(), kKitDrillsReadMax)));
  std::vector<catalog::Object> drills;
  for (const KitFile& file : folders.Read(names)) {
    absl::StatusOr<KitDrill> drill = DecodeKitDrill(file.line);
    if (!drill.ok() || !folders.IsSignedBy(file, trusted)) continue;
    drill->object.name = KitFolderName(folders.backups().cluster().name) + file.name;
    drills.push_back(std::move(drill->object));
  }
  // The drills of a cluster say nothing of its imports.
  const std::string& cluster = folders.backups().cluster().name;
  return OwnerOfBackups(cluster) == cluster ? drills : std::vector<catalog::Object>();
}

absl::StatusOr<std::string> ReadKitDrillReport(const Repository& loaded, const std::string& name) {
  KitFolders folders(loaded, loaded.stores());
  for (const KitFile& file : folders.Read({base::BaseName(name)})) {
    if (!folders.IsSignedBy(file, loaded.keys().trusted)) break;
    ASSIGN_OR_RETURN(KitDrill drill, DecodeKitDrill(file.line));
    return std::move(drill.report);
  }
  return absl::DataLossError(name + ": no store has it");
}

absl::StatusOr<std::string> WriteKitDrill(const Repository& backups, const KitDrill& drill) {
  const std::string& cluster = backups.cluster().name;
  if (OwnerOfBackups(cluster) != cluster)
    return absl::FailedPreconditionError("the kit records no drills of imports");
  ASSIGN_OR_RETURN(const WriterKeys keys, LoadWriterKeys(backups.env(), backups.config()));
  const catalog::Object& object = drill.object;
  KitFolders folders(backups);
  ASSIGN_OR_RETURN(
      const std::string name,
      folders.Write(std::string(kKitDrillPrefix) + base::CompactUtc(object.last_seen.from),
                    {{"timeline", object.timeline.Name()},
                     {"revision", object.last_revision},
                     {"began", base::Rfc3339(object.last_seen.from)},
                     {"ended", base::Rfc3339(object.last_seen.to)},
                     {"passed", object.note == "passed"},
                     {"tested", *object.tested},
                     {"report", drill.report}},
                    keys.signing));
  return KitFolderName(cluster) + name;
}

}  // namespace repository

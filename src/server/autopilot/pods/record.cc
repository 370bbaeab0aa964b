#include "pods/record.h"

#include <sstream>
#include <utility>

#include "base/bytes.h"
#include "base/status.h"
#include "pods/json_fields.h"

namespace pods {
namespace {

using Json = nlohmann::json;

std::string MembersText(const std::map<uint64_t, int>& members) {
  std::string text;
  for (const auto& [id, ordinal] : members) text += fmt::format("{} {:x}\n", ordinal, id);
  return text;
}

}  // namespace

std::string EncodeAdmission(const Admission& admission) {
  return fmt::format("{} {}", admission.epoch, admission.pod_uid);
}

Admission DecodeAdmission(const std::string& text) {
  Admission admission;
  std::istringstream(text) >> admission.epoch >> admission.pod_uid;
  return admission;
}

Record Updated(Record record, const Names& names, uint64_t cluster_id,
               const cluster::Membership::View& view) {
  record.cluster_id = cluster_id;
  record.served = true;
  record.survivor.clear();  // it must not wait for a later loss of the quorum
  // A view may be behind, but a removal is final.
  std::erase_if(record.members, [&](const auto& one) { return view.removed.contains(one.first); });
  for (const auto& [id, member] : view.members) {
    if (const std::optional<int> ordinal = names.OrdinalOf(member)) record.members[id] = *ordinal;
  }
  return record;
}

std::string EncodeRecord(const Names& names, const Record& record) {
  // It has none of the release's labels, by which tools such as Argo CD would prune it.
  Json json = {{"apiVersion", "v1"},
               {"kind", "ConfigMap"},
               {"metadata", {{"name", names.Record()}}},
               {"data",
                {{"cluster", base::IdToHex(record.cluster_id)},
                 {"restored", record.restored},
                 {"served", record.served ? "true" : "false"},
                 {"members", MembersText(record.members)},
                 {"position", std::to_string(record.position)},
                 {"epoch", std::to_string(record.epoch)}}}};
  if (!record.version.empty()) {
    json["metadata"]["resourceVersion"] = record.version;
    json["metadata"]["annotations"][kSurvivorAnnotation] =
        record.survivor.empty() ? Json() : Json(record.survivor);
  }
  return json.dump(-1, ' ', false, Json::error_handler_t::replace);
}

absl::StatusOr<Record> DecodeRecord(std::string_view config_map) {
  const Json json = Json::parse(config_map, nullptr, /*allow_exceptions=*/false);
  const std::string served = TextAt(json, {"data", "served"});
  Record record{.restored = TextAt(json, {"data", "restored"}),
                .served = served == "true",
                .survivor = TextAt(json, {"metadata", "annotations", kSurvivorAnnotation}),
                .version = TextAt(json, {"metadata", "resourceVersion"})};
  const std::string members = TextAt(json, {"data", "members"});
  std::istringstream words(members);
  int ordinal = 0;
  uint64_t id = 0;
  while (words >> std::dec >> ordinal >> std::hex >> id && ordinal >= 0 && ordinal < kPodsMax)
    record.members[id] = ordinal;
  const std::string position = TextAt(json, {"data", "position"});
  std::istringstream(position) >> record.position;
  const std::string epoch = TextAt(json, {"data", "epoch"});
  std::istringstream(epoch) >> record.epoch;
  if (!base::ParseHexId(TextAt(json, {"data", "cluster"}), &record.cluster_id) ||
      (served != "true" && served != "false") || MembersText(record.members) != members ||
      std::to_string(record.position) != position || std::to_string(record.epoch) != epoch ||
      record.version.empty()) {
    return absl::DataLossError(
        "it is not a record that a pod wrote. Undo the edit; or delete it, but only if the volumes "
        "still have the data");
  }
  return record;
}

}  // namespace pods

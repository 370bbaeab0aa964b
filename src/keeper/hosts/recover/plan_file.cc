#include "recover/plan_file.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>
#include <utility>

#include "base/bytes.h"
#include "base/files.h"
#include "base/status.h"
#include "restore/destination.h"
#include "restore/members.h"

namespace recover {
namespace {

// Empty where `object` has no such string.
std::string PlanString(const nlohmann::json& object, const std::string& name) {
  const auto found = object.find(name);
  return found != object.end() && found->is_string() ? found->get<std::string>() : std::string();
}

int64_t PlanNumber(const nlohmann::json& object, const std::string& name) {
  const auto found = object.find(name);
  return found != object.end() && found->is_number_integer() ? found->get<int64_t>() : 0;
}

}  // namespace

nlohmann::json RestorationJson(const Restoration& restoration) {
  nlohmann::json json = {
      {"cluster", restoration.cluster},   {"timeline", restoration.timeline.Name()},
      {"revision", restoration.revision}, {"bump_to", restoration.bump_to},
      {"token", restoration.token},       {"initial_cluster", restoration.initial_cluster}};
  if (restoration.state != 0) json["state"] = fmt::format("{:016x}", restoration.state);
  return json;
}

std::string OldDataName(const Restoration& restoration) {
  return std::string(restore::kOldDataPrefix) + base::BaseName(restoration.token);
}

absl::StatusOr<PlanFile> ParsePlan(std::string_view text) {
  if (text.size() > kPlanBytesMax) return absl::InvalidArgumentError("it is larger than 1 MiB");
  const nlohmann::json json = nlohmann::json::parse(text, nullptr, /*allow_exceptions=*/false);
  if (!json.is_object()) return absl::InvalidArgumentError("it is not a JSON object");
  const auto timeline = catalog::Timeline::Parse(PlanString(json, "timeline"));
  PlanFile plan{.restoration = {.cluster = PlanString(json, "cluster"),
                                .timeline = timeline.value_or(catalog::Timeline()),
                                .revision = PlanNumber(json, "revision"),
                                .bump_to = PlanNumber(json, "bump_to"),
                                .token = PlanString(json, "token"),
                                .initial_cluster = PlanString(json, "initial_cluster")}};
  const bool has_state = !json.contains("state") ||
                         base::ParseHex16(PlanString(json, "state"), &plan.restoration.state);
  const Restoration& agreed = plan.restoration;
  for (const auto& [name, valid] :
       {std::pair("state", has_state), std::pair("timeline", timeline.has_value()),
        std::pair("revision", agreed.revision > 0), std::pair("bump_to", agreed.bump_to > 0),
        std::pair("token", !agreed.token.empty())}) {
    if (valid) continue;
    return base::MakeStatus(absl::StatusCode::kInvalidArgument, "\"{}\" is missing or invalid",
                            name);
  }

  ASSIGN_OR_RETURN(const auto members, restore::ParseMembers(agreed.initial_cluster));
  const auto hosts = json.find("hosts");
  for (const cluster::Member& member : members) {
    // Plans of earlier releases have one data directory for all.
    const nlohmann::json& host =
        hosts != json.end() && hosts->contains(member.name) ? hosts->at(member.name) : json;
    plan.members.push_back({.name = member.name,
                            .peer_urls = member.peer_urls,
                            .data_dir = PlanString(host, "data_dir"),
                            .wal_dir = PlanString(host, "wal_dir"),
                            .owner = PlanString(host, "owner")});
  }
  return plan;
}

}  // namespace recover

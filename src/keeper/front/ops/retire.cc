#include "ops/retire.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "base/status.h"
#include "base/time_text.h"

namespace ops {
namespace {

std::string KeeperChoices(const std::vector<agent::KeeperState>& keepers) {
  std::string text;
  for (const agent::KeeperState& keeper : keepers) {
    text += fmt::format("{}{} ({}, {})", text.empty() ? "" : ", ", keeper.Name(), keeper.writer,
                        keeper.StateText());
  }
  return text.empty() ? "none" : text;
}

}  // namespace

absl::StatusOr<RetireResult> Retire(const Context& context, const std::string& keeper) {
  const auto backups = repository::Repository::Of(context.env, context.config, context.cluster);
  const auto source = repository::OpenRecords(backups, context.trust_any_signer);
  if (!source.ok()) return WithExit(kKey, source.status());
  const catalog::Time now = context.env.clock.Wall();
  const repository::KeeperRecords records = repository::ReadLastVerdicts(*source, now);
  if (!records.unlisted.empty() && records.unlisted.size() == source->stores.size())
    return WithExit(kUnreachable, records.unlisted.front());
  for (const absl::Status& failure : records.unlisted)
    context.messages.Warn(std::string(base::Message(failure)));

  const std::vector<agent::KeeperState> all = agent::KeepersNow(records.keepers, now);
  std::vector<agent::KeeperState> named = all;
  std::erase_if(named, [&](const agent::KeeperState& one) {
    return !keeper.empty() && one.host != keeper && one.writer != keeper;
  });
  if (!keeper.empty() && named.empty()) {
    return Failure(kUsage, fmt::format("{} has no keeper `{}`; its keepers: {}",
                                       context.cluster.name, keeper, KeeperChoices(all)));
  }
  RetireResult result{.retired = named};
  std::erase_if(result.retired, [](const agent::KeeperState& one) { return one.Runs(); });
  if (!keeper.empty() && result.retired.empty()) {
    return Failure(kUnsafe, fmt::format("the keeper `{}` recorded a verdict in the last 3 minutes: "
                                        "stop it, or wait until it is silent",
                                        keeper));
  }
  if (keeper.empty() && result.retired.size() > 1) {
    return Failure(kUsage, fmt::format("several keepers do not run: give --keeper with one of {}",
                                       KeeperChoices(result.retired)));
  }
  for (const agent::KeeperState& one : result.retired)
    RETURN_IF_ERROR(repository::RecordRetirement(backups, one.writer, one.at));
  return result;
}

nlohmann::json ToJson(const agent::KeeperState& keeper) {
  nlohmann::json out = {{"id", keeper.writer},
                        {"host", keeper.host},
                        {"state", keeper.StateText()},
                        {"at", base::Rfc3339(keeper.at)},
                        {"risks", nlohmann::json::array()}};
  if (!keeper.Runs()) return out;
  for (const repository::Cause& cause : keeper.causes) out["risks"].push_back(cause.text);
  if (keeper.rpo.has_value())
    out["rpo_seconds"] = std::chrono::duration<double>(*keeper.rpo).count();
  return out;
}

nlohmann::json ToJson(const RetireResult& result) {
  nlohmann::json retired = nlohmann::json::array();
  for (const agent::KeeperState& keeper : result.retired) retired.push_back(ToJson(keeper));
  return {{"retired", retired}};
}

}  // namespace ops

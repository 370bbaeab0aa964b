#include "agent/daemon_files.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <string_view>

#include "agent/state_file.h"
#include "base/files.h"
#include "base/status.h"

namespace agent {
namespace {

constexpr std::string_view kProblemsFile = "problems.json";
constexpr std::string_view kDrillFile = "drill.json";
constexpr std::string_view kTestedFile = "tested.json";
constexpr std::string_view kVerifyFile = "verify.json";
constexpr std::string_view kVerifiedByHandFile = "verified.json";
constexpr std::string_view kRollUpsFile = "roll-ups.json";

std::string BesideState(const std::string& state_dir, const std::string& cluster,
                        std::string_view name) {
  return base::JoinPath(base::DirName(StatePath(state_dir, cluster)), name);
}

absl::Status SaveJsonFile(repository::Environment env, const std::string& path,
                          const nlohmann::json& value) {
  const std::string text = value.dump(-1, ' ', true, nlohmann::json::error_handler_t::replace);
  return base::WriteFileAtomically(env.files, path, text + "\n", 0600);
}

// Always an object.
nlohmann::json LoadJsonFile(repository::Environment env, const std::string& path) {
  const nlohmann::json value = nlohmann::json::parse(base::ReadFile(env.files, path).value_or(""),
                                                     nullptr, /*allow_exceptions=*/false);
  return value.is_object() ? value : nlohmann::json::object();
}

std::optional<base::Duration> NanosecondsIn(const nlohmann::json& object, const char* name) {
  const auto found = object.find(name);
  if (found == object.end() || !found->is_number_integer()) return std::nullopt;
  const auto count = found->get<int64_t>();
  return count < 0 ? std::nullopt : std::optional(base::Duration(count));
}

std::set<std::string> TextsIn(const nlohmann::json& object, const char* name) {
  std::set<std::string> texts;
  for (const nlohmann::json& one : object.value(name, nlohmann::json::array())) {
    if (one.is_string()) texts.insert(one.get<std::string>());
  }
  return texts;
}

}  // namespace

absl::Status SaveProblems(repository::Environment env, const std::string& state_dir,
                          const std::string& cluster, const std::vector<std::string>& problems) {
  return SaveJsonFile(env, BesideState(state_dir, cluster, kProblemsFile),
                      {{"at", env.clock.Wall().count()}, {"problems", problems}});
}

std::vector<std::string> LoadProblems(repository::Environment env, const std::string& state_dir,
                                      const std::string& cluster) {
  const nlohmann::json saved = LoadJsonFile(env, BesideState(state_dir, cluster, kProblemsFile));
  const std::optional<catalog::Time> at = NanosecondsIn(saved, "at");
  std::vector<std::string> problems;
  if (!at.has_value() || std::chrono::abs(env.clock.Wall() - *at) > 2 * kProblemsEvery) {
    return problems;
  }
  for (const nlohmann::json& problem : saved.value("problems", nlohmann::json::array())) {
    if (problem.is_string()) problems.push_back(problem.get<std::string>());
  }
  return problems;
}

absl::Status SaveDrillRecord(repository::Environment env, const std::string& state_dir,
                             const std::string& cluster, const DrillRecord& record) {
  nlohmann::json out = nlohmann::json::object();
  out["tried"] = record.tried;
  if (record.running_since.has_value()) out["running_since"] = record.running_since->count();
  if (record.repetitions > 0) out["repetitions"] = record.repetitions;
  if (record.last.has_value()) {
    out["began"] = record.last->began.count();
    out["took"] = record.last->took.count();
    out["passed"] = record.last->passed;
  }
  return SaveJsonFile(env, BesideState(state_dir, cluster, kDrillFile), out);
}

DrillRecord LoadDrillRecord(repository::Environment env, const std::string& state_dir,
                            const std::string& cluster) {
  const nlohmann::json saved = LoadJsonFile(env, BesideState(state_dir, cluster, kDrillFile));
  DrillRecord record{.running_since = NanosecondsIn(saved, "running_since"),
                     .tried = TextsIn(saved, "tried")};
  const nlohmann::json repetitions = saved.value("repetitions", nlohmann::json());
  if (repetitions.is_number_unsigned()) {
    record.repetitions = static_cast<int>(std::min<uint64_t>(repetitions.get<uint64_t>(), 100));
  }
  if (const std::optional<catalog::Time> began = NanosecondsIn(saved, "began")) {
    record.last = {.began = *began,
                   .took = NanosecondsIn(saved, "took").value_or(base::Duration(0)),
                   .passed = saved.value("passed", nlohmann::json()) == true};
  }
  return record;
}

absl::Status SaveLastTested(repository::Environment env, const std::string& state_dir,
                            const std::string& cluster, catalog::Time at) {
  return SaveJsonFile(env, BesideState(state_dir, cluster, kTestedFile), {{"at", at.count()}});
}

catalog::Time LoadLastTested(repository::Environment env, const std::string& state_dir,
                             const std::string& cluster) {
  return NanosecondsIn(LoadJsonFile(env, BesideState(state_dir, cluster, kTestedFile)), "at")
      .value_or(catalog::Time(0));
}

absl::Status BeginLastTested(repository::Environment env, const std::string& state_dir,
                             const std::string& cluster) {
  if (base::Exists(env.files, BesideState(state_dir, cluster, kTestedFile)))
    return absl::OkStatus();
  const bool upgraded = base::Exists(env.files, StatePath(state_dir, cluster));
  return SaveLastTested(env, state_dir, cluster, upgraded ? env.clock.Wall() : catalog::Time(0));
}

absl::Status SaveVerifyRecord(repository::Environment env, const std::string& state_dir,
                              const std::string& cluster, const VerifyRecord& record) {
  nlohmann::json out = nlohmann::json::object();
  for (const auto& [store, pass] : record) {
    nlohmann::json& entry = out[store];
    entry["incomplete"] = pass.incomplete;
    if (pass.counted_from.has_value()) entry["counted_from"] = pass.counted_from->count();
    if (pass.began.has_value()) entry["began"] = pass.began->count();
    if (pass.after.has_value()) entry["after"] = *pass.after;
  }
  return SaveJsonFile(env, BesideState(state_dir, cluster, kVerifyFile), out);
}

VerifyRecord LoadVerifyRecord(repository::Environment env, const std::string& state_dir,
                              const std::string& cluster) {
  const nlohmann::json saved = LoadJsonFile(env, BesideState(state_dir, cluster, kVerifyFile));
  VerifyRecord record;
  for (const auto& item : saved.items()) {
    const nlohmann::json& entry = item.value();
    if (!entry.is_object()) continue;
    VerifyPass& pass = record[item.key()];
    pass = {.counted_from = NanosecondsIn(entry, "counted_from"),
            .began = NanosecondsIn(entry, "began"),
            .incomplete = entry.value("incomplete", nlohmann::json()) == true};
    const nlohmann::json after = entry.value("after", nlohmann::json());
    if (after.is_string()) pass.after = after.get<std::string>();
  }
  return record;
}

absl::Status SaveVerifiedByHand(repository::Environment env, const std::string& state_dir,
                                const std::string& cluster,
                                const std::vector<std::string>& stores) {
  nlohmann::json out = nlohmann::json::object();
  for (const std::string& store : stores) out[store] = env.clock.Wall().count();
  const std::string path = BesideState(state_dir, cluster, kVerifiedByHandFile);
  RETURN_IF_ERROR(base::MakeDirectoriesDurably(env.files, base::DirName(path), 0700));
  return SaveJsonFile(env, path, out);
}

Schedules LoadSchedules(repository::Environment env, const std::string& state_dir,
                        const std::string& cluster) {
  Schedules schedules;
  for (const auto& [store, pass] : LoadVerifyRecord(env, state_dir, cluster)) {
    if (pass.counted_from.has_value()) schedules.verify[store] = *pass.counted_from;
  }
  const nlohmann::json by_hand =
      LoadJsonFile(env, BesideState(state_dir, cluster, kVerifiedByHandFile));
  for (const auto& item : by_hand.items()) {
    const std::optional<catalog::Time> at = NanosecondsIn(by_hand, item.key().c_str());
    if (!at.has_value() || *at > env.clock.Wall()) continue;
    schedules.verify[item.key()] = std::max(schedules.verify[item.key()], *at);
  }
  return schedules;
}

absl::Status SaveRollUpsDue(repository::Environment env, const std::string& state_dir,
                            const std::string& cluster, catalog::Time due) {
  return SaveJsonFile(env, BesideState(state_dir, cluster, kRollUpsFile), {{"due", due.count()}});
}

std::optional<catalog::Time> LoadRollUpsDue(repository::Environment env,
                                            const std::string& state_dir,
                                            const std::string& cluster) {
  return NanosecondsIn(LoadJsonFile(env, BesideState(state_dir, cluster, kRollUpsFile)), "due");
}

}  // namespace agent

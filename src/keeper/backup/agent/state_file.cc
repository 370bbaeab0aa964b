#include "agent/state_file.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "base/bytes.h"
#include "base/status.h"
#include "ledger/log.h"
#include "ledger/record.h"

namespace agent {
namespace {

using nlohmann::json;

// None where the member is missing, as in files of earlier releases.
std::optional<catalog::Break> ParseBreak(const json& value) {
  if (!value.is_object() || !value.value("why", json()).is_string()) return std::nullopt;
  catalog::Break parsed{.why = value["why"]};
  for (const json& name : value.value("earlier", json::array())) {
    if (!name.is_string()) continue;
    if (const auto timeline = catalog::Timeline::Parse(name)) parsed.earlier.push_back(*timeline);
  }
  return parsed;
}

json BreakJson(const std::optional<catalog::Break>& history_break) {
  if (!history_break.has_value()) return nullptr;
  json earlier = json::array();
  for (const catalog::Timeline& timeline : history_break->earlier) {
    earlier.push_back(timeline.Name());
  }
  return {{"why", history_break->why}, {"earlier", earlier}};
}

// Unknown where they are missing, as in files of earlier releases.
void ParseMembers(const json& state, capture::HistoryMark* mark) {
  for (const json& one : state.value("members", json::array())) {
    if (!one.is_object() || !one.value("id", json()).is_number_unsigned()) continue;
    catalog::Member& member = mark->members.emplace_back();
    member.id = one["id"];
    member.learner = one.value("learner", json()) == true;
    for (const json& url : one.value("client_urls", json::array())) {
      if (url.is_string()) member.client_urls.push_back(url.get<std::string>());
    }
  }
  for (const json& id : state.value("former_members", json::array())) {
    if (id.is_number_unsigned()) mark->former_members.insert(id.get<uint64_t>());
  }
}

json MembersJson(const std::vector<catalog::Member>& members) {
  json out = json::array();
  for (const catalog::Member& member : members) {
    out.push_back(
        {{"id", member.id}, {"learner", member.learner}, {"client_urls", member.client_urls}});
  }
  return out;
}

maintenance::ClockState ClockOfJson(const json& clock) {
  const auto nanoseconds = [](const json& in, const char* name) {
    const json value = in.value(name, json());
    return base::Duration(value.is_number_integer() ? value.get<int64_t>() : int64_t{0});
  };
  maintenance::ClockState state{.looked = nanoseconds(clock, "looked"),
                                .ahead = nanoseconds(clock, "ahead"),
                                .set_at = nanoseconds(clock, "set_at"),
                                .while_away = clock.value("while_away", json()) == true,
                                .lagging = clock.value("lagging", json()) == true};
  for (const json& jump : clock.value("jumps", json::array())) {
    if (!jump.is_object()) continue;
    state.jumps.push_back({.from = nanoseconds(jump, "from"),
                           .by = nanoseconds(jump, "by"),
                           .waits_since = nanoseconds(jump, "waits_since"),
                           .while_away = jump.value("while_away", json()) == true});
  }
  return state;
}

json JsonOfClock(const maintenance::ClockState& state) {
  json jumps = json::array();
  for (const maintenance::ClockJump& jump : state.jumps) {
    jumps.push_back({{"from", jump.from.count()},
                     {"by", jump.by.count()},
                     {"waits_since", jump.waits_since.count()},
                     {"while_away", jump.while_away}});
  }
  return {{"looked", state.looked.count()}, {"ahead", state.ahead.count()},
          {"set_at", state.set_at.count()}, {"while_away", state.while_away},
          {"jumps", std::move(jumps)},      {"lagging", state.lagging}};
}

// These two are missing in files of earlier releases, which ignore them.
std::optional<OpenAlarm> ParseAlarm(const json& value) {
  if (!value.is_object() || !value.value("snapshot", json()).is_string() ||
      !value.value("revision", json()).is_number_integer() ||
      !value.value("why", json()).is_string()) {
    return std::nullopt;
  }
  return OpenAlarm{
      .snapshot = value["snapshot"], .revision = value["revision"], .why = value["why"]};
}

std::optional<LeftTimeline> ParseLeft(const json& value) {
  if (!value.is_object() || !value.value("timeline", json()).is_string() ||
      !value.value("revision", json()).is_number_integer() ||
      !value.value("raft_index", json()).is_number_unsigned()) {
    return std::nullopt;
  }
  const auto timeline = catalog::Timeline::Parse(value["timeline"]);
  if (!timeline.has_value()) return std::nullopt;
  LeftTimeline left{.timeline = *timeline,
                    .mark = {.cluster_id = timeline->cluster_id,
                             .revision = value["revision"],
                             .raft_index = value["raft_index"]}};
  ParseMembers(value, &left.mark);
  return left;
}

json AlarmJson(const std::optional<OpenAlarm>& alarm) {
  if (!alarm.has_value()) return nullptr;
  return {{"snapshot", alarm->snapshot}, {"revision", alarm->revision}, {"why", alarm->why}};
}

json LeftJson(const std::optional<LeftTimeline>& left) {
  if (!left.has_value()) return nullptr;
  return {{"timeline", left->timeline.Name()},
          {"revision", left->mark.revision},
          {"raft_index", left->mark.raft_index},
          {"members", MembersJson(left->mark.members)},
          {"former_members", left->mark.former_members}};
}

}  // namespace

std::string StatePath(const std::string& state_dir, const std::string& cluster) {
  return base::JoinPath(base::JoinPath(base::JoinPath(state_dir, "clusters"), cluster),
                        "state.json");
}

absl::StatusOr<StateFile> LoadState(base::Files& files, const std::string& path) {
  ASSIGN_OR_RETURN(const std::string text, base::ReadFile(files, path));
  const json parsed = json::parse(text, nullptr, /*allow_exceptions=*/false);
  const auto damaged = [&] {
    return base::MakeStatus(absl::StatusCode::kDataLoss, "{} is damaged", path);
  };
  const auto has = [&](const char* name, bool (json::*is)() const noexcept) {
    return parsed.contains(name) && (parsed[name].*is)();
  };
  if (!parsed.is_object()) return damaged();
  for (const char* name : {"cluster_id", "raft_index"}) {
    if (!has(name, &json::is_number_unsigned)) return damaged();
  }
  for (const char* name :
       {"timeline_revision", "revision", "archived_revision", "archived_at", "watched_at"}) {
    if (!has(name, &json::is_number_integer)) return damaged();
  }
  for (const char* name : {"archived_digest", "previous_sha256", "last_full", "last_full_name"}) {
    if (!has(name, &json::is_string)) return damaged();
  }
  StateFile state;
  state.timeline = {.cluster_id = parsed["cluster_id"], .number = parsed["timeline_revision"]};
  state.mark = {.cluster_id = parsed["cluster_id"],
                .revision = parsed["revision"],
                .raft_index = parsed["raft_index"]};
  ParseMembers(parsed, &state.mark);
  state.archive.revision = parsed["archived_revision"];
  // Format 2 has another digest here, and its archive has no states.
  const std::string digest = parsed["archived_digest"];
  const bool known = base::ParseHex16(digest, &state.archive.state);
  if (!known) state.archive.state = 0;
  state.archive.unproven =
      parsed.value("archived_unproven", json(!known && !digest.empty())) == true;
  if (has("archived_member", &json::is_number_unsigned))
    state.archive.member_id = parsed["archived_member"];
  if (has("incomplete_until", &json::is_number_integer))
    state.incomplete_until = parsed["incomplete_until"];
  for (const json& id : parsed.value("doubted_members", json::array())) {
    if (id.is_number_unsigned()) state.doubted_members.insert(id.get<uint64_t>());
  }
  state.archive.at = catalog::Time(parsed["archived_at"].get<int64_t>());
  state.watched_at = catalog::Time(parsed["watched_at"].get<int64_t>());
  state.archive.previous_sha256 = parsed["previous_sha256"];
  // Not there in files of keepers that had no schedule for it.
  if (const json retention = parsed.value("retention", json::object()); retention.is_object()) {
    const auto count = [&](const char* name) {
      const auto at = retention.find(name);
      return at != retention.end() && at->is_number_integer() ? at->get<int64_t>() : 0;
    };
    state.retention.at = catalog::Time(count("at"));
    state.retention.objects = static_cast<uint64_t>(count("objects"));
    state.retention.bytes = static_cast<uint64_t>(count("bytes"));
    const auto stopped = retention.find("stopped");
    if (stopped != retention.end() && stopped->is_string()) {
      state.retention.stopped = stopped->get<std::string>();
    }
  }
  if (const json clock = parsed.value("clock", json::object()); clock.is_object()) {
    state.clock = ClockOfJson(clock);
  }
  state.history_break = ParseBreak(parsed.value("break", json()));
  state.alarm = ParseAlarm(parsed.value("alarm", json()));
  state.left = ParseLeft(parsed.value("left", json()));
  const std::string line = parsed["last_full"];
  if (line.empty()) return state;
  const auto place = ledger::Place::OfName(parsed["last_full_name"].get<std::string>());
  if (!place.has_value()) return damaged();
  auto full = ledger::DecodeObject(line, place->Folder());
  if (!full.ok()) return damaged();
  state.last_full = *std::move(full);
  return state;
}

absl::Status SaveState(base::Files& files, const std::string& path, const StateFile& state) {
  std::string full;
  if (state.last_full.has_value()) {
    full = ledger::EncodeObject(*state.last_full);
  }
  const json out = {
      {"cluster_id", state.timeline.cluster_id},
      {"timeline_revision", state.timeline.number},
      {"revision", state.mark.revision},
      {"raft_index", state.mark.raft_index},
      {"members", MembersJson(state.mark.members)},
      {"former_members", state.mark.former_members},
      {"archived_revision", state.archive.revision},
      {"archived_digest", fmt::format("{:016x}", state.archive.state)},
      {"archived_member", state.archive.member_id},
      {"archived_unproven", state.archive.unproven},
      {"archived_at", state.archive.at.count()},
      {"watched_at", state.watched_at.count()},
      {"incomplete_until", state.incomplete_until},
      {"doubted_members", state.doubted_members},
      {"previous_sha256", state.archive.previous_sha256},
      {"last_full", full},
      {"last_full_name", state.last_full.has_value() ? state.last_full->name : std::string()},
      {"break", BreakJson(state.history_break)},
      {"alarm", AlarmJson(state.alarm)},
      {"left", LeftJson(state.left)},
      {"retention",
       {{"at", state.retention.at.count()},
        {"objects", state.retention.objects},
        {"bytes", state.retention.bytes},
        {"stopped", state.retention.stopped}}},
      {"clock", JsonOfClock(state.clock)}};
  return base::WriteFileAtomically(
      files, path, out.dump(-1, ' ', true, json::error_handler_t::replace) + "\n", 0600);
}

}  // namespace agent

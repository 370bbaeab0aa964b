#include "ledger/json.h"

#include "ledger/log.h"

namespace ledger {

absl::Status ReadJsonLine(simdjson::dom::parser& parser, std::string_view line,
                          absl::FunctionRef<void(Fields&)> read) {
  simdjson::dom::element parsed;
  // An empty view may have no address, which simdjson would pass to memcpy.
  if (line.empty() || parser.parse(line.data(), line.size()).get(parsed) != simdjson::SUCCESS) {
    return absl::DataLossError("it is not JSON");
  }
  Fields in(parsed);
  read(in);
  return in.fault().empty() ? absl::OkStatus() : absl::DataLossError(in.fault());
}

// A new parser costs more than a short line does, and one that has read a long line stays large.
simdjson::dom::parser& ParserFor(std::string_view line, simdjson::dom::parser& own) {
  constexpr size_t kShortLineBytes = size_t{16} << 10;
  thread_local simdjson::dom::parser kept;
  return line.size() <= kShortLineBytes ? kept : own;
}

absl::Status ReadJsonLine(std::string_view line, absl::FunctionRef<void(Fields&)> read) {
  simdjson::dom::parser own;
  return ReadJsonLine(ParserFor(line, own), line, read);
}

// Texts come from users and servers: what is not UTF-8 is replaced, and the rest is escaped.
std::string JsonLine(const nlohmann::json& value) {
  return value.dump(-1, ' ', true, nlohmann::json::error_handler_t::replace);
}

nlohmann::json ObjectStateJson(const catalog::Object& o) {
  nlohmann::json out = ObjectJson(o);
  if (o.IsBlock()) out["writer"] = *o.writer;
  if (!o.former_names.empty()) out["former_names"] = o.former_names;
  if (!o.container.empty()) out["roll_up"] = *o.container;
  if (o.container_offset > 0) out["offset"] = o.container_offset;
  for (const auto& [store, extent] : o.held) {
    out["held"].push_back({{"store", store}, {"name", *extent.name}, {"offset", extent.offset}});
  }
  if (!o.rolls.empty()) out["holds_in"] = *o.rolls;
  if (!o.damaged.empty()) out["damaged"] = *o.damaged;
  if (o.pinned) out["pinned"] = true;
  if (o.pruned) out["pruned"] = true;
  // Also if a pin has overruled the prune.
  if (o.pruned_at != Time(0)) out["pruned_at"] = base::Rfc3339(o.pruned_at);
  if (o.rewrapped.has_value()) out["rewrapped"] = base::Rfc3339(*o.rewrapped);
  if (o.reread.has_value()) out["reread"] = base::Rfc3339(*o.reread);
  return out;
}

catalog::Object ReadObjectState(Fields& in) {
  catalog::Object o = ReadObject(in, /*with_parts=*/false);
  if (const std::optional<Place> place = Place::OfName(o.name)) {
    o.timeline = place->timeline;
    o.writer = o.IsBlock() ? in.Text("writer") : place->writer;
  } else {
    in.Fault("`name` is not in a writer's folder");
  }

  o.former_names = in.Texts("former_names", false);
  o.container = in.Text("roll_up", false);
  o.container_offset = in.Count("offset", false);
  in.Objects("held", [&](Fields& f) {
    o.held[f.Text("store")] = {.name = f.Text("name"), .offset = f.Count("offset")};
  });
  o.rolls = in.SetOfTexts("holds_in", false);
  o.damaged = in.SetOfTexts("damaged", false);
  o.pinned = in.Flag("pinned", false);
  o.pruned = in.Flag("pruned", false);
  if (in.Has("pruned_at")) o.pruned_at = in.Moment("pruned_at");
  if (in.Has("rewrapped")) o.rewrapped = in.Moment("rewrapped");
  if (in.Has("reread")) o.reread = in.Moment("reread");
  return o;
}

void PutStart(const catalog::Start& start, nlohmann::json* out) {
  if (start.revision > 0) (*out)["revision"] = start.revision;
  if (start.raft_index > 0) (*out)["raft_index"] = start.raft_index;
}

catalog::Start ReadStart(Fields& in) {
  return {.revision = in.Revision("revision", false), .raft_index = in.Count("raft_index", false)};
}

nlohmann::json BeginningJson(const Beginning& beginning) {
  nlohmann::json out = nlohmann::json::object();
  if (beginning.at != Time::max()) out["began"] = base::Rfc3339(beginning.at);
  if (beginning.follows.has_value()) out["follows"] = beginning.follows->Name();
  if (beginning.blind) out["blind"] = true;
  PutStart(beginning.start, &out);
  return out;
}

Beginning ReadBeginning(Fields& in) {
  return {.at = in.Has("began") ? in.Moment("began") : Time::max(),
          .follows = catalog::Timeline::Parse(in.Text("follows", false)),
          .blind = in.Flag("blind", false),
          .start = ReadStart(in)};
}

}  // namespace ledger

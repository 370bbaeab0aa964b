#include "ledger/checkpoint.h"

#include <algorithm>
#include <array>
#include <utility>

#include "base/status.h"
#include "ledger/json.h"
#include "ledger/signed.h"

namespace ledger {
namespace {

constexpr std::string_view kCheckpointKind = "checkpoint";
constexpr std::array<std::string_view, 3> kMatterNames = {"pin", "note", "suspicion"};

nlohmann::json TimelineLine(const Catalog& known, const catalog::Timeline& timeline) {
  const catalog::Inventory& inventory = known.inventory;
  nlohmann::json line = BeginningJson(known.BeginningOf(timeline));
  line["timeline"] = timeline.Name();
  if (const auto seen = inventory.watched.find(timeline); seen != inventory.watched.end()) {
    line["watched_revision"] = seen->second.first;
    line["watched_at"] = base::Rfc3339(seen->second.second);
  }
  if (const auto seen = inventory.rights.find(timeline); seen != inventory.rights.end()) {
    line["rights_revision"] = seen->second.revision;
    line["rights"] = seen->second.rights;
    line["rights_since"] = base::Rfc3339(seen->second.since);
  }
  if (const auto up_to = inventory.pruned_up_to.find(timeline);
      up_to != inventory.pruned_up_to.end()) {
    line["pruned_up_to"] = up_to->second;
  }
  return line;
}

nlohmann::json LogLine(const Catalog& known, const std::string& folder, const Position& end) {
  const auto before = known.checkpoint.logs.find(folder);
  return {{"folder", folder},
          {"seq", end.seq},
          {"sha256", end.sha256},
          {"decided_seq", end.decided_seq},
          {"parent_seq", before == known.checkpoint.logs.end() ? 0 : before->second.end.seq}};
}

catalog::Timeline ReadTimelineName(Fields& in) {
  const std::optional<catalog::Timeline> timeline = catalog::Timeline::Parse(in.Text("timeline"));
  if (!timeline.has_value()) in.Fault("`timeline` is none");
  return timeline.value_or(catalog::Timeline());
}

void ReadTimelineLine(Fields& in, Catalog* state) {
  const catalog::Timeline timeline = ReadTimelineName(in);
  state->inventory.timelines.push_back(timeline);
  state->beginnings[timeline] = ReadBeginning(in);
  if (in.Has("watched_at")) {
    state->inventory.watched[timeline] = {in.Revision("watched_revision"), in.Moment("watched_at")};
  }
  if (in.Has("rights")) {
    state->inventory.rights[timeline] = {in.Revision("rights_revision"), in.Count("rights"),
                                         in.Moment("rights_since")};
  }
  if (in.Has("pruned_up_to")) state->inventory.pruned_up_to[timeline] = in.Revision("pruned_up_to");
}

void ReadLogLine(Fields& in, Catalog* state) {
  Checkpoint::Covered covered{.end = {.seq = in.Count("seq"),
                                      .sha256 = in.Sha256("sha256", false),
                                      .decided_seq = in.Count("decided_seq")},
                              .parent_seq = in.Count("parent_seq")};
  if (covered.parent_seq > covered.end.seq || covered.end.seq > uint64_t{INT64_MAX} ||
      covered.end.sha256.empty() != (covered.end.seq == 0)) {
    in.Fault("the position in a log is invalid");
  }
  state->checkpoint.logs[in.Text("folder")] = std::move(covered);
}

void ReadDecisionLine(Fields& in, Catalog* state) {
  const auto matter = std::ranges::find(kMatterNames, in.View("matter"));
  if (matter == kMatterNames.end()) return in.Fault("`matter` is not known");
  state->decisions.push_back(
      {.name = in.Text("name"),
       .matter = static_cast<Decision::Matter>(matter - kMatterNames.begin()),
       .at = in.Moment("at"),
       .writer = in.Text("writer")});
}

// Each line is an object with one member, whose name says what it is.
void ReadCheckpointLine(Fields& line, Catalog* state) {
  const auto read = [&](const char* kind, auto as) {
    if (!line.Has(kind)) return false;
    line.Object(kind, [&](Fields& in) { as(in, state); });
    return true;
  };
  const auto object = [](Fields& in, Catalog* to) {
    to->inventory.objects.push_back(ReadObjectState(in));
  };
  const auto hole = [](Fields& in, Catalog* to) {
    to->inventory.holes.emplace_back(ReadHole(in)).timeline = ReadTimelineName(in);
  };
  const auto witness = [](Fields& in, Catalog* to) {
    const uint64_t run = in.Id("run");
    (to->inventory.witnesses[run] = ReadWitness(in)).timeline = ReadTimelineName(in);
  };
  const auto format = [](Fields& in, Catalog*) {
    if (in.Count("number") > kFormat) in.Fault("it has a later format: use a newer program");
  };
  const auto acknowledged = [](Fields& in, Catalog* to) {
    to->acknowledgements.insert(in.Text("name"));
  };
  const auto header = [](Fields& in, Catalog* to) {
    to->checkpoint.parent = in.Text("parent");
    to->store_ids = in.TextsByName("ids");
    in.Objects("retired", [&](Fields& log) {
      ReadLogLine(log, to);
      to->checkpoint.retired.push_back(log.Text("folder"));
    });
  };
  const bool known =
      read("object", object) || read("checkpoint", header) || read("timeline", ReadTimelineLine) ||
      read("log", ReadLogLine) || read("decision", ReadDecisionLine) || read("hole", hole) ||
      read("acknowledged", acknowledged) || read("witness", witness) || read("format", format);
  if (!known) line.Fault("it has a line that this program does not know: use a newer one");
}

}  // namespace

absl::StatusOr<std::string> EncodeCheckpoint(const std::string& name, const Catalog& known,
                                             const vault::SigningKey& key) {
  PackedWriter writer;
  const auto add = [&](const char* kind, nlohmann::json value) {
    nlohmann::json line;
    line[kind] = std::move(value);
    writer.Add(line);
  };
  nlohmann::json header = {{"parent", known.checkpoint.name}, {"ids", known.store_ids}};
  for (const std::string& folder : known.checkpoint.retired) {
    const Position& end = known.checkpoint.logs.at(folder).end;
    header["retired"].push_back(LogLine(known, folder, end));
  }
  add("checkpoint", std::move(header));
  // A keeper of format 2 does not know this line, and so makes no checkpoint without the digests.
  add("format", {{"number", kFormat}});
  for (const StoredLog& log : known.stored_logs)
    add("log", LogLine(known, log.place.Folder(), log.end));
  for (const catalog::Timeline& timeline : known.inventory.timelines) {
    add("timeline", TimelineLine(known, timeline));
  }
  for (const catalog::Object& object : known.inventory.objects) {
    add("object", ObjectStateJson(object));
  }
  for (const catalog::Hole& hole : known.inventory.holes) {
    nlohmann::json line = HoleJson(hole);
    line["timeline"] = hole.timeline.Name();
    add("hole", std::move(line));
  }
  for (const auto& [run, witness] : known.inventory.witnesses) {
    nlohmann::json line = WitnessJson(witness);
    line["timeline"] = witness.timeline.Name();
    add("witness", std::move(line));
  }
  for (const Decision& decision : known.decisions) {
    add("decision", {{"name", decision.name},
                     {"matter", kMatterNames.at(static_cast<size_t>(decision.matter))},
                     {"at", base::Rfc3339(decision.at)},
                     {"writer", decision.writer}});
  }
  for (const std::string& finding : known.acknowledgements) {
    add("acknowledged", nlohmann::json::object({{"name", finding}}));
  }
  return writer.Finish(kCheckpointKind, name, key);
}

absl::Status CheckCheckpoint(std::string_view name, std::string_view bytes,
                             const std::vector<vault::VerifyingKey>& trusted) {
  return CheckPacked(kCheckpointKind, name, bytes, trusted).status();
}

absl::StatusOr<Catalog> DecodeCheckpoint(const std::string& name, std::string_view bytes,
                                         const std::vector<vault::VerifyingKey>& trusted) {
  ASSIGN_OR_RETURN(const std::string_view frame,
                   CheckPacked(kCheckpointKind, name, bytes, trusted));
  Catalog state;
  state.inventory.cluster = name.substr(0, name.find('/'));
  RETURN_IF_ERROR(ReadPacked(frame, [&](Fields& line) { ReadCheckpointLine(line, &state); }));
  state.checkpoint.name = name;
  state.checkpoint.objects = state.inventory.objects.size();
  return state;
}

}  // namespace ledger

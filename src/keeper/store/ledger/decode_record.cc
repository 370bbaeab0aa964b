// Lines as facts.
#include <fmt/format.h>
#include <simdjson.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "base/bytes.h"
#include "base/sha256.h"
#include "base/status.h"
#include "base/time_text.h"
#include "ledger/json.h"
#include "ledger/record.h"

namespace ledger {
namespace {

namespace dom = simdjson::dom;
using nlohmann::json;

catalog::Seen ReadSeen(Fields& in) { return {.from = in.Moment("from"), .to = in.Moment("to")}; }

catalog::Proof ReadProof(Fields& in) {
  using Method = catalog::Proof::Method;
  catalog::Proof proof;
  const std::string_view method = in.View("method");
  bool known = false;
  for (const Method m :
       {Method::kRows, Method::kHashOfFile, Method::kHashByRpc, Method::kRestored}) {
    if (method != catalog::ProofMethodName(m)) continue;
    proof.method = m;
    known = true;
  }
  if (!known) in.Fault("`method` is not known");
  proof.to = in.Revision("to");
  proof.from = in.Revision("from", false);
  proof.rows = in.Count("rows", false);
  proof.compact_revision = in.Revision("compact_revision", false);
  const uint64_t hash = in.Count("hash", false);
  if (hash > UINT32_MAX) in.Fault("`hash` is too large");
  proof.hash = static_cast<uint32_t>(hash);
  proof.against = in.Text("against", false);
  proof.at = in.Moment("at");
  return proof;
}

// What a container holds, each part behind the one before.
void ReadParts(Fields& in, bool with_parts, catalog::Object* o) {
  uint64_t end = 0;
  in.Objects("parts", [&](Fields& f) {
    catalog::Part part{
        .name = f.Text("name"), .offset = f.Count("offset"), .bytes = f.Count("bytes")};
    if (part.offset != end || part.bytes > o->stored_bytes - end) {
      f.Fault("it does not lie behind the one before");
      return;
    }
    end += part.bytes;
    o->parts.push_back(std::move(part));
  });
  const uint64_t level = in.Count("level", false);
  const uint64_t highest = kLevelMax;
  o->level = static_cast<uint32_t>(std::min(level, highest));
  const bool rolls = o->kind == catalog::Kind::kRollUp;
  if (rolls ? level < 1 || level > highest : level != 0) in.Fault("`level` does not fit its kind");
  if (rolls && with_parts ? end != o->stored_bytes || end == 0 : !o->parts.empty()) {
    in.Fault("`parts` do not fit what it is");
  }
}

catalog::Member ReadMember(Fields& in) {
  return {.id = in.Id("id"),
          .name = in.Text("name"),
          .peer_urls = in.Texts("peer_urls"),
          .client_urls = in.Texts("client_urls"),
          .learner = in.Flag("learner", false)};
}

std::optional<catalog::SuspicionCause> ReadCause(Fields& in) {
  std::optional<catalog::SuspicionCause> cause;
  if (!in.Has("cause")) return cause;
  in.Object("cause", [&](Fields& f) {
    cause = catalog::CauseNamed(f.View("kind"));
    if (auto* dispute = std::get_if<catalog::cause::Dispute>(&*cause)) {
      *dispute = {.with_archive = f.Flag("archive", false),
                  .with_snapshot = f.Text("snapshot", false),
                  .with_member = f.Id("member_id", false),
                  .revision = f.Revision("revision", false)};
    }
  });
  return cause;
}

}  // namespace

catalog::Object ReadObject(Fields& in, bool with_parts) {
  using catalog::Kind;
  catalog::Object o;
  const std::string_view kind = in.View("kind");
  bool known = false;
  for (const Kind k : {Kind::kFull, Kind::kSegment, Kind::kBundle, Kind::kDrill, Kind::kRollUp}) {
    if (kind != catalog::KindName(k)) continue;
    o.kind = k;
    known = true;
  }
  if (!known) in.Fault("`kind` is not known");
  o.name = in.Text("name");
  o.plain_bytes = in.Count("plain_bytes");
  o.stored_bytes = in.Count("stored_bytes");
  const uint64_t segments = with_parts ? 0 : in.Count("segments", false);
  if (segments > UINT32_MAX || (segments > 0 && o.kind != Kind::kSegment)) {
    in.Fault("`segments` does not fit its kind");
  }
  o.segments = static_cast<uint32_t>(segments);
  o.plain_sha256 = in.Sha256("plain_sha256", !o.IsBlock());
  o.stored_sha256 = in.Sha256("stored_sha256");
  o.recipients = in.Texts("recipients");
  o.stores = in.SetOfTexts("stores");
  in.Object("first_seen", [&](Fields& f) { o.first_seen = ReadSeen(f); });
  in.Object("last_seen", [&](Fields& f) { o.last_seen = ReadSeen(f); });
  o.first_revision = in.Revision("first_revision", false);
  o.last_revision = in.Revision("last_revision", false);
  o.compact_revision = in.Revision("compact_revision", false);
  o.previous_sha256 = in.Sha256("previous_sha256", false);
  o.events = in.Count("events", false);
  o.member_id = in.Id("member_id", false);
  o.run = in.Id("run", false);
  o.state_before = in.Id("state_before", false);
  o.state = in.Id("state", false);
  in.Objects("passed", [&](Fields& f) {
    o.passed.push_back({.revision = f.Revision("revision"), .digest = f.Id("state")});
  });
  o.rights = in.Count("rights", false);
  o.former_rights = in.Count("former_rights", false);
  if (o.former_rights != 0) o.former_rights_until = in.Moment("former_rights_until");
  o.raft_index = in.Count("raft_index", false);
  o.quota_bytes = in.Count("quota_bytes", false);
  o.server_version = in.Text("server_version", false);
  o.storage_version = in.Text("storage_version", false);
  o.keeper_version = in.Text("keeper_version", false);
  o.kubernetes_version = in.Text("kubernetes_version", false);
  o.host = in.Text("host", false);
  in.Objects("kms", [&](Fields& f) {
    o.kms.push_back({.provider = f.Text("provider"),
                     .version = f.Text("version"),
                     .endpoint = f.Text("endpoint"),
                     .key_id = f.Text("key_id")});
  });
  o.key_count = in.Count("key_count", false);
  o.prefix_counts = in.Counts("prefix_counts");
  o.leased_counts = in.Counts("leased_counts");
  o.outlives = in.SetOfTexts("outlives", false);
  o.encryptions = in.SetOfTexts("encryptions", false);
  o.strain = in.Text("strain", false);
  o.renew_by_seconds = in.Count("renew_by_seconds", false);
  o.programs = in.SetOfTexts("programs", false);
  o.tested = in.SetOfTexts("tested", false);
  o.SetSuspect(ReadCause(in), in.Text("suspect", false));
  o.note = in.Text("note", false);
  in.Objects("proofs", [&](Fields& f) { o.proofs.push_back(ReadProof(f)); });
  in.Objects("members", [&](Fields& f) { o.members.push_back(ReadMember(f)); });
  o.has_manifest = in.Flag("manifest", false);
  ReadParts(in, with_parts, &o);
  if (o.kind == Kind::kSegment && (o.first_revision < 1 || o.last_revision < o.first_revision)) {
    in.Fault("the revisions of a segment are in no order");
  }
  if (o.kind == Kind::kFull && o.last_revision < std::max(int64_t{1}, o.compact_revision)) {
    in.Fault("the revisions of a snapshot are in no order");
  }
  return o;
}

catalog::Hole ReadHole(Fields& in) {
  return {.timeline = {},
          .first_revision = in.Revision("first_revision"),
          .last_revision = in.Revision("last_revision"),
          .from = in.Moment("from"),
          .to = in.Moment("to"),
          .why = in.Text("why")};
}

catalog::Witness ReadWitness(Fields& in) {
  catalog::Witness witness{.run = in.Id("run"), .first_revision = in.Revision("first_revision")};
  for (const std::string& text : in.Texts("states")) {
    if (!base::ParseHex16(text, &witness.states.emplace_back())) in.Fault("a state is no digest");
  }
  return witness;
}

namespace {

// What was re-wrapped stands where the old one stood.
void CheckBeside(Fields& in, std::string_view name, std::string_view as) {
  const auto folder = [](std::string_view path) { return path.substr(0, path.rfind('/') + 1); };
  if (folder(name) != folder(as) || name == as) in.Fault("`as` does not lie beside `name`");
}

RewrappedRollUp ReadRewrappedRollUp(Fields& in) {
  RewrappedRollUp out;
  in.Object("roll_up", [&](Fields& f) { out.container = ReadObject(f); });
  if (out.container.kind != catalog::Kind::kRollUp) in.Fault("`roll_up` is none");
  out.recipients = in.Texts("recipients");
  in.Objects("parts", [&](Fields& f) {
    RewrappedRollUp::Was part{.name = f.Text("name"), .stored_sha256 = f.Sha256("stored_sha256")};
    const size_t number = out.parts.size();
    if (number < out.container.parts.size()) {
      CheckBeside(f, part.name, out.container.parts[number].name);
    }
    out.parts.push_back(std::move(part));
  });
  if (out.parts.size() != out.container.parts.size())
    in.Fault("`parts` are not those of `roll_up`");
  return out;
}

absl::StatusOr<Fact> ReadFact(std::string_view kind, Fields& in) {
  if (kind == "opened") {
    return Opened{.cluster = in.Text("cluster"),
                  .cluster_id = in.Id("cluster_id"),
                  .keeper_version = in.Text("keeper_version"),
                  .public_key = in.Text("public_key"),
                  .why = in.Text("why"),
                  .follows = in.Text("follows", false),
                  .start = ReadStart(in)};
  }
  if (kind == "stored" || kind == "captured") return Stored{ReadObject(in)};
  if (kind == "copied") return Copied{.name = in.Text("name"), .store = in.Text("store")};
  if (kind == "reread") return Reread{.name = in.Text("name"), .store = in.Text("store")};
  if (kind == "damaged") {
    return Damaged{.name = in.Text("name"), .store = in.Text("store"), .what = in.Text("what")};
  }
  if (kind == "healed") {
    return Healed{.name = in.Text("name"), .store = in.Text("store"), .from = in.Text("from")};
  }
  if (kind == "rewrapped") {
    Rewrapped rewrapped{.name = in.Text("name"),
                        .as = in.Text("as"),
                        .recipients = in.Texts("recipients"),
                        .stored_bytes = in.Count("stored_bytes"),
                        .stored_sha256 = in.Sha256("stored_sha256"),
                        .stores = in.SetOfTexts("stores")};
    CheckBeside(in, rewrapped.name, rewrapped.as);
    return rewrapped;
  }
  if (kind == "rewrapped_roll_up") return ReadRewrappedRollUp(in);
  if (kind == "proven") {
    Proven proven{.name = in.Text("name"), .proof = {}};
    in.Object("proof", [&](Fields& f) { proven.proof = ReadProof(f); });
    return proven;
  }
  if (kind == "suspected")
    return Suspected{.name = in.Text("name"), .why = in.Text("why"), .cause = ReadCause(in)};
  if (kind == "pinned") return Pinned{.name = in.Text("name"), .pinned = in.Flag("pinned")};
  if (kind == "annotated") return Annotated{.name = in.Text("name"), .note = in.Text("note")};
  if (kind == "pruned") return Pruned{.name = in.Text("name"), .why = in.Text("why")};
  if (kind == "hole") return HoleFound{ReadHole(in)};
  if (kind == "witness") return Witnessed{ReadWitness(in)};
  return base::MakeStatus(absl::StatusCode::kUnimplemented,
                          "a record of kind {}, which this program does not know: use a newer one",
                          json(kind).dump(-1, ' ', true, json::error_handler_t::replace));
}

}  // namespace

struct LineDecoder::State {
  explicit State(std::string_view log_folder)
      : folder(log_folder),
        beside(folder + "/"),
        history(folder.substr(0, folder.rfind('/') + 1)),
        writer(folder.substr(history.size())) {
    const size_t timeline_at = history.rfind('/', history.size() - 2) + 1;
    timeline =
        catalog::Timeline::Parse(history.substr(timeline_at, history.size() - 1 - timeline_at));
  }

  const std::string folder;
  const std::string beside;   // how the names of what lies in it begin
  const std::string history;  // how those of all writers of its timeline begin
  const catalog::Shared<std::string> writer;
  std::optional<catalog::Timeline> timeline;
  dom::parser parser;
};

LineDecoder::LineDecoder(std::string_view log_folder)
    : state_(std::make_unique<State>(log_folder)) {}
LineDecoder::~LineDecoder() = default;
LineDecoder::LineDecoder(LineDecoder&&) noexcept = default;

absl::StatusOr<Record> LineDecoder::Decode(std::string_view line) {
  dom::element parsed;
  if (ParserFor(line, state_->parser).parse(line.data(), line.size()).get(parsed) !=
      simdjson::SUCCESS) {
    return absl::DataLossError("a record is no JSON");
  }
  Fields in(parsed);
  Record record{
      .seq = in.Count("seq"), .previous = in.Sha256("previous"), .at = in.Moment("at"), .fact = {}};
  record.format = std::max(uint64_t{1}, in.Count("format", false));
  if (record.format > kFormat) {
    return base::MakeStatus(absl::StatusCode::kUnimplemented,
                            "a record of format {}, and this program knows {}: use a newer one",
                            record.format, kFormat);
  }
  record.store_ids = in.TextsByName("ids");
  const std::string_view kind = in.View("kind");
  absl::Status unknown;
  in.Object("fact", [&](Fields& fields) {
    absl::StatusOr<Fact> fact = ReadFact(kind, fields);
    if (fact.ok()) {
      record.fact = *std::move(fact);
    } else {
      unknown = fact.status();
    }
  });
  RETURN_IF_ERROR(unknown);
  if (!in.fault().empty()) {
    return base::MakeStatus(absl::StatusCode::kDataLoss, "record {}: {}", record.seq, in.fault());
  }
  auto* stored = std::get_if<Stored>(&record.fact);
  auto* rewrapped = std::get_if<RewrappedRollUp>(&record.fact);
  if (stored == nullptr && rewrapped == nullptr) return record;
  // An object belongs to the log that states it: one of another cluster cannot be slipped in.
  catalog::Object& object = stored != nullptr ? stored->object : rewrapped->container;
  if (!object.name.starts_with(state_->beside)) {
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "record {}: object {} does not lie beside its log", record.seq,
                            object.name);
  }
  // What a container holds may be of any writer in that history.
  for (const catalog::Part& part : object.parts) {
    if (part.name.starts_with(state_->history)) continue;
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "record {}: part {} is of another history than its container",
                            record.seq, part.name);
  }
  if (!state_->timeline.has_value()) {
    return base::MakeStatus(absl::StatusCode::kDataLoss, "{}: the folder names no timeline",
                            state_->folder);
  }
  object.writer = state_->writer;
  object.timeline = *state_->timeline;
  return record;
}

absl::StatusOr<Record> DecodeLine(std::string_view line, std::string_view log_folder) {
  return LineDecoder(log_folder).Decode(line);
}

absl::StatusOr<catalog::Object> DecodeObject(std::string_view line, std::string_view log_folder) {
  ASSIGN_OR_RETURN(Record record, DecodeLine(line, log_folder));
  auto* stored = std::get_if<Stored>(&record.fact);
  if (stored == nullptr) return absl::DataLossError("the record states no object");
  return std::move(stored->object);
}

}  // namespace ledger

#include "ledger/manifest.h"

#include <utility>

#include "base/status.h"
#include "ledger/json.h"
#include "ledger/log.h"
#include "ledger/names.h"
#include "ledger/signed.h"

namespace ledger {
namespace {

constexpr std::string_view kManifestKind = "manifest";
constexpr std::string_view kIndexKind = "index";
// What the signature and the key add to a manifest, at most.
constexpr size_t kSigningBytes = 512;

// Forgets what only logs and checkpoints may say.
catalog::Object WithoutState(catalog::Object object) {
  object.stores.clear();
  object.damaged.clear();
  object.rolls.clear();
  object.held.clear();
  object.parts.clear();
  object.container.clear();
  object.pinned = object.pruned = false;
  object.pruned_at = Time(0);
  object.rewrapped.reset();
  object.reread.reset();
  return object;
}

nlohmann::json ManifestJson(const Manifest& manifest, const catalog::Object& object) {
  nlohmann::json out = {{"at", base::Rfc3339(manifest.at)},
                        {"object", ObjectStateJson(object)},
                        {"timeline", BeginningJson(manifest.timeline)}};
  for (const catalog::Object& block : manifest.blocks) {
    out["blocks"].push_back(ObjectStateJson(WithoutState(block)));
  }
  for (const catalog::Part& part : manifest.roll_ups) {
    out["roll_ups"].push_back(
        {{"name", part.name}, {"offset", part.offset}, {"bytes", part.bytes}});
  }
  return out;
}

// Whether two names are of one cluster and timeline.
bool SameHistory(std::string_view a, std::string_view b) {
  const std::optional<Place> one = Place::OfName(a), other = Place::OfName(b);
  return one.has_value() && other.has_value() && one->cluster == other->cluster &&
         one->timeline == other->timeline;
}

absl::Status CheckManifest(std::string_view name, const Manifest& manifest) {
  const catalog::Object& object = manifest.object;
  if (object.name != name || object.IsBlock()) {
    return absl::DataLossError("it describes another object");
  }
  for (const std::string& former : object.former_names) {
    if (former == name || !SameHistory(name, former)) {
      return absl::DataLossError("a former name does not fit the object");
    }
  }

  const auto within = [&](uint64_t offset, uint64_t bytes) {
    return object.kind == catalog::Kind::kRollUp && offset <= object.stored_bytes &&
           bytes <= object.stored_bytes - offset;
  };
  for (const catalog::Object& block : manifest.blocks) {
    if (!block.IsBlock() || block.name != BlockName(name, block.container_offset) ||
        !within(block.container_offset, block.stored_bytes)) {
      return absl::DataLossError("a block is not part of the object");
    }
  }
  for (const catalog::Part& part : manifest.roll_ups) {
    if (!SameHistory(name, part.name) || !within(part.offset, part.bytes)) {
      return absl::DataLossError("a roll-up is not part of the object");
    }
  }
  return absl::OkStatus();
}

}  // namespace

std::string EncodeManifest(const Manifest& manifest, const vault::SigningKey& key) {
  catalog::Object object = WithoutState(manifest.object);
  object.container_offset = 0;
  object.has_manifest = true;
  const auto fits = [&] {
    return JsonLine(ManifestJson(manifest, object)).size() + kSigningBytes <=
           kSmallManifestBytesMax;
  };
  if (!object.prefix_counts.empty() && !fits()) object.prefix_counts.clear();
  if (object.kind == catalog::Kind::kFull && !fits()) {
    object.encryptions.clear();
    object.members.clear();
    object.note.clear();
  }
  return SignJson(kManifestKind, object.name, ManifestJson(manifest, object), key);
}

absl::StatusOr<Manifest> DecodeManifest(std::string_view name, std::string_view bytes,
                                        const std::vector<vault::VerifyingKey>& trusted) {
  ASSIGN_OR_RETURN(const std::string_view line, SignedLine(kManifestKind, name, bytes, trusted));
  Manifest manifest;
  simdjson::dom::parser parser;
  RETURN_IF_ERROR(ReadJsonLine(parser, line, [&](Fields& in) {
    manifest.at = in.Moment("at");
    in.Object("object", [&](Fields& f) { manifest.object = WithoutState(ReadObjectState(f)); });
    in.Object("timeline", [&](Fields& f) { manifest.timeline = ReadBeginning(f); });
    in.Objects("blocks",
               [&](Fields& f) { manifest.blocks.push_back(WithoutState(ReadObjectState(f))); });
    in.Objects("roll_ups", [&](Fields& f) {
      manifest.roll_ups.push_back(
          {.name = f.Text("name"), .offset = f.Count("offset"), .bytes = f.Count("bytes")});
    });
  }));
  RETURN_IF_ERROR(CheckManifest(name, manifest));
  return manifest;
}

absl::StatusOr<std::string> EncodeIndex(std::string_view roll_up,
                                        std::span<const catalog::Object> segments,
                                        const vault::SigningKey& key) {
  PackedWriter writer;
  for (const catalog::Object& segment : segments) {
    catalog::Object plain = WithoutState(segment);
    plain.note.clear();
    writer.Add(ObjectStateJson(plain));
  }
  return writer.Finish(kIndexKind, roll_up, key);
}

absl::StatusOr<std::vector<catalog::Object>> DecodeIndex(
    std::string_view roll_up, std::string_view bytes,
    const std::vector<vault::VerifyingKey>& trusted) {
  ASSIGN_OR_RETURN(const std::string_view frame, CheckPacked(kIndexKind, roll_up, bytes, trusted));
  std::vector<catalog::Object> segments;
  uint64_t end = 0;
  RETURN_IF_ERROR(ReadPacked(frame, [&](Fields& in) {
    const catalog::Object& segment = segments.emplace_back(WithoutState(ReadObjectState(in)));
    if (segment.kind != catalog::Kind::kSegment || segment.IsBlock() ||
        !SameHistory(roll_up, segment.name) || segment.container_offset < end ||
        segment.stored_bytes > UINT64_MAX - segment.container_offset) {
      in.Fault("it lists what is not a segment of the roll-up");
    }
    end = segment.container_offset + segment.stored_bytes;
  }));
  return segments;
}

}  // namespace ledger

// Facts as lines.
#include <fmt/format.h>

#include <nlohmann/json.hpp>
#include <utility>

#include "base/time_text.h"
#include "ledger/json.h"
#include "ledger/record.h"

namespace ledger {
namespace {

using nlohmann::json;

json ProofJson(const catalog::Proof& proof) {
  json out = {{"method", catalog::ProofMethodName(proof.method)},
              {"to", proof.to},
              {"at", base::Rfc3339(proof.at)}};
  if (proof.method == catalog::Proof::Method::kRows) {
    out["from"] = proof.from;
    out["rows"] = proof.rows;
  } else {
    out["compact_revision"] = proof.compact_revision;
    out["hash"] = proof.hash;
  }
  if (!proof.against.empty()) out["against"] = proof.against;
  return out;
}

json SeenJson(const catalog::Seen& seen) {
  return {{"from", base::Rfc3339(seen.from)}, {"to", base::Rfc3339(seen.to)}};
}

// Left out when empty or 0, as most fields are for most kinds.
template <typename T>
void Put(json& out, const char* name, const T& value) {
  if (value != T()) out[name] = value;
}

void PutHex(json& out, const char* name, uint64_t value) {
  if (value != 0) out[name] = fmt::format("{:016x}", value);
}

void PutCause(json& out, const std::optional<catalog::SuspicionCause>& cause) {
  if (!cause.has_value()) return;
  json& fields = out["cause"];
  fields["kind"] = std::string(catalog::CauseName(*cause));
  if (const auto* dispute = std::get_if<catalog::cause::Dispute>(&*cause)) {
    Put(fields, "archive", dispute->with_archive);
    Put(fields, "snapshot", dispute->with_snapshot);
    PutHex(fields, "member_id", dispute->with_member);
    Put(fields, "revision", dispute->revision);
  }
}

}  // namespace

json ObjectJson(const catalog::Object& o) {
  json out = {{"kind", catalog::KindName(o.kind)},    {"name", o.name},
              {"plain_bytes", o.plain_bytes},         {"stored_bytes", o.stored_bytes},
              {"plain_sha256", o.plain_sha256},       {"stored_sha256", o.stored_sha256},
              {"recipients", o.recipients},           {"stores", *o.stores},
              {"first_seen", SeenJson(o.first_seen)}, {"last_seen", SeenJson(o.last_seen)}};
  Put(out, "first_revision", o.first_revision);
  Put(out, "last_revision", o.last_revision);
  Put(out, "compact_revision", o.compact_revision);
  Put(out, "previous_sha256", o.previous_sha256);
  Put(out, "events", o.events);
  Put(out, "level", o.level);
  for (const catalog::Part& part : o.parts) {
    out["parts"].push_back({{"name", part.name}, {"offset", part.offset}, {"bytes", part.bytes}});
  }
  PutHex(out, "member_id", o.member_id);
  PutHex(out, "run", o.run);
  PutHex(out, "state_before", o.state_before);
  PutHex(out, "state", o.state);
  for (const catalog::State& state : o.passed) {
    out["passed"].push_back(
        {{"revision", state.revision}, {"state", fmt::format("{:016x}", state.digest)}});
  }
  Put(out, "rights", o.rights);
  Put(out, "former_rights", o.former_rights);
  if (o.former_rights != 0) out["former_rights_until"] = base::Rfc3339(o.former_rights_until);
  Put(out, "raft_index", o.raft_index);
  Put(out, "quota_bytes", o.quota_bytes);
  Put(out, "server_version", o.server_version);
  Put(out, "storage_version", o.storage_version);
  Put(out, "keeper_version", o.keeper_version);
  Put(out, "kubernetes_version", o.kubernetes_version);
  Put(out, "host", o.host);
  for (const catalog::KmsKey& key : o.kms) {
    out["kms"].push_back({{"provider", key.provider},
                          {"version", key.version},
                          {"endpoint", key.endpoint},
                          {"key_id", key.key_id}});
  }
  Put(out, "key_count", o.key_count);
  Put(out, "prefix_counts", o.prefix_counts);
  Put(out, "leased_counts", o.leased_counts);
  Put(out, "outlives", o.outlives);
  Put(out, "encryptions", o.encryptions);
  Put(out, "strain", o.strain);
  Put(out, "renew_by_seconds", o.renew_by_seconds);
  Put(out, "programs", o.programs);
  Put(out, "tested", o.tested);
  Put(out, "suspect", o.suspect);
  if (!o.suspect.empty()) PutCause(out, o.cause);
  Put(out, "note", o.note);
  if (!o.proofs.empty()) {
    json proofs = json::array();
    for (const catalog::Proof& proof : o.proofs) proofs.push_back(ProofJson(proof));
    out["proofs"] = std::move(proofs);
  }
  for (const catalog::Member& member : o.members) {
    json entry = {{"id", fmt::format("{:016x}", member.id)},
                  {"name", member.name},
                  {"peer_urls", member.peer_urls},
                  {"client_urls", member.client_urls}};
    Put(entry, "learner", member.learner);
    out["members"].push_back(std::move(entry));
  }
  Put(out, "manifest", o.has_manifest);
  Put(out, "segments", o.segments);
  if (o.IsBlock()) out.erase("plain_sha256");
  return out;
}

json HoleJson(const catalog::Hole& hole) {
  return {{"first_revision", hole.first_revision},
          {"last_revision", hole.last_revision},
          {"from", base::Rfc3339(hole.from)},
          {"to", base::Rfc3339(hole.to)},
          {"why", hole.why}};
}

json WitnessJson(const catalog::Witness& witness) {
  json out = {{"first_revision", witness.first_revision}, {"states", json::array()}};
  PutHex(out, "run", witness.run);
  for (const uint64_t state : witness.states)
    out["states"].push_back(fmt::format("{:016x}", state));
  return out;
}

namespace {

struct FactWriter {
  std::pair<const char*, json> operator()(const Opened& f) const {
    json out = {{"cluster", f.cluster},
                {"cluster_id", fmt::format("{:016x}", f.cluster_id)},
                {"keeper_version", f.keeper_version},
                {"public_key", f.public_key},
                {"why", f.why}};
    Put(out, "follows", f.follows);
    PutStart(f.start, &out);
    return {"opened", std::move(out)};
  }
  std::pair<const char*, json> operator()(const Stored& f) const {
    // A keeper of format 2 would drop the digests and a drill's set-up from checkpoints and
    // roll-ups, and might prune a bundle. It does not know this kind, and so deletes nothing.
    const bool is_new = f.object.run != 0 || f.object.state != 0 ||
                        f.object.kind == catalog::Kind::kDrill ||
                        f.object.kind == catalog::Kind::kBundle;
    return {is_new ? "captured" : "stored", ObjectJson(f.object)};
  }
  std::pair<const char*, json> operator()(const Copied& f) const {
    return {"copied", {{"name", f.name}, {"store", f.store}}};
  }
  std::pair<const char*, json> operator()(const Reread& f) const {
    return {"reread", {{"name", f.name}, {"store", f.store}}};
  }
  std::pair<const char*, json> operator()(const Damaged& f) const {
    return {"damaged", {{"name", f.name}, {"store", f.store}, {"what", f.what}}};
  }
  std::pair<const char*, json> operator()(const Healed& f) const {
    return {"healed", {{"name", f.name}, {"store", f.store}, {"from", f.from}}};
  }
  std::pair<const char*, json> operator()(const Rewrapped& f) const {
    return {"rewrapped",
            {{"name", f.name},
             {"as", f.as},
             {"recipients", f.recipients},
             {"stored_bytes", f.stored_bytes},
             {"stored_sha256", f.stored_sha256},
             {"stores", f.stores}}};
  }
  std::pair<const char*, json> operator()(const RewrappedRollUp& f) const {
    json parts = json::array();
    for (const RewrappedRollUp::Was& part : f.parts) {
      parts.push_back({{"name", part.name}, {"stored_sha256", part.stored_sha256}});
    }
    return {"rewrapped_roll_up",
            {{"roll_up", ObjectJson(f.container)},
             {"recipients", f.recipients},
             {"parts", std::move(parts)}}};
  }
  std::pair<const char*, json> operator()(const Proven& f) const {
    return {"proven", {{"name", f.name}, {"proof", ProofJson(f.proof)}}};
  }
  std::pair<const char*, json> operator()(const Suspected& f) const {
    json out = {{"name", f.name}, {"why", f.why}};
    if (!f.why.empty()) PutCause(out, f.cause);
    return {"suspected", std::move(out)};
  }
  std::pair<const char*, json> operator()(const Pinned& f) const {
    return {"pinned", {{"name", f.name}, {"pinned", f.pinned}}};
  }
  std::pair<const char*, json> operator()(const Annotated& f) const {
    return {"annotated", {{"name", f.name}, {"note", f.note}}};
  }
  std::pair<const char*, json> operator()(const Pruned& f) const {
    return {"pruned", {{"name", f.name}, {"why", f.why}}};
  }
  std::pair<const char*, json> operator()(const HoleFound& f) const {
    return {"hole", HoleJson(f.hole)};
  }
  std::pair<const char*, json> operator()(const Witnessed& f) const {
    return {"witness", WitnessJson(f.witness)};
  }
};

}  // namespace

std::string EncodeLine(const Record& record) {
  auto [kind, fact] = std::visit(FactWriter(), record.fact);
  json line = {{"seq", record.seq},
               {"previous", record.previous},
               {"at", base::Rfc3339(record.at)},
               {"kind", kind},
               {"fact", std::move(fact)}};
  if (record.format > 1) line["format"] = record.format;
  if (!record.store_ids.empty()) line["ids"] = record.store_ids;
  return JsonLine(line) + "\n";
}

std::string EncodeObject(const catalog::Object& object) {
  std::string line = EncodeLine({.seq = 1,
                                 .previous = std::string(kNoPrevious),
                                 .at = object.last_seen.to,
                                 .fact = Stored{object}});
  line.pop_back();
  return line;
}

}  // namespace ledger

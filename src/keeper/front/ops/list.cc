#include "ops/list.h"

#include <nlohmann/json.hpp>
#include <optional>

#include "base/status.h"
#include "base/time_text.h"
#include "catalog/breaks.h"

namespace ops {
namespace {

catalog::Object WithSuspicion(const catalog::Suspects& suspects, catalog::Object object) {
  object.suspect = suspects.Why(object);
  return object;
}

// The roll-up that holds the object, by store.
nlohmann::json HeldJson(const catalog::Object& o) {
  nlohmann::json held = nlohmann::json::object();
  for (const auto& [store, extent] : o.held) {
    held[store] = {{"container", extent.name}, {"offset", extent.offset}};
  }
  return held;
}

nlohmann::json TimelineWindowsJson(const catalog::TimelineWindows& timeline) {
  nlohmann::json windows = nlohmann::json::array();
  for (const catalog::Window& w : timeline.windows) {
    windows.push_back({{"first_revision", w.first_revision},
                       {"last_revision", w.last_revision},
                       {"from", base::Rfc3339(w.from)},
                       {"to", base::Rfc3339(w.to)},
                       {"events", w.events},
                       {"fulls", w.fulls},
                       {"suspect_fulls", w.suspect_fulls}});
  }
  nlohmann::json gaps = nlohmann::json::array();
  for (const catalog::Gap& g : timeline.holes) {
    gaps.push_back({{"first_revision", g.first_revision},
                    {"last_revision", g.last_revision},
                    {"from", base::Rfc3339(g.from)},
                    {"to", base::Rfc3339(g.to)},
                    {"why", g.why}});
  }
  return {{"timeline", timeline.timeline.Name()},
          {"living", timeline.living},
          {"windows", windows},
          {"holes", gaps}};
}

}  // namespace

absl::StatusOr<ListResult> List(const Context& context, const ListRequest& request) {
  ASSIGN_OR_RETURN(Backups backups, OpenBackups(context, Purpose::kInspect));
  if (request.all) OpenSegments(context, &backups);
  return List(backups, request);
}

ListResult List(const Backups& backups, const ListRequest& request) {
  ListResult result;
  const catalog::Suspects suspects(backups.inventory());
  for (const catalog::Object& object : backups.inventory().objects) {
    const bool archive =
        object.kind == catalog::Kind::kSegment || object.kind == catalog::Kind::kRollUp;
    if (!request.all && (object.pruned || archive)) continue;
    result.objects.push_back(WithSuspicion(suspects, object));
  }
  return result;
}

nlohmann::json ToJson(const ListResult& result) {
  nlohmann::json out = nlohmann::json::array();
  for (const catalog::Object& object : result.objects) out.push_back(ToJson(object));
  return out;
}

absl::StatusOr<catalog::Object> Describe(const Context& context, const std::string& name) {
  ASSIGN_OR_RETURN(Backups backups, OpenBackups(context, Purpose::kInspect));
  OpenSegments(context, &backups, name);
  ASSIGN_OR_RETURN(const catalog::Object* object, FindObject(backups.inventory(), name));
  return WithSuspicion(catalog::Suspects(backups.inventory()), *object);
}

nlohmann::json ToJson(const catalog::Object& o) {
  nlohmann::json kms = nlohmann::json::array();
  for (const catalog::KmsKey& key : o.kms) {
    kms.push_back({{"provider", key.provider},
                   {"version", key.version},
                   {"endpoint", key.endpoint},
                   {"key_id", key.key_id}});
  }
  nlohmann::json proofs = nlohmann::json::array();
  for (const catalog::Proof& p : o.proofs) {
    proofs.push_back({{"method", catalog::ProofMethodName(p.method)},
                      {"from", p.from},
                      {"to", p.to},
                      {"compact_revision", p.compact_revision},
                      {"hash", p.hash},
                      {"rows", p.rows},
                      {"against", p.against}});
  }
  return {{"name", o.name},
          {"kind", catalog::KindName(o.kind)},
          {"timeline", o.timeline.Name()},
          {"writer", o.writer},
          {"first_revision", o.first_revision},
          {"last_revision", o.last_revision},
          {"compact_revision", o.compact_revision},
          {"first_seen", base::Rfc3339(o.first_seen.from)},
          {"last_seen", base::Rfc3339(o.last_seen.to)},
          {"bytes", o.plain_bytes},
          {"stored_bytes", o.stored_bytes},
          {"plain_sha256", o.plain_sha256},
          {"stored_sha256", o.stored_sha256},
          {"recipients", o.recipients},
          {"events", o.events},
          {"level", o.level},
          {"container", o.container},
          {"held_in", HeldJson(o)},
          {"keys", o.key_count},
          {"prefixes", o.prefix_counts},
          {"server_version", o.server_version},
          {"storage_version", o.storage_version},
          {"keeper_version", o.keeper_version},
          {"kubernetes_version", o.kubernetes_version},
          {"kms", kms},
          {"stores", o.stores},
          {"damaged", o.damaged},
          {"proven", o.Proven()},
          {"encryptions", o.encryptions},
          {"strain", o.strain},
          {"without_quorum", catalog::TakenWithoutQuorum(o)},
          {"suspect", o.suspect},
          {"pinned", o.pinned},
          {"pruned", o.pruned},
          {"note", o.note},
          {"proofs", proofs}};
}

absl::StatusOr<WindowsResult> Windows(const Context& context) {
  ASSIGN_OR_RETURN(const Backups backups, OpenBackups(context, Purpose::kInspect));
  return Windows(backups);
}

WindowsResult Windows(const Backups& backups) {
  return {.timelines = catalog::FindWindows(backups.inventory())};
}

nlohmann::json ToJson(const WindowsResult& result) {
  nlohmann::json out = nlohmann::json::array();
  for (const catalog::TimelineWindows& timeline : result.timelines) {
    out.push_back(TimelineWindowsJson(timeline));
  }
  return out;
}

}  // namespace ops

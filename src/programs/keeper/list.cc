// list, describe, windows: what there is, from the logs alone.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "base/status.h"
#include "base/time_text.h"
#include "catalog/breaks.h"
#include "catalog/windows.h"
#include "commands.h"

namespace keeper {
namespace {

constexpr FlagSpec kTrustFlags[] = {
    kTrustAnySigner,
};
constexpr FlagSpec kListFlags[] = {
    {.name = "all",
     .type = FlagType::kBool,
     .help = "segments and roll-ups too, and what was pruned"},
    kTrustAnySigner,
};

// An object as it is shown: a snapshot that follows a suspect one is suspect too.
catalog::Object AsShown(const std::optional<catalog::Alarm>& alarm, catalog::Object object) {
  object.suspect = catalog::WhySuspect(alarm, object);
  return object;
}

std::string StateOf(const catalog::Object& o) {
  if (o.pruned) return "pruned";
  if (!o.Available()) return "MISSING";
  if (!o.suspect.empty()) return "SUSPECT";
  if (catalog::TakenWithoutQuorum(o)) return "NO QUORUM";
  if (o.kind == catalog::Kind::kFull) return o.Proven() ? "proven" : "not proven";
  return "stored";
}

std::string Joined(const std::set<std::string>& names) {
  std::string out;
  for (const std::string& name : names) out += (out.empty() ? "" : ",") + name;
  return out.empty() ? "-" : out;
}

// Where a store has it in a container.
nlohmann::json HeldJson(const catalog::Object& o) {
  nlohmann::json held = nlohmann::json::object();
  for (const auto& [store, extent] : o.held) {
    held[store] = {{"container", extent.name}, {"offset", extent.offset}};
  }
  return held;
}

nlohmann::json ObjectJson(const catalog::Object& o) {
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

int RunList(const Invocation& invocation) {
  Session session;
  Known known;
  const int opened = OpenKnown(invocation, &session, &known);
  if (opened != kOk) return opened;
  const bool all = invocation.flags->Bool("all");
  nlohmann::json json = nlohmann::json::array();
  std::vector<std::vector<std::string>> rows = {
      {"TAKEN", "KIND", "REVISIONS", "SIZE", "STORED", "STORES", "STATE", "NAME"}};
  const std::optional<catalog::Alarm> alarm = catalog::FindAlarm(known.catalog.inventory);
  for (const catalog::Object& object : known.catalog.inventory.objects) {
    const bool part =
        object.kind == catalog::Kind::kSegment || object.kind == catalog::Kind::kRollUp;
    if (!all && (object.pruned || part)) continue;
    const catalog::Object o = AsShown(alarm, object);
    json.push_back(ObjectJson(o));
    rows.push_back({MomentText(o.last_seen.to), catalog::KindName(o.kind),
                    fmt::format("{}–{}", o.first_revision, o.last_revision),
                    SizeText(o.plain_bytes), SizeText(o.stored_bytes), Joined(o.stores),
                    StateOf(o) + (o.pinned ? ", pinned" : ""), o.name});
  }
  return Print(session, json, [&] { return Table(rows); });
}

int RunDescribe(const Invocation& invocation) {
  Session session;
  Known known;
  const int opened = OpenKnown(invocation, &session, &known, /*words=*/1);
  if (opened != kOk) return opened;
  const catalog::Object* object = FindObject(known.catalog.inventory, session.words[0]);
  if (object == nullptr) {
    return Fail(kUsage, fmt::format("{}: no such point; `list --all` shows all", session.words[0]));
  }
  if (session.output == Output::kTable) session.output = Output::kYaml;
  return Print(session, ObjectJson(AsShown(catalog::FindAlarm(known.catalog.inventory), *object)),
               {});
}

int RunWindows(const Invocation& invocation) {
  Session session;
  Known known;
  const int opened = OpenKnown(invocation, &session, &known);
  if (opened != kOk) return opened;
  nlohmann::json json = nlohmann::json::array();
  std::vector<std::vector<std::string>> rows = {
      {"FROM", "TO", "REVISIONS", "TIMELINE", "EVENTS", "FULLS", "NOTE"}};
  for (const catalog::TimelineWindows& timeline : catalog::FindWindows(known.catalog.inventory)) {
    nlohmann::json windows = nlohmann::json::array(), holes = nlohmann::json::array();
    std::vector<std::pair<int64_t, std::vector<std::string>>> lines;
    for (const catalog::Window& w : timeline.windows) {
      windows.push_back({{"first_revision", w.first_revision},
                         {"last_revision", w.last_revision},
                         {"from", base::Rfc3339(w.from)},
                         {"to", base::Rfc3339(w.to)},
                         {"events", w.events},
                         {"fulls", w.fulls},
                         {"suspect_fulls", w.suspect_fulls}});
      lines.push_back(
          {w.first_revision,
           {MomentText(w.from), MomentText(w.to),
            fmt::format("{}–{}", w.first_revision, w.last_revision), timeline.timeline.Name(),
            CountText(w.events), CountText(w.fulls),
            w.suspect_fulls > 0
                ? fmt::format("every revision restorable; {} fulls SUSPECT", w.suspect_fulls)
                : "every revision restorable"}});
    }
    for (const catalog::Gap& g : timeline.holes) {
      holes.push_back({{"first_revision", g.first_revision},
                       {"last_revision", g.last_revision},
                       {"from", base::Rfc3339(g.from)},
                       {"to", base::Rfc3339(g.to)},
                       {"why", g.why}});
      lines.push_back({g.first_revision,
                       {MomentText(g.from), MomentText(g.to),
                        fmt::format("{}–{}", g.first_revision, g.last_revision),
                        timeline.timeline.Name(), "—", "—", "HOLE: " + g.why}});
    }
    std::stable_sort(lines.begin(), lines.end(),
                     [](const auto& a, const auto& b) { return a.first < b.first; });
    for (auto& [revision, row] : lines) rows.push_back(std::move(row));
    json.push_back({{"timeline", timeline.timeline.Name()},
                    {"living", timeline.living},
                    {"windows", windows},
                    {"holes", holes}});
  }
  return Print(session, json, [&] { return Table(rows); });
}

}  // namespace

Command ListCommand() {
  return {.name = "list",
          .usage = "[cluster]",
          .summary = "List the backups of a cluster",
          .flags = kListFlags,
          .run = RunList};
}
Command DescribeCommand() {
  return {.name = "describe",
          .usage = "[cluster] <point>",
          .summary = "Show all that is known of one object",
          .flags = kTrustFlags,
          .run = RunDescribe};
}
Command WindowsCommand() {
  return {.name = "windows",
          .usage = "[cluster]",
          .summary = "Show which revisions and times can be restored, and the holes",
          .flags = kTrustFlags,
          .run = RunWindows};
}

}  // namespace keeper

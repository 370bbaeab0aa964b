#include "ops/spooled.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <optional>
#include <string>
#include <vector>

#include "base/status.h"
#include "depot/spool_facts.h"
#include "ops/command_target.h"
#include "ops/point.h"
#include "repository/guard_names.h"
#include "text/format.h"

namespace ops {
namespace {

// For an upload, after the `segment_every` for which a segment may stay open.
constexpr base::Duration kSpoolPassageMax = std::chrono::seconds(5);

}  // namespace

absl::Status CheckSpoolHasNothingAfter(const Context& context,
                                       const catalog::RestorePoint& latest) {
  base::Files& files = context.env.files;
  const std::string spool =
      fmt::format("{}/clusters/{}/{}/{}", context.config.state_dir, context.cluster.name,
                  repository::kSpoolName, latest.timeline.Name());
  // Another user than the keeper's sees no more than another host does.
  if (context.config.state_dir.empty() || !base::Exists(files, spool)) return absl::OkStatus();
  ASSIGN_OR_RETURN(const std::vector<std::string> names, files.List(spool));
  const ledger::Place place{context.cluster.name, latest.timeline, std::string(16, '0')};
  int64_t newest = latest.revision;
  catalog::Time since = catalog::Time::max();
  for (const std::string& name : names) {
    if (!name.ends_with(depot::kFactsEnding)) continue;
    const auto facts = depot::ReadSpoolFacts(files, base::JoinPath(spool, name), place);
    if (absl::IsNotFound(facts.status())) continue;  // uploaded meanwhile
    RETURN_IF_ERROR(facts.status());
    const std::optional<catalog::Object>& object = *facts;
    if (!object.has_value() || object->last_revision <= latest.revision) continue;
    if (object->kind != catalog::Kind::kSegment && object->kind != catalog::Kind::kFull) continue;
    newest = std::max(newest, object->last_revision);
    since = std::min(since, object->last_seen.to);
  }
  if (newest == latest.revision) return absl::OkStatus();

  const std::string waiting =
      fmt::format("revisions {}–{} are in this host's spool, and in no store that can be read",
                  latest.revision + 1, newest);
  if (context.env.clock.Wall() - since < context.cluster.policy.segment_every + kSpoolPassageMax) {
    context.messages.Warn(waiting + " yet; `latest` ends before them");
    return absl::OkStatus();
  }
  return Failure(
      kUnproven,
      fmt::format("refusing `latest`: {}. Free or repair the stores, and let `{}` upload them; it "
                  "needs no cluster. Without them ({}):\n  {}",
                  waiting, ConfiguredCommand(context, "run"), text::TimeText(latest.seen.to),
                  CommandFor(context, {latest.timeline, latest.revision, latest.seen.to})));
}

}  // namespace ops

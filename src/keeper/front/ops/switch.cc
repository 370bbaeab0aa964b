#include "ops/switch.h"

#include <fmt/format.h>

#include <utility>

#include "base/status.h"
#include "provision/release.h"
#include "switchover/facts.h"
#include "switchover/plan.h"

namespace ops {
namespace {

absl::StatusOr<switchover::Request> ResolveSwitch(const Context& context,
                                                  const SwitchRequest& request) {
  switchover::Request resolved{.cluster = context.cluster.name, .to_etcd = request.to == "etcd"};
  resolved.names_release = !resolved.to_etcd && request.to != "engram";
  std::string release = resolved.names_release ? request.to : "";
  if (release.starts_with('v')) release.erase(0, 1);
  if (resolved.names_release && switchover::VersionOf(release) == switchover::Version()) {
    return Failure(kUsage,
                   fmt::format("{}give --to engram, --to etcd, or a release: --to " ENGRAM_VERSION,
                               request.to.empty() ? "" : "--to " + request.to + ": "));
  }
  std::optional<provision::Image> image;
  if (request.image.ends_with(".tar")) {
    ASSIGN_OR_RETURN(image, provision::ReadImage(context.env.files, request.image));
  } else if (provision::IsImageName(request.image)) {
    image = provision::Image{.name = request.image};
  } else if (!request.image.empty()) {
    return Failure(kUsage, fmt::format("--image {}: give REGISTRY/PATH:TAG, or an archive that "
                                       "ends in .tar",
                                       request.image));
  }
  if (!resolved.to_etcd) {
    const auto name = image ? switchover::ParseImageName(image->name) : std::nullopt;
    if (release.empty() && name) release = name->server.engram;
    ASSIGN_OR_RETURN(resolved.release, provision::FindRelease(context.env.files, request.from,
                                                              release, image ? image->name : ""));
  }
  if (image) resolved.release.image = std::move(image);
  return resolved;
}

}  // namespace

absl::StatusOr<SwitchResult> Switch(const Context& context, const SwitchRequest& request) {
  const absl::StatusOr<switchover::Request> resolved = ResolveSwitch(context, request);
  RETURN_IF_ERROR(WithExit(kUsage, resolved.status()));
  SwitchResult result;
  const auto plan = [&](const engine::Fleet& fleet,
                        const engine::Survey& survey) -> absl::StatusOr<engine::Plan> {
    ASSIGN_OR_RETURN(const switchover::Seen seen,
                     switchover::Observe(fleet, survey, resolved->cluster));
    absl::StatusOr<switchover::Switch> planned = switchover::PlanSwitch(*resolved, survey, seen);
    if (absl::IsFailedPrecondition(planned.status())) return WithExit(kUnsafe, planned.status());
    RETURN_IF_ERROR(planned.status());
    if (planned->plan.only_by_hand.empty()) result.server = planned->target.Text();
    return std::move(planned->plan);
  };
  ASSIGN_OR_RETURN(
      result.job,
      RunJob(context, request.hosts,
             {.name = "switch", .where = {.facts = switchover::FactsScript()}, .plan = plan}));
  return result;
}

}  // namespace ops

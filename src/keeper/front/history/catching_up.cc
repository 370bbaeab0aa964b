#include "history/catching_up.h"

#include <fmt/format.h>

#include <chrono>
#include <memory>
#include <thread>
#include <vector>

#include "absl/strings/numbers.h"
#include "base/progress.h"
#include "base/status.h"
#include "catalog/windows.h"
#include "kube/object.h"
#include "text/escape.h"
#include "text/format.h"
#include "undelete/api.h"

namespace history {
namespace {

// Beyond `segment_every`, for the upload.
constexpr base::Duration kSegmentUploadMax = std::chrono::seconds(5);
constexpr base::Duration kArchivePollEvery = std::chrono::milliseconds(500);

// A consistent list carries etcd's revision. 0: the API server does not tell it.
absl::StatusOr<int64_t> RevisionOfCluster(undelete::Api& api) {
  ASSIGN_OR_RETURN(const undelete::Response list, api.Call({.path = "/api/v1/namespaces?limit=1"}));
  int64_t revision = 0;
  const bool told =
      list.ok() && absl::SimpleAtoi(kube::TextAt(list.body, "metadata.resourceVersion"), &revision);
  return told ? revision : 0;
}

}  // namespace

absl::Status AwaitArchive(const Context& context, const UndeleteRequest& request,
                          const undelete::Kubeconfig& kubeconfig, Backups* backups) {
  if (!request.apply || !request.at.empty() || !request.until.empty() ||
      !request.timeline.empty() || request.change != 0 || request.allow_other_cluster ||
      !context.cluster.policy.archive()) {
    return absl::OkStatus();
  }
  const auto note = [&](const std::string& line) { context.messages.Note(text::Escape(line)); };
  ASSIGN_OR_RETURN(
      const std::unique_ptr<undelete::Api> api,
      undelete::ConnectApi(kubeconfig, {.retry_for = request.retry_for, .on_retry = note}));
  ASSIGN_OR_RETURN(const int64_t wanted, RevisionOfCluster(*api));
  const base::Progress progress("waiting for the archive");
  const base::Clock& clock = context.env.clock;
  const base::Duration end =
      clock.Monotonic() + context.cluster.policy.segment_every + kSegmentUploadMax;
  while (true) {
    const std::vector<catalog::TimelineWindows> all = catalog::FindWindows(backups->inventory());
    if (all.empty() || all.back().windows.empty()) return absl::OkStatus();  // refused later
    const catalog::Window& newest = all.back().windows.back();
    if (newest.last_revision >= wanted) return absl::OkStatus();
    if (clock.Monotonic() >= end) {
      return Failure(
          kGap,
          fmt::format(
              "the cluster is at revision {} and the backups end at {} ({}), so they may lack "
              "the newest change: start a keeper, or add {} {} to go by what they have",
              wanted, newest.last_revision, text::TimeText(newest.to),
              request.since.empty() ? "--timeline" : "--until",
              request.since.empty() ? all.back().timeline.Name()
                                    : std::to_string(newest.last_revision)));
    }
    std::this_thread::sleep_for(kArchivePollEvery);
    RETURN_IF_ERROR(backups->Reload());
  }
}

}  // namespace history

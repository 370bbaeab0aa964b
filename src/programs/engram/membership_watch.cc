#include "membership_watch.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>

#include "base/log.h"
#include "replace/cluster_record.h"

namespace engram {
namespace {

constexpr base::Duration kMembershipInterval = std::chrono::seconds(1);

// Returns whether the trouble has just begun.
bool SetTrouble(prometheus::Gauge& gauge, bool troubled) {
  const bool begins = troubled && gauge.Value() == 0;
  gauge.Set(troubled ? 1 : 0);
  return begins;
}

struct MembershipWatch {
  const member::Member& watched;
  replace::LogPositionFile& position;
  bool has_peer_url_flag = false;
  prometheus::Gauge& write_fails;
  prometheus::Gauge& other_peer_url;
  prometheus::Gauge& lacks_peers;
  cluster::Membership::ViewPtr compared = nullptr;

  void UpdateRecord() {
    const member::MemberOptions& options = watched.options();
    if (options.cluster_record.empty()) return;
    const replace::ClusterRecord record = replace::ClusterRecordOf(
        options.name, watched.cluster_id(), watched.id(), *watched.membership());
    absl::Status status = replace::WriteClusterRecord(options, record);
    if (status.ok()) status = UpdateLogPosition(watched, position);
    if (SetTrouble(write_fails, !status.ok())) {
      LOG_ERROR(
          "cannot write the cluster record; if this member is wiped, it may found an empty cluster",
          {"path", options.cluster_record}, {"error", status});
    }
  }

  // May wait for the resolver.
  void CompareFlags() {
    const member::MemberOptions& options = watched.options();
    const cluster::Membership::ViewPtr view = watched.membership();
    const cluster::Member* const self = view->Find(watched.id());
    if (std::exchange(compared, view) == view || self == nullptr) return;
    if (SetTrouble(lacks_peers, view->members.size() == 1 && options.initial_cluster.size() > 1)) {
      LOG_WARN(
          "--initial-cluster names peers, but this member's data says that it is the only member",
          {"hint",
           "if it was restored, stop all members and restore each with --name, --initial-cluster "
           "and --initial-advertise-peer-urls; otherwise correct the flag"});
    }
    const bool differs = has_peer_url_flag &&
                         !std::ranges::is_permutation(self->peer_urls, options.peer_urls) &&
                         !options.same_urls(options.peer_urls, self->peer_urls);
    if (SetTrouble(other_peer_url, differs)) {
      LOG_WARN(
          "this member is listed under other URLs than --initial-advertise-peer-urls",
          {"listed", self->peer_urls},
          {"hint",
           fmt::format("correct the flag, or run 'engramctl member update {:x} --peer-urls={}'",
                       self->id, fmt::join(options.peer_urls, ","))});
    }
  }
};

}  // namespace

absl::Status UpdateLogPosition(const member::Member& member, replace::LogPositionFile& position) {
  // Without syncs, a power cut may take any write.
  if (member.options().cluster_record.empty() || member.options().no_fsync) return absl::OkStatus();
  return position.Update(member.status().last_write_index, member.status().synced_index);
}

std::unique_ptr<Repeating> WatchMembership(const Config& config, const member::Member& member,
                                           replace::LogPositionFile& position,
                                           base::Metrics& metrics) {
  const auto contradicts = [&metrics](const std::string& flag) -> prometheus::Gauge& {
    return metrics.Gauge("engram_flag_contradicts_membership",
                         "1 if the stored membership overrides this flag.", {{"flag", flag}});
  };
  MembershipWatch watch{.watched = member,
                        .position = position,
                        .has_peer_url_flag = config.IsGiven("initial-advertise-peer-urls"),
                        .write_fails = metrics.Gauge("engram_cluster_record_failing",
                                                     "1 if the cluster record cannot be written."),
                        .other_peer_url = contradicts("initial-advertise-peer-urls"),
                        .lacks_peers = contradicts("initial-cluster")};
  watch.UpdateRecord();
  return std::make_unique<Repeating>(base::Duration{}, [state = std::move(watch)]() mutable {
    state.UpdateRecord();
    state.CompareFlags();
    return kMembershipInterval;
  });
}

}  // namespace engram

#include "sim/pods/release.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "base/bytes.h"
#include "base/status.h"
#include "sim/cluster.h"
#include "sim/pods/pod_machine.h"
#include "snapshot/restore.h"

namespace sim {
namespace {

constexpr Duration kCallTimeout = seconds(2);
constexpr char kDownloadPath[] = "/backup.db";

absl::Status CompareAndSwap(Outside& outside, pods::Record record) {
  if (outside.is_deleted) return absl::PermissionDeniedError("the namespace is being deleted");
  if (record.version != (outside.record.has_value() ? outside.record->version : ""))
    return absl::AbortedError("the object has been modified");
  outside.Store(std::move(record));
  return absl::OkStatus();
}

}  // namespace

pods::Names PodNames(int ordinal) {
  return {.statefulset = "p",
          .in_namespace = "sim",
          .ordinal = ordinal,
          .url_prefix = "http://",
          .url_suffix = ".sim:2380"};
}

void Outside::Store(pods::Record changed) {
  changed.version = std::to_string(++versions);
  record = std::move(changed);
}

SimRelease::SimRelease(Cluster& cluster, Outside& outside, PodMachine& pod)
    : cluster_(cluster), world_(cluster.world()), outside_(outside), pod_(pod) {}

absl::Status SimRelease::Pause(Duration duration) {
  Fiber& fiber = Fiber::Current();
  fiber.Await([] { return false; }, duration);
  return fiber.cancelled() ? absl::CancelledError("interrupted") : absl::OkStatus();
}

Duration SimRelease::Latency() {
  const bool is_slow = outside_.is_faulty && world_.OneIn(15);
  return world_.Between(milliseconds(1), milliseconds(is_slow ? 1500 : 10));
}

// --- the API server ---

absl::Status SimRelease::ReachApi() {
  RETURN_IF_ERROR(Pause(Latency()));
  if (outside_.is_deleted) return absl::PermissionDeniedError("the role is deleted");
  if (world_.now() >= std::max(outside_.api_down_until, pod_.cut_from_api_until))
    return absl::OkStatus();
  RETURN_IF_ERROR(Pause(world_.Between({}, kCallTimeout)));
  return absl::UnavailableError("the API server cannot be reached");
}

absl::StatusOr<int> SimRelease::Replicas() {
  RETURN_IF_ERROR(ReachApi());
  const int replicas = outside_.replicas;
  if (outside_.is_faulty) RETURN_IF_ERROR(Pause(Latency()));
  return replicas;
}

absl::StatusOr<std::optional<pods::Record>> SimRelease::ReadRecord() {
  RETURN_IF_ERROR(ReachApi());
  std::optional<pods::Record> record = outside_.record;
  if (outside_.is_faulty) RETURN_IF_ERROR(Pause(Latency()));
  return record;
}

absl::Status SimRelease::WriteRecord(const pods::Record& record) {
  RETURN_IF_ERROR(ReachApi());
  if (cluster_.breakage() == Breakage::kNoRecord) return absl::OkStatus();
  const auto write = [&world = world_, &outside = outside_, &pod = pod_, record] {
    absl::Status written = CompareAndSwap(outside, record);
    world.Trace("{}: writes the record of {:x}, served {}, {} members: {}", pod.name(),
                record.cluster_id, record.served, record.members.size(), written.ToString());
    return written;
  };
  if (outside_.is_faulty && world_.OneIn(8)) pod_.DieSoon();
  if (!outside_.is_faulty || !world_.OneIn(6)) return write();
  // It may take effect even after the caller has given up.
  world_.After(world_.Between({}, kCallTimeout), [&world = world_, write] {
    if (write().ok()) world.Note(Count::kUnreportedWrites);
  });
  RETURN_IF_ERROR(Pause(world_.Between({}, kCallTimeout)));
  return absl::DeadlineExceededError("i/o timeout");
}

// --- the other pods ---

std::optional<absl::StatusOr<pods::PodState>> SimRelease::AskOne(int ordinal) {
  const PodMachine* asked = outside_.pods.at(static_cast<size_t>(ordinal));
  const std::string& url = asked->url();
  if (world_.now() < asked->name_is_stale_until) asked = outside_.pods[world_.Below(kPods)];
  if (!cluster_.network().Linked(pod_, *asked)) return std::nullopt;
  const std::optional<pods::PodState> state = asked->state();
  if (!state.has_value()) return absl::UnavailableError("connection refused");
  if (asked->url() != url) world_.Note(Count::kStaleNames);
  return pods::DecodePodState(pods::EncodePodState(*state, asked->url()), url);
}

pods::PeerStates SimRelease::Ask(const std::set<int>& ordinals) {
  pods::PeerStates states;
  bool times_out = false;
  absl::Status paused;
  for (const int ordinal : ordinals) {
    if (ordinal >= kPods) {
      states.emplace(ordinal, absl::UnavailableError("no such host"));
      continue;
    }
    // The responses are not of one moment.
    if (outside_.is_faulty || states.empty()) paused.Update(Pause(Latency()));
    const auto response = paused.ok() ? AskOne(ordinal) : paused;
    times_out |= !response.has_value();
    auto state = response.value_or(absl::DeadlineExceededError("i/o timeout"));
    if (!state.ok() && cluster_.breakage() == Breakage::kSilentIsEmpty)
      state = pods::PodState{.holding = pods::Holding::kNothing};
    states.emplace(ordinal, std::move(state));
  }
  if (times_out) paused.Update(Pause(kCallTimeout));
  if (!paused.ok()) {
    for (auto& [ordinal, state] : states) state = paused;
  }
  return states;
}

// --- the bucket and the Secret ---

absl::Status SimRelease::ReachBucket() {
  RETURN_IF_ERROR(Pause(world_.Between(milliseconds(10), seconds(1))));
  if (world_.now() >= outside_.bucket_down_until) return absl::OkStatus();
  return absl::UnavailableError("the bucket cannot be reached");
}

absl::StatusOr<pods::Backups> SimRelease::FindBackups() {
  if (!outside_.has_keeper) return pods::Backups{};
  RETURN_IF_ERROR(ReachBucket());
  if (world_.now() < outside_.other_cluster_lives_until) return pods::Backups{pods::Backups::kLive};
  return pods::Backups{outside_.backup.has_value() ? pods::Backups::kExist : pods::Backups::kNone};
}

absl::Status SimRelease::Restore(const std::string&, const std::string& dir) {
  RETURN_IF_ERROR(ReachBucket());
  if (!outside_.backup.has_value()) return absl::NotFoundError("there is no backup");
  pod_.disk().Put(kDownloadPath, *outside_.backup);
  if (outside_.is_faulty && world_.OneIn(4)) pod_.DieSoon();
  snapshot::RestoreObserver observer;
  RETURN_IF_ERROR(snapshot::Restore(pod_.disk(), pod_.clock(),
                                    {.snapshot_path = kDownloadPath,
                                     .name = pod_.name(),
                                     .data_dir = dir,
                                     .initial_cluster = pod_.name() + "=" + pod_.url(),
                                     .initial_advertise_peer_urls = pod_.url(),
                                     .initial_cluster_token = base::IdToHex(world_.random().Next()),
                                     .skip_hash_check = true,
                                     .map_reserve_bytes = 1 << 24,
                                     .bump_revision = 1000,
                                     .mark_compacted = true},
                                    observer)
                      .status());
  return Pause(Latency());
}

absl::StatusOr<std::optional<std::string>> SimRelease::RootPassword() {
  if (!pod_.has_password() || cluster_.breakage() == Breakage::kNoPassword) return std::nullopt;
  if (world_.now() < outside_.secret_unreadable_until)
    return absl::NotFoundError("the password cannot be read");
  return "password";
}

}  // namespace sim

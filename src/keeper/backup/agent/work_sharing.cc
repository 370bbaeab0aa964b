#include "agent/work_sharing.h"

#include <algorithm>
#include <utility>

#include "agent/verdict.h"
#include "base/bytes.h"
#include "base/log.h"
#include "base/status.h"
#include "catalog/breaks.h"
#include "ledger/manifest.h"
#include "ledger/names.h"

namespace agent {
namespace {

// Each look is a billed listing. Until the next one, a peer's death costs one long segment at most.
constexpr int kSegmentsBetweenLooks = 3;
constexpr base::Duration kPeerUploadAllowance = std::chrono::seconds(1);
constexpr base::Duration kPeerRequestTimeout = std::chrono::seconds(5);
constexpr base::Duration kPeerIsGoneAfter = 5 * kHeartbeatEvery;
constexpr size_t kPeersMax = 4;
// So many waiting segments add one segment_every to the next one.
constexpr uint64_t kBacklogStep = 16;

// The file of a segment is named FIRST-LAST-TIME.
int64_t LastRevisionInName(const std::string& segment) {
  const std::string file = base::BaseName(segment);
  uint64_t last = 0;
  return file.size() > 33 && base::ParseHex16(file.substr(17, 16), &last)
             ? static_cast<int64_t>(last)
             : 0;
}

}  // namespace

base::Duration IntervalForBacklog(base::Duration segment_every,
                                  const std::vector<depot::StoreState>& stores) {
  const auto best = std::ranges::min_element(stores, {}, [](const depot::StoreState& store) {
    return std::pair(!store.remote, store.segments_waiting);
  });
  const auto steps =
      static_cast<int64_t>(best == stores.end() ? 0 : best->segments_waiting / kBacklogStep);
  return std::max(segment_every, std::min((1 + steps) * segment_every, kLongSegmentInterval));
}

void WorkSharing::OnStoresRead(const repository::Repository& stored,
                               const ActiveTimeline& timeline) {
  const ledger::Catalog& known = stored.catalog();
  const auto remote = [](const ledger::ReadableStore& one) { return one.store->traits().remote; };
  std::vector<Peer> peers;
  for (const ledger::StoredLog& log : known.stored_logs) {
    const auto signed_at = known.last_signed.find(log.place.writer);
    if (peers.size() == kPeersMax || log.place.timeline != timeline.id() ||
        log.place.writer >= timeline.writer()->log->place().writer ||
        signed_at == known.last_signed.end() ||
        context_.env.clock.Wall() - signed_at->second > kPeerIsGoneAfter) {
      continue;
    }
    Peer peer{.place = log.place, .trusted = known.trusted};
    for (const ledger::ReadableStore& store : stored.readable()) {
      if (log.copies.contains(store.name)) peer.stores.push_back(store);
    }
    const auto shared = std::ranges::count_if(peer.stores, remote);
    peer.in_all_remote_stores =
        shared > 0 && shared == std::ranges::count_if(stored.readable(), remote);
    for (const catalog::Object& o : known.inventory.objects) {
      if (o.kind == catalog::Kind::kFull && o.timeline == timeline.id() &&
          *o.writer == log.place.writer) {
        peer.snapshot_revision = std::max(peer.snapshot_revision, o.last_revision);
      }
    }
    peers.push_back(std::move(peer));
  }
  const base::MutexLock lock(mutex_);
  peers_ = std::move(peers);
}

std::vector<WorkSharing::Peer> WorkSharing::PeersOn(const catalog::Timeline& timeline) const {
  const base::MutexLock lock(mutex_);
  return peers_.empty() || peers_.front().place.timeline == timeline ? peers_ : std::vector<Peer>();
}

stores::Deadline WorkSharing::Soon() const {
  return stores::Deadline::In(context_.env.clock, kPeerRequestTimeout,
                              &context_.scheduler.stopping());
}

absl::StatusOr<std::vector<std::string>> WorkSharing::Described(const Peer& peer,
                                                                stores::Store& store,
                                                                std::string_view folder,
                                                                int64_t from) const {
  std::string prefix = ledger::ManifestName(fmt::format("{}/{}/", peer.place.Folder(), folder));
  prefix.resize(prefix.rfind('.'));
  ASSIGN_OR_RETURN(
      const auto listed,
      store.List({.prefix = prefix, .after = fmt::format("{}{:016x}", prefix, from)}, Soon()));
  std::vector<std::string> names;
  for (const stores::ObjectInfo& manifest : listed) {
    if (auto name = ledger::ObjectOfSidecar(manifest.name)) names.push_back(*std::move(name));
  }
  if (names.empty()) return absl::NotFoundError("it has stored nothing new");
  return names;
}

absl::StatusOr<catalog::Object> WorkSharing::Confirmed(const Peer& peer, stores::Store& store,
                                                       const std::string& name) const {
  ASSIGN_OR_RETURN(
      const std::string bytes,
      stores::GetBytes(store, ledger::ManifestName(name), ledger::kSmallManifestBytesMax, Soon()));
  ASSIGN_OR_RETURN(ledger::Manifest manifest, ledger::DecodeManifest(name, bytes, peer.trusted));
  if (!std::ranges::is_permutation(*manifest.object.recipients,
                                   context_.config.encryption.recipients)) {
    return absl::FailedPreconditionError("it is for other recipients");
  }
  ASSIGN_OR_RETURN(const uint64_t size, store.Stat(name, Soon()));
  if (size != manifest.object.stored_bytes) return absl::DataLossError("it has another size");
  return std::move(manifest.object);
}

bool WorkSharing::KeepsUp(const Peer& peer, int64_t since, int64_t revision) const {
  const config::Policy& policy = context_.cluster.policy;
  return peer.in_all_remote_stores &&
         std::ranges::all_of(peer.stores, [&](const ledger::ReadableStore& shared) {
           const auto names = Described(peer, *shared.store, "archive/live", since);
           if (!names.ok()) return false;
           // Up to the first gap.
           const std::string* newest = &names->front();
           for (const std::string& name : *names) {
             if (ledger::FirstRevisionOf(name).value_or(0) - 1 > LastRevisionInName(*newest)) break;
             newest = &name;
           }
           if (LastRevisionInName(*newest) < revision) return false;
           // One with long segments is current only by chance.
           const auto segment = Confirmed(peer, *shared.store, *newest);
           return segment.ok() && segment->last_seen.to - segment->first_seen.to <=
                                      (policy.segment_every + config::StandbyInterval(policy)) / 2;
         });
}

// Notes the cluster's revision, and after the time that a peer needs for it, looks for it in the
// stores. So no two clocks are compared.
base::Duration WorkSharing::Step(const ActiveTimeline& timeline) {
  if (!awaited_revision_.has_value()) {
    awaited_revision_ = timeline.state().mark.revision;
    return context_.cluster.policy.segment_every + kPeerUploadAllowance;
  }
  const int64_t revision = *awaited_revision_;
  awaited_revision_.reset();
  const int64_t since = std::exchange(checked_revision_, revision);

  const base::Duration pause =
      kSegmentsBetweenLooks * config::StandbyInterval(context_.cluster.policy);
  // An idle cluster shows nothing of a peer.
  std::string followed;
  for (const Peer& peer : PeersOn(timeline.id())) {
    if (followed.empty() && since > 0 && since < revision && KeepsUp(peer, since, revision))
      followed = peer.place.writer;
  }
  covered_until_ =
      followed.empty() ? base::Duration::min() : context_.env.clock.Monotonic() + 2 * pause;
  if (std::exchange(followed_, followed) == followed) return pause;
  if (followed.empty()) {
    LOG_INFO(
        "no other keeper is seen to keep the stores current: closing segments as the policy says",
        {"cluster", context_.cluster.name});
  } else {
    LOG_INFO("another keeper keeps the stores current: closing segments less often",
             {"cluster", context_.cluster.name}, {"writer", followed});
  }
  return pause;
}

std::optional<catalog::Object> WorkSharing::FreshSnapshotOf(const Peer& peer) const {
  if (peer.stores.size() != context_.cluster.stores.size()) return std::nullopt;
  const auto names = Described(peer, *peer.stores.front().store, "fulls", peer.snapshot_revision);
  if (!names.ok()) return std::nullopt;
  absl::StatusOr<catalog::Object> snapshot;
  for (const ledger::ReadableStore& store : peer.stores) {
    snapshot = Confirmed(peer, *store.store, names->back());
    if (!snapshot.ok()) return std::nullopt;
  }
  // Its next one begins after one interval, and may take most of another to download and upload.
  const base::Duration age = context_.env.clock.Wall() - snapshot->first_seen.from;
  const bool fresh = age >= base::Duration(0) && age < 2 * context_.cluster.policy.full_every;
  if (!fresh || !snapshot->suspect.empty() || catalog::TakenWithoutQuorum(*snapshot))
    return std::nullopt;
  return *std::move(snapshot);
}

bool WorkSharing::SnapshotIsCovered(ActiveTimeline& timeline) {
  // Without an archive, the age of the last snapshot is what a disaster loses.
  if (!context_.cluster.policy.archive() || !timeline.MaySkipSnapshot()) return false;
  const base::Duration now = context_.env.clock.Monotonic();
  if (now < snapshot_check_at_) return snapshot_covered_;
  snapshot_check_at_ = now + context_.cluster.policy.full_every / 5;
  snapshot_covered_ = std::ranges::any_of(PeersOn(timeline.id()), [&](const Peer& peer) {
    const std::optional<catalog::Object> snapshot = FreshSnapshotOf(peer);
    if (!snapshot.has_value()) return false;
    timeline.AdoptSnapshot(*snapshot);
    return true;
  });
  return snapshot_covered_;
}

}  // namespace agent

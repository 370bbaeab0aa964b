#include "sim/sim_peers.h"

#include "api/hash_collector.h"
#include "base/status.h"
#include "sim/cluster.h"

namespace sim {
namespace {

class SimPeers final : public repair::Peers {
 public:
  SimPeers(Cluster& cluster, Machine& machine, SimOthers& others, const wal::Metadata& own)
      : cluster_(cluster), machine_(machine), others_(others), own_(own) {}

  absl::StatusOr<std::vector<cluster::Member>> Find(
      const std::set<std::string>& urls) const override {
    const auto is_self = [this](const cluster::Member& listed) {
      return listed.id == own_.node_id;
    };
    for (replace::PeerView& view : others_.Views(urls)) {
      if (view.cluster.cluster_id == own_.cluster_id &&
          std::erase_if(view.cluster.members, is_self) > 0)
        return view.cluster.members;
    }
    return absl::UnavailableError("no peer can be reached");
  }

  absl::StatusOr<repair::PeerState> State(const cluster::Member& peer,
                                          uint64_t index_min) const override {
    ASSIGN_OR_RETURN(member::Member* const asked, Reach(peer, index_min));
    ASSIGN_OR_RETURN(auto fingerprints, repair::FingerprintsOf(*asked->backend().View()));
    return repair::PeerState{asked->backend().consistent_index(), std::move(fingerprints)};
  }

  absl::StatusOr<repair::DbDownload> OpenDb(const cluster::Member& peer,
                                            uint64_t index_min) const override {
    ASSIGN_OR_RETURN(member::Member* const asked, Reach(peer, index_min));
    if (!member::MaySendDb(asked->status().fitness)) return absl::UnavailableError("it is unfit");
    ASSIGN_OR_RETURN(const auto image, asked->backend().Image());
    if (image->consistent_index() < index_min) return absl::UnavailableError("it is behind");
    std::string bytes(image->size_bytes(), '\0');
    RETURN_IF_ERROR(image->Read(0, bytes.data(), bytes.size()));
    return repair::DbDownload{image->consistent_index(), [db = std::move(bytes)](base::File& file) {
                                return file.Append(db);
                              }};
  }

  absl::StatusOr<mvcc::HashKv> Hash(const cluster::Member& peer,
                                    const snapshot::HashKv& own) const override {
    ASSIGN_OR_RETURN(member::Member* const asked, Reach(peer, 0));
    return asked->store().HashByRevision(
        api::RevisionToAsk(own.hash_revision, own.compact_revision));
  }

  absl::Status Pause(Duration duration) const override { return others_.Pause(duration); }

 private:
  // The result is valid until the next pause.
  absl::StatusOr<member::Member*> Reach(const cluster::Member& peer, uint64_t index_min) const {
    for (int tries = 0; tries < 30; ++tries) {
      RETURN_IF_ERROR(Pause(cluster_.world().Between({}, milliseconds(tries == 0 ? 5 : 100))));
      const Machine* const other = cluster_.Find(peer.id);
      if (other == nullptr || !cluster_.network().Responds(machine_, *other))
        return absl::UnavailableError("connection refused");
      member::Member& asked = other->process()->member();
      if (asked.backend().consistent_index() >= index_min) return &asked;
    }
    return absl::UnavailableError("it is behind");
  }

  Cluster& cluster_;
  Machine& machine_;
  SimOthers& others_;
  const wal::Metadata own_;
};

}  // namespace

std::unique_ptr<repair::Peers> NewSimPeers(Cluster& cluster, Machine& machine, SimOthers& others,
                                           const wal::Metadata& own) {
  return std::make_unique<SimPeers>(cluster, machine, others, own);
}

}  // namespace sim

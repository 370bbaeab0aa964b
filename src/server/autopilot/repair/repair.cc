#include "repair/repair.h"

#include <algorithm>
#include <future>
#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/log.h"
#include "base/status.h"
#include "member/bootstrap.h"
#include "member/db_damage.h"
#include "member/db_trust.h"
#include "repair/own_log.h"
#include "repair/peers.h"
#include "snapshot/inspect.h"
#include "snapshot/loadable.h"
#include "snapshot/records.h"

namespace repair {
namespace {

constexpr base::Duration kAttemptPause = std::chrono::seconds(1);
constexpr snapshot::ReadOptions kReadOptions{.lock_timeout = std::chrono::seconds(1)};

// A peer, and what it reported before and after the image of the db was taken.
struct Witness {
  cluster::Member member;
  absl::StatusOr<PeerState> before;
  absl::StatusOr<PeerState> after = absl::UnavailableError("not asked");
};

struct Candidate {
  Replacement db;
  Fingerprints fingerprints;
  snapshot::HashKv hash;
  uint64_t copy_of = 0;  // its source, unless a majority has confirmed it
};

absl::StatusOr<Candidate> Examine(const member::MemberOptions& member, const std::string& path) {
  RETURN_IF_ERROR(member::VerifyReceivedDb(member, path));
  Candidate candidate{.db = {.path = path}};
  {
    ASSIGN_OR_RETURN(const snapshot::OpenedDb opened,
                     snapshot::OpenChecked(*member.files, *member.clock, path, kReadOptions));
    RETURN_IF_ERROR(snapshot::CheckLoadable(*opened.tx));
    ASSIGN_OR_RETURN(candidate.hash, snapshot::HashKvOf(*opened.tx, 0));
  }
  ASSIGN_OR_RETURN(const auto backend, mvcc::Backend::Open({.files = member.files,
                                                            .clock = member.clock,
                                                            .random = member.random,
                                                            .path = path,
                                                            .existing_only = true}));
  candidate.db.index = backend->consistent_index();
  candidate.db.term = backend->term();
  ASSIGN_OR_RETURN(candidate.db.membership, member::LoadMembership(*backend->View(), path));
  ASSIGN_OR_RETURN(candidate.fingerprints, FingerprintsOf(*backend->View()));
  return candidate;
}

std::set<std::string> UrlsOfOthers(const member::MemberOptions& member, const OwnLog& log) {
  std::set<std::string> urls = log.peer_urls();
  for (const auto& entry : member.initial_cluster)
    urls.insert(entry.second.begin(), entry.second.end());
  for (const std::string& own : member.peer_urls) urls.erase(own);
  return urls;
}

class Repair {
 public:
  // Reads the whole db, to learn whether it is damaged.
  Repair(const member::MemberOptions& member, OwnLog log, std::set<std::string> urls,
         const Options& options)
      : member_(member),
        paths_(member::PathsOf(member)),
        // A start removes leftover files of this prefix.
        download_path_(base::JoinPath(paths_.snap_dir, "tmp-repair")),
        log_(std::move(log)),
        peers_(options.connect(log_.identity())),
        launch_(options.calls),
        is_lost_(is_damaged_ || options.db_contradicts_wal),
        urls_(std::move(urls)) {}

  const Peers& peers() const { return *peers_; }

  // Successive attempts take the db from one peer after the other.
  absl::StatusOr<Candidate> FetchConfirmedDb(size_t attempt) const {
    ASSIGN_OR_RETURN(std::vector<Witness> witnesses, AskPeers());
    std::vector<const cluster::Member*> donors;
    std::string failures;
    // Without a quorum, a peer does not learn what this member knew to be committed.
    uint64_t index_min = is_lost_ ? log_.start_index() : log_.commit_index();
    for (const Witness& witness : witnesses) {
      if (!witness.before.ok()) {
        failures += Objection(witness, witness.before.status());
        continue;
      }
      donors.push_back(&witness.member);
      index_min = std::max(index_min, witness.before->index);
    }
    if (donors.empty()) return absl::UnavailableError("no peer can send its db" + failures);

    const cluster::Member& donor = *donors[attempt % donors.size()];
    absl::StatusOr<Candidate> candidate = Download(donor, index_min, &witnesses);
    const absl::Status status =
        candidate.ok() ? CheckWitnesses(donor.id, witnesses, &*candidate) : candidate.status();
    RETURN_IF_ERROR(base::Annotate(status, "the db of member " + base::IdToHex(donor.id)));
    return candidate;
  }

  // A db that is ahead of the log and part of the cluster's history may be this member's own,
  // beside an old copy of its WAL. The member would then have forgotten votes and acknowledged
  // entries.
  absl::Status CheckLogIsCurrent(const Candidate& good) const {
    if (is_damaged_) return absl::OkStatus();  // its index may be wrong
    const auto opened =
        snapshot::OpenChecked(*member_.files, *member_.clock, paths_.db, kReadOptions);
    if (absl::IsDataLoss(opened.status()) || absl::IsNotFound(opened.status()))
      return absl::OkStatus();
    RETURN_IF_ERROR(opened.status());
    if (opened->has_trailer) return absl::OkStatus();  // a snapshot file, which no member ran on
    ASSIGN_OR_RETURN(const auto index,
                     snapshot::MetaNumber(*opened->tx, snapshot::kConsistentIndexKey));
    if (index.value_or(0) <= log_.last_index()) return absl::OkStatus();

    const auto own = snapshot::HashKvOf(*opened->tx, 0);
    if (!own.ok() || own->hash_revision > good.hash.hash_revision ||
        own->compact_revision > good.hash.compact_revision) {
      return absl::OkStatus();
    }
    if (own->compact_revision == good.hash.compact_revision) {
      const auto agreed = snapshot::HashKvOffline(*member_.files, *member_.clock, good.db.path,
                                                  own->hash_revision, kReadOptions);
      if (agreed.ok() && agreed->hash != own->hash) return absl::OkStatus();
    }
    return absl::FailedPreconditionError(
        "the db is ahead of the WAL, so the WAL may be an old copy that lacks votes and entries");
  }

  absl::Status Install(const Candidate& good) {
    if (OwnDbIsBlank()) RETURN_IF_ERROR(member_.files->Remove(paths_.db));
    const std::string old_db =
        base::Exists(*member_.files, paths_.db) ? ReplacedDbPath(*member_.files, paths_) : "none";
    if (good.copy_of != 0) RETURN_IF_ERROR(member::RememberDbCopy(member_, good.copy_of));
    RETURN_IF_ERROR(log_.Install(good.db));
    if (good.copy_of == 0) RETURN_IF_ERROR(member::ForgetDbCopy(member_));
    LOG_WARN(good.copy_of == 0
                 ? "replaced the db with one that a majority of the voters confirmed"
                 : "replaced the db with a voter's, which no majority has confirmed yet",
             {"index", good.db.index}, {"revision", good.hash.hash_revision}, {"old-db", old_db});
    return absl::OkStatus();
  }

  absl::Status RemoveDownload() const { return base::RemoveTree(*member_.files, download_path_); }

 private:
  // A start creates such a file where there is none, as after a crash in the middle of a repair.
  bool OwnDbIsBlank() const {
    const auto opened =
        snapshot::OpenChecked(*member_.files, *member_.clock, paths_.db, kReadOptions);
    if (!opened.ok()) return false;
    const auto index = snapshot::MetaNumber(*opened->tx, snapshot::kConsistentIndexKey);
    const auto revision = snapshot::LatestRevision(*opened->tx);
    return index.ok() && index->value_or(0) == 0 && revision.ok() && *revision == 0;
  }

  static std::string Objection(const Witness& witness, const absl::Status& why) {
    return fmt::format("; member {}: {}", base::IdToHex(witness.member.id), base::Message(why));
  }

  absl::StatusOr<std::vector<Witness>> AskPeers() const {
    ASSIGN_OR_RETURN(const std::vector<cluster::Member> others, peers_->Find(urls_));
    std::vector<std::future<Witness>> calls;
    for (const cluster::Member& other : others) {
      calls.push_back(std::async(launch_, [this, &other] {
        return Witness{.member = other, .before = peers_->State(other, 0)};
      }));
    }
    std::vector<Witness> witnesses;
    for (std::future<Witness>& call : calls) witnesses.push_back(call.get());
    return witnesses;
  }

  absl::StatusOr<Candidate> Download(const cluster::Member& donor, uint64_t index_min,
                                     std::vector<Witness>* witnesses) const {
    ASSIGN_OR_RETURN(DbDownload download, peers_->OpenDb(donor, index_min));
    const uint64_t index = download.index;
    // At once and beside the transfer: the less has changed since `before`, the more is compared.
    std::vector<std::future<void>> calls;
    for (Witness& witness : *witnesses) {
      if (!witness.before.ok()) continue;
      calls.push_back(std::async(launch_, [this, &witness, index] {
        witness.after = peers_->State(witness.member, index);
      }));
    }
    {
      ASSIGN_OR_RETURN(
          const auto file,
          member_.files->Open(download_path_, {.write = true, .create = true, .truncate = true}));
      RETURN_IF_ERROR(download.append_to(*file));
      RETURN_IF_ERROR(file->Sync());
    }
    for (std::future<void>& call : calls) call.get();

    ASSIGN_OR_RETURN(Candidate candidate, Examine(member_, download_path_));
    if (candidate.db.index != index) return absl::DataLossError("it has another raft index");
    if (candidate.db.membership.Find(log_.identity().node_id) == nullptr)
      return absl::FailedPreconditionError("it does not list this member");
    return candidate;
  }

  absl::Status Confirm(const Candidate& candidate, const Witness& witness) const {
    RETURN_IF_ERROR(witness.before.status());
    RETURN_IF_ERROR(witness.after.status());
    if (!LiesBetween(candidate.fingerprints, witness.before->fingerprints,
                     witness.after->fingerprints)) {
      return absl::DataLossError("its users, roles, leases, alarms or members differ");
    }
    return CompareHash(candidate.hash, witness.member);
  }

  absl::Status CompareHash(const snapshot::HashKv& own, const cluster::Member& peer) const {
    ASSIGN_OR_RETURN(const mvcc::HashKv theirs, peers_->Hash(peer, own));
    if (theirs.hash_revision != own.hash_revision ||
        theirs.compact_revision != own.compact_revision) {
      return absl::UnavailableError("it is at another revision or compact revision");
    }
    return theirs.hash == own.hash ? absl::OkStatus() : absl::DataLossError("its HashKV differs");
  }

  // Whether a voter that does not confirm the db has nothing against it either.
  bool Abstains(const Candidate& candidate, const Witness& witness) const {
    if (!absl::IsUnimplemented(witness.before.status())) return !witness.before.ok();
    return CompareHash(candidate.hash, witness.member).ok();
  }

  absl::Status CheckWitnesses(uint64_t donor, const std::vector<Witness>& witnesses,
                              Candidate* candidate) const {
    const std::vector<uint64_t> voters = candidate->db.membership.Voters();
    size_t confirmed = 0;
    std::string objections;
    bool donor_suffices = is_lost_ && std::ranges::binary_search(voters, donor);
    for (const Witness& witness : witnesses) {
      if (!std::ranges::binary_search(voters, witness.member.id)) continue;
      const absl::Status status = Confirm(*candidate, witness);
      if (!status.ok()) {
        objections += Objection(witness, status);
        donor_suffices = donor_suffices && Abstains(*candidate, witness);
      } else if (++confirmed > voters.size() / 2) {
        return absl::OkStatus();
      }
    }
    candidate->copy_of = donor;
    if (donor_suffices) return absl::OkStatus();
    return base::MakeStatus(absl::StatusCode::kUnavailable, "only {} of {} voters confirm it{}",
                            confirmed, voters.size(), objections);
  }

  const member::MemberOptions& member_;
  const member::DataPaths paths_;
  const std::string download_path_;
  OwnLog log_;
  const std::unique_ptr<Peers> peers_;
  const std::launch launch_;
  // A crash in the middle of a repair leaves no db.
  const bool is_damaged_ =
      !base::Exists(*member_.files, paths_.db) || !member::FindDbDamage(member_).ok();
  // The own db cannot be the right one, so no majority has to outvote it.
  const bool is_lost_;
  const std::set<std::string> urls_;  // where other members may be
};

absl::StatusOr<uint64_t> FetchAndInstall(Repair& repair, base::Clock& clock,
                                         base::Duration patience) {
  const base::Duration deadline = clock.Monotonic() + patience;
  for (size_t attempt = 0;; ++attempt) {
    const absl::StatusOr<Candidate> good = repair.FetchConfirmedDb(attempt);
    if (good.ok()) {
      RETURN_IF_ERROR(repair.CheckLogIsCurrent(*good));
      RETURN_IF_ERROR(repair.Install(*good));
      return good->copy_of;
    }
    // However long a transfer takes, a second peer is tried.
    if (attempt > 0 && clock.Monotonic() >= deadline) return good.status();
    LOG_WARN("cannot replace the db yet; trying again", {"error", good.status()});
    RETURN_IF_ERROR(repair.peers().Pause(kAttemptPause));
  }
}

}  // namespace

absl::StatusOr<uint64_t> ReplaceDb(const member::MemberOptions& member, const Options& options) {
  absl::StatusOr<OwnLog> log = OwnLog::Open(*member.files, member::PathsOf(member));
  RETURN_IF_ERROR(base::Annotate(log.status(), "it needs an intact WAL"));
  std::set<std::string> urls = UrlsOfOthers(member, *log);
  if (urls.empty()) return absl::FailedPreconditionError("the member has no peers");

  Repair repair(member, *std::move(log), std::move(urls), options);
  absl::StatusOr<uint64_t> copy_of = FetchAndInstall(repair, *member.clock, options.patience);
  const absl::Status removed = repair.RemoveDownload();
  if (copy_of.ok()) RETURN_IF_ERROR(removed);
  return copy_of;
}

}  // namespace repair

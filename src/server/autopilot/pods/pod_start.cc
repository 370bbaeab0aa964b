// The part of Pod before its member is open.

#include <algorithm>
#include <set>
#include <utility>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/log.h"
#include "base/status.h"
#include "member/db_facts.h"
#include "member/stored_log.h"
#include "pods/pod.h"
#include "replace/own_data.h"
#include "wal/scan.h"

namespace pods {

using replace::StartKind;

class Pod::Starter {
 public:
  Starter(Pod& pod, std::optional<replace::Cause> found, replace::Others& others,
          member::MemberOptions& options)
      : pod_(pod),
        names_(pod.names()),
        release_(pod.release_),
        others_(others),
        options_(options),
        files_(*options.files),
        staging_(base::JoinPath(options.data_dir, "restoring")),
        found_(found),
        log_(pod.clock_) {}

  absl::StatusOr<StartKind> Run(std::optional<base::Duration> patience) {
    const base::Duration begun = pod_.clock_.Monotonic();
    options_.join_existing = true;  // no start founds a cluster, unless Found says so
    RETURN_IF_ERROR(base::RemoveTree(files_, staging_));
    while (true) {
      StartFacts facts = Observe();
      StartDecision decision = DecideStart(names_, facts);
      if (decision.step == StartStep::kFindBackups) {
        // That takes long, so the rest is read again.
        backups_ = release_.FindBackups();
        continue;
      }
      if (decision.step != StartStep::kRestore && std::exchange(is_staged_, false))
        RETURN_IF_ERROR(base::RemoveTree(files_, staging_));
      const absl::StatusOr<std::optional<StartKind>> kind = Take(decision, facts.around);
      const bool used_keeper = std::exchange(backups_, std::nullopt).has_value();
      if (kind.ok() && kind->has_value()) return Opening(**kind);
      if (kind.ok()) continue;
      if (patience.has_value() && pod_.clock_.Monotonic() - begun > *patience && MayRepair())
        return Opening(StartKind::kRestart);
      log_.Say(base::Message(kind.status()));
      pause_ = std::min(2 * pause_, used_keeper ? kLongestKeeperPause : kLongestPause);
      RETURN_IF_ERROR(release_.Pause(pause_));
    }
  }

 private:
  static constexpr base::Duration kLongestPause = std::chrono::seconds(1);
  static constexpr base::Duration kLongestKeeperPause = std::chrono::seconds(15);

  absl::StatusOr<StartKind> Opening(StartKind kind) {
    RETURN_IF_ERROR(pod_.ReadAdmission(options_));
    pod_.may_campaign_ = options_.force_new_cluster || kind == StartKind::kFirstStart ||
                         pod_.admission().value_or(Admission()).pod_uid == pod_.options_.uid;
    options_.may_campaign = &pod_.may_campaign_;
    pod_.Publish({.holding = Holding::kFiles});
    return kind;
  }

  bool MayRepair() const {
    const auto journal = replace::ReadJournal(files_, options_.data_dir);
    return found_.has_value() && journal.ok() && journal->pending() == nullptr;
  }

  // Whether a quorum of its cluster says so, after a linearizable read.
  bool IsUnlisted() {
    Surroundings around = pod_.ReadRelease();
    pod_.AskPeers({}, &around);
    for (const replace::PeerView& view : others_.Views(UrlsWithQuorum(names_, around))) {
      for (const std::string& url : replace::ClientUrlsOf(view)) {
        const absl::StatusOr<replace::Quorum> quorum = others_.AskQuorum(url);
        if (!quorum.ok() || quorum->cluster.cluster_id != data_->cluster_id) continue;
        return std::ranges::count(quorum->cluster.members, data_->member_id,
                                  &cluster::Member::id) == 0;
      }
    }
    return false;
  }

  StartFacts Observe() {
    StartFacts facts{.restore = pod_.options_.restore,
                     .backups = backups_,
                     .undo_until = pod_.options_.undo_until,
                     .started = started_};
    // The pod may have moved its files aside.
    if (!base::Exists(files_, member::PathsOf(options_).member_dir)) found_.reset();
    // Reading them may take long, and they do not change while they are a fault's.
    if (!found_.has_value() || !data_.has_value()) {
      std::set<std::string> urls;
      data_ = replace::InspectOwnData(options_, found_, &urls);
    }
    facts.own = !data_.has_value()                         ? Holding::kFiles
                : !data_->has_files                        ? Holding::kNothing
                : data_->cause == replace::Cause::kRemoved ? Holding::kRemoved
                                                           : Holding::kDamaged;
    const bool is_in_doubt = pod_.may_be_member_.exchange(false) && facts.own == Holding::kRemoved;
    if (is_in_doubt && !IsUnlisted()) {
      found_.reset();
      facts.own = Holding::kFiles;
    }
    pod_.Publish({.holding = facts.own});
    if (facts.own == Holding::kFiles) return facts;

    facts.around = pod_.ReadRelease();
    const uint64_t retired = found_ == replace::Cause::kRemoved ? pod_.retired_cluster_.load() : 0;
    const auto epoch = pod_.admission().transform([](const Admission& one) { return one.epoch; });
    if (retired != 0 && facts.around.record.ok() &&
        !facts.around.RecordSupersedes(retired, epoch)) {
      facts.own = Holding::kFiles;  // a person has deleted or corrected the record
      return facts;
    }
    pod_.AskPeers({}, &facts.around);
    return facts;
  }

  // Empty: decide again at once. An error is a reason to wait.
  absl::StatusOr<std::optional<StartKind>> Take(const StartDecision& decision,
                                                const Surroundings& around) {
    switch (decision.step) {
      case StartStep::kStart:
        return Start();
      case StartStep::kMoveAside:
        RETURN_IF_ERROR(MoveAside());
        return std::nullopt;
      case StartStep::kJoin:
        RETURN_IF_ERROR(
            replace::TryToJoinAsPod(*data_, UrlsWithQuorum(names_, around), others_, &options_));
        return StartKind::kJoin;
      case StartStep::kRestore:
        RETURN_IF_ERROR(is_staged_ ? PublishRestore(around) : StageRestore());
        return std::nullopt;
      case StartStep::kFound:
        RETURN_IF_ERROR(Found(around));
        return StartKind::kFirstStart;
      case StartStep::kFindBackups:
      case StartStep::kWait:
        break;
    }
    return absl::UnavailableError(decision.reason);
  }

  bool HasNoEntry() const {
    const member::DataPaths paths = member::PathsOf(options_);
    if (wal::HasState(files_, paths.wal_dir).value_or(true)) return false;
    const absl::StatusOr<member::DbFacts> db = member::ReadDbFacts(options_, paths.db, [] {});
    return db.ok() && db->index == 0 && !db->has_data;
  }

  absl::StatusOr<StartKind> Start() {
    pod_.retired_cluster_ = 0;
    if (const uint64_t epoch = pod_.next_epoch_.exchange(0); epoch != 0) {
      RETURN_IF_ERROR(pod_.WriteAdmission(options_, {.epoch = epoch}));
      options_.force_new_cluster = true;
      return StartKind::kRestart;
    }
    // A founding that was cut off before its first entry cannot go on without its token.
    if (names_.ordinal == 0 && HasNoEntry()) {
      ASSIGN_OR_RETURN(const std::optional<Record> record, release_.ReadRecord());
      if (!record.has_value() || record->is_only_begun()) {
        RETURN_IF_ERROR(MoveAside());
        return absl::UnavailableError("its first start was cut off, and begins again");
      }
    }
    return replace::PrepareStart(std::nullopt, others_, &options_);
  }

  absl::Status MoveAside() {
    ASSIGN_OR_RETURN(const std::vector<std::string> moved, replace::MoveAside(options_));
    if (!moved.empty()) {
      LOG_WARN("autopilot moved this pod's old files aside; delete them once it votes",
               {"paths", moved});
    }
    return absl::OkStatus();
  }

  // From here on, no member of an earlier cluster is admitted.
  absl::Status Claim(const Surroundings& around, Record record) {
    if (const Record* const earlier = around.known_record()) record.version = earlier->version;
    // What it says is of an earlier cluster.
    if (base::Exists(files_, replace::JournalPath(options_.data_dir)))
      RETURN_IF_ERROR(replace::WriteJournal(files_, options_.data_dir, {}));
    return base::Annotate(release_.WriteRecord(record),
                          fmt::format("the ConfigMap {} cannot be written", names_.Record()));
  }

  absl::Status Found(const Surroundings& around) {
    const std::string token = base::IdToHex(options_.random->Next());
    const uint64_t id = base::MemberId(options_.peer_urls, token);
    RETURN_IF_ERROR(Claim(around, {.cluster_id = base::ClusterId({id}), .members = {{id, 0}}}));
    options_.cluster_token = token;
    options_.join_existing = false;
    LOG_INFO("autopilot founds a cluster: there is no record, no data and no backup");
    return absl::OkStatus();
  }

  absl::Status StageRestore() {
    const std::string& source = pod_.options_.restore;
    LOG_WARN("autopilot restores the cluster, since no pod has data", {"source", source});
    RETURN_IF_ERROR(base::RemoveTree(files_, staging_));
    RETURN_IF_ERROR(base::MakeDirectoriesDurably(files_, options_.data_dir, 0700));
    RETURN_IF_ERROR(base::Annotate(
        release_.Restore(source, staging_),
        fmt::format(
            "restoring {} failed. Run no restore in the pod. If the cause is a break in history "
            "that was intended, run 'engram-keeper accept' in the container 'keeper'. If a point "
            "must be chosen, set restore.to and restore.undoUntil, and delete the pods. The cause",
            source)));
    is_staged_ = true;
    return absl::OkStatus();
  }

  absl::Status PublishRestore(const Surroundings& around) {
    const std::string staged = base::JoinPath(staging_, "member");
    ASSIGN_OR_RETURN(const wal::SnapshotScan log,
                     wal::ValidSnapshotRecords(files_, base::JoinPath(staged, "wal")));
    RETURN_IF_ERROR(Claim(around, {.cluster_id = log.metadata.cluster_id,
                                   .restored = pod_.options_.restore,
                                   .members = {{log.metadata.node_id, 0}}}));
    RETURN_IF_ERROR(MoveAside());
    RETURN_IF_ERROR(files_.Rename(staged, member::PathsOf(options_).member_dir));
    RETURN_IF_ERROR(files_.SyncDirectory(staging_));
    return files_.SyncDirectory(options_.data_dir);
  }

  Pod& pod_;
  const Names& names_;
  Release& release_;
  replace::Others& others_;
  member::MemberOptions& options_;
  base::Files& files_;
  const std::string staging_;
  const base::Duration started_ = pod_.clock_.Wall();
  std::optional<replace::Cause> found_;
  std::optional<replace::OwnData> data_;
  std::optional<absl::StatusOr<Backups>> backups_;
  bool is_staged_ = false;
  WaitLog log_;
  base::Duration pause_ = std::chrono::milliseconds(50);
};

absl::StatusOr<StartKind> Pod::PrepareStart(std::optional<replace::Cause> found,
                                            std::optional<base::Duration> patience,
                                            replace::Others& others,
                                            member::MemberOptions* options) {
  return Starter(*this, found, others, *options).Run(patience);
}

}  // namespace pods

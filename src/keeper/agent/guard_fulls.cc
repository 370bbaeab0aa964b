#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "absl/cleanup/cleanup.h"
#include "agent/guard.h"
#include "agent/proofs.h"
#include "base/log.h"
#include "base/status.h"
#include "base/time_text.h"
#include "capture/quorum.h"
#include "capture/sealed_file.h"
#include "catalog/breaks.h"
#include "client/methods.h"
#include "proto/rpc.pb.h"
#include "repository/guard_names.h"

namespace agent {
namespace {

constexpr base::Duration kMetricsTimeout = std::chrono::seconds(2);
constexpr std::string_view kSealedName = "full.sealed";
constexpr base::Duration kMemberCallTimeout = std::chrono::seconds(5);

// The later one of the last snapshot that this keeper took and the newest one in the stores.
std::optional<catalog::Object> LaterSnapshot(const std::optional<catalog::Object>& own,
                                             const std::optional<catalog::Object>& stored) {
  if (!own.has_value() || !stored.has_value()) return own.has_value() ? own : stored;
  return stored->last_revision > own->last_revision && stored->last_seen.to > own->last_seen.to
             ? stored
             : own;
}

}  // namespace

absl::StatusOr<BackupResult> Guard::Backup(
    const std::function<void(uint64_t received, uint64_t remaining)>& progress) {
  const std::lock_guard backup_lock(backup_mutex_);
  RETURN_IF_ERROR(CheckHistory());
  return BackupLocked(progress);
}

absl::StatusOr<BackupResult> Guard::BackupLocked(
    const std::function<void(uint64_t received, uint64_t remaining)>& progress) {
  const std::string scratch = PathOf(repository::kScratchName);
  capture::FullOptions options{
      .scratch_dir = scratch,
      .sealed_path = base::JoinPath(scratch, kSealedName),
      .seal = keys_->seal,
      .bytes_per_second = cluster_config_.snapshot_bandwidth,
      .open_max = std::min(capture::kOpenMax, cluster_config_.policy.full_every / 2),
      .on_progress = progress};
  std::shared_ptr<Books> books;
  std::optional<catalog::Object> previous;
  {
    const std::lock_guard lock(mutex_);
    books = books_;
    previous = LaterSnapshot(state_.last_full, newest_stored_);
    triggers_.Begin();
  }
  bool taken = false;
  const absl::Cleanup end_triggers = [&] {
    const std::lock_guard lock(mutex_);
    triggers_.End(taken);
  };
  if (previous.has_value()) {
    options.previous_member = previous->member_id;
    options.earlier.emplace();
    options.earlier->revision = previous->last_revision;
    options.earlier->compact_revision = previous->compact_revision;
  }
  // Asked first: a change in between costs a second snapshot, and is not missed.
  const std::string auth_version = cluster_config_.policy.archive()
                                       ? cluster_->AuthVersion(kMemberCallTimeout).value_or("")
                                       : "";

  std::string strain;
  ASSIGN_OR_RETURN(const capture::Full full, TakeFromAnyMember(std::move(options), &strain));
  RETURN_IF_ERROR(CheckHistory());
  if (full.member.cluster_id != books->log->place().timeline.cluster_id || books != this->books()) {
    return base::MakeStatus(absl::StatusCode::kAborted,
                            "the cluster was exchanged while its snapshot was taken");
  }
  catalog::Object object = Describe(full, books->log->last_seq());
  object.strain = full.member.quorum.ok() ? strain
                                          : fmt::format("{}{}{}", catalog::kNoQuorum,
                                                        strain.empty() ? "" : "; ", strain);
  if (Prove(full, previous, &object) && full.origin.voters == 1 && previous.has_value()) {
    // With no other member to be wrong, this is another history that outgrew the old one unseen.
    RETURN_IF_ERROR(CheckHistory(object.suspect, object.timeline));
    taken = true;  // entering the new timeline asks for a snapshot by itself
    return BackupLocked(progress);
  }
  if (cluster_config_.hashkv_by_rpc) RETURN_IF_ERROR(ProveByRpc(full, &object));
  RETURN_IF_ERROR(Submit(full, object, auth_version, *books));
  taken = true;
  return BackupResult{.object = std::move(object),
                      .member = full.member,
                      .received_in = full.received_in,
                      .yielded = full.yielded};
}

// A member that fails, or suffers for too long, is passed over for the next one.
absl::StatusOr<capture::Full> Guard::TakeFromAnyMember(capture::FullOptions options,
                                                       std::string* strain) {
  std::unique_ptr<capture::SourceWatch> watch;
  capture::MemberState asked;
  options.urgent = [&] { return closing_hole_ || (watch != nullptr && watch->short_of_space()); };
  options.may_go_on = [&](const capture::MemberState& member) -> absl::Status {
    if (Stopping()) return absl::CancelledError("stopped");
    if (asked.endpoint.empty()) asked = member;
    if (cluster_config_.pause_max == base::Duration(0)) return absl::OkStatus();
    if (watch == nullptr) watch = WatchSource(member);
    return watch->AtPiece();
  };
  absl::Status first_failure;
  while (true) {
    auto full = capture::TakeFull(*cluster_, env_.files, env_.clock, env_.random, options);
    *strain = watch == nullptr ? "" : watch->Summary();
    if (watch != nullptr) EndWatch(asked.endpoint, *watch);
    if (full.ok()) return full;
    first_failure.Update(full.status());
    options.failed_members.insert(asked.member_id);
    const bool own_fault = absl::IsResourceExhausted(full.status()) || asked.endpoint.empty();
    if (own_fault || options.failed_members.size() >= cluster_config_.endpoints.size()) {
      return first_failure;
    }
    LOG_WARN("a snapshot failed; trying another member", {"cluster", cluster_config_.name},
             {"error", full.status()});
    watch.reset();
    asked = {};
  }
}

absl::Status Guard::Submit(const capture::Full& full, const catalog::Object& object,
                           const std::string& auth_version, Books& books) {
  if (!object.suspect.empty()) {
    LOG_ERROR("a full is suspect", {"cluster", cluster_config_.name}, {"full", object.name},
              {"why", object.suspect});
  }
  const std::string path = books.depot->NewPath(object.name);
  RETURN_IF_ERROR(
      env_.files.Rename(base::JoinPath(PathOf(repository::kScratchName), kSealedName), path));
  const absl::Status submitted = books.depot->Submit(object, path);
  if (!submitted.ok()) {
    env_.files.Remove(path).IgnoreError();  // the spool clears it at the next start otherwise
    return submitted;
  }
  const std::lock_guard history_lock(history_mutex_);
  // Of a timeline that ended meanwhile, it says nothing about the one that was entered.
  if (this->books().get() != &books) return absl::OkStatus();
  RETURN_IF_ERROR(
      full.examination.rows.Save(env_.files, PathOf(repository::kRowsName), object.name));
  const std::lock_guard lock(mutex_);
  state_.last_full = object;
  state_.auth_version = auth_version;
  state_.history_break.reset();
  encryptions_ = full.examination.encryptions;
  state_.mark.revision = std::max(state_.mark.revision, object.last_revision);
  SettleCoverageLocked();
  coverage_.Submitted(object.name);
  if (full.member.quorum.ok()) CoveredLocked(object.last_seen.to);
  SaveStateLocked();
  return absl::OkStatus();
}

std::unique_ptr<capture::SourceWatch> Guard::WatchSource(const capture::MemberState& member) {
  const auto& endpoints = cluster_config_.endpoints;
  const auto at = std::find(endpoints.begin(), endpoints.end(), member.endpoint);
  const auto place = static_cast<size_t>(at - endpoints.begin());
  const auto& pages = cluster_config_.metrics_endpoints;
  const capture::MetricsAccess access{
      .url = place < pages.size() ? pages[place] : member.endpoint,
      .ca_file = cluster_config_.tls.ca_file,
      .cert_file = cluster_config_.tls.cert_file,
      .key_file = cluster_config_.tls.key_file,
  };
  std::optional<capture::Vitals> before;
  {
    const std::lock_guard lock(mutex_);
    if (const auto known = vitals_.find(member.endpoint); known != vitals_.end()) {
      before = known->second;
    }
  }
  return std::make_unique<capture::SourceWatch>(
      env_.clock, capture::SourceWatchOptions{.pause_max = cluster_config_.pause_max},
      [access] { return capture::ReadVitals(access, kMetricsTimeout); },
      [this](base::Duration time) { return Pause(time); },
      [this, endpoint = member.endpoint](bool paused, const std::string& why) {
        const std::lock_guard lock(mutex_);
        if (paused) {
          LOG_WARN("a full pauses: its member suffers", {"cluster", cluster_config_.name},
                   {"member", endpoint}, {"why", why});
        } else {
          LOG_INFO("a full goes on", {"cluster", cluster_config_.name}, {"member", endpoint},
                   {"why", why});
        }
        paused_ = paused;
        pauses_ += paused;
      },
      before);
}

void Guard::EndWatch(const std::string& endpoint, const capture::SourceWatch& watch) {
  const std::lock_guard lock(mutex_);
  paused_ = false;
  paused_for_ += watch.paused();
  if (watch.last().has_value()) vitals_[endpoint] = *watch.last();
  if (watch.unwatched().ok()) {
    unwatched_.erase(endpoint);
  } else if (unwatched_.insert(endpoint).second) {
    LOG_WARN("a member's metrics cannot be had: fulls do not pause when it suffers",
             {"cluster", cluster_config_.name}, {"member", endpoint}, {"error", watch.unwatched()});
  }
}

catalog::Object Guard::Describe(const capture::Full& full, uint64_t number) {
  catalog::Object object;
  object.kind = catalog::Kind::kFull;
  object.timeline = books()->log->place().timeline;
  object.writer = writer_;
  object.last_revision = full.examination.bounds.revision;
  object.first_revision = std::max(int64_t{1}, full.examination.bounds.compact_revision);
  object.compact_revision = full.examination.bounds.compact_revision;
  object.name = fmt::format("{}/fulls/{:016x}-{}-{}.db.zst{}", books()->log->place().Folder(),
                            object.last_revision, base::CompactUtc(full.seen.from), number,
                            keys_->seal.recipients.empty() ? "" : ".age");
  object.first_seen = object.last_seen = full.seen;
  capture::SetSealed(full.sealed, &object);
  object.member_id = full.member.member_id;
  object.raft_index = full.member.raft_index;
  object.server_version = full.member.version;
  object.storage_version = full.examination.storage_version;
  object.keeper_version = ENGRAM_VERSION;
  object.key_count = full.examination.key_count;
  object.prefix_counts = full.examination.prefix_counts;
  object.encryptions = full.examination.encryptions;
  const std::lock_guard lock(mutex_);
  object.kubernetes_version = kubernetes_version_;
  return object;
}

bool Guard::Prove(const capture::Full& full, const std::optional<catalog::Object>& previous,
                  catalog::Object* object) {
  std::string source;
  const auto rows = capture::RowDigests::Load(env_.files, PathOf(repository::kRowsName), &source);
  const std::lock_guard lock(mutex_);
  SnapshotEvidence evidence{.previous = previous,
                            .witnesses = {{"archive", archive_member_, &archive_rows_}},
                            .history_break = state_.history_break,
                            .suspect_share = cluster_config_.suspect_share,
                            .now = env_.clock.Wall()};
  if (rows.ok()) {
    const bool known = state_.last_full.has_value() && state_.last_full->name == source;
    evidence.witnesses.push_back({source, known ? state_.last_full->member_id : 0, &*rows});
  }
  return JudgeSnapshot(full, evidence, object);
}

absl::Status Guard::ProveByRpc(const capture::Full& full, catalog::Object* object) {
  if (!full.member.quorum.ok()) return absl::OkStatus();
  ASSIGN_OR_RETURN(const capture::MemberState asked,
                   capture::ChooseSnapshotSource(cluster_->SurveyQuorum(kMemberCallTimeout),
                                                 full.member.member_id, {}));
  // Of several members, the one that sent the snapshot cannot vouch for it.
  if (!asked.quorum.ok() || (full.origin.voters > 1 && asked.member_id == full.member.member_id)) {
    return absl::OkStatus();
  }
  ASSIGN_OR_RETURN(const auto member, cluster_->Only(asked.endpoint));
  etcdserverpb::HashKVRequest request;
  request.set_revision(object->last_revision);
  const auto answer = member->Call(client::kHashKV, request, {.timeout = std::chrono::minutes(1)});
  RETURN_IF_ERROR(base::Annotate(answer.status(), asked.endpoint));
  // Only equal triples say anything: a compaction in between changes the hash.
  const int64_t compact = std::max(int64_t{0}, answer->compact_revision());
  if (compact != object->compact_revision) return absl::OkStatus();
  if (answer->hash() != full.examination.hash.hash) {
    object->suspect = fmt::format(
        "HashKV at revision {} is {:08x} in the snapshot, and member {:x} answers {:08x}",
        object->last_revision, full.examination.hash.hash, asked.member_id, answer->hash());
    return absl::OkStatus();
  }
  object->proofs.push_back({.method = catalog::Proof::Method::kHashByRpc,
                            .to = object->last_revision,
                            .compact_revision = compact,
                            .hash = answer->hash(),
                            .against = fmt::format("{:016x}", asked.member_id),
                            .at = env_.clock.Wall()});
  return absl::OkStatus();
}

}  // namespace agent

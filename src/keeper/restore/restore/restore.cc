#include "restore/restore.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "base/background_writeback.h"
#include "base/check.h"
#include "base/status.h"
#include "base/time_text.h"
#include "catalog/breaks.h"
#include "repository/setup.h"
#include "restore/database.h"
#include "restore/destination.h"
#include "restore/loss.h"
#include "restore/members.h"
#include "snapshot/origin.h"
#include "snapshot/restore.h"
#include "snapshot/shrink.h"

namespace restore {
namespace {

constexpr int64_t kRevisionMax = int64_t{1} << 62;
constexpr uint64_t kGrowthIgnoredBytes = uint64_t{1} << 20;

size_t MemberCount(const std::string& initial_cluster) {
  const auto members = ParseMembers(initial_cluster);
  return members.ok() ? members->size() : 1;
}

// A replay keeps history that the members had compacted. Where their quota is unknown, only the
// snapshot's own size is known to fit.
uint64_t SizeThatFits(const catalog::Object& snapshot) {
  if (snapshot.quota_bytes > 0) return snapshot::SizeWithRoom(snapshot.quota_bytes);
  return snapshot.plain_bytes + std::max(snapshot.plain_bytes / 16, kGrowthIgnoredBytes);
}

// 0: the revision is kept.
absl::StatusOr<int64_t> BumpTarget(const Plan& plan, const Options& options) {
  if (!options.bump) return 0;
  int64_t target = options.bump_to;
  if (target == 0) {
    target = MemberCount(options.initial_cluster) > 1 ? CommonRevision(plan.safe_revision)
                                                      : plan.safe_revision;
  }
  if (target <= plan.materials.revision) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "--bump-to {} is not above revision {}", target,
                            plan.materials.revision);
  }
  if (target > kRevisionMax) {
    return base::MakeStatus(
        absl::StatusCode::kInvalidArgument,
        "--bump-to {} leaves too little room for future revisions: use at most {}", target,
        kRevisionMax);
  }
  return target;
}

// Raft cannot tell that members began with different data, but it refuses those of another cluster.
std::string TokenBoundToData(const Plan& plan, const Report& report, const DbFacts& facts) {
  // A bump compacts all history; without one, how much of it is there matters too.
  const int64_t compacted =
      report.bumped_to > 0 ? report.bumped_to : report.built.bounds.compact_revision;
  return fmt::format("{} {} {} {} {} {}", report.token, plan.materials.base.timeline.Name(),
                     plan.materials.revision, report.bumped_to, compacted,
                     facts.unversioned_digest);
}

snapshot::RestoreOptions MemberOptions(const MemberFlags& member, const std::string& token,
                                       const Destination& destination) {
  return {.snapshot_path = destination.db_path(),
          .name = member.name,
          .data_dir = destination.built_data_dir(),
          .wal_dir = destination.built_wal_dir(),
          .initial_cluster = member.initial_cluster,
          .initial_advertise_peer_urls = member.peer_urls,
          .initial_cluster_token = token,
          .skip_hash_check = true,
          .take_snapshot = true};
}

}  // namespace

Plan MakePlan(const catalog::Inventory& inventory, const catalog::RestorePoint& point,
              base::Duration lease_ttl_default, catalog::Time now) {
  Plan plan{.materials = MaterialsOf(inventory, point)};
  plan.materials.lease_ttl_default_seconds = std::max(
      int64_t{1}, std::chrono::duration_cast<std::chrono::seconds>(lease_ttl_default).count());
  plan.replaces = catalog::TimelinesOf(inventory).back();
  plan.point = point.Text();
  plan.seen = point.seen;
  plan.possibly = point.possibly;
  plan.shown_twice = point.shown_twice;
  plan.revisions_after = point.revisions_after;
  plan.time_after = point.time_after;
  plan.bytes_to_fetch = point.bytes_to_fetch;
  plan.safe_revision = SafeRevision(inventory, now);
  return plan;
}

absl::StatusOr<Report> Run(base::Files& files, base::Clock& clock, base::Random& random,
                           repository::Fetcher& fetcher, const Plan& plan, const Options& options,
                           const BuildObserver& observer) {
  const base::Duration began = clock.Monotonic();
  Report report{.data_dir = options.data_dir,
                .token = options.token,
                .member_count = MemberCount(options.initial_cluster)};
  while (report.data_dir.size() > 1 && report.data_dir.ends_with('/')) report.data_dir.pop_back();
  if (report.token.empty()) report.token = NewToken(clock, random);
  ASSIGN_OR_RETURN(report.bumped_to, BumpTarget(plan, options));
  ASSIGN_OR_RETURN(const auto destination,
                   Destination::Open(files, {.data_dir = options.data_dir,
                                             .wal_dir = options.wal_dir,
                                             .move_old_to = options.move_old_to,
                                             .owner = options.owner}));

  // Whether the members fit together shows before anything is fetched.
  const MemberFlags given{.name = options.name,
                          .peer_urls = options.peer_urls,
                          .initial_cluster = options.initial_cluster};
  snapshot::RestoreOptions member = MemberOptions(
      CompleteMember(given, {}, repository::HostName(), 0), report.token, *destination);
  RETURN_IF_ERROR(snapshot::PlanRestore(files, member).status());

  const std::string db = destination->db_path();
  const base::BackgroundWriteback writeback(db);
  if (options.unproven) {
    ASSIGN_OR_RETURN(report.built,
                     BuildUnproven(files, clock, fetcher, plan.materials, db, observer));
  } else {
    ASSIGN_OR_RETURN(report.built, BuildDb(files, clock, fetcher, plan.materials, db, observer));
    // A private copy is served without authentication.
    if (options.for_inspection) report.built.rights_changed = false;
    RETURN_IF_ERROR(CheckFitToServe(report.built));
  }
  if (options.bump)
    RETURN_IF_ERROR(snapshot::ShrinkTo(files, clock, db, SizeThatFits(plan.materials.base)));
  ASSIGN_OR_RETURN(const DbFacts facts, ReadDbFacts(files, clock, db));
  report.recorded = facts.members;
  report.auth_enabled = facts.auth_enabled;

  member = MemberOptions(
      CompleteMember(given, facts.members, repository::HostName(), plan.materials.base.member_id),
      report.member_count > 1 ? TokenBoundToData(plan, report, facts) : report.token, *destination);
  if (options.bump) {
    member.bump_revision = static_cast<uint64_t>(report.bumped_to - facts.last_row_revision);
    member.mark_compacted = true;
  }
  report.name = member.name;
  report.peer_urls = member.initial_advertise_peer_urls;
  report.initial_cluster = member.initial_cluster;
  ASSIGN_OR_RETURN(const snapshot::RestorePlan identity, snapshot::PlanRestore(files, member));
  report.cluster_id = identity.cluster_id;
  member.change_db = [&](bolt::WriteTx& tx) {
    if (options.for_inspection) RETURN_IF_ERROR(PrepareForInspection(tx));
    return snapshot::WriteRestoreMark(tx, catalog::RestoreMark(identity.cluster_id, plan.replaces));
  };
  snapshot::RestoreObserver quiet;
  RETURN_IF_ERROR(snapshot::Restore(files, clock, std::move(member), quiet).status());

  if (options.before_publishing) RETURN_IF_ERROR(options.before_publishing(report.cluster_id));
  RETURN_IF_ERROR(destination->Publish());
  report.bad_copies = fetcher.bad_copies();
  report.took = clock.Monotonic() - began;
  return report;
}

absl::StatusOr<NewClusterIds> MakeMember(base::Files& files, base::Clock& clock,
                                         const NewCluster& cluster, size_t index,
                                         const std::string& data_dir) {
  ASSIGN_OR_RETURN(const DbFacts facts, ReadDbFacts(files, clock, cluster.db_path));
  CHECK(cluster.bump_to > facts.last_row_revision);
  const cluster::Member& member = cluster.members[index];
  snapshot::RestoreOptions options{
      .snapshot_path = cluster.db_path,
      .name = member.name,
      .data_dir = data_dir,
      .initial_cluster = InitialCluster(cluster.members),
      .initial_advertise_peer_urls = fmt::format("{}", fmt::join(member.peer_urls, ",")),
      .initial_cluster_token = cluster.token,
      .skip_hash_check = true,
      .bump_revision = static_cast<uint64_t>(cluster.bump_to - facts.last_row_revision),
      .mark_compacted = true};
  ASSIGN_OR_RETURN(const snapshot::RestorePlan identity, snapshot::PlanRestore(files, options));
  options.change_db = [&](bolt::WriteTx& tx) {
    return snapshot::WriteRestoreMark(tx,
                                      catalog::RestoreMark(identity.cluster_id, cluster.replaces));
  };
  snapshot::RestoreObserver quiet;
  RETURN_IF_ERROR(snapshot::Restore(files, clock, std::move(options), quiet).status());

  NewClusterIds ids{.cluster_id = identity.cluster_id};
  for (const auto& [id, one] : identity.members) ids.member_ids.push_back(id);
  return ids;
}

std::string NewToken(base::Clock& clock, base::Random& random) {
  return fmt::format("engram-{}-{:08x}", base::CompactUtc(clock.Wall()),
                     random.Next() & 0xffffffff);
}

bool IsUnproven(const absl::Status& status) { return kUnproven.IsOn(status); }

}  // namespace restore

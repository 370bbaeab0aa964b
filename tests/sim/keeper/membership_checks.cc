// The checks of Checker about who the cluster is, and about alarms without a cause.
#include <fmt/format.h>

#include <algorithm>

#include "catalog/breaks.h"
#include "checker.h"

namespace keeper_sim {

namespace {

// Whether a snapshot is dated after a higher revision of another timeline.
bool DatesShowRollback(const catalog::Inventory& inventory) {
  return std::ranges::any_of(inventory.objects, [&](const catalog::Object& snapshot) {
    return snapshot.kind == catalog::Kind::kFull &&
           std::ranges::any_of(inventory.objects, [&](const catalog::Object& other) {
             return other.timeline != snapshot.timeline &&
                    other.last_seen.to < snapshot.last_seen.from &&
                    other.last_revision > snapshot.last_revision;
           });
  });
}

// A keeper cannot tell a rehearsal's copy from a restored cluster that is down. The old cluster
// must not displace that one, so the keeper does not look for it.
bool FollowsCopy(const ModelCluster& cluster, const catalog::Inventory& inventory,
                 const catalog::Timeline& timeline) {
  const auto at = std::ranges::find(inventory.timelines, timeline);
  if (at == inventory.timelines.begin()) return false;
  return std::ranges::any_of(inventory.objects, [&](const catalog::Object& object) {
    const StrangeSnapshot* served = cluster.ServedByStranger(object.plain_sha256);
    return object.timeline == *(at - 1) && served != nullptr && served->of_copy;
  });
}

}  // namespace

bool Checker::StoresKnowTheOtherMembers() const {
  if (!backups_.has_value()) return false;
  const ModelCluster& cluster = world_.site.cluster;
  return std::ranges::any_of(backups_->inventory().objects, [&](const catalog::Object& object) {
    const std::optional<Point> point = PointOf(object);
    const auto is_listed = [&](size_t host) {
      return std::ranges::any_of(object.members, [&](const catalog::Member& listed) {
        return listed.id == cluster.member(host).id && !listed.learner;
      });
    };
    return point.has_value() && point->era == cluster.era() && !object.pruned && is_listed(1) &&
           is_listed(2);
  });
}

void Checker::CheckStrangers() {
  const ModelCluster& cluster = world_.site.cluster;
  const catalog::Inventory& inventory = backups_->inventory();
  for (const catalog::Object& snapshot : inventory.objects) {
    const StrangeSnapshot* served = cluster.ServedByStranger(snapshot.plain_sha256);
    if (served == nullptr) continue;
    if (strange_.insert(snapshot.timeline).second) {
      ++probes_["timelines of strangers"];
      if (!served->had_quorum && (IsUnacceptedBreak(cluster.era()) ||
                                  FollowsCopy(cluster, inventory, snapshot.timeline))) {
        second_breaks_.insert(snapshot.timeline);
      }
    }
    if (served->of_copy) continue;

    const bool local = world_.shape().local_endpoints;
    if (!local && served->voter_responded) {
      Fail(5, snapshot.name + " is of the wiped member, though a real one responded");
    }
    const auto shares_timeline = [&](const catalog::Object& other) {
      return other.timeline == snapshot.timeline && PointOf(other).has_value();
    };
    const auto raises_alarm = [&](const catalog::Object& other) {
      return other.timeline == snapshot.timeline && !other.suspect.empty();
    };
    const char* wrong = nullptr;
    // A keeper calls the voters of the accepted history and of the one it follows, and no others.
    if (local && served->had_quorum && !second_breaks_.contains(snapshot.timeline))
      wrong = "though the real ones had a quorum";
    if (std::ranges::any_of(inventory.objects, shares_timeline)) wrong = "on a real timeline";
    if (!snapshot.pruned && std::ranges::none_of(inventory.objects, raises_alarm)) {
      wrong = "and not suspect";
    }
    if (wrong == nullptr) continue;
    Fail(5, fmt::format("{} is of the wiped member, {}", snapshot.name, wrong));
  }
}

// Members that come and go, keys that expire, and what strangers do are no break.
void Checker::CheckAlarmHasCause() {
  if (!backups_.has_value()) return;
  const ModelCluster& cluster = world_.site.cluster;
  const catalog::Inventory& inventory = backups_->inventory();
  const std::optional<catalog::Alarm> alarm = catalog::FindAlarm(inventory);
  if (alarm.has_value() && alarm->last_good.has_value() && alarm->last_good->revision <= 1) {
    Fail(7, "the last good point is an empty database");
  }
  // Keepers that start together with different clocks can store just what a reverted machine and a
  // new keeper would. That calls for an alarm (G14), which the printed remedy must then end.
  was_ambiguous_ |= clocks_differed_at_first_ && DatesShowRollback(inventory);
  // So do two clusters with one id and one voter each.
  was_ambiguous_ |= std::ranges::any_of(inventory.objects, [&](const catalog::Object& object) {
    const ServedSnapshot* served = cluster.Served(object.plain_sha256);
    return served != nullptr && served->voters == 1 && served->beside_wiped_member;
  });
  if (was_ambiguous_) return;
  // Where the stores have lost the cluster's timeline, a stranger's is all there is to continue.
  if (cluster.era() > 0 || cluster.had_wrong_value() ||
      (stores_were_faulty_ && cluster.had_stranger_backed_up())) {
    return;
  }
  for (const catalog::Object& snapshot : inventory.objects) {
    if (!PointOf(snapshot).has_value() || snapshot.suspect.empty()) continue;
    Fail(7, fmt::format("nothing broke, but {} is suspect: {}", snapshot.name, snapshot.suspect));
  }
}

// Only the running cluster tells a copy from a recovery, and only if it has a timeline.
void Checker::CheckLatestOfStranger(const catalog::Object& base) {
  const ModelCluster& cluster = world_.site.cluster;
  const bool has_timeline = !points_.empty() && points_.rbegin()->first.era == cluster.era();
  if (cluster.HasQuorum() && has_timeline) {
    Fail(7, fmt::format("`latest` restores {}, which is not of the running cluster", base.name));
  }
}

void Checker::ExpectOwnTimelineIsCurrent() {
  if (backups_.has_value() && !backups_->inventory().timelines.empty() &&
      IsOfStranger(backups_->inventory().timelines.back())) {
    Fail(7, "the faults have ended, and the current timeline is still a stranger's");
  }
}

}  // namespace keeper_sim

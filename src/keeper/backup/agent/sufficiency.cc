#include "agent/sufficiency.h"

#include <algorithm>
#include <chrono>
#include <set>

#include "catalog/reach.h"

namespace agent {
namespace {

// The newest revision that a single one of `recipients` restores, if it is no later than `newest`.
int64_t NewestForOne(const catalog::Parts& parts, const std::set<std::string>& recipients,
                     int64_t newest) {
  if (recipients.empty()) return catalog::NewestRestorable(parts);
  int64_t best = 0;
  for (const std::string& recipient : recipients) {
    const auto opens = [&](const catalog::Object& o) {
      return catalog::OpensFor(o, {&recipient, 1});
    };
    best = std::max(best, catalog::NewestRestorable(catalog::Only(parts, opens)));
    if (best >= newest) break;
  }
  return best;
}

std::set<std::string> RecipientsIn(const catalog::Parts& parts) {
  std::set<std::string> recipients;
  for (const auto* objects : {&parts.fulls, &parts.segments}) {
    const catalog::Object* previous = nullptr;
    for (const catalog::Object* object : *objects) {
      if (previous != nullptr && previous->recipients == object->recipients) continue;
      recipients.insert(object->recipients.begin(), object->recipients.end());
      previous = object;
    }
  }
  return recipients;
}

// The last time at which the cluster is known to have had nothing after `revision`.
catalog::Time NewestUntil(const catalog::Parts& parts, int64_t revision, catalog::Time not_after) {
  catalog::Time until{0};
  const auto consider = [&](catalog::Time time) {
    if (time <= not_after) until = std::max(until, time);
  };
  for (const catalog::Object* full : parts.fulls) {
    if (full->last_revision <= revision) consider(full->last_seen.from);
  }
  for (const catalog::Object* segment : parts.segments) {
    if (segment->first_revision <= revision + 1) consider(segment->first_seen.from);
    if (segment->last_revision <= revision + 1) consider(segment->last_seen.from);
  }
  return until;
}

}  // namespace

Sufficiency CheckSufficiency(const catalog::Parts& parts, const SufficiencyQuery& query) {
  const int64_t newest = catalog::NewestRestorable(parts);
  const auto lags = [&](int64_t reached) {
    if (reached >= newest) return false;
    const auto is_ahead = [&](const catalog::Object* o) {
      return o->last_revision > reached && o->last_revision <= newest;
    };
    const auto overdue = [&](const catalog::Object* o) {
      return is_ahead(o) && std::chrono::abs(query.now - o->last_seen.to) > query.lag_max;
    };
    if (reached == 0 || std::ranges::any_of(parts.fulls, overdue) ||
        std::ranges::any_of(parts.segments, overdue)) {
      return true;
    }
    // A keeper that has just caught up stores old revisions in new objects. A snapshot that is
    // ahead of every archive does not tell how long the cluster was idle; the next segment will.
    return (parts.segments.empty() || std::ranges::any_of(parts.segments, is_ahead)) &&
           query.now - NewestUntil(parts, reached, query.now + query.lag_max) > query.lag_max;
  };

  Sufficiency result;
  const std::set<std::string> all = RecipientsIn(parts);
  const std::set<std::string> own(query.recipients.begin(), query.recipients.end());
  result.no_common_recipient = NewestForOne(parts, all, newest) < newest;
  result.own_recipients_lag = !own.empty() && lags(NewestForOne(parts, own, newest));
  if (!result.Enough()) return result;

  for (const std::string& store : query.stores) {
    const auto has = [&](const catalog::Object& o) { return o.stores.contains(store); };
    if (lags(NewestForOne(catalog::Only(parts, has), own.empty() ? all : own, newest))) {
      result.lagging_stores.push_back(store);
    }
  }
  return result;
}

}  // namespace agent

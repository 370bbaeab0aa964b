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

}  // namespace

Sufficiency CheckSufficiency(const catalog::Parts& parts, const SufficiencyQuery& query) {
  const int64_t newest = catalog::NewestRestorable(parts);
  const auto lags = [&](int64_t reached) {
    if (reached >= newest) return false;
    const auto overdue = [&](const catalog::Object* o) {
      return o->last_revision > reached && o->last_revision <= newest &&
             std::chrono::abs(query.now - o->last_seen.to) > query.lag_max;
    };
    return reached == 0 || std::ranges::any_of(parts.fulls, overdue) ||
           std::ranges::any_of(parts.segments, overdue);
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

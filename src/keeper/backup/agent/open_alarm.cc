#include "agent/open_alarm.h"

#include <algorithm>
#include <utility>

#include "catalog/breaks.h"
#include "ledger/log.h"

namespace agent {

std::optional<OpenAlarm> AlarmOf(const catalog::Object& snapshot) {
  if (snapshot.kind != catalog::Kind::kFull || snapshot.pruned || snapshot.suspect.empty() ||
      catalog::IsDistrusted(snapshot) || catalog::IsDisputed(snapshot)) {
    return std::nullopt;
  }
  return OpenAlarm{.snapshot = snapshot.FirstName(),
                   .revision = snapshot.last_revision,
                   .why = snapshot.suspect};
}

bool StoresLack(const catalog::Inventory& stored, const OpenAlarm& alarm) {
  // Retention waits for an alarm, so one that it has passed had ended.
  if (const std::optional<ledger::Place> place = ledger::Place::OfName(alarm.snapshot)) {
    const auto pruned = stored.pruned_up_to.find(place->timeline);
    if (pruned != stored.pruned_up_to.end() && pruned->second >= alarm.revision) return false;
  }
  return std::ranges::none_of(
      stored.objects, [&](const catalog::Object& o) { return o.FirstName() == alarm.snapshot; });
}

std::optional<OpenAlarm> AlarmAfterReading(const catalog::Inventory& stored,
                                           const catalog::Timeline& timeline,
                                           std::optional<OpenAlarm> remembered) {
  if (remembered.has_value() && !StoresLack(stored, *remembered)) remembered.reset();
  for (const catalog::Object& object : stored.objects) {
    if (object.timeline != timeline) continue;
    std::optional<OpenAlarm> shown = AlarmOf(object);
    if (shown.has_value() && (!remembered.has_value() || shown->revision >= remembered->revision)) {
      remembered = std::move(shown);
    }
  }
  return remembered;
}

}  // namespace agent
